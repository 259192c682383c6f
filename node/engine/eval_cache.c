#include "node/engine/eval_cache.h"

#include "node/engine/view.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/past.h"

#define CACHED_SIZE_MIN (2u * KIB) /* A shorter value is cheap to decompress. */
#define COUNT_SLOTS 4096u

/* ---- values ----------------------------------------------------------------------------------- */

static struct value_cache *cache_of(const struct eval *eval)
{
    return store_cache(eval->shard->store);
}

static struct value_cache_key key_of(const struct keydir_entry *entry)
{
    return value_cache_key_of(VALUE_CACHE_DECODED, keydir_info(entry).place);
}

bool eval_cache_find_value(const struct eval *eval, const struct keydir_entry *entry,
                           struct slice *value)
{
    const struct slice cached = value_cache_get(cache_of(eval), key_of(entry));
    if (cached.data != NULL) *value = cached;
    return cached.data != NULL;
}

void eval_cache_offer_value(const struct eval *eval, const struct keydir_entry *entry,
                            struct slice value)
{
    if (value.size >= CACHED_SIZE_MIN && eval_cache_decodes(entry) &&
        value_cache_admits(cache_of(eval), key_of(entry), value.size))
        (void)value_cache_put(cache_of(eval), key_of(entry), value,
                              NULL); /* The next read tries again. */
}

/* ---- runs of chunks --------------------------------------------------------------------------- */

static bool has_changed_since_snapshot(const struct eval_chunks *chunks, uint64_t first,
                                       uint64_t end)
{
    uint8_t bytes[2][STRING_CHUNK_KEY_SIZE];
    const struct slice low = string_chunk_key(bytes[0], &chunks->metadata->id, first);
    const struct slice high = string_chunk_key(bytes[1], &chunks->metadata->id, end);
    const struct past *past = job_snapshot_past(chunks->eval->shard, chunks->space, low);
    return past == NULL || keydir_rank(past->undo, low) != keydir_rank(past->undo, high) ||
           keydir_rank(past->newer, low) != keydir_rank(past->newer, high);
}

/* Finds the key and size of the run from the chunk @first on. False if the run is changing, or has few chunks.
 *
 * The highest revision and the number of its chunks identify the contents: a put raises the former, and deletes without
 * a remaining put lower the latter. */
static bool identify_run(const struct eval_chunks *chunks, uint64_t first,
                         struct eval_cache_run *run)
{
    const struct shard *shard = chunks->eval->shard;
    const struct element_id *id = &chunks->metadata->id;
    const uint64_t chunk_size = chunks->metadata->chunk_size;
    const uint64_t end = first + EVAL_CHUNKS_RUN_COUNT;
    uint8_t bytes[STRING_CHUNK_KEY_SIZE];
    struct keydir_cursor cursor;
    uint64_t count = 0;
    for (uint64_t number = first; !chunks->is_applied && number < end; number++) {
        const struct batch_hit hit = batches_find(&shard->batches, chunks->space,
                                                  string_chunk_key(bytes, id, number));
        if (hit.is_in_flight || hit.is_hidden) return false;
    }

    if (shard->snapshot != NULL && has_changed_since_snapshot(chunks, first, end)) return false;

    const struct keydir_entry *entry = keydir_seek(store_keydir(shard->store, chunks->space),
                                                   string_chunk_key(bytes, id, first), &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor), count++) {
        const struct keydir_info info = keydir_info(entry);
        if (info.key.size != sizeof bytes || memcmp(info.key.data, bytes, ELEMENT_PREFIX_SIZE) != 0)
            break;
        const uint64_t number = element_number(info.key.data + ELEMENT_PREFIX_SIZE);
        if (number >= end) break;
        run->size = (number + 1 - first) * chunk_size;
        if (info.revision > run->key.tag) run->key.tag = info.revision;
    }
    run->key.location = hash64_seeded(bytes, sizeof bytes, chunk_size << 16 | chunks->space) +
                        count;
    return count >= EVAL_CACHE_CHUNKS_MIN;
}

struct eval_cache_run eval_cache_find_run(const struct eval_chunks *chunks, uint64_t first)
{
    struct value_cache *cache = cache_of(chunks->eval);
    struct eval_cache_run run = {.key.kind = VALUE_CACHE_RUN};
    if (!identify_run(chunks, first, &run)) return run;

    run.bytes = value_cache_get(cache, run.key);
    run.is_admitted = run.bytes.data == NULL && value_cache_admits(cache, run.key, run.size);
    return run;
}

struct slice eval_cache_put_run(const struct eval *eval, const struct eval_cache_run *run,
                                struct slice bytes)
{
    CHECK(run->is_admitted);
    CHECK(bytes.size <= run->size);
    struct slice copy = {0};
    (void)value_cache_put(cache_of(eval), run->key, bytes, &copy); /* The copy tells the result. */
    return copy;
}

/* ---- cardinalities ---------------------------------------------------------------------------- */

/* A slot of shard.hll_counts. */
struct cached_count {
    uint64_t revision; /* 0: unused */
    uint64_t hash;     /* Of the database and the key. */
    int64_t count;
};

bool eval_cache_find_count(const struct eval *eval, struct slice key, uint64_t revision,
                           int64_t *count)
{
    CHECK(revision != 0);
    if (eval->shard->hll_counts == NULL) return false;

    const uint64_t hash = hash64_seeded(key.data, key.size, eval->database);
    const struct cached_count *slot = &eval->shard->hll_counts[hash % COUNT_SLOTS];
    *count = slot->count;
    return slot->revision == revision && slot->hash == hash;
}

void eval_cache_put_count(const struct eval *eval, struct slice key, uint64_t revision,
                          int64_t count)
{
    struct shard *shard = eval->shard;
    /* The count comes from subkeys. A snapshot that lacks one reports a hole, and aborts the job. */
    if (shard->jobs.running != NULL && job_is_aborted(shard->jobs.running)) return;

    const uint64_t hash = hash64_seeded(key.data, key.size, eval->database);
    if (shard->hll_counts == NULL)
        shard->hll_counts = mem_zero(COUNT_SLOTS * sizeof *shard->hll_counts);
    shard->hll_counts[hash % COUNT_SLOTS] = (struct cached_count){
        .revision = revision, .hash = hash, .count = count};
}
