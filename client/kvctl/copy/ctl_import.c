#include "client/kvctl/copy/ctl_import.h"

#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/backup/temporary.h"
#include "storage/base/hash.h"
#include "storage/base/input.h"

#define TIMEOUT_MS 30000 /* longer than a leader change */
#define SAVE_MS 1000
#define VALUE_SIZE_DEFAULT (8u * MIB)
#define SIGNAL_COUNT 4u

FILE *ctl_import_temporary_file(void)
{
    char message[ERR_MESSAGE_SIZE];
    int fd = -1;
    FILE *file = temporary_file(temporary_root(), &fd, message) == OK ? fdopen(fd, "w") : NULL;
    if (file == NULL && fd >= 0) (void)close(fd);
    return file;
}

/* ---- failures -------------------------------------------------------------------------------- */

void ctl_import_fail(struct ctl_import *import, enum ctl_exit exit, const char *code,
                     const char *format, ...)
{
    char text[900];
    va_list arguments;
    if (import->exit != CTL_DONE) return;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ctl_progress_end(&import->progress);
    import->exit = ctl_complain(import->ctl, exit, code, "%s%s", text,
                                import->saved[0] != 0 ? "; the same command resumes the import"
                                                      : "");
}

const char *ctl_import_key_text(struct slice key, char text[CTL_IMPORT_TEXT_SIZE])
{
    size_t size = 0;
    uint64_t at = 0;
    for (; at < key.size && size + 8 < CTL_IMPORT_TEXT_SIZE; at++) {
        const uint8_t byte = key.data[at];
        const bool is_plain = byte >= ' ' && byte < 127 && byte != '"' && byte != '\\';
        size += (size_t)snprintf(text + size, 5, is_plain ? "%c" : "\\x%02x", byte);
    }
    (void)snprintf(text + size, 4, "%s", at < key.size ? "..." : "");
    return text;
}

void ctl_import_skip(struct ctl_import *import, uint64_t database, struct slice key,
                     const char *why)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    import->bookmark.skipped_count++;
    ctl_progress_end(&import->progress);
    (void)ctl_complain(
        import->ctl, CTL_REFUSED, "skipped", "not %s: \"%s\" of database %" PRIu64 ": %s",
        import->is_export ? "exported" : "imported", ctl_import_key_text(key, text), database, why);
}

/* ---- signals --------------------------------------------------------------------------------- */

static const int signals[SIGNAL_COUNT] = {SIGINT, SIGTERM, SIGHUP, SIGPIPE};
static volatile sig_atomic_t is_signalled;

static void on_signal(int number)
{
    (void)number;
    is_signalled = 1;
}

/* A second signal terminates the process. Signals that nohup ignores stay ignored. */
static void catch_signals(struct sigaction *before)
{
    is_signalled = 0;
    for (size_t i = 0; i < SIGNAL_COUNT; i++) {
        const struct sigaction action = {.sa_handler = signals[i] == SIGPIPE ? SIG_IGN : on_signal,
                                         .sa_flags = (int)(SA_RESTART | SA_RESETHAND)};
        (void)sigaction(signals[i], NULL, &before[i]);
        if (signals[i] == SIGHUP && before[i].sa_handler == SIG_IGN) continue;
        (void)sigaction(signals[i], &action, NULL);
    }
}

bool ctl_import_is_signalled(void)
{
    return is_signalled != 0;
}

bool ctl_import_is_running(struct ctl_import *import)
{
    if (is_signalled && !import->ends_at_signal) {
        ctl_import_fail(import, CTL_REFUSED, "interrupted", "interrupted before completion");
    }
    return import->exit == CTL_DONE;
}

/* ---- the bookmark ---------------------------------------------------------------------------- */

uint64_t ctl_import_state_database(const struct ctl_import *import)
{
    return import->only_database < 0 ? 0
                                     : ctl_import_target(import, (uint64_t)import->only_database);
}

static bool read_bookmark(const char *text, struct ctl_bookmark *mark)
{
    uint64_t *const numbers[] = {&mark->run, &mark->databases, &mark->offset, &mark->skipped_count,
                                 &mark->has_events};
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        char *end = NULL;
        *numbers[i] = strtoull(text, &end, 10);
        if (*end != ' ') return false;
        text = end + 1;
    }
    return snprintf(mark->events, sizeof mark->events, "%s", text) < (int)sizeof mark->events;
}

