/* Stores fingerprints on the target, in the transactions that write their keys. The last record of a key counts. */
#include "client/kvctl/copy/guard_inner.h"

#include "storage/base/mem.h"

#define ELEMENT_RECORD_COUNT 1024u
#define UNSAVED_COUNT_MAX 8192u /* In one batch. */
#define SPARE_COUNT                                                                                \
    4096u /* The log is rewritten at twice its minimum size, plus this many records. */
#define PAGE_COUNT 128u
#define BUCKETS_SIZE_MAX (8u * MIB) /* Further buckets of a new value are left to later batches. */

struct slice guard_log_name(const struct target *target, char name[TARGET_NAME_SIZE])
{
    (void)snprintf(name, TARGET_NAME_SIZE, "%s:0", target->import->name);
    return slice_text(name);
}

static void reset(struct guard_log *log)
{
    buf_close(&log->unsaved);
    *log = (struct guard_log){.is_dropped = log->is_dropped};
}

static void read_all(struct guard *guard)
{
    char name[TARGET_NAME_SIZE];
    struct target *target = guard->target;
    struct guard_log *log = &guard->log;
    for (bool has_more = true; has_more;) {
        /* A user who may not read the log cannot compare keys either. */
        const struct resp_node *page = target_call_optional(
            target, ctl_import_state_database(target->import),
            TARGET_COMMAND("LRANGE", guard_log_name(target, name),
                           TARGET_NUMBER(log->element_count),
                           TARGET_NUMBER(log->element_count + PAGE_COUNT - 1)));
        for (uint32_t i = 1; i < page->span; i++) {
            if (!fingerprint_decode(&guard->prints, page[i].text))
                ctl_import_fail(target->import, CTL_REFUSED, "target",
                                "the target's key %s is malformed; delete it", name);
            log->element_count++;
            log->record_count += page[i].text.size / FINGERPRINT_RECORD_SIZE;
        }
        has_more = page->span > PAGE_COUNT && target_is_ok(target);
    }
}

void guard_log_load(struct guard *guard)
{
    fingerprint_close(&guard->prints);
    reset(&guard->log);
    if ((guard->persists || guard->stores_only_ttls) && guard->target->marker[0] != 0)
        read_all(guard);
}

bool guard_log_wants(const struct guard *guard, struct fingerprint_id id, struct fingerprint print)
{
    if (print.stable == FINGERPRINT_ABSENT) return false;
    return !guard->stores_only_ttls ||
           (id.space < SPACE_DATABASES &&
            (print.due_s != UINT32_MAX || fingerprint_has_buckets(print)));
}

void guard_log_note_change(struct guard *guard, struct fingerprint_id id)
{
    if (guard->persists && !guard->log.is_dropped) buf_append(&guard->log.unsaved, &id, sizeof id);
}

uint64_t guard_get_note(const struct guard *guard, const char *name)
{
    return fingerprint_get(&guard->prints, fingerprint_id_of(FINGERPRINT_NOTES, slice_text(name)))
        .stable;
}

void guard_set_note(struct guard *guard, const char *name, uint64_t number)
{
    guard_remember(guard, fingerprint_id_of(FINGERPRINT_NOTES, slice_text(name)),
                   (struct fingerprint){.stable = number});
}

/* ---- writing --------------------------------------------------------------------------------- */

void guard_log_queue_deletion(struct guard *guard)
{
    char name[TARGET_NAME_SIZE];
    if (guard->persists || guard->stores_only_ttls)
        target_add_state(guard->target, TARGET_COMMAND("DEL", guard_log_name(guard->target, name)));
}

/* In guard_log.unsaved, a bucket has its second in the high half of the space. */
static struct fingerprint_id id_of_bucket(struct fingerprint_bucket bucket)
{
    return (struct fingerprint_id){(uint64_t)bucket.second << 32 | FINGERPRINT_BUCKET,
                                   bucket.histogram};
}

/* A key that the log does not want is recorded as absent. */
static void encode(struct guard *guard, struct buf *records, struct fingerprint_id id,
                   struct fingerprint print)
{
    if (!guard_log_wants(guard, id, print)) print = (struct fingerprint){0};
    fingerprint_encode(records, id, print);
    for (struct fingerprint_bucket bucket =
             fingerprint_first_bucket(&guard->prints, id.hash, print);
         bucket.sum != 0; bucket = fingerprint_next_bucket(&guard->prints, bucket)) {
        if (records->size < BUCKETS_SIZE_MAX) {
            fingerprint_encode_bucket(records, bucket);
        } else {
            guard_log_note_change(guard, id_of_bucket(bucket));
            guard->log.lacks_buckets = true;
        }
    }
}

