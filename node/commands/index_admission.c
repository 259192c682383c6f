#include "node/commands/index_admission.h"

#include <math.h>

#include "node/commands/index_estimate.h"
#include "node/engine/databases.h"
#include "node/engine/shard.h"
#include "node/engine/view.h"
#include "node/replication/bus/rpc.h"
#include "node/replication/bus/shard_status.h"
#include "node/runtime/reply_scan.h"
#include "node/runtime/sharding.h"
#include "node/search/indexer.h"
#include "node/search/indexer_sample.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define SAMPLING_MS 3000u /* For all indexes of a shard. */
#define REPORT_MS (2u * SAMPLING_MS)
/* A transaction can have several swaps, and other clients can keep changing what a command would do. */
#define VERDICTS_MAX 16u
#define SWAP_ERROR_SHARE                                                                           \
    16u /* A full node may swap databases whose indexes differ by this little. */

void index_admission_report(struct eval *eval);

/* What the command does to one shard. */
struct share {
    struct rpc rpc;
    bool has_report;
    struct index_estimate_report report;
    uint16_t slot_counts[SPACE_DATABASES];
    int64_t growth;
};

/* The part of an index that has yet to take its memory. */
struct sample_scope {
    uint32_t first_field;
    double fraction; /* Of the documents. */
    bool is_pending; /* An earlier command has added these fields. */
};

struct verdict {
    uint64_t request_hash;
    uint64_t growth_size, free_size; /* Both 0: it fits. */
};

struct admission {
    struct head_estimate head; /* Must be first. */
    struct verdict verdicts[VERDICTS_MAX];
    uint32_t verdict_count;

    /* The estimate that is running, or the last one. */
    bool is_running, is_begun;
    bool is_across; /* It asks the other shards. */
    struct buf request;
    uint64_t term;
    uint64_t batch; /* The samples must see the writes up to this one. */
    uint64_t until_ms;
    struct buf keys; /* For each index to sample in this shard: its key, sized, and its scope. */
    uint64_t keys_offset, key_count;
    uint64_t budget_size; /* For each of them. */
    struct indexer_sample *sample;
    uint32_t database; /* Of that sample's index. */
    struct sample_scope scope;
    bool is_listed;
    struct share shares[SHARDS_MAX];
};

static struct index_estimate_request request_of(const struct admission *admission)
{
    struct index_estimate_request request;
    CHECK(index_estimate_decode_request(buf_slice(&admission->request), &request));
    return request;
}

static const struct indexer_index *first_index(struct core *core)
{
    (void)indexer_find(core, slice_text("")); /* This brings the list of indexes up to date. */
    return indexer_next(core, NULL);
}

/* ---- this shard ------------------------------------------------------------------------------ */

/* With any eviction policy, an index may grow only as far as a new one, which is below where keys are evicted. */
static uint64_t free_size(const struct shard *shard)
{
    const uint64_t used = memory_index_size(shard);
    uint64_t limit = memory_index_limit(shard);
    bool evicts = false;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++)
        evicts |= shard->eviction.policies[i] > BUDGET_NOEVICTION;
    if (evicts) limit -= limit / 16 + limit / 64;
    return limit > used ? limit - used : 0;
}

/* What @index takes, or has reserved for its rebuild. */
static uint64_t held_size(const struct shard *shard, const struct indexer_index *index)
{
    return index->measured_size +
           (index->is_building ? shard->memory.promised_sizes[PROMISE_REBUILD] : 0);
}

/* The fields of an unfinished index have yet to take their memory, so it is sampled as a whole. */
static uint32_t complete_field_count(const struct indexer_index *index)
{
    return index != NULL && !index->is_building ? index->backfill.complete_count : 0;
}

static void list_index(struct admission *admission, struct slice key, struct sample_scope scope)
{
    buf_sized(&admission->keys, key);
    buf_append(&admission->keys, &scope, sizeof scope);
    admission->key_count++;
}

