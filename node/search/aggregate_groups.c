#include "node/search/aggregate_groups.h"

#include "node/search/aggregate_inner.h"

struct aggregate_groups {
    const struct aggregate_step *step;
    struct reducer_pool pool;
    struct intern table; /* The value of a group is the states of its reducers. */
    struct intern_list all;
    uint64_t state_offsets[AGGREGATE_KEYS_MAX];
    /* The item of each key in the current combination. All zero between rows. */
    uint64_t choices[AGGREGATE_KEYS_MAX];
    struct buf *key;
};

struct aggregate_groups *aggregate_groups_create(struct eval *eval,
                                                 const struct aggregate_step *step)
{
    struct aggregate_groups *groups = task_alloc(eval, sizeof *groups);
    *groups = (struct aggregate_groups){.step = step, .key = task_buf(eval)};
    reducer_pool_init(&groups->pool, eval);
    groups->table = (struct intern){.context = groups->pool.context,
                                    .seed = groups->pool.values.seed};
    for (uint32_t i = 0; i < step->reducer_count; i++) {
        groups->state_offsets[i] = groups->table.value_size;
        groups->table.value_size += reducer_state_size(&step->reducers[i]);
    }
    return groups;
}

static void *state_of(const struct aggregate_groups *groups, struct intern_entry *group,
                      uint32_t reducer)
{
    return (uint8_t *)group->value + groups->state_offsets[reducer];
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* An empty list counts as a missing value. */
static struct intern_entry *group_of(struct aggregate_groups *groups, const struct cell *row)
{
    const struct cell none = cell_none();
    groups->key->size = 0;
    for (uint32_t i = 0; i < groups->step->key_count; i++) {
        const struct cell_span span = cell_span_of(&row[groups->step->keys[i].slot]);
        cell_encode_canonical(&groups->pool.context,
                              span.count > 0 ? &span.items[groups->choices[i]] : &none,
                              groups->key);
    }
    return intern_get(&groups->table, &groups->all, buf_slice(groups->key));
}

static bool next_combination(struct aggregate_groups *groups, const struct cell *row)
{
    for (uint32_t i = 0; i < groups->step->key_count; i++) {
        if (++groups->choices[i] < cell_span_of(&row[groups->step->keys[i].slot]).count)
            return true;
        groups->choices[i] = 0;
    }
    return false;
}

void aggregate_groups_add(struct aggregate_groups *groups, const struct cell *row,
                          struct slice position)
{
    const struct aggregate_step *step = groups->step;
    do {
        struct intern_entry *group = group_of(groups, row);
        task_work(groups->pool.eval, (step->key_count + step->reducer_count) / 4);
        for (uint32_t i = 0; i < step->reducer_count; i++)
            reducer_add(&groups->pool, &step->reducers[i], state_of(groups, group, i), row,
                        position);
    } while (next_combination(groups, row));
}

/* ---- between shards -------------------------------------------------------------------------- */

void aggregate_groups_encode(const struct aggregate_groups *groups, struct buf *out)
{
    const struct aggregate_step *step = groups->step;
    buf_u64(out, groups->all.count);
    for (struct intern_entry *group = groups->all.newest; group != NULL; group = group->next) {
        task_work(groups->pool.eval, 1 + step->reducer_count / 2 + group->key.size / 512);
        buf_sized(out, group->key);
        for (uint32_t i = 0; i < step->reducer_count; i++)
            reducer_encode(&groups->pool, &step->reducers[i], state_of(groups, group, i), out);
    }
}

bool aggregate_groups_merge(struct aggregate_groups *groups, struct slice bytes)
{
    const struct aggregate_step *step = groups->step;
    struct reader reader = reader_of(bytes);
    for (uint64_t left = reader_u64(&reader); left > 0 && !reader.bad; left--) {
        struct intern_entry *group = intern_get(&groups->table, &groups->all,
                                                reader_sized(&reader));
        task_work(groups->pool.eval, step->reducer_count / 2);
        for (uint32_t i = 0; i < step->reducer_count; i++)
            reducer_merge(&groups->pool, &step->reducers[i], state_of(groups, group, i), &reader);
    }
    return !reader.bad && reader.at == reader.end;
}

/* ---- results --------------------------------------------------------------------------------- */

static int compare_groups(const void *a, const void *b, void *context)
{
    const struct aggregate_groups *groups = context;
    const struct cell *left = ((const struct aggregate_row *)a)->cells + groups->step->slot;
    const struct cell *right = ((const struct aggregate_row *)b)->cells + groups->step->slot;
    int order = 0;
    for (uint32_t i = 0; i < groups->step->key_count && order == 0; i++)
        order = cell_compare(&groups->pool.context, &left[i], &right[i], false);
    return order;
}

struct aggregate_table aggregate_groups_finish(struct aggregate_groups *groups, uint32_t cell_count)
{
    const struct aggregate_step *step = groups->step;
    struct eval *eval = groups->pool.eval;
    struct aggregate_table table = {
        .rows = task_alloc(eval, groups->all.count * sizeof *table.rows),
        .total = groups->all.count};
    for (struct intern_entry *group = groups->all.newest; group != NULL; group = group->next) {
        struct cell *cells = task_alloc(eval, cell_count * sizeof *cells);
        struct cell *result = cells + step->slot;
        struct reader keys = reader_of(group->key);
        task_work(eval, 1 + step->key_count / 8 + step->reducer_count);
        for (uint32_t i = 0; i < step->key_count; i++)
            *result++ = cell_decode(&groups->pool.context, &keys);
        for (uint32_t i = 0; i < step->reducer_count; i++)
            *result++ = reducer_result(&groups->pool, &step->reducers[i],
                                       state_of(groups, group, i));
        table.rows[table.count++] = (struct aggregate_row){.cells = cells};
    }
    task_sort(eval, table.rows, table.count, sizeof *table.rows, compare_groups, groups);
    return table;
}
