#include "node/search/reducer.h"

#include <math.h>
#include <stdio.h>

#include "node/engine/shard.h"
#include "node/search/binned_sum.h"
#include "node/search/reusable.h"
#include "node/types/json_key.h"
#include "storage/base/hash.h"

#define SKETCH_COUNT 1024u /* Hashes of COUNT_DISTINCTISH, for a standard error of 3 %. */

/* ---- numbers --------------------------------------------------------------------------------- */

struct moments {
    uint64_t count;
    double min, max;
    struct binned_sum sums[]; /* Of the numbers and of their squares, as far as needed. */
};

static uint32_t sum_count_of(const struct reducer *reducer)
{
    return reducer->function == REDUCER_STDDEV ? 2 : reducer->function >= REDUCER_SUM;
}

static void add_range(struct moments *moments, uint64_t count, double min, double max)
{
    if (count == 0) return;
    if (moments->count == 0 || min < moments->min) moments->min = min + 0.0;
    if (moments->count == 0 || max > moments->max) moments->max = max + 0.0;
    moments->count += count;
}

static void add_number(const struct reducer *reducer, struct moments *moments, double number)
{
    if (isnan(number)) return;
    add_range(moments, 1, number, number);
    if (sum_count_of(reducer) > 0) binned_sum_add(&moments->sums[0], number);
    if (sum_count_of(reducer) > 1) binned_sum_add_product(&moments->sums[1], number, number);
}

/* To the 12 digits that Redis returns. */
static double shorten(double number)
{
    char room[CELL_TEXT_SIZE];
    (void)snprintf(room, sizeof room, "%.12g", number);
    const struct cell text = cell_text(slice_text(room));
    return cell_as_number(&text);
}

/* The sum of squares minus the squared sum cancels most digits, so it is computed with twice the precision. */
static double deviation_of(const struct moments *moments)
{
    if (moments->min == moments->max) return 0;
    const double count = (double)moments->count;
    const double high = binned_sum_value(&moments->sums[0]);
    const double low = binned_sum_remainder(&moments->sums[0]);
    struct binned_sum spread = {0};
    binned_sum_add_product(&spread, count, binned_sum_value(&moments->sums[1]));
    binned_sum_add_product(&spread, count, binned_sum_remainder(&moments->sums[1]));
    binned_sum_add_product(&spread, -high, high);
    binned_sum_add_product(&spread, -2 * high, low);
    binned_sum_add_product(&spread, -low, low);
    return sqrt(fabs(binned_sum_value(&spread)) / (count * (count - 1)));
}

static double result_of_moments(const struct reducer *reducer, const struct moments *moments)
{
    if (reducer->function == REDUCER_COUNT) return (double)moments->count;
    if (reducer->function == REDUCER_SUM) return binned_sum_value(moments->sums);
    if (reducer->function == REDUCER_STDDEV) return shorten(deviation_of(moments));
    if (moments->count == 0) return NAN;
    if (reducer->function == REDUCER_AVG)
        return binned_sum_value(moments->sums) / (double)moments->count;
    return reducer->function == REDUCER_MIN ? moments->min : moments->max;
}

/* ---- all distinct values --------------------------------------------------------------------- */

struct counted {
    struct cell cell;
    uint64_t count;
};

/* Overwrites the scratch buffer. */
static struct slice bytes_of(const struct reducer_pool *pool, const struct cell *cell)
{
    pool->scratch->size = 0;
    cell_encode_canonical(&pool->context, cell, pool->scratch);
    return buf_slice(pool->scratch);
}

static struct cell cell_of(const struct reducer_pool *pool, struct slice bytes)
{
    struct reader reader = reader_of(bytes);
    return cell_decode(&pool->context, &reader);
}

static void add_distinct(struct reducer_pool *pool, struct intern_list *values, struct slice bytes,
                         uint64_t count)
{
    intern_get(&pool->values, values, bytes)->value[0] += count;
}

static int compare_counted(const void *a, const void *b, void *context)
{
    return cell_compare(context, &((const struct counted *)a)->cell,
                        &((const struct counted *)b)->cell, false);
}

/* Returns the @values in ascending order, and the @total of their counts. */
static struct counted *sort_distinct(struct reducer_pool *pool, const struct intern_list *values,
                                     uint64_t *total)
{
    struct counted *sorted = task_alloc(pool->eval, values->count * sizeof *sorted);
    struct counted *end = sorted;
    for (const struct intern_entry *at = values->newest; at != NULL; at = at->next) {
        task_work(pool->eval, 1);
        *end++ = (struct counted){cell_of(pool, at->key), at->value[0]};
        *total += at->value[0];
    }
    task_sort(pool->eval, sorted, values->count, sizeof *sorted, compare_counted, &pool->context);
    return sorted;
}

