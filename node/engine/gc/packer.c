#include "node/engine/gc/packer.h"

#include "node/engine/cluster_version.h"
#include "node/engine/gc/packer_inner.h"
#include "node/engine/gc/use_counts.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define SLICE_UNITS 1024
#define FAST_SLICE_UNITS 4096 /* No client is active, memory is short, or an operator waits. */
#define VISIT_UNITS 8
#define SCAN_KEYS 512u
#define URGENT_SCANS 16u /* Of SCAN_KEYS each, in one slice. */
#define QUEUE_SIZE_MAX (32u * KIB)
#define PRESSED_PERIOD_SHARE 8u /* Of block-after, while the index is more than half full. */
#define DEFERRED_BITS 65536u

/* The value of a key in the queue. */
struct progress {
    uint64_t revision;  /* Of the key, for which the parts are valid. */
    uint64_t parts[2];  /* The next one of each section. */
    uint64_t use_count; /* In the period that made the key hot; 0: it is to be packed. */
};

struct packer {
    /* Keys written up to idle_index are idle. Those up to period_index existed at period_ms. */
    uint64_t idle_index, period_index, period_ms;
    struct use_counts uses;

    /* A pass visits the idle keys written after done_index, and those that the previous pass has deferred. */
    bool is_pass_due, is_in_pass;
    uint64_t done_index;
    uint64_t pass_index; /* idle_index when the last pass began. */
    uint64_t cursor;
    uint32_t database;
    bool has_deferred;
    uint8_t deferred[DEFERRED_BITS / 8], retried[DEFERRED_BITS / 8]; /* Bloom filters of ids. */

    /* An urgent pass restarts the current pass, and adds the keys that were written after urgent_done_index. */
    bool is_urgent;
    uint64_t urgent_done_index;
    uint64_t urgent_index;                     /* The applied index when it began. */
    uint64_t covered_indexes[PACKABLE_SCOPES]; /* That of the last complete one. */

    struct keydir *queue; /* Keys, each prefixed with its database. */
    struct buf key;
    struct buf resume; /* The queued key that waits for `fetch`. */
    struct fetch *fetch;
    uint64_t executed_count; /* Commands executed before the last slice. */
    uint64_t forced_progress;
    uint64_t forced_index; /* The forced work ends with a pass that covers this index. */
    struct packer_plan plan;
};

static uint64_t hash_of(const struct element_id *id)
{
    const uint64_t number = element_number(id->bytes + 2);
    return (number ^ number >> 16) * UINT64_C(0x9e3779b97f4a7c15) >> 36;
}

static bool has_ranked_blocks(enum key_type type)
{
    return keyed_block_is_type(type) && !key_type_has_chunks(type);
}

/* NULL while no database has had subkeys. */
static struct packer *packer_of(struct shard *shard)
{
    struct packer **packer = &shard->block_writer.packer;
    if (*packer != NULL || (store_spaces(shard->store)->made & ~SPACES_OF_KEYS) == 0)
        return *packer;
    *packer = mem_zero(sizeof **packer);
    (*packer)->queue = keydir_create(shard->storage_id);
    (*packer)->period_index = store_applied_index(shard->store);
    (*packer)->period_ms = shard->core->now_ms;
    return *packer;
}

void packer_destroy(struct packer *packer)
{
    if (packer == NULL) return;
    fetch_end(packer->fetch);
    keydir_destroy(packer->queue);
    buf_close(&packer->key);
    buf_close(&packer->resume);
    mem_free(packer);
}

/* ---- finding keys ---------------------------------------------------------------------------- */

/* The key is in packer.key. */
static void save_progress(struct packer *packer, const struct progress *progress)
{
    keydir_put(packer->queue, buf_slice(&packer->key), slice_of(progress, sizeof *progress), 0, 0,
               0, (struct place){0}, NULL);
}

static NOINLINE void enqueue(struct packer *packer, uint32_t database, struct slice key,
                             uint64_t use_count)
{
    if (key.size >= KEY_SIZE_MAX) return;
    packer->key.size = 0;
    buf_u8(&packer->key, (uint8_t)database);
    buf_append(&packer->key, key.data, key.size);
    if (use_count > 0 || keydir_find(packer->queue, buf_slice(&packer->key)) == NULL)
        save_progress(packer, &(struct progress){.use_count = use_count});
}

/* Makes the next pass visit the collection @id, even if it is not written again. */
static void defer(struct packer *packer, const struct element_id *id)
{
    const uint64_t bit = hash_of(id) % DEFERRED_BITS;
    packer->deferred[bit / 8] |= (uint8_t)(1u << bit % 8);
    packer->has_deferred = true;
}

