#include "node/search/indexer_sample.h"

#include <math.h>

#include "node/engine/memory/budget_size.h"
#include "node/engine/shard.h"
#include "node/runtime/fiber.h"
#include "node/search/indexer_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define SCRATCH_SIZE_MAX (32u * MIB)
#define SCRATCH_SHARE 16u /* Of the node's memory, for all of its shards. */
#define KEYS_MIN 32u      /* Even if the scratch index is full. */
#define KEYS_QUICK 256u
#define KEYS_THOROUGH 4096u
#define KEYS_MAX 65536u
/* Above what even unique words take for each stored byte, unless they compress very well. */
#define DENSE_FACTOR 32u
#define OUTLIERS_MAX 4u
#define KEY_UNITS 4u
#define FREE_COUNT 4096u
#define GOLDEN_SECTION 0.6180339887498949

struct indexer_sample {
    struct indexer_sample_request request;
    struct indexer reader;      /* Only for indexer_read(). It has no indexes. */
    struct indexer_index index; /* The scratch index. */
    /* With first_field: the same keys without any field, which the real index has paid for. */
    struct indexer_index base;
    struct search_draft base_draft;

    uint64_t *prefix_counts; /* The keys with each prefix, at the start. */
    uint64_t position_count; /* Their sum. */
    uint64_t visited_count;
    struct buf key;
    struct buf costs; /* A struct indexer_sample_cost for each visited key of the index's type. */
    uint64_t unstored_size; /* A bound for the documents that did not fit in the scratch index. */
    uint64_t sampled_size;  /* What the keys in `costs` take. */
    bool is_read;
    uint64_t size; /* The result, once is_read is set. */
};

/* ---- extrapolation --------------------------------------------------------------------------- */

struct sums {
    double document_size, terms_size;
};

static struct sums sum_costs(const struct indexer_sample_cost *costs, uint64_t count)
{
    struct sums sums = {0};
    for (uint64_t i = 0; i < count; i++) {
        sums.document_size += costs[i].document_size;
        sums.terms_size += costs[i].terms_size;
    }
    return sums;
}

/* A huge document that the sample has met by chance must not stand for thousands. */
static void clear_outliers(struct indexer_sample_cost *costs, uint64_t count)
{
    for (uint64_t cleared = 0; cleared < OUTLIERS_MAX; cleared++) {
        struct indexer_sample_cost *largest = costs;
        for (uint64_t i = 1; i < count; i++) {
            if (costs[i].document_size > largest->document_size) largest = &costs[i];
        }
        if (largest->document_size <= sum_costs(costs, count).document_size / KEYS_MIN * 2) return;
        if (count < KEYS_MIN) return; /* Among so few, any document has such a share. */
        *largest = (struct indexer_sample_cost){0};
    }
}

/* By how much the exponent of Heaps' law is below 1, between two sizes of a vocabulary that are a doubling apart. */
static double saturation_of(double smaller, double larger)
{
    return smaller > 0 ? fmin(fmax(1 - log2(larger / smaller), 0), 1) : 0;
}

/* The factor by which the vocabulary grows with @ratio times as many keys. The saturation of natural text hardly
 * changes. That of a fixed set of values, such as tags, doubles with each doubling until the set is exhausted. */
static double vocabulary_growth(const struct indexer_sample_cost *costs, uint64_t count,
                                double ratio)
{
    const double half = sum_costs(costs, count / 2).terms_size;
    const double earlier = saturation_of(sum_costs(costs, count / 4).terms_size, half);
    double saturation = saturation_of(half, sum_costs(costs, count).terms_size);
    const double trend = earlier > 0 ? fmin(fmax(saturation / earlier, 1), 2) : 1;
    const double doublings = log2(ratio);
    double exponent = 0;
    for (uint32_t done = 0; done < doublings; done++) {
        saturation = fmin(saturation * trend, 1);
        exponent += (1 - saturation) * fmin(doublings - done, 1);
    }
    return exp2(exponent);
}

double indexer_sample_factor(struct indexer_sample_cost *costs, uint64_t count, double total_count)
{
    const struct sums all = sum_costs(costs, count);
    if (all.document_size + all.terms_size == 0 || total_count <= (double)count) return 1;

    clear_outliers(costs, count);
    const struct sums typical = sum_costs(costs, count);
    const double ratio = total_count / (double)count;
    const double rest = typical.document_size * (ratio - 1) +
                        typical.terms_size * (vocabulary_growth(costs, count, ratio) - 1);
    return 1 + rest / (all.document_size + all.terms_size);
}

