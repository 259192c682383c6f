#include "client/kvctl/copy/ctl_import.h"

#include <execinfo.h>
#include <inttypes.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/kvctl/copy/target.h"
#include "node/types/json/document.h"
#include "storage/base/hash.h"
#include "storage/base/input.h"

#define TIMEOUT_MS 30000 /* longer than a leader change */
#define SIGNAL_COUNT 4u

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
    const bool resumes = import->can_resume && !import->ctl->is_helper && import->target != NULL &&
                         import->target->marker[0] != 0;
    import->exit = ctl_complain(
        import->ctl, exit, code, "%s%s%s", text,
        resumes ? "; the same command resumes the copy, which has left keys that start with " : "",
        resumes ? import->name : "");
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
    import->skipped_count++;
    ctl_progress_end(&import->progress);
    (void)ctl_complain(
        import->ctl, CTL_REFUSED, "skipped", "not %s: \"%s\" of database %" PRIu64 ": %s",
        import->is_export ? "exported" : "imported", ctl_import_key_text(key, text), database, why);
}

bool ctl_import_is_first_report(struct ctl_import *import, const char *subject)
{
    const uint64_t hash = hash64(subject, strlen(subject));
    for (uint64_t at = 0; at < import->reported.size; at += sizeof hash) {
        if (get_u64(import->reported.data + at) == hash) return false;
    }
    buf_u64(&import->reported, hash);
    return import->exit == CTL_DONE;
}

void ctl_import_report_omission(struct ctl_import *import, const char *what, const char *why)
{
    struct buf message = {0};
    if (!ctl_import_is_first_report(import, what)) return;
    buf_printf(&message, "not imported: %s: %s", what, why);
    buf_u8(&message, 0);
    ctl_progress_end(&import->progress);
    ctl_complain_text(import->ctl, "skipped", (char *)message.data);
    buf_close(&message);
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

/* ---- sources and targets --------------------------------------------------------------------- */

uint64_t ctl_import_option(struct ctl_import *import, const char *name, uint64_t otherwise)
{
    const struct kv_bytes args[] = {kv_text("CONFIG"), kv_text("GET"), kv_text(name)};
    const struct kv_reply *reply = NULL;
    uint64_t size = 0;
    const bool is_known = kv_command(import->ctl->kv, KV_READ, args, 3, &reply) == KV_OK &&
                          input_size(slice_text(ctl_field_text(reply, name)), &size) == NULL;
    return is_known ? size : otherwise;
}

/* Without prefixes, the name is that of release 0.2. */
void ctl_import_name(struct ctl_import *import, uint64_t identity)
{
    const uint64_t parts[] = {identity, (uint64_t)import->only_database,
                              ctl_import_hash_prefixes(import)};
    (void)snprintf(import->name, sizeof import->name, CTL_IMPORT_PREFIX "%016" PRIx64,
                   hash64(parts, (ctl_import_has_prefix(import) ? 3 : 2) * sizeof parts[0]));
}

void ctl_import_note_resume(struct ctl_import *import, bool has_marker)
{
    import->can_resume = true;
    import->is_resumed = has_marker;
    if (has_marker)
        ctl_note(import->ctl, &import->progress, "resuming an earlier import of this source");
}

bool ctl_import_canonicalize(struct slice text, struct buf *out)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct arena arena = {0};
    struct arena_block *blocks = NULL;
    out->size = 0;
    const bool is_valid = document_parse(&(struct document_context){.arena = &arena}, text, out,
                                         error);
    arena_close(&arena, &blocks);
    while (blocks != NULL) arena_free_some(&blocks);
    return is_valid;
}

bool ctl_import_next(struct rdb_reader *reader, struct element *element)
{
    const struct rdb_scratch *room = reader->room;
    if (!rdb_read(reader, element)) return false;
    if (room->work != NULL)
        room->work(room->context, 16 + element->name.size + element->value.size);
    if (reader->type != KEY_JSON) return true;
    /* A document has no name, so that buffer is free. */
    if (!ctl_import_canonicalize(element->value, room->name)) reader->status = RDB_BAD;
    element->value = buf_slice(room->name);
    return reader->status == RDB_OK;
}