static bool has_bit(const uint8_t *filter, uint64_t bit)
{
    return (filter[bit / 8] >> bit % 8 & 1) != 0;
}

static void scan_key(void *context, const struct keydir_entry *entry)
{
    struct packer *packer = context;
    struct metadata metadata;
    const uint64_t index = revision_index(entry->revision);
    if (!key_type_is_collection(entry->type) ||
        (index > packer->idle_index && !packer->is_urgent) ||
        !metadata_decode(keydir_info(entry).inline_value, &metadata) ||
        (metadata.flags & METADATA_SUBKEYS) == 0)
        return;
    const uint64_t bit = hash_of(&metadata.id) % DEFERRED_BITS;
    const bool is_due = packer->is_urgent
                            ? index > packer->urgent_done_index || has_bit(packer->deferred, bit)
                            : index > packer->done_index;
    if (is_due || has_bit(packer->retried, bit))
        enqueue(packer, packer->database, keydir_entry_key(entry), 0);
}

static void scan(const struct shard *shard, struct packer *packer)
{
    struct keydir *const *keydirs = store_spaces(shard->store)->keydirs;
    for (; packer->database < SPACE_DATABASES; packer->database++) {
        const struct keydir *keys = keydirs[space_of_keys(packer->database)];
        const struct keydir *subkeys = keydirs[space_of_elements(packer->database)];
        packer->cursor = keys != NULL && subkeys != NULL && keydir_count(subkeys) > 0
                             ? keydir_scan(keys, packer->cursor, SCAN_KEYS, scan_key, packer)
                             : 0;
        if (packer->cursor != 0) return;
    }
}

static void begin_period(const struct shard *shard, struct packer *packer)
{
    packer->idle_index = packer->period_index;
    packer->period_index = store_applied_index(shard->store);
    packer->period_ms = shard->core->now_ms;
    packer->uses.period++;
    packer->is_pass_due = packer->idle_index > packer->pass_index || packer->has_deferred;
}

static void begin_pass(struct packer *packer)
{
    packer->done_index = packer->pass_index;
    packer->pass_index = packer->idle_index;
    memcpy(packer->retried, packer->deferred, sizeof packer->retried);
    memset(packer->deferred, 0, sizeof packer->deferred);
    packer->has_deferred = packer->is_pass_due = false;
    packer->is_in_pass = true;
    packer->database = 0;
}

static void begin_urgent_pass(const struct shard *shard, struct packer *packer)
{
    const enum packable_scope scope = shard->block_writer.packable.pass.scope;
    if (!packer->is_in_pass) packer->done_index = packer->pass_index;
    packer->urgent_index = store_applied_index(shard->store);
    packer->urgent_done_index = packer->covered_indexes[scope];
    /* The other passes leave blocks that have few changes. */
    if (scope == PACKABLE_COLD && packer->urgent_done_index < packer->done_index)
        packer->urgent_done_index = packer->done_index;
    packer->is_in_pass = packer->is_urgent = true;
    packer->cursor = packer->database = 0;

    /* The scan finds the queued keys again, and their skipped parts may be worthwhile now. */
    keydir_destroy(packer->queue);
    packer->queue = keydir_create(shard->storage_id);
}

static void end_pass(struct shard *shard, struct packer *packer)
{
    const struct packable_pass *pass = &shard->block_writer.packable.pass;
    /* A request for a wider scope has replaced this pass. */
    if (packer->is_urgent && pass->state != PACKABLE_RUNNING) return;
    /* The block writer is making room. */
    if (packer_is_packing_all(shard) && shard->block_writer.has_moved_backlog) return;
    if (packer->is_urgent) {
        CHECK(pass->scope < PACKABLE_SCOPES);
        for (uint32_t i = 0; i <= pass->scope; i++)
            packer->covered_indexes[i] = packer->urgent_index;
        packable_end_pass(shard);
    }
    packer->is_in_pass = packer->is_urgent = false;
}

/* Unpacking pays off once the uses of one period have cost about as much as it does. */
void packer_note_use(const struct eval *eval, struct slice key, const struct metadata *metadata)
{
    struct packer *packer = eval->shard->block_writer.packer;
    if (packer == NULL) return;
    const uint64_t count = use_counts_add(&packer->uses, hash_of(&metadata->id));
    if ((count & (count - 1)) != 0 || count < eval->shard->config->block_entry_count) return;
    if ((count >= metadata->count || count >= PACKABLE_COUNT_MAX) &&
        keydir_data_size(packer->queue) < 8 * QUEUE_SIZE_MAX)
        enqueue(packer, eval->database, key, count);
}