/* The backfill of an earlier command has reserved no memory. */
static void list_backfill(struct admission *admission, const struct indexer_index *index)
{
    const struct search_index *contents = &index->contents;
    if (index->is_building || !indexer_is_backfilling(index) || contents->partial_count == 0)
        return;
    list_index(admission, index->key,
               (struct sample_scope){
                   index->backfill.complete_count,
                   (double)contents->partial_count / (double)contents->document_count, true});
}

static void list_indexes(struct core *core, struct admission *admission,
                         struct index_estimate_report *report)
{
    const struct index_estimate_request request = request_of(admission);
    if (request.key.size > 0)
        list_index(
            admission, request.key,
            (struct sample_scope){complete_field_count(indexer_find(core, request.key)), 1, false});
    for (const struct indexer_index *index = first_index(core); index != NULL;
         index = indexer_next(core, index)) {
        const uint32_t database = schema_key_database(index->key);
        const uint8_t source = request.sources[database];
        if (source != database ||
            (slice_equal(index->key, request.key) && complete_field_count(index) == 0))
            report->replaced_size += held_size(core->shard, index);
        if (source == database && !slice_equal(index->key, request.key))
            list_backfill(admission, index);
        if (source != database && source != INDEX_ESTIMATE_EMPTY)
            list_index(admission, index->key, (struct sample_scope){0, 1, false});
    }

    report->free_size = free_size(core->shard);
    admission->until_ms = core->now_ms + SAMPLING_MS;
    admission->is_listed = true;
    if (admission->key_count > 0)
        admission->budget_size = (report->free_size + report->replaced_size) /
                                 (core->config->other_shard_count + 1) / admission->key_count;
}

/* Does nothing for an index that has been dropped meanwhile. */
static void begin_next_sample(struct core *core, struct admission *admission)
{
    const struct index_estimate_request request = request_of(admission);
    struct reader keys = reader_of(buf_slice(&admission->keys));
    (void)reader_bytes(&keys, admission->keys_offset); /* Those that are done. */
    const struct slice key = reader_sized(&keys);
    memcpy(&admission->scope, reader_bytes(&keys, sizeof admission->scope).data,
           sizeof admission->scope);
    const struct indexer_index *index = indexer_find(core, key);
    const bool is_altered = slice_equal(key, request.key);
    const uint64_t left_ms = admission->until_ms > core->now_ms ? admission->until_ms - core->now_ms
                                                                : 0;
    const uint64_t until_ms = core->now_ms + left_ms / admission->key_count--;
    admission->keys_offset = (uint64_t)(keys.at - admission->keys.data);
    admission->database = schema_key_database(key);
    const uint8_t source = request.sources[admission->database];
    if ((index == NULL && !is_altered) || source == INDEX_ESTIMATE_EMPTY) return;

    admission->sample = indexer_sample_create(
        core, &(struct indexer_sample_request){.key = key,
                                               .definition = is_altered ? request.definition
                                                                        : index->definition,
                                               .first_field = admission->scope.first_field,
                                               .stored = databases_stored(core->shard, source),
                                               .budget_size = admission->budget_size,
                                               .until_ms = until_ms});
}

/* True once the report of this shard is complete. */
static bool advance_samples(struct core *core, struct admission *admission)
{
    struct share *own = &admission->shares[core->shard->id];
    uint64_t size = 0;
    if (core->shard->batches.retired_number < admission->batch) return false;
    if (!admission->is_listed) list_indexes(core, admission, &own->report);
    while (admission->sample == NULL && admission->key_count > 0)
        begin_next_sample(core, admission);

    if (admission->sample != NULL) {
        if (!indexer_sample_run(admission->sample, &size)) return false;
        indexer_sample_destroy(admission->sample);
        admission->sample = NULL;
        uint64_t *sum = admission->scope.is_pending ? &own->report.pending_size
                                                    : &own->report.sizes[admission->database];
        *sum += (uint64_t)((double)size * admission->scope.fraction);
    }
    own->has_report = admission->key_count == 0;
    return own->has_report;
}

/* ---- other shards ---------------------------------------------------------------------------- */

