/* kvctl watch: what changes, one line for each change, until it is stopped. */
#include "client/kvctl/ctl_data.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/timestamp.h"

#define COLUMNS 5u /* revision, event, key, value, previous value */
#define WAIT_MS 60000
#define SILENCE_FACTOR 6 /* times --timeout without any node: it gives up */

struct watch {
    struct ctl *ctl;
    uint64_t left; /* changes to show; 0: all */
    bool with_previous;
    bool from_oldest; /* --from 0, and nothing was told yet */
    bool is_over;     /* All of them were shown, or nobody reads any more. */
};

void ctl_json_commit(const struct ctl_commit *commit)
{
    char text[TIMESTAMP_SIZE];
    if (commit->time_ms <= 0) return;
    ctl_json_text("time", timestamp_format((uint64_t)commit->time_ms, text));
    ctl_json_int("time_ms", commit->time_ms);
    if (commit->position != NULL) ctl_json_text("commit", commit->position);
    if (commit->before != NULL) ctl_json_text("before", commit->before);
    if (commit->before_time_ms > 0)
        ctl_json_text("before_time", timestamp_format((uint64_t)commit->before_time_ms, text));
}

void ctl_put_commit(const struct ctl_commit *commit, size_t column_count, size_t reserved_count)
{
    char text[TIMESTAMP_SIZE];
    if (commit->time_ms <= 0) return;
    for (; column_count < reserved_count; column_count++) (void)fputc('\t', stdout);
    (void)printf("\t%s", timestamp_format((uint64_t)commit->time_ms, text));
    if (commit->position != NULL) (void)printf("\tcommit=%s", commit->position);
    if (commit->before != NULL) (void)printf("\tbefore=%s", commit->before);
    if (commit->before_time_ms > 0)
        (void)printf("\tbefore_time=%s", timestamp_format((uint64_t)commit->before_time_ms, text));

    /* Scripts for release 0.3 read the time from the last column, and others from its fixed position. */
    if (commit->position != NULL)
        (void)printf("\t%s", timestamp_format((uint64_t)commit->time_ms, text));
}

static struct ctl_commit commit_of(const struct kv_feed_news *news)
{
    return (struct ctl_commit){news->time_ms, news->before_time_ms, news->commit, news->before};
}

static const char *name_of(enum kv_event_kind kind)
{
    static const char *const names[] = {"put", "delete", "expired", "flush", "expire-change"};
    return names[kind];
}

static void put_json(const struct watch *watch, const struct kv_event *event,
                     const struct kv_collection *collection, const struct kv_feed_news *news)
{
    ctl_json_begin();
    ctl_json_uint("revision", event->value.revision);
    if (news->token != NULL) {
        ctl_json_text("transaction", news->token);
    } else {
        ctl_json_uint("transaction", news->revision);
    }
    ctl_json_text("event", name_of(event->kind));
    if (event->key != NULL) ctl_json_bytes("key", kv_bytes_of(event->key, event->key_size));
    if (event->value.data != NULL || ctl_is_omitted(collection)) {
        ctl_json_content(kv_bytes_of(event->value.data, event->value.size), collection, true);
    }
    if (watch->with_previous && event->previous.data != NULL) {
        ctl_json_bytes("previous", kv_bytes_of(event->previous.data, event->previous.size));
    }
    const struct ctl_commit commit = commit_of(news);
    ctl_json_commit(&commit);
    ctl_json_end_line();
}

static void put_position(FILE *file, const struct kv_feed_news *news, uint64_t revision)
{
    if (news->token != NULL) {
        (void)fputs(news->token, file);
    } else {
        (void)fprintf(file, "%" PRIu64, revision);
    }
}

static void put_text(const struct watch *watch, const struct kv_event *event,
                     const struct kv_collection *collection, const struct kv_feed_news *news)
{
    /* The changes of a large transaction have revisions above its own. --from with those would skip other changes. */
    const uint64_t revision = event->value.revision < news->revision ? event->value.revision
                                                                     : news->revision;
    size_t column_count = 2;
    put_position(stdout, news, revision);
    (void)printf("\t%s", name_of(event->kind));
    if (event->key != NULL) {
        (void)fputc('\t', stdout);
        ctl_put_text(kv_bytes_of(event->key, event->key_size), true);
        column_count++;
    }
    if (event->value.data != NULL || ctl_is_omitted(collection)) {
        (void)fputc('\t', stdout);
        column_count += ctl_put_content(kv_bytes_of(event->value.data, event->value.size),
                                        collection, true);
    }
    if (watch->with_previous && event->previous.data != NULL) {
        (void)fputs("\tbefore: ", stdout);
        ctl_put_text(kv_bytes_of(event->previous.data, event->previous.size), true);
        column_count++;
    }
    const struct ctl_commit commit = commit_of(news);
    ctl_put_commit(&commit, column_count, COLUMNS);
    (void)fputc('\n', stdout);
}