void packer_force(struct shard *shard)
{
    struct packer *packer = packer_of(shard);
    if (packer == NULL) return;
    begin_period(shard, packer);
    begin_period(shard, packer);
    packer->forced_progress++;
    packer->forced_index = packer->idle_index;
    shard->block_writer.next_ms = 0;
}

uint64_t packer_forced_progress(const struct shard *shard)
{
    return shard->block_writer.packer != NULL ? shard->block_writer.packer->forced_progress : 0;
}

/* ---- one key --------------------------------------------------------------------------------- */

static void end_reads(struct packer *packer)
{
    fetch_end(packer->fetch);
    packer->fetch = NULL;
}

/* Rewrites at most one part, because a plan needs applied subkeys. PACKER_SKIP: the budget is used up. */
static enum packer_outcome pack_section(struct packer *packer, struct packer_work *work,
                                        uint8_t section, uint64_t *part)
{
    enum packer_outcome outcome = PACKER_SKIP;
    do {
        outcome = packer_plan(work, section, *part, &packer->plan);
        if (outcome == PACKER_READY) {
            outcome = packer_rewrite(work, &packer->plan);
            if (outcome != PACKER_WAITS) end_reads(packer);
        }
        *part += outcome == PACKER_SKIP;
    } while (outcome == PACKER_SKIP && work->budget > 0);
    return outcome;
}

static enum packer_outcome pack(struct packer *packer, struct packer_work *work,
                                struct progress *progress)
{
    const enum key_type type = work->target.type;
    const enum packer_outcome outcome = pack_section(packer, work, keyed_block_first_section(type),
                                                     &progress->parts[0]);
    return outcome == PACKER_END && type == KEY_ZSET
               ? pack_section(packer, work, ELEMENT_SCORE, &progress->parts[1])
               : outcome;
}

static enum packer_outcome unpack(struct packer *packer, struct packer_work *work)
{
    enum packer_outcome outcome = work->shard->block_writer.is_pressed ? PACKER_FAILED
                                                                       : PACKER_READY;
    while (outcome == PACKER_READY && work->budget > 0) {
        outcome = packer_unpack(work);
        if (outcome != PACKER_WAITS) end_reads(packer);
    }
    return outcome;
}

static bool has_gc_task(const struct packer_work *work, enum element_gc_task kind)
{
    const struct item task = view_find(
        work->shard, work->target.space,
        element_key_gc_task(&work->shard->gc.key, kind, &work->target.id), false);
    return task.exists || task.flight != 0;
}

static enum packer_outcome visit(struct packer *packer, struct packer_work *work, uint32_t database,
                                 struct slice key, struct progress *progress)
{
    struct shard *shard = work->shard;
    struct packable_pass *urgent = &shard->block_writer.packable.pass;
    struct metadata metadata;
    const enum key_type type = view_subkeys(shard, space_of_keys(database), key, &metadata);
    if (type == KEY_STRING) return PACKER_END;
    work->target = (struct block_writer_target){space_of_elements(database), type, metadata.id};
    work->keys = store_keydir(shard->store, work->target.space);
    if (!ownership_is_active(shard, database, key) ||
        block_writer_batch_of(&shard->block_writer, &metadata.id) != 0)
        return PACKER_FAILED;
    if (block_writer_is_locked(shard, database, key, &metadata)) {
        urgent->has_skipped_lock |= packer->is_urgent;
        return PACKER_FAILED;
    }

    if (progress->use_count > 0 && !packer_is_packing_all(shard)) {
        defer(packer, &metadata.id);
        /* A packed string has no size limit, so it needs a use for each chunk however many there are. */
        const bool is_worthwhile = key_type_has_chunks(type) ? progress->use_count >= metadata.count
                                                             : keyed_block_is_type(type);
        return is_worthwhile ? unpack(packer, work) : PACKER_END;
    }
    if (has_ranked_blocks(type) && metadata.count > PACKABLE_COUNT_MAX)
        return metadata.count / 2 > PACKABLE_COUNT_MAX ? unpack(packer, work) : PACKER_END;

    /* A later pass finds a key that has been written again. */
    const struct item item = view_find(shard, space_of_keys(database), key, false);
    urgent->has_skipped_write |= packer->is_urgent && item.flight != 0;
    if (item.flight != 0 ||
        (revision_index(item.revision) > packer->idle_index && !packer->is_urgent))
        return PACKER_END;
    if (use_counts_is_hot(&packer->uses, hash_of(&metadata.id)) && !packer_is_packing_all(shard))
        return PACKER_FAILED;