/* Overwrites only the bookmark that this run wrote last, which detects a takeover by another run. */
void ctl_import_save(struct ctl_import *import)
{
    const struct ctl_bookmark *mark = &import->bookmark;
    const bool is_new = import->saved[0] == 0;
    struct ctl_import_connection *place = import->place;
    char text[CTL_IMPORT_TEXT_SIZE];
    (void)snprintf(text, sizeof text,
                   "%" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %s", mark->run,
                   mark->databases, mark->offset, mark->skipped_count, mark->has_events,
                   mark->events);
    const struct kv_bytes args[] = {kv_text("SET"), kv_text(import->name), kv_text(text),
                                    kv_text(is_new ? "NX" : "IFEQ"), kv_text(import->saved)};
    if (!ctl_import_use(import, ctl_import_state_database(import))) return;
    if (ctl_import_call(import, KV_WRITE, args, is_new ? 4 : 5)->type == KV_NIL) {
        ctl_import_fail(import, CTL_REFUSED, "ousted",
                        "another import of this source has begun, or the cluster was flushed");
    }
    memcpy(import->saved, text, sizeof text);
    import->saved_ms = ctl_now_ms();
    import->place = place;
}

bool ctl_import_is_save_due(const struct ctl_import *import)
{
    return ctl_now_ms() - import->saved_ms >= SAVE_MS;
}

static void delete_everywhere(struct ctl_import *import, const char *key)
{
    for (uint64_t target = 0; target < SPACE_DATABASES; target++) {
        if ((import->bookmark.databases >> target & 1) == 0) continue;
        if (ctl_import_use(import, target)) ctl_import_delete(import, kv_text(key));
    }
}

/* Returns the lowest positive number whose decimal form is in @slot. */
static uint32_t tag_of_slot(uint32_t slot)
{
    static uint32_t tags[SLOT_COUNT];
    static uint32_t last;
    while (tags[slot] == 0) {
        char text[RDB_DIGITS_SIZE];
        uint32_t *tag = &tags[slot_of_key(slice_text(ctl_digits(++last, text).data))];
        if (*tag == 0) *tag = last;
    }
    return tags[slot];
}

void ctl_import_name_partial(struct ctl_import *import, uint64_t number, uint32_t slot)
{
    char tag[16] = "";
    if (slot < SLOT_COUNT) (void)snprintf(tag, sizeof tag, "{%u}", tag_of_slot(slot));
    (void)snprintf(import->partial, sizeof import->partial, "%s:%" PRIu64 "%s", import->name,
                   number, tag);
}

static void resume(struct ctl_import *import, const struct kv_reply *saved)
{
    if (saved->size >= sizeof import->saved || !read_bookmark(saved->data, &import->bookmark)) {
        ctl_import_fail(import, CTL_REFUSED, "failed",
                        "the key %s is not an import bookmark; delete it", import->name);
        return;
    }
    memcpy(import->saved, saved->data, saved->size + 1);
    import->is_resumed = true;
    ctl_note(import->ctl, &import->progress, "resuming an earlier import of this source");
    ctl_import_name_partial(import, import->bookmark.run,
                            (uint32_t)(import->bookmark.databases >> CTL_BOOKMARK_SLOT_SHIFT) - 1);
    delete_everywhere(import, import->partial);
}

/* If the user may not read the option, returns the lowest default of any release. */
uint64_t ctl_import_value_size_max(struct kv *kv)
{
    const struct kv_bytes args[] = {kv_text("CONFIG"), kv_text("GET"), kv_text("max-value")};
    const struct kv_reply *reply = NULL;
    uint64_t size = 0;
    const bool is_known = kv_command(kv, KV_READ, args, 3, &reply) == KV_OK &&
                          input_size(slice_text(ctl_field_text(reply, args[2].data)), &size) ==
                              NULL;
    return is_known ? size : VALUE_SIZE_DEFAULT;
}

void ctl_import_begin(struct ctl_import *import, uint64_t identity)
{
    const uint64_t source[] = {identity, (uint64_t)import->only_database};
    const int64_t run[] = {ctl_wall_ms(), ctl_now_ms(), getpid()};
    if (!ctl_import_use(import, ctl_import_state_database(import))) return;
    (void)snprintf(import->name, sizeof import->name, CTL_IMPORT_PREFIX "%016" PRIx64,
                   hash64(source, sizeof source));
    (void)snprintf(import->ledger, sizeof import->ledger, "%s:keys", import->name);
    (void)snprintf(import->library_ledger, sizeof import->library_ledger, "%s:libs", import->name);
    import->value_size_max = ctl_import_value_size_max(import->place->kv);
    const struct kv_bytes args[] = {kv_text("GET"), kv_text(import->name)};
    const struct kv_reply *saved = ctl_import_call(import, KV_READ, args, 2);
    if (saved->type == KV_STRING) resume(import, saved);
    import->bookmark.run = hash64(run, sizeof run);
}