/* A shard that the command does not change may have a backfill on the same nodes. Its outage must cause no delay. */
static void ask_shards(struct core *core, struct admission *admission)
{
    const struct index_estimate_request request = request_of(admission);
    const struct slice args[] = {slice_text(INDEX_ESTIMATE_COMMAND),
                                 buf_slice(&admission->request)};
    uint64_t owners = 0, changed = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        const bool is_changed = request.key.size > 0 ? database == schema_key_database(request.key)
                                                     : request.sources[database] != database;
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            const uint8_t owner = core->sharding->map->owners[database][slot];
            admission->shares[owner].slot_counts[database] += is_changed;
            owners |= UINT64_C(1) << owner;
            changed |= (uint64_t)is_changed << owner;
        }
    }
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        if ((owners >> shard & 1) == 0 || shard == core->shard->id) continue;
        if ((changed >> shard & 1) == 0 && shard_status_leader(core, shard) == 0) continue;
        const struct bus_address to = shard_status_address(core, shard);
        if (to.node != 0) rpc_send(core, &admission->shares[shard].rpc, to, args, 2);
    }
}

/* False for an error, such as that of an older release. */
static bool take_report(struct slice reply, struct index_estimate_report *report)
{
    struct reader reader = reader_of(reply);
    return reply.data[0] == RESP_BULK &&
           index_estimate_decode_report(reply_read_string(&reader, RESP_BULK), report);
}

/* True once no shard owes a reply. */
static bool poll_shards(struct core *core, struct admission *admission)
{
    bool is_done = true;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        struct share *share = &admission->shares[shard];
        struct slice reply;
        if (share->rpc.pending_count == 0) continue;
        if (rpc_poll(core, &share->rpc, REPORT_MS, &reply) == RPC_REPLY)
            share->has_report = take_report(reply, &share->report);
        is_done &= share->rpc.pending_count == 0;
    }
    return is_done;
}

/* ---- the verdict ----------------------------------------------------------------------------- */

/* Adds the new size of the indexes of @database to each shard. Swapped keys spread over the slots of their target. */
static void distribute(struct admission *admission, const struct index_estimate_request *request,
                       uint32_t database)
{
    const uint8_t source = request->sources[database];
    uint64_t size = 0;
    uint64_t slot_count = 0;
    if (source == INDEX_ESTIMATE_EMPTY) return;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct share *share = &admission->shares[shard];
        if (!share->has_report) continue;
        size += share->report.sizes[database];
        slot_count += share->slot_counts[source];
    }
    if (slot_count == 0) return;

    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        struct share *share = &admission->shares[shard];
        const double part = (double)share->slot_counts[database] / (double)slot_count;
        if (source == database && share->has_report) {
            share->growth += (int64_t)share->report.sizes[database];
        } else if (source == database || share->has_report) {
            share->growth += (int64_t)fmin((double)size * part, INDEX_ESTIMATE_SIZE_MAX);
        }
    }
}

static bool has_replica(const struct shard_map *map, uint32_t shard, uint64_t node)
{
    const struct shard_entry *entry = &map->shards[shard];
    return shard == 0 || shard_map_replica(entry, node) < entry->replica_count;
}

static int64_t new_growth(const struct share *share)
{
    return share->growth;
}

static int64_t pending_growth(const struct share *share)
{
    return share->has_report ? (int64_t)share->report.pending_size : 0;
}

/* The replicas of a node share its memory. A report describes the fullest node of @shard without naming it, so this
 * is the least that any of them grows. */
static int64_t node_growth(const struct core *core, const struct admission *admission,
                           uint32_t shard, int64_t (*growth_of)(const struct share *))
{
    const struct shard_map *map = core->sharding->map;
    int64_t least = INT64_MAX;
    for (uint32_t i = 0; admission->is_across && i < map->node_count; i++) {
        int64_t growth = 0;
        if (!has_replica(map, shard, map->nodes[i].id)) continue;
        for (uint32_t other = 0; other < SHARDS_MAX; other++) {
            if (has_replica(map, other, map->nodes[i].id))
                growth += growth_of(&admission->shares[other]);
        }
        if (growth < least) least = growth;
    }
    return least != INT64_MAX ? least : growth_of(&admission->shares[shard]);
}