static void show(struct watch *watch, const struct kv_feed_news *news)
{
    for (size_t i = 0; i < news->count; i++) {
        if (watch->ctl->json) {
            put_json(watch, &news->events[i], &news->collections[i], news);
        } else {
            put_text(watch, &news->events[i], &news->collections[i], news);
        }
        if (watch->left > 0 && --watch->left == 0) {
            watch->is_over = true;
            break;
        }
    }
    watch->is_over = watch->is_over || fflush(stdout) != 0 || ferror(stdout) != 0;
}

/* --from 0, and the first changes are not kept any more: goes on where those begin that are. */
static bool is_before_oldest(struct watch *watch, const struct kv_feed_news *news)
{
    const bool is = watch->from_oldest && news->state == KV_FEED_ENDED &&
                    news->err == KV_ERR_COMPACTED && news->oldest_revision > 0;
    if (news->state == KV_FEED_EVENTS) watch->from_oldest = false;
    return is;
}

/* *@oldest: not 0 afterwards when the feed is to be opened again, from there. */
static enum ctl_exit run(struct watch *watch, struct kv_watch *feed, uint64_t *oldest)
{
    *oldest = 0;
    while (!watch->is_over) {
        const struct kv_feed_news *news = NULL;
        const enum kv_err err = kv_watch_next(feed, WAIT_MS, &news);
        if (news == NULL) {
            if (err == KV_ERR_TIMEOUT) continue;
            return ctl_complain(watch->ctl, ctl_exit_of(err), kv_err_name(err),
                                "the feed cannot continue");
        }
        if (is_before_oldest(watch, news)) {
            *oldest = news->oldest_revision;
            return CTL_DONE;
        }
        if (news->state == KV_FEED_ENDED) {
            return ctl_complain(watch->ctl, ctl_exit_of(news->err), kv_err_name(news->err), "%s",
                                news->message);
        }
        if (news->state == KV_FEED_STARTED && !watch->ctl->json) {
            (void)fputs("watching: changes after revision ", stderr);
            put_position(stderr, news, news->revision);
            (void)fputc('\n', stderr);
        }
        if (news->state == KV_FEED_EVENTS) show(watch, news);
    }
    return CTL_DONE;
}

enum ctl_exit ctl_watch(struct ctl *ctl, const struct ctl_args *args)
{
    int64_t from = 0;
    int64_t limit = 0;
    struct watch watch = {.ctl = ctl};
    struct kv_feed_options range = {.struct_size = sizeof range,
                                    .with_commit = 1,
                                    .from_token = ctl_token(args->options[CTL_FROM]),
                                    .partial_flushes = 1,
                                    .silence_ms = SILENCE_FACTOR * ctl->timeout_ms};
    const struct kv_bytes from_text = args->options[CTL_FROM];
    const struct kv_bytes limit_text = args->options[CTL_LIMIT];
    const bool has_number = from_text.data != NULL && range.from_token == NULL;
    if (has_number && !ctl_number(from_text, 0, INT64_MAX, &from)) {
        return ctl_complain(
            ctl, CTL_USAGE, "usage",
            "--from takes a revision, a token, or 0 for the oldest retained change");
    }
    if (limit_text.data != NULL && !ctl_number(limit_text, 1, INT64_MAX, &limit)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "--limit takes a number, 1 or more");
    }
    if (args->count > 0) range.prefix = args->words[0];
    watch.from_oldest = has_number && from == 0;
    /* 0 means "from now on" to the library; no change has the revision 1. */
    range.from_revision = watch.from_oldest ? 1 : (uint64_t)from;
    watch.with_previous = args->options[CTL_PREV].data != NULL;
    range.previous = watch.with_previous;
    watch.left = (uint64_t)limit;
    enum ctl_exit exit = CTL_DONE;
    do {
        struct kv_watch *feed = NULL;
        const enum kv_err err = kv_watch_open(ctl->kv, &range, &feed);
        if (err != KV_OK) return ctl_failed(ctl, err);
        exit = run(&watch, feed, &range.from_revision);
        kv_watch_close(feed);
    } while (range.from_revision > 0);
    return exit;
}