void ctl_import_end(struct ctl_import *import)
{
    ctl_import_save(import);
    delete_everywhere(import, import->ledger);
    if (!ctl_import_use(import, ctl_import_state_database(import))) return;
    if ((import->bookmark.databases & CTL_BOOKMARK_LIBRARIES) != 0)
        ctl_import_delete(import, kv_text(import->library_ledger));
    ctl_import_delete(import, kv_text(import->name));
    (void)ctl_import_flush(import); /* import.exit has the result. */
}

/* ---- the command ----------------------------------------------------------------------------- */

static void report(const struct ctl_import *import)
{
    char size[CTL_SIZE_TEXT];
    const struct {
        const char *name;
        uint64_t count;
    } rows[] = {{"unchanged", import->same_count},
                {"deleted", import->deleted_count},
                {"expired", import->expired_count},
                {"skipped", import->bookmark.skipped_count}};
    const size_t count = sizeof rows / sizeof rows[0];
    if (import->ctl->json) {
        ctl_json_begin();
        ctl_json_uint("copied", import->copied_count);
        ctl_json_uint("bytes", import->copied_size);
        for (size_t i = 0; i < count; i++) ctl_json_uint(rows[i].name, rows[i].count);
        ctl_json_uint("verified", import->verified_count);
        ctl_json_uint("libraries", import->library_count);
        ctl_json_uint("libraries_skipped", import->skipped_library_count);
        ctl_json_bool("resumed", import->is_resumed);
        if (import->revision != 0) {
            ctl_json_uint("revision", import->revision);
            ctl_json_uint("time_ms", import->time_ms);
        }
        if (import->copy_count > 0) ctl_json_uint("full_copies", import->copy_count);
        ctl_json_end();
    } else {
        (void)printf("keys: %" PRIu64 " copied (%s)", import->copied_count,
                     ctl_size_text(import->copied_size, size));
        for (size_t i = 0; i < count; i++) {
            if (rows[i].count > 0) (void)printf(", %" PRIu64 " %s", rows[i].count, rows[i].name);
        }
        if (import->library_count + import->skipped_library_count > 0)
            (void)printf("\nfunction libraries: %" PRIu64 " copied", import->library_count);
        if (import->skipped_library_count > 0)
            (void)printf(", %" PRIu64 " skipped", import->skipped_library_count);
        if (import->revision != 0) (void)printf("\nsource revision: %" PRIu64, import->revision);
    }
    (void)fputc('\n', stdout);
}

static bool parse_selection(struct ctl_import *import, const struct ctl_args *args)
{
    const struct kv_bytes prefix = args->options[CTL_PREFIX];
    if (ctl_is_given(args, CTL_SOURCE_DB) &&
        !ctl_number(args->options[CTL_SOURCE_DB], 0, INT32_MAX, &import->only_database))
        ctl_import_fail(import, CTL_USAGE, "usage", "--source-db takes the number of a database");
    /* An unset shell variable must not select every key. */
    if (prefix.data != NULL && prefix.size == 0)
        ctl_import_fail(import, CTL_USAGE, "usage", "--prefix is empty; omit it to copy all keys");
    import->prefix = slice_of(prefix.data != NULL ? prefix.data : "", prefix.size);
    return import->exit == CTL_DONE;
}

enum ctl_exit ctl_import_run(struct ctl *ctl, const struct ctl_args *args,
                             void (*run)(struct ctl_import *import, const struct ctl_args *args))
{
    struct sigaction before[SIGNAL_COUNT];
    struct ctl_import import = {
        .ctl = ctl,
        .timeout_ms = ctl->has_timeout ? ctl->timeout_ms : TIMEOUT_MS,
        .only_database = -1,
        .target_database = ctl->has_database ? ctl->database : -1,
        .room = {.name = &import.bufs[0], .value = &import.bufs[1], .size_max = VALUE_SIZE_MAX}};
    ctl_progress_begin(&import.progress, ctl, "importing");
    catch_signals(before);
    if (parse_selection(&import, args)) run(&import, args);
    ctl_progress_end(&import.progress);
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaction(signals[i], &before[i], NULL);
    for (size_t i = 0; i < SPACE_DATABASES; i++) {
        kv_pipeline_destroy(import.places[i].pipeline);
        kv_close(import.places[i].kv);
    }
    for (size_t i = 0; i < sizeof import.bufs / sizeof import.bufs[0]; i++)
        buf_close(&import.bufs[i]);
    buf_close(&import.queued_keys);
    buf_close(&import.reported_libraries);
    if (import.exit != CTL_DONE) return import.exit;
    if (!import.is_quiet) report(&import);
    return import.bookmark.skipped_count + import.skipped_library_count > 0 ? CTL_REFUSED
                                                                            : CTL_DONE;
}