bool ctl_import_next_item(struct rdb_stream *stream, struct rdb_stream_item *item)
{
    const struct rdb_scratch *room = stream->reader->room;
    if (!rdb_stream_read(stream, item)) return false;
    if (room->work != NULL) room->work(room->context, 16 + item->bytes.size);
    return true;
}

/* ---- the command ----------------------------------------------------------------------------- */

static void report(const struct ctl_import *import)
{
    char size[CTL_SIZE_TEXT];
    const struct {
        const char *name;
        uint64_t count;
    } rows[] = {{"unchanged", import->same_count},    {"deleted", import->deleted_count},
                {"expired", import->expired_count},   {"skipped", import->skipped_count},
                {"changed", import->changed_count},   {"evicted", import->evicted_count},
                {"conflicts", import->conflict_count}};
    const size_t count = sizeof rows / sizeof rows[0];
    if (import->ctl->json) {
        ctl_json_begin();
        ctl_json_uint("copied", import->copied_count);
        ctl_json_uint("bytes", import->copied_size);
        for (size_t i = 0; i < count; i++) ctl_json_uint(rows[i].name, rows[i].count);
        ctl_json_uint("verified", import->verified_count);
        ctl_json_uint("libraries", import->library_count);
        ctl_json_uint("libraries_skipped", import->skipped_library_count);
        ctl_json_uint("indexes", import->index_count);
        ctl_json_uint("indexes_skipped", import->skipped_index_count);
        ctl_json_bool("resumed", import->is_resumed);
        if (import->is_dry_run) ctl_json_bool("dry_run", true);
        if (import->revision != 0) {
            ctl_json_uint("revision", import->revision);
            ctl_json_uint("time_ms", import->time_ms);
        }
        if (import->archive_end_ms != 0) ctl_json_uint("archive_end_ms", import->archive_end_ms);
        if (import->copy_count > 0) ctl_json_uint("full_copies", import->copy_count);
        ctl_json_end();
    } else {
        (void)printf("%skeys: %" PRIu64 " copied (%s)",
                     import->is_dry_run ? "dry run: nothing was changed\n" : "",
                     import->copied_count, ctl_size_text(import->copied_size, size));
        for (size_t i = 0; i < count; i++) {
            if (rows[i].count > 0) (void)printf(", %" PRIu64 " %s", rows[i].count, rows[i].name);
        }
        if (import->library_count + import->skipped_library_count > 0)
            (void)printf("\nfunction libraries: %" PRIu64 " copied", import->library_count);
        if (import->skipped_library_count > 0)
            (void)printf(", %" PRIu64 " skipped", import->skipped_library_count);
        if (import->index_count + import->skipped_index_count > 0)
            (void)printf("\nsearch indexes: %" PRIu64 " copied", import->index_count);
        if (import->skipped_index_count > 0)
            (void)printf(", %" PRIu64 " skipped", import->skipped_index_count);
        if (import->revision != 0) (void)printf("\nsource revision: %" PRIu64, import->revision);
    }
    (void)fputc('\n', stdout);
}

/* This must not allocate. The process exits as if it were killed, so its last transaction is whole. */
static void report_fatal(const char *event, const char *text, void *const *stack, int depth)
{
    const bool lacks_memory = strstr(text, "out of memory") != NULL;
    (void)fprintf(stderr, "kvctl: %s: %s%s\n", event, text,
                  lacks_memory ? "; kvctl's memory grows with the number of keys, so give it more "
                                 "and run the same command again"
                               : "");
    if (depth > 0) backtrace_symbols_fd(stack, depth, STDERR_FILENO);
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
    check_set_reporter(report_fatal);
    if (ctl_import_parse(&import, args)) run(&import, args);
    check_set_reporter(NULL);
    ctl_progress_end(&import.progress);
    for (size_t i = 0; i < SIGNAL_COUNT; i++) (void)sigaction(signals[i], &before[i], NULL);
    for (size_t i = 0; i < sizeof import.bufs / sizeof import.bufs[0]; i++)
        buf_close(&import.bufs[i]);
    buf_close(&import.reported);
    buf_close(&import.indexes);
    if (import.exit != CTL_DONE) return import.exit;
    if (!import.is_quiet) report(&import);
    return import.skipped_count + import.skipped_library_count + import.skipped_index_count > 0 ||
                   import.has_other_dialect
               ? CTL_REFUSED
               : CTL_DONE;
}