static uint64_t cost_count(const struct indexer_sample *sample)
{
    return sample->costs.size / sizeof(struct indexer_sample_cost);
}

/* The number of keys for which each visited one stands. */
static double weight_of(const struct indexer_sample *sample)
{
    return sample->visited_count > 0
               ? (double)sample->position_count / (double)sample->visited_count
               : 1;
}

static uint64_t extrapolate(struct indexer_sample *sample)
{
    const uint64_t count = cost_count(sample);
    return (uint64_t)((double)sample->sampled_size *
                      indexer_sample_factor((void *)sample->costs.data, count,
                                            (double)count * weight_of(sample)));
}

/* ---- keys ------------------------------------------------------------------------------------ */

static const struct keydir *keys_of(const struct indexer_sample *sample)
{
    return store_keydir(sample->reader.core->shard->store, space_of_keys(sample->index.stored));
}

static void count_positions(struct indexer_sample *sample)
{
    const struct schema *schema = &sample->index.contents.schema;
    struct buf *end = &sample->key;
    sample->prefix_counts = arena_alloc(&sample->index.arena,
                                        schema->prefix_count * sizeof *sample->prefix_counts);
    for (uint32_t i = 0; i < schema->prefix_count; i++) {
        const struct slice prefix = schema->prefixes[i];
        const struct keydir *keys = keys_of(sample);
        end->size = 0;
        buf_append(end, prefix.data, prefix.size);
        while (end->size > 0 && ++end->data[end->size - 1] == 0) end->size--;
        sample->prefix_counts[i] = (end->size > 0 ? keydir_rank(keys, buf_slice(end))
                                                  : keydir_count(keys)) -
                                   (prefix.size > 0 ? keydir_rank(keys, prefix) : 0);
        sample->position_count += sample->prefix_counts[i];
        document_charge(&sample->reader.context, KEY_UNITS);
    }
}

/* Steps of this size visit each of @count positions once, and those visited so far are always evenly spread. */
static uint64_t stride_for(uint64_t count)
{
    for (uint64_t stride = (uint64_t)((double)count * GOLDEN_SECTION) + 1;; stride++) {
        uint64_t divisor = count;
        for (uint64_t rest = stride; rest != 0;) {
            const uint64_t next = divisor % rest;
            divisor = rest;
            rest = next;
        }
        if (divisor == 1) return stride;
    }
}

/* Copies the key at @position to sample.key. False if the index cannot have it, or if it has another position too. */
static bool choose_key(struct indexer_sample *sample, uint64_t position)
{
    const struct schema *schema = &sample->index.contents.schema;
    struct keydir_cursor cursor;
    uint32_t number = 0;
    for (; position >= sample->prefix_counts[number]; number++)
        position -= sample->prefix_counts[number];
    document_charge(&sample->reader.context, KEY_UNITS + number / 16);

    const struct slice prefix = schema->prefixes[number];
    const struct keydir *keys = keys_of(sample);
    const struct keydir_entry *entry = keydir_at(
        keys, (prefix.size > 0 ? keydir_rank(keys, prefix) : 0) + position, &cursor);
    if (entry == NULL) return false;
    const struct keydir_info info = keydir_info(entry);
    if (info.type != schema->type || !schema_covers(schema, info.key)) return false;
    for (uint32_t i = 0; i < number; i++) {
        if (slice_has_prefix(info.key, schema->prefixes[i])) return false;
    }
    sample->key.size = 0;
    buf_append(&sample->key, info.key.data, info.key.size);
    return true;
}

/* ---- documents ------------------------------------------------------------------------------- */

static uint64_t minus(uint64_t size, uint64_t part)
{
    return size > part ? size - part : 0;
}

static uint64_t scratch_limit(const struct indexer_sample *sample)
{
    const struct config *config = sample->reader.core->config;
    const uint64_t share = config_usable_memory(config) / SCRATCH_SHARE /
                           (config->other_shard_count + 1);
    return share < SCRATCH_SIZE_MAX ? share : SCRATCH_SIZE_MAX;
}

static uint64_t scratch_size(const struct indexer_sample *sample)
{
    return search_index_size(&sample->index.contents) + search_index_size(&sample->base.contents);
}