static struct verdict judge(const struct core *core, struct admission *admission)
{
    const struct index_estimate_request request = request_of(admission);
    struct verdict verdict = {hash64(admission->request.data, admission->request.size), 0, 0};
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) distribute(admission, &request, i);
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        struct share *share = &admission->shares[shard];
        const uint64_t size = share->has_report ? share->report.replaced_size : 0;
        share->growth -= (int64_t)(size + size / SWAP_ERROR_SHARE);
    }

    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) {
        const struct share *share = &admission->shares[shard];
        if (!share->has_report || share->growth <= 0) continue;
        const int64_t growth = node_growth(core, admission, shard, new_growth);
        const int64_t left = (int64_t)share->report.free_size -
                             node_growth(core, admission, shard, pending_growth);
        if (growth <= 0 || growth <= left) continue;
        verdict.growth_size = (uint64_t)growth;
        verdict.free_size = left > 0 ? (uint64_t)left : 0;
    }
    return verdict;
}

/* ---- estimates ------------------------------------------------------------------------------- */

static void stop(struct admission *admission)
{
    indexer_sample_destroy(admission->sample);
    admission->sample = NULL;
    for (uint32_t shard = 0; shard < SHARDS_MAX; shard++) rpc_close(&admission->shares[shard].rpc);
    admission->is_running = false;
}

static void end(struct head_estimate *head)
{
    struct admission *admission = (struct admission *)head;
    stop(admission);
    buf_close(&admission->request);
    buf_close(&admission->keys);
    mem_free(admission);
}

static struct admission *admission_of(const struct eval *eval)
{
    struct head *head = &eval->session->head;
    if (head->estimate == NULL) {
        struct admission *admission = mem_zero(sizeof *admission);
        admission->head.end = end;
        head->estimate = &admission->head;
    }
    return (struct admission *)head->estimate;
}

/* Defers @eval, and returns false. */
static bool start(struct eval *eval, struct slice request, bool is_across)
{
    struct admission *admission = admission_of(eval);
    stop(admission);
    memset(admission->shares, 0, sizeof admission->shares);
    admission->request.size = admission->keys.size = 0;
    buf_append(&admission->request, request.data, request.size);
    admission->keys_offset = admission->key_count = 0;
    admission->is_begun = admission->is_listed = false;
    admission->is_running = true;
    admission->is_across = is_across && eval->core->sharding->map != NULL;
    admission->term = eval->shard->term;
    eval->core->more = true;
    return eval_defer(eval, WAIT_INDEXER);
}

/* This follows the rollback of a transaction, whose effects would make an empty batch seem to be in flight. */
static void begin(struct core *core, struct admission *admission)
{
    admission->batch = view_newest_batch(core->shard);
    admission->is_begun = true;
    if (admission->is_across) {
        ask_shards(core, admission);
        return;
    }
    for (uint32_t i = 0; i < SPACE_DATABASES; i++)
        admission->shares[core->shard->id].slot_counts[i] = SLOT_COUNT;
}

bool index_admission_advance(struct core *core, struct session *session)
{
    struct admission *admission = (struct admission *)session->head.estimate;
    /* The store may have been replaced since. The command starts another estimate. */
    if (admission->is_running && admission->term != core->shard->term) stop(admission);
    if (!admission->is_running) return true;

    if (!admission->is_begun) begin(core, admission);
    const bool has_replies = poll_shards(core, admission);
    if (!advance_samples(core, admission) || !has_replies) return false;

    CHECK(admission->verdict_count < VERDICTS_MAX);
    admission->verdicts[admission->verdict_count++] = judge(core, admission);
    stop(admission);
    return true;
}