static void encode_unsaved(struct guard *guard, struct buf *records)
{
    struct guard_log *log = &guard->log;
    struct fingerprint_id id;
    uint64_t at = 0;
    for (; at < log->unsaved.size && records->size < UNSAVED_COUNT_MAX * FINGERPRINT_RECORD_SIZE;
         at += sizeof id) {
        memcpy(&id, log->unsaved.data + at, sizeof id);
        if (id.space < FINGERPRINT_SPACES) {
            encode(guard, records, id, fingerprint_get(&guard->prints, id));
        } else {
            fingerprint_encode_bucket(records, fingerprint_get_bucket(&guard->prints, id.hash,
                                                                      (uint32_t)(id.space >> 32)));
        }
    }
    log->queued.unsaved_count = at / sizeof id;
    log->queued.trims = log->obsolete_count > 0 && at == log->unsaved.size;
}

struct encoding {
    struct guard *guard;
    struct buf *records;
};

static void encode_record(void *context, struct fingerprint_id id, struct fingerprint print)
{
    const struct encoding *encoding = context;
    if (guard_log_wants(encoding->guard, id, print))
        encode(encoding->guard, encoding->records, id, print);
}

/* A batch with a flush or a swap replaces the whole log, because kvctl may be killed before the next one. */
static void encode_all(struct guard *guard, struct buf *records)
{
    struct fingerprint_table remaining = {0};
    for (uint64_t space = 0; space < FINGERPRINT_SPACES; space++) {
        const uint64_t origin = guard_origin(guard, space);
        if (origin != GUARD_FLUSHED) remaining.spaces[space] = guard->prints.spaces[origin];
    }
    guard->log.queued.unsaved_count = guard->log.unsaved.size / sizeof(struct fingerprint_id);
    fingerprint_visit(&remaining, encode_record, &(struct encoding){guard, records});
}

static void encode_batch(struct guard *guard, struct buf *records)
{
    const struct guard_write *writes = (void *)guard->writes.data;
    const struct hashtable last = guard_last_writes(guard);
    for (uint64_t i = 0; i < guard->writes.size / sizeof *writes; i++) {
        const struct guard_write *write = &writes[i];
        if (!guard_is_key(write) || guard_find_write(&last, write->id) != write) continue;
        const struct fingerprint_id old = {guard_origin(guard, write->id.space), write->id.hash};
        const bool is_wanted = guard_log_wants(guard, write->id, write->print);
        if (is_wanted && write->is_incremental) {
            const struct slice buckets = guard_buckets(guard, write);
            fingerprint_encode(records, write->id, write->print);
            buf_append(records, buckets.data, buckets.size);
        } else if (is_wanted || !guard->stores_only_ttls ||
                   (old.space != GUARD_FLUSHED &&
                    guard_log_wants(guard, old, fingerprint_get(&guard->prints, old)))) {
            encode(guard, records, write->id, write->print);
        }
    }
    mem_free(last.buckets);
}

void guard_log_queue(struct guard *guard)
{
    char text[TARGET_NAME_SIZE];
    struct target *target = guard->target;
    struct guard_log *log = &guard->log;
    struct buf records = {0};
    const struct slice name = guard_log_name(target, text);
    memset(&log->queued, 0, sizeof log->queued);
    /* The marker of an abandoned copy may have been deleted without its log. */
    if (target->marker[0] == 0 || (log->is_dropped && log->element_count > 0))
        guard_log_queue_deletion(guard);
    if (!guard->persists || log->is_dropped) return;

    (target->has_flush ? encode_all : encode_unsaved)(guard, &records);
    if (guard->remembers) encode_batch(guard, &records);

    log->queued.record_count = records.size / FINGERPRINT_RECORD_SIZE;
    const uint64_t fitting = target->import->value_size_max / FINGERPRINT_RECORD_SIZE;
    const uint64_t element_size = FINGERPRINT_RECORD_SIZE *
                                  (fitting > 0 && fitting < ELEMENT_RECORD_COUNT
                                       ? fitting
                                       : ELEMENT_RECORD_COUNT);
    for (uint64_t at = 0; at < records.size; at += element_size, log->queued.element_count++) {
        const uint64_t size = records.size - at < element_size ? records.size - at : element_size;
        target_add_state(target, TARGET_COMMAND("RPUSH", name, slice_of(records.data + at, size)));
    }
    if (log->queued.trims)
        target_add_state(target, TARGET_COMMAND("LTRIM", name, TARGET_NUMBER(log->obsolete_count),
                                                slice_text("-1")));
    buf_close(&records);
}

