/* kvctl backup stream: ships the committed log to an archive until it is stopped. */
#include <inttypes.h>
#include <malloc.h>
#include <signal.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_stream.h"
#include "client/kvctl/ctl_encryption.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/input.h"
#include "storage/format/effect.h"

#define SNAPSHOT_INTERVAL_MS 86400000u
#define DURATION_MIN_MS 1000u
#define MMAP_SIZE_MIN (256 * 1024)
#define SIGNAL_COUNT 3u

static const int signals[SIGNAL_COUNT] = {SIGINT, SIGTERM, SIGPIPE};
static atomic_bool is_stopping;

static void on_signal(int number)
{
    if (!atomic_exchange(&is_stopping, true) || number != SIGINT) return;
    /* A second Ctrl-C exits at once. SIGTERM does not, because supervisors may send it twice. */
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

static enum err parse_duration(const struct ctl_args *args, enum ctl_option option, uint64_t *ms,
                               char *message)
{
    const char *text = args->options[option].data;
    if (text == NULL || (input_period_ms(slice_text(text), ms) == NULL && *ms >= DURATION_MIN_MS &&
                         *ms <= INT64_MAX / 2))
        return OK;
    return err_say(ERR_INVALID, message,
                   "%s takes a duration of at least 1s with its unit, such as 90m, 12h, 7d, 2w, "
                   "6mo or 1y (m is minutes, mo is months)",
                   ctl_option_name(option));
}

static enum err configure(struct archive_stream_options *options, const struct ctl_args *args,
                          char *message)
{
    const char *recipient = args->options[CTL_RECIPIENT].data;
    const char *format = args->options[CTL_FORMAT].data;
    *options = (struct archive_stream_options){
        .archive = {.location = args->words[0].data, .endpoint = args->options[CTL_ENDPOINT].data},
        .keep = args->options[CTL_KEEP].data,
        .converts = format != NULL,
        .is_confirmed = args->options[CTL_YES].data != NULL};
    if (format != NULL && strcmp(format, "3") != 0)
        return err_say(ERR_INVALID, message,
                       "--format takes only 3; omit it to keep the format of the archive");

    enum err err = parse_duration(args, CTL_KEEP, &options->keep_ms, message);
    options->snapshot_interval_ms = options->keep_ms > 0 && options->keep_ms < SNAPSHOT_INTERVAL_MS
                                        ? options->keep_ms
                                        : SNAPSHOT_INTERVAL_MS;
    if (err == OK)
        err = parse_duration(args, CTL_SNAPSHOT_INTERVAL, &options->snapshot_interval_ms, message);
    if (err == OK && recipient != NULL &&
        age_load_recipients(recipient, &options->recipients, message) != OK)
        err = ERR_INVALID;
    return err;
}

/* Without shards, only the first index of @cut is set. */
static void print_summary(const struct ctl *ctl, const char *url, const struct cut *cut)
{
    const uint64_t index = cut->shards[0].index;
    const uint64_t revision = revision_of(index, BATCH_EFFECTS_MAX);
    char time[TIMESTAMP_SIZE];
    if (ctl->json) {
        ctl_json_begin();
        ctl_json_text("archive", url);
        ctl_json_uint("index", index);
        ctl_json_uint("revision", revision);
        if (cut->count > 0) ctl_json_uint("shards", cut->count);
        if (cut->count > 0) ctl_json_uint("time_ms", cut->wall_ms);
        ctl_json_end_line();
    } else if (cut->count > 0) {
        (void)printf("%s: archived %u shard%s up to %s\n", url, cut->count,
                     cut->count == 1 ? "" : "s", timestamp_format(cut->wall_ms, time));
    } else {
        (void)printf("%s: archived up to index %" PRIu64 " (revision %" PRIu64 ")\n", url, index,
                     revision);
    }
}

static enum ctl_exit run(struct ctl *ctl, const struct ctl_args *args, struct archive *archive)
{
    struct archive_stream_options options;
    struct cut cut = {0};
    char message[ERR_MESSAGE_SIZE];
    enum err err = configure(&options, args, message);
    if (err == OK) err = archive_open(archive, &options.archive, message);
    if (err != OK) return archive_complain(ctl, err, message);
    const enum ctl_exit exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    /* Large buffers then return to the kernel when they are freed, whichever thread used them. */
    (void)mallopt(M_MMAP_THRESHOLD, MMAP_SIZE_MIN);
    err = archive_stream_run(ctl, &options, archive, &is_stopping, &cut, message);
    if (err != OK) return archive_complain(ctl, err, message);
    print_summary(ctl, archive->url, &cut);
    return CTL_DONE;
}

enum ctl_exit ctl_backup_stream(struct ctl *ctl, const struct ctl_args *args)
{
    struct sigaction before[SIGNAL_COUNT];
    struct archive archive = {0};
    is_stopping = false;
    for (size_t i = 0; i < SIGNAL_COUNT; i++) {
        const struct sigaction action = {.sa_handler = signals[i] == SIGPIPE ? SIG_IGN : on_signal,
                                         .sa_flags = SA_RESTART};
        (void)sigaction(signals[i], &action, &before[i]);
    }
    ctl->lacks_recipient = ctl_encryption_lacks_recipient(args);
    const enum ctl_exit exit = run(ctl, args, &archive);
    ctl->lacks_recipient = false;
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaction(signals[i], &before[i], NULL);
    archive_close(&archive);
    return exit;
}