void index_admission_report(struct eval *eval)
{
    const struct admission *admission = admission_of(eval);
    struct index_estimate_request request;
    struct buf report = {0};
    if (!index_estimate_decode_request(eval->args[1], &request)) {
        eval_syntax_error(eval);
    } else if (admission->verdict_count == 0) {
        (void)start(eval, eval->args[1], false); /* Always false. */
    } else {
        index_estimate_encode_report(&admission->shares[eval->shard->id].report, &report);
        resp_put_bulk(eval->out, buf_slice(&report));
        buf_close(&report);
    }
}

/* ---- commands -------------------------------------------------------------------------------- */

static bool reject(struct eval *eval, const struct index_estimate_request *request,
                   const struct verdict *verdict)
{
    return eval_errorf(eval,
                       "OOM the search %s would grow by about %.1f MiB, but %.1f MiB are free "
                       "without eviction: nothing was changed; delete keys, drop an index or "
                       "raise memory-limit",
                       request->key.size > 0 ? "index" : "indexes",
                       ceil(10.0 * (double)verdict->growth_size / MIB) / 10,
                       floor(10.0 * (double)verdict->free_size / MIB) / 10);
}

static bool admit(struct eval *eval, const struct index_estimate_request *request)
{
    const struct admission *admission = admission_of(eval);
    const struct verdict *verdict = admission->verdicts;
    const struct verdict *const last = verdict + admission->verdict_count;
    struct buf bytes = {0};
    index_estimate_encode_request(request, &bytes);
    const uint64_t hash = hash64(bytes.data, bytes.size);
    while (verdict < last && verdict->request_hash != hash) verdict++;

    const bool fits = verdict < last ? verdict->growth_size == 0 || reject(eval, request, verdict)
                                     : admission->verdict_count == VERDICTS_MAX ||
                                           start(eval, buf_slice(&bytes), true);
    buf_close(&bytes);
    return fits;
}

static struct index_estimate_request unchanged(void)
{
    struct index_estimate_request request = {.key = slice_text(""), .definition = slice_text("")};
    for (uint8_t i = 0; i < SPACE_DATABASES; i++) request.sources[i] = i;
    return request;
}

bool index_admission_alter(struct eval *eval, struct slice key, struct slice definition)
{
    struct index_estimate_request request = unchanged();
    request.key = key;
    request.definition = definition;
    return admit(eval, &request);
}

/* True if an index of one of the databases @names gets other keys. */
static bool rebuilds_index(const struct eval *eval, const uint8_t *sources, const uint8_t names[2])
{
    for (const struct indexer_index *index = first_index(eval->core); index != NULL;
         index = indexer_next(eval->core, index)) {
        const uint32_t database = schema_key_database(index->key);
        if ((database == names[0] || database == names[1]) && sources[database] != database &&
            sources[database] != INDEX_ESTIMATE_EMPTY)
            return true;
    }
    return false;
}

bool index_admission_swap(struct eval *eval, const uint8_t names[2])
{
    const struct batches *batches = &eval->shard->batches;
    struct index_estimate_request request = unchanged();
    if (first_index(eval->core) == NULL) return true;

    /* Samples see the applied keys, and so nothing of this transaction. Its swaps and flushes count here instead. */
    for (uint32_t name = 0; name < SPACE_DATABASES; name++) {
        const uint32_t other = name == names[0] ? names[1] : name == names[1] ? names[0] : name;
        const uint8_t stored = databases_resolve(eval, other);
        uint8_t source = 0;
        while (databases_stored(eval->shard, source) != stored) source++;
        const bool is_flushed = eval->whole != NULL &&
                                batches->flushes[stored].number == batches->open->number;
        request.sources[name] = is_flushed ? INDEX_ESTIMATE_EMPTY : source;
    }
    return !rebuilds_index(eval, request.sources, names) || admit(eval, &request);
}

bool index_admission_swap_across(struct eval *eval, const uint8_t names[2], uint32_t flushed)
{
    struct index_estimate_request request = unchanged();
    for (uint32_t i = 0; i < 2; i++)
        request.sources[names[i]] = (flushed >> names[1 - i] & 1) != 0 ? INDEX_ESTIMATE_EMPTY
                                                                       : names[1 - i];
    return !rebuilds_index(eval, request.sources, names) || admit(eval, &request);
}