static struct cell result_of_distinct(struct reducer_pool *pool, const struct reducer *reducer,
                                      const struct intern_list *values)
{
    uint64_t total = 0;
    if (reducer->function == REDUCER_COUNT_DISTINCT) return cell_number((double)values->count);
    const struct counted *sorted = sort_distinct(pool, values, &total);
    if (reducer->function == REDUCER_TOLIST) {
        struct cell *items = task_alloc(pool->eval, values->count * sizeof *items);
        for (uint64_t i = 0; i < values->count; i++) items[i] = sorted[i].cell;
        return cell_of_span(items, values->count);
    }
    for (uint64_t i = 0, rank = 0; i < values->count; i++) {
        rank += sorted[i].count;
        if ((double)rank >= reducer->quantile * (double)total) return sorted[i].cell;
    }
    return cell_number(0);
}

/* ---- the values with the smallest keys ------------------------------------------------------- */

struct sample_item {
    struct slice key, value;
    struct reusable memory;
};

struct sample {
    struct sample_item *items; /* Sorted by their keys, which are distinct. */
    uint64_t count, capacity;
};

static uint64_t sample_count_max(const struct reducer *reducer)
{
    if (reducer->function == REDUCER_FIRST_VALUE) return 1;
    return reducer->function == REDUCER_RANDOM_SAMPLE ? reducer->sample_count : SKETCH_COUNT;
}

static void extend_sample(const struct reducer_pool *pool, struct sample *sample)
{
    if (sample->count == sample->capacity) {
        const struct sample_item *before = sample->items;
        sample->capacity = sample->count > 0 ? 2 * sample->count : 1;
        sample->items = arena_alloc(pool->context.arena, sample->capacity * sizeof *before);
        if (sample->count > 0) memcpy(sample->items, before, sample->count * sizeof *before);
    }
    sample->items[sample->count++] = (struct sample_item){0};
}

/* The scratch buffer has the key of @value. */
static void offer(const struct reducer_pool *pool, const struct reducer *reducer,
                  struct sample *sample, struct cell value)
{
    const uint64_t key_size = pool->scratch->size;
    uint64_t at = 0;
    task_work(pool->eval, 1);
    for (uint64_t end = sample->count; at < end;) {
        const uint64_t middle = (at + end) / 2;
        const int order = slice_compare(buf_slice(pool->scratch), sample->items[middle].key);
        if (order == 0) return;
        if (order < 0) end = middle;
        if (order > 0) at = middle + 1;
    }
    if (at == sample_count_max(reducer)) return;

    if (sample->count < sample_count_max(reducer)) extend_sample(pool, sample);
    struct reusable memory = sample->items[sample->count - 1].memory;
    cell_encode(&pool->context, &value, pool->scratch);
    const struct slice copy = reusable_copy(&pool->context, &memory, buf_slice(pool->scratch));
    task_work(pool->eval, sample->count / 128);
    memmove(&sample->items[at + 1], &sample->items[at],
            (sample->count - 1 - at) * sizeof *sample->items);
    sample->items[at] = (struct sample_item){slice_of(copy.data, key_size),
                                             slice_of(copy.data + key_size, copy.size - key_size),
                                             memory};
}

static void offer_hashed(const struct reducer_pool *pool, const struct reducer *reducer,
                         struct sample *sample, uint64_t hash, struct cell value)
{
    pool->scratch->size = 0;
    buf_u64(pool->scratch, hash);
    offer(pool, reducer, sample, value);
}

static void offer_first(const struct reducer_pool *pool, const struct reducer *reducer,
                        struct sample *sample, const struct cell *row, struct slice position)
{
    pool->scratch->size = 0;
    if (reducer->is_sorted) {
        if (row[reducer->slot].kind == CELL_NONE) return;
        cell_put_sort_key(&pool->context, &row[reducer->sort_slot], reducer->is_descending,
                          pool->scratch);
    }
    buf_append(pool->scratch, position.data, position.size);
    offer(pool, reducer, sample, row[reducer->slot]);
}

/* The k-minimum-values estimator. */
static double estimate_count(const struct sample *sample)
{
    if (sample->count < SKETCH_COUNT) return (double)sample->count;
    struct reader last = reader_of(sample->items[SKETCH_COUNT - 1].key);
    return round((SKETCH_COUNT - 1) * 0x1p64 / ((double)__builtin_bswap64(reader_u64(&last)) + 1));
}

static struct cell result_of_sample(const struct reducer_pool *pool, const struct reducer *reducer,
                                    const struct sample *sample)
{
    if (reducer->function == REDUCER_COUNT_DISTINCTISH) return cell_number(estimate_count(sample));
    if (reducer->function == REDUCER_FIRST_VALUE)
        return sample->count > 0 ? cell_of(pool, sample->items[0].value) : cell_none();
    struct cell *items = task_alloc(pool->eval, sample->count * sizeof *items);
    task_work(pool->eval, sample->count / 8);
    for (uint64_t i = 0; i < sample->count; i++) items[i] = cell_of(pool, sample->items[i].value);
    return cell_of_span(items, sample->count);
}

/* ---- any state ------------------------------------------------------------------------------- */

static bool has_moments(const struct reducer *reducer)
{
    return reducer->function <= REDUCER_STDDEV;
}

static bool has_sample(const struct reducer *reducer)
{
    return reducer->function >= REDUCER_COUNT_DISTINCTISH;
}