/* Concurrent writes shift the positions, so a key can come twice. New fields do not add a key that has failed. */
static bool is_wanted(const struct indexer_sample *sample, struct slice key)
{
    if (search_index_find(&sample->index.contents, key) != NULL) return false;
    if (sample->request.first_field == 0) return true;
    const struct indexer_index *index = indexer_find(sample->reader.core, sample->request.key);
    return index == NULL || !indexer_is_current(index) ||
           search_index_find(&index->contents, key) != NULL;
}

static void put(struct indexer_sample *sample, struct search_index *index,
                const struct search_draft *draft)
{
    search_index_queue(index, buf_slice(&sample->key));
    search_index_put(&sample->reader.context, index, search_index_take(index), draft, false);
}

/* Adds sample.key to the scratch index. An unreadable key costs nothing here, and stalls the build. */
static struct indexer_sample_cost add_document(struct indexer_sample *sample)
{
    struct indexer *reader = &sample->reader;
    struct search_index *index = &sample->index.contents;
    struct search_index *base = &sample->base.contents;
    const struct slice key = buf_slice(&sample->key);
    struct extract extract = {
        .context = &reader->context, .schema = &index->schema, .draft = &reader->draft};
    if (!is_wanted(sample, key) ||
        indexer_read(reader, sample->index.stored, key, &extract) != OK || extract.failure != NULL)
        return (struct indexer_sample_cost){0};

    const bool has_base = sample->request.first_field > 0;
    struct search_counted counted = {.hashes = &reader->counted_hashes,
                                     .includes_tables = indexer_counts_all(reader, &sample->index)};
    uint64_t size = search_index_cost(&reader->context, index, key, &reader->draft, &counted);
    if (has_base) {
        extract = (struct extract){
            .context = &reader->context, .schema = &base->schema, .draft = &sample->base_draft};
        extract_begin(&extract, 0);
        size = minus(size,
                     search_index_cost(&reader->context, base, key, &sample->base_draft, &counted));
    }

    if (scratch_size(sample) + size + counted.size > scratch_limit(sample)) {
        sample->unstored_size += size + counted.size;
    } else {
        put(sample, index, &reader->draft);
        if (has_base) put(sample, base, &sample->base_draft);
    }
    return (struct indexer_sample_cost){size < UINT32_MAX ? (uint32_t)size : UINT32_MAX,
                                        counted.size < UINT32_MAX ? (uint32_t)counted.size
                                                                  : UINT32_MAX};
}

static void end_document(struct indexer *reader)
{
    fetch_end(reader->fetch);
    reader->fetch = NULL;
    indexer_clear_arena(reader);
}

/* ---- the fiber ------------------------------------------------------------------------------- */

static bool has_enough(const struct indexer_sample *sample)
{
    const struct indexer_sample_request *request = &sample->request;
    const uint64_t count = cost_count(sample);
    if (count < KEYS_MIN) return false;
    if (count == KEYS_MAX || scratch_size(sample) > scratch_limit(sample) / 8 * 7) return true;

    /* A few large documents are easily missed, which matters only if the database is large enough for them. */
    const bool is_small = budget_stored_size(sample->reader.core->shard, request->stored) <=
                          request->budget_size / DENSE_FACTOR;
    return count >= (is_small ? KEYS_QUICK : KEYS_THOROUGH) &&
           2 * (double)sample->sampled_size * weight_of(sample) <= (double)request->budget_size;
}

/* False if the definition is not valid in this release, or has no field from first_field on. */
static bool parse(struct indexer_sample *sample)
{
    char error[ARGUMENTS_ERROR_SIZE];
    const uint32_t first = sample->request.first_field;
    struct schema *schema = &sample->index.contents.schema;
    struct document_context context = sample->reader.context;
    context.arena = &sample->index.arena;
    if (!schema_parse(&context, sample->request.definition, schema, error) ||
        first >= schema_declared_count(schema))
        return false;
    if (first == 0) return true;

    schema->field_count = schema_declared_count(schema) - first;
    schema->fields += first;
    schema->score_field = (struct slice){0};
    sample->base.contents.schema = *schema;
    sample->base.contents.schema.field_count = 0;
    return true;
}