    /* A purge changes masks without the metadata. A live key has a garbage mark only if it is corrupt. */
    if (has_gc_task(work, ELEMENT_PURGE) || has_gc_task(work, ELEMENT_GARBAGE))
        return PACKER_FAILED;
    if (progress->revision != item.revision)
        *progress = (struct progress){.revision = item.revision};
    return pack(packer, work, progress);
}

/* ---- a slice --------------------------------------------------------------------------------- */

/* Visits each queued key at most once. It begins at packer.resume, so that a key that has waited finds its values. */
static void visit_queue(struct shard *shard, struct packer *packer, int64_t budget)
{
    struct packer_work work = {.shard = shard, .fetch = &packer->fetch, .budget = budget};
    struct buf *key = &packer->key;
    key->size = 0;
    buf_append(key, packer->resume.data, packer->resume.size);
    packer->resume.size = 0;
    for (; work.budget > 0 && shard->block_writer.id_count < BLOCK_WRITER_IDS_MAX; buf_u8(key, 0)) {
        struct keydir_cursor cursor;
        const struct keydir_entry *entry = keydir_seek(packer->queue, buf_slice(key), &cursor);
        if (entry == NULL) break;
        struct progress progress;
        const struct keydir_info info = keydir_info(entry);
        CHECK(info.is_inline);
        memcpy(&progress, info.inline_value.data, sizeof progress);
        key->size = 0;
        buf_append(key, info.key.data, info.key.size);

        const uint32_t before = shard->batches.open->effect_count;
        const enum packer_outcome outcome = visit(
            packer, &work, key->data[0], slice_of(key->data + 1, key->size - 1), &progress);
        work.budget -= VISIT_UNITS;
        if (work.freed_count > 0) packable_note_freed(shard, (uint64_t)work.freed_count);
        work.freed_count = 0;
        if (shard->batches.open->effect_count > before)
            block_writer_note_change(shard, &work.target.id);
        if (outcome == PACKER_FAILED) defer(packer, &work.target.id);
        if (outcome == PACKER_FAILED || outcome == PACKER_END) {
            (void)keydir_remove(packer->queue, buf_slice(key), NULL); /* It is there. */
        } else {
            save_progress(packer, &progress);
        }
        if (outcome == PACKER_WAITS) {
            buf_append(&packer->resume, key->data, key->size);
            return;
        }
    }
    end_reads(packer);
}

bool packer_turn(struct shard *shard, bool is_enabled, uint64_t now_ms)
{
    struct packer *packer = packer_of(shard);
    if (packer == NULL) return false;
    struct packable_pass *urgent = &shard->block_writer.packable.pass;
    const bool is_pressed = shard->block_writer.is_pressed;
    if (now_ms - packer->period_ms >=
        shard->config->block_after_ms / (is_pressed ? PRESSED_PERIOD_SHARE : 1))
        begin_period(shard, packer);
    if (packable_begin_pass(shard)) begin_urgent_pass(shard, packer);
    const bool has_work = packer->is_pass_due || packer->is_in_pass ||
                          keydir_count(packer->queue) > 0 || urgent->state != PACKABLE_NO_PASS;
    if (!has_work || !is_enabled || !cluster_version_has(shard, WIRE_LEVEL_FINALIZE)) {
        /* What remains of an urgent pass continues as an ordinary one. */
        urgent->state = PACKABLE_NO_PASS;
        packer->is_urgent = false;
        packer->forced_progress = 0;
        end_reads(packer);
        return false;
    }
    if (fetch_waits(packer->fetch)) return true;

    if (packer->is_pass_due && !packer->is_in_pass) begin_pass(packer);
    for (uint32_t left = packer->is_urgent ? URGENT_SCANS : 1;
         left > 0 && packer->is_in_pass && keydir_data_size(packer->queue) < QUEUE_SIZE_MAX; left--)
        scan(shard, packer);
    const bool is_fast = is_pressed || packer->is_urgent || packer->forced_progress != 0 ||
                         packer->executed_count == shard->core->stats.executed_total;
    packer->executed_count = shard->core->stats.executed_total;
    visit_queue(shard, packer, is_fast ? FAST_SLICE_UNITS : SLICE_UNITS);

    if (packer->database == SPACE_DATABASES && keydir_count(packer->queue) == 0)
        end_pass(shard, packer);
    packer->forced_progress += packer->forced_progress != 0;
    if (!packer->is_in_pass && packer->pass_index >= packer->forced_index)
        packer->forced_progress = 0;
    return true;
}