void guard_log_postpone(struct guard *guard)
{
    const struct guard_write *writes = (void *)guard->writes.data;
    for (uint64_t i = 0; i < guard->writes.size / sizeof *writes; i++) {
        if (guard_log_wants(guard, writes[i].id, fingerprint_get(&guard->prints, writes[i].id)))
            guard_log_note_change(guard, writes[i].id);
    }
}

static void note_wanted(void *context, struct fingerprint_id id, struct fingerprint print)
{
    struct guard *guard = context;
    if (!guard_log_wants(guard, id, print)) return;
    guard_log_note_change(guard, id);
    guard->log.live_count++;
}

/* The old records stay until all new ones are stored. */
static void rewrite(struct guard *guard)
{
    struct guard_log *log = &guard->log;
    log->obsolete_count = log->element_count;
    log->record_count = log->live_count = 0;
    fingerprint_visit(&guard->prints, note_wanted, guard);
}

void guard_log_replace(struct guard *guard)
{
    guard->persists = true;
    rewrite(guard);
    if (guard->log.obsolete_count > 0) (void)target_commit(guard->target, NULL); /* It is sticky. */
    guard_log_save(guard);
}

void guard_log_advance(struct guard *guard)
{
    struct guard_log *log = &guard->log;
    const uint64_t saved_size = log->queued.unsaved_count * sizeof(struct fingerprint_id);
    if (log->is_dropped) reset(log);
    if (!guard->persists || log->is_dropped) return;
    log->saved_count += log->queued.unsaved_count;
    buf_shift(&log->unsaved, saved_size);
    log->lacks_buckets &= log->unsaved.size > 0;
    if (guard->target->has_flush) log->element_count = log->record_count = log->obsolete_count = 0;
    log->element_count += log->queued.element_count;
    log->record_count += log->queued.record_count;
    if (log->queued.trims) {
        log->element_count -= log->obsolete_count;
        log->obsolete_count = 0;
    }

    /* A rewrite visits all keys, also those that a standby does not store. */
    const uint64_t count = fingerprint_count(&guard->prints);
    const uint64_t live_count = guard->stores_only_ttls ? log->live_count + count / 32 : count;
    if (log->record_count >
            2 * (live_count + fingerprint_bucket_count(&guard->prints)) + SPARE_COUNT &&
        log->obsolete_count == 0)
        rewrite(guard);
}

void guard_log_save(struct guard *guard)
{
    for (uint64_t before = UINT64_MAX;
         guard->log.unsaved.size > 0 && guard->log.saved_count != before;) {
        before = guard->log.saved_count;
        (void)target_commit(guard->target, NULL); /* A failure is sticky. */
    }
}

/* ---- doing without it ------------------------------------------------------------------------ */

uint64_t guard_log_growth(const struct guard *guard, uint64_t key_count)
{
    const uint64_t count = guard->persists && guard->remembers && !guard->log.is_dropped
                               ? 2 * key_count
                               : 0;
    return count > guard->log.record_count
               ? (count - guard->log.record_count) * FINGERPRINT_RECORD_SIZE
               : 0;
}

void guard_log_drop(struct guard *guard)
{
    struct target_digest *previous = &guard->target->previous_digest;
    guard->log.is_dropped = true;
    guard->log.lacks_buckets = false;
    buf_close(&guard->log.unsaved);
    if (previous->ttls == TARGET_TTLS_STORED) previous->ttls = TARGET_TTLS_UNKNOWN;
}

void guard_log_yield(struct guard *guard)
{
    struct ctl_import *import = guard->target->import;
    guard_log_drop(guard);
    ctl_note(
        import->ctl, &import->progress,
        "warning: the target has no space for kvctl's fingerprints of its keys; if this run is "
        "interrupted, the next one cannot always tell its writes from a client's");
}

/* The log takes hardly any index memory. A transaction that also writes the marker would be rejected. */
bool guard_log_make_room(struct guard *guard)
{
    char name[TARGET_NAME_SIZE];
    struct target *target = guard->target;
    struct guard_log *log = &guard->log;
    if (!guard->is_exclusive || log->element_count + log->queued.element_count == 0 ||
        strstr(target->diverged, "'maxmemory'") == NULL)
        return false;
    if (!log->is_dropped) guard_log_yield(guard);
    reset(log);
    target->diverged[0] = 0;
    target->has_deleted = true;
    (void)target_call(
        target, ctl_import_state_database(target->import),
        TARGET_COMMAND("DEL", guard_log_name(target, name))); /* A failure is sticky. */
    return true;
}