static void read_keys(void *argument)
{
    struct indexer_sample *sample = argument;
    struct indexer *reader = &sample->reader;
    if (!parse(sample)) return;
    count_positions(sample);
    if (sample->position_count == 0) return;

    const uint64_t stride = stride_for(sample->position_count);
    for (uint64_t position = 0;
         sample->visited_count < sample->position_count && !has_enough(sample);
         sample->visited_count++) {
        position = (position + stride) % sample->position_count;
        if (!choose_key(sample, position)) continue;
        const struct indexer_sample_cost cost = add_document(sample);
        end_document(reader);
        buf_append(&sample->costs, &cost, sizeof cost);
        sample->sampled_size = minus(indexer_counted_size(reader, &sample->index),
                                     indexer_counted_size(reader, &sample->base)) +
                               sample->unstored_size;
    }
}

static void charge(void *argument, uint64_t units)
{
    struct indexer *reader = argument;
    reader->units -= (int64_t)units;
    if (reader->units < 0) fiber_pause(reader->fiber);
}

/* ---- slices ---------------------------------------------------------------------------------- */

struct indexer_sample *indexer_sample_create(struct core *core,
                                             const struct indexer_sample_request *request)
{
    struct indexer_sample *sample = mem_zero(sizeof *sample);
    struct indexer *reader = &sample->reader;
    sample->request = *request;
    sample->request.key = arena_copy(&sample->index.arena, request->key);
    sample->request.definition = arena_copy(&sample->index.arena, request->definition);
    sample->index.stored = request->stored;
    sample->index.is_building = true; /* It then reads no snapshots. */
    sample->index.contents.hash_seed = sample->base.contents.hash_seed = core->shard->storage_id;
    sample->index.contents.counts_as_0_5 = indexer_counts_as_0_5(core);
    sample->base.contents.counts_as_0_5 = indexer_counts_as_0_5(core);

    reader->core = core;
    reader->current = &sample->index;
    reader->counts_all_from = core->indexer != NULL ? core->indexer->counts_all_from : 0;
    reader->context = (struct document_context){&reader->arena, charge, reader};
    reader->fiber = fiber_reuse(NULL, read_keys, sample);
    indexer_clear_arena(reader);
    return sample;
}

/* Without a first document, there would be nothing to extrapolate. */
static bool lacks_memory(const struct indexer_sample *sample)
{
    const struct indexer *reader = &sample->reader;
    return sample->sampled_size > 0 &&
           scratch_size(sample) + arena_size(&reader->arena) + reader->draft.terms.size >
               MEMORY_SMALL_SIZE &&
           !memory_is_available(reader->core->shard, 0);
}

/* True once the fiber has ended, or is abandoned. */
static bool read_slice(struct indexer_sample *sample)
{
    struct indexer *reader = &sample->reader;
    struct core *core = reader->core;
    reader->units = core->config->slice_units;
    const bool has_ended = fiber_resume(reader->fiber);
    work_charge(&core->shard->work,
                (uint64_t)(core->config->slice_units - reader->units) / WORK_UNITS_PER_COMMAND);
    core->more |= !fetch_waits(reader->fetch);
    return has_ended || core->now_ms >= sample->request.until_ms || lacks_memory(sample);
}

static bool free_some(struct indexer_sample *sample, struct search_index *index, uint64_t count)
{
    if (!search_index_free_some(index, count)) return false;
    jobs_discard_keydir(&sample->reader.core->shard->jobs, index->terms);
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): version 0 means that there is no schema. */
    *index = (struct search_index){0};
    return true;
}

bool indexer_sample_run(struct indexer_sample *sample, uint64_t *size)
{
    if (!sample->is_read) {
        if (!read_slice(sample)) return false;
        sample->is_read = true;
        sample->size = extrapolate(sample);
    }
    sample->reader.core->more = true;
    *size = sample->size;
    return free_some(sample, &sample->index.contents, FREE_COUNT) &&
           free_some(sample, &sample->base.contents, FREE_COUNT);
}

void indexer_sample_destroy(struct indexer_sample *sample)
{
    if (sample == NULL) return;
    struct indexer *reader = &sample->reader;
    CHECK(free_some(sample, &sample->index.contents, UINT64_MAX));
    CHECK(free_some(sample, &sample->base.contents, UINT64_MAX));

    end_document(reader);
    fiber_destroy(reader->fiber);
    search_draft_close(&reader->draft);
    search_draft_close(&sample->base_draft);
    struct buf *bufs[] = {&reader->value, &reader->subkey, &reader->counted_hashes, &sample->key,
                          &sample->costs};
    for (uint32_t i = 0; i < sizeof bufs / sizeof bufs[0]; i++) buf_close(bufs[i]);
    arena_close(&sample->index.arena, &reader->core->shard->jobs.to_free);
    mem_free(sample);
}