void reducer_pool_init(struct reducer_pool *pool, struct eval *eval)
{
    struct document_context context = json_key_context(eval);
    context.arena = arena_attach(context.arena);
    *pool = (struct reducer_pool){.eval = eval,
                                  .context = context,
                                  .values = {.context = context,
                                             .seed = eval->shard->storage_id,
                                             .value_size = sizeof(uint64_t)},
                                  .scratch = task_buf(eval)};
}

uint64_t reducer_state_size(const struct reducer *reducer)
{
    if (has_moments(reducer))
        return sizeof(struct moments) + sum_count_of(reducer) * sizeof(struct binned_sum);
    return has_sample(reducer) ? sizeof(struct sample) : sizeof(struct intern_list);
}

/* Counting needs only a hash of each value, however large that is. */
static void add_hash(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                     const struct cell *cell)
{
    if (cell->kind == CELL_NONE) return;
    const struct slice bytes = bytes_of(pool, cell);
    const struct hash128 hash = hash128(bytes.data, bytes.size);
    if (has_sample(reducer)) {
        offer_hashed(pool, reducer, state, hash.low, cell_none());
    } else {
        add_distinct(pool, state, slice_of(&hash, sizeof hash), 1);
    }
}

static void add_items(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                      struct cell_span span, struct slice position)
{
    for (uint64_t i = 0; i < span.count; i++) {
        struct cell item = span.items[i];
        task_work(pool->eval, i % 2);
        if (reducer->function == REDUCER_QUANTILE) item = cell_number(cell_as_number(&item));
        if (item.kind == CELL_NONE) continue;
        if (has_moments(reducer)) {
            add_number(reducer, state, cell_as_number(&item));
        } else if (has_sample(reducer)) {
            offer_hashed(pool, reducer, state, hash64_seeded(position.data, position.size, i),
                         item);
        } else {
            add_distinct(pool, state, bytes_of(pool, &item), 1);
        }
    }
}

void reducer_add(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                 const struct cell *row, struct slice position)
{
    const struct cell *cell = &row[reducer->slot];
    switch (reducer->function) {
    case REDUCER_COUNT: ((struct moments *)state)->count++; break;
    case REDUCER_MIN:
    case REDUCER_MAX:
    case REDUCER_SUM:
    case REDUCER_AVG: add_number(reducer, state, cell_as_number(cell)); break;
    case REDUCER_COUNT_DISTINCT:
    case REDUCER_COUNT_DISTINCTISH: add_hash(pool, reducer, state, cell); break;
    case REDUCER_FIRST_VALUE: offer_first(pool, reducer, state, row, position); break;
    default: add_items(pool, reducer, state, cell_span_of(cell), position); break;
    }
}

void reducer_encode(const struct reducer_pool *pool, const struct reducer *reducer,
                    const void *state, struct buf *out)
{
    if (has_moments(reducer)) {
        const struct moments *moments = state;
        buf_u64(out, moments->count);
        cell_put_double(out, moments->min);
        cell_put_double(out, moments->max);
        for (uint32_t i = 0; i < sum_count_of(reducer); i++)
            binned_sum_encode(&moments->sums[i], out);
    } else if (has_sample(reducer)) {
        const struct sample *sample = state;
        buf_u64(out, sample->count);
        for (uint64_t i = 0; i < sample->count; i++) {
            task_work(pool->eval, 1 + sample->items[i].key.size / 512);
            buf_sized(out, sample->items[i].key);
            task_append(pool->eval, out, sample->items[i].value);
        }
    } else {
        const struct intern_list *values = state;
        buf_u64(out, values->count);
        for (const struct intern_entry *at = values->newest; at != NULL; at = at->next) {
            task_work(pool->eval, 1 + at->key.size / 512);
            buf_sized(out, at->key);
            buf_u64(out, at->value[0]);
        }
    }
}

void reducer_merge(struct reducer_pool *pool, const struct reducer *reducer, void *state,
                   struct reader *reader)
{
    const uint64_t count = reader_u64(reader);
    if (has_moments(reducer)) {
        struct moments *moments = state;
        const double min = cell_read_double(reader);
        add_range(moments, count, min, cell_read_double(reader));
        for (uint32_t i = 0; i < sum_count_of(reducer); i++)
            binned_sum_merge(&moments->sums[i], reader);
        return;
    }
    for (uint64_t i = 0; i < count && !reader->bad; i++) {
        const struct slice key = reader_sized(reader);
        if (has_sample(reducer)) {
            pool->scratch->size = 0;
            task_append(pool->eval, pool->scratch, key);
            offer(pool, reducer, state, cell_decode(&pool->context, reader));
        } else {
            add_distinct(pool, state, key, reader_u64(reader));
        }
    }
}

struct cell reducer_result(struct reducer_pool *pool, const struct reducer *reducer,
                           const void *state)
{
    if (has_moments(reducer)) return cell_number(result_of_moments(reducer, state));
    return has_sample(reducer) ? result_of_sample(pool, reducer, state)
                               : result_of_distinct(pool, reducer, state);
}
