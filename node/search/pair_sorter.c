#include "node/search/pair_sorter.h"

#include "node/engine/jobs/task_scope.h"
#include "node/search/search_rows.h"

#define STAGED_SIZE (256u * KIB) /* Pairs of this size become a run. */

struct run {
    struct buf *bytes; /* Unused if the list is borrowed. */
    struct pair_reader reader;
};

struct pair_sorter {
    struct eval *eval;
    uint64_t count_max;
    struct buf *staged;  /* The sized name and value of each pair that is in no run yet. */
    struct buf *offsets; /* A u64 for each of them. */
    /* While they are merged, the runs in use are a heap with the least pair on top. The others await reuse. */
    struct buf *runs;
    uint64_t run_count;
    uint64_t kept_count;  /* Pairs in the runs that are not borrowed. */
    uint64_t taken_count; /* In the current merge. */
    struct buf *list, *name;
};

static struct run *runs_of(const struct pair_sorter *sorter)
{
    return (void *)sorter->runs->data;
}

struct pair_sorter *pair_sorter_create(struct eval *eval, uint64_t count_max)
{
    struct pair_sorter *sorter = task_alloc(eval, sizeof *sorter);
    *sorter = (struct pair_sorter){.eval = eval, .count_max = count_max};
    struct buf **bufs[] = {&sorter->staged, &sorter->offsets, &sorter->runs, &sorter->list,
                           &sorter->name};
    for (uint32_t i = 0; i < sizeof bufs / sizeof bufs[0]; i++) *bufs[i] = task_buf(eval);
    return sorter;
}

static void charge(const struct pair_sorter *sorter, struct pair pair)
{
    task_work(sorter->eval, 1 + (pair.name.size + pair.value.size) / 256);
}

/* ---- merging --------------------------------------------------------------------------------- */

static void swap(struct run *a, struct run *b)
{
    const struct run moved = *a;
    *a = *b;
    *b = moved;
}

static bool precedes(const struct run *a, const struct run *b)
{
    return slice_compare(a->reader.pair.name, b->reader.pair.name) < 0;
}

/* False at the end of @run. */
static bool step(const struct pair_sorter *sorter, struct run *run)
{
    if (pair_list_next(&run->reader)) return true;
    if (run->reader.bytes.bad) task_fail(sorter->eval, SEARCH_ROWS_MALFORMED_TEXT);
    return false;
}

/* Replaces the pair that was returned last. */
static void step_top(struct pair_sorter *sorter)
{
    struct run *runs = runs_of(sorter);
    if (!step(sorter, &runs[0])) {
        buf_close(runs[0].bytes);
        swap(&runs[0], &runs[--sorter->run_count]);
    }
    for (uint64_t at = 0, child = 1; child < sorter->run_count; at = child, child = 2 * at + 1) {
        child += child + 1 < sorter->run_count && precedes(&runs[child + 1], &runs[child]);
        if (!precedes(&runs[child], &runs[at])) break;
        swap(&runs[child], &runs[at]);
    }
}

/* At the end, the sorter has no runs. */
static bool merge_next(struct pair_sorter *sorter, struct pair *pair)
{
    if (sorter->taken_count > 0) step_top(sorter);
    if (sorter->run_count > 0 && sorter->taken_count < sorter->count_max) {
        sorter->taken_count++;
        *pair = runs_of(sorter)[0].reader.pair;
        charge(sorter, *pair);
        return true;
    }
    while (sorter->run_count > 0) buf_close(runs_of(sorter)[--sorter->run_count].bytes);
    sorter->kept_count = sorter->taken_count = 0;
    return false;
}

/* Returns the number of pairs. */
static uint64_t merge_all(struct pair_sorter *sorter, struct buf *out)
{
    struct pair_writer writer = {.out = out, .name = sorter->name};
    for (struct pair pair; merge_next(sorter, &pair);) pair_list_put(&writer, pair);
    return writer.count;
}

/* ---- runs ------------------------------------------------------------------------------------ */

static struct run *spare_run(struct pair_sorter *sorter)
{
    if (sorter->run_count == sorter->runs->size / sizeof(struct run)) {
        struct run run = {.bytes = task_buf(sorter->eval)};
        run.reader.name = task_buf(sorter->eval);
        buf_append(sorter->runs, &run, sizeof run);
    }
    return &runs_of(sorter)[sorter->run_count];
}

void pair_sorter_add_list(struct pair_sorter *sorter, struct slice list)
{
    CHECK(sorter->taken_count == 0);
    struct run *run = spare_run(sorter);
    run->reader = pair_list_open(list, run->reader.name);
    if (!step(sorter, run)) return;

    struct run *runs = runs_of(sorter);
    for (uint64_t at = sorter->run_count++; at > 0 && precedes(&runs[at], &runs[(at - 1) / 2]);
         at = (at - 1) / 2)
        swap(&runs[at], &runs[(at - 1) / 2]);
}

/* Moves the @count pairs in sorter.list to a run without spare capacity. */
static void keep_list(struct pair_sorter *sorter, uint64_t count)
{
    struct buf *bytes = spare_run(sorter)->bytes;
    if (count == 0) return;
    (void)buf_reserve_exact(bytes, sorter->list->size);
    task_append(sorter->eval, bytes, buf_slice(sorter->list));
    sorter->list->size = 0;
    sorter->kept_count += count;
    pair_sorter_add_list(sorter, buf_slice(bytes));
}

static struct slice staged_at(const struct pair_sorter *sorter, uint64_t offset)
{
    const uint8_t *at = sorter->staged->data + offset;
    return slice_of(at + sizeof(uint32_t), get_u32(at));
}

static int compare_staged(const void *a, const void *b, void *context)
{
    const struct pair_sorter *sorter = context;
    return slice_compare(staged_at(sorter, *(const uint64_t *)a),
                         staged_at(sorter, *(const uint64_t *)b));
}

static void flush(struct pair_sorter *sorter)
{
    uint64_t *offsets = (void *)sorter->offsets->data;
    const uint64_t count = sorter->offsets->size / sizeof *offsets;
    const struct task_scope scope = task_scope_begin(sorter->eval);
    task_sort(sorter->eval, offsets, count, sizeof *offsets, compare_staged, sorter);
    task_scope_end(sorter->eval, &scope);

    struct pair_writer writer = {.out = sorter->list, .name = sorter->name};
    for (uint64_t i = 0; i < count && i < sorter->count_max; i++) {
        struct pair pair = {.name = staged_at(sorter, offsets[i])};
        pair.value = staged_at(sorter, offsets[i] + sizeof(uint32_t) + pair.name.size);
        charge(sorter, pair);
        pair_list_put(&writer, pair);
    }
    sorter->staged->size = sorter->offsets->size = 0;
    keep_list(sorter, writer.count);
}

void pair_sorter_add(struct pair_sorter *sorter, struct pair pair)
{
    charge(sorter, pair);
    buf_u64(sorter->offsets, sorter->staged->size);
    buf_sized(sorter->staged, pair.name);
    buf_sized(sorter->staged, pair.value);
    if (sorter->staged->size < STAGED_SIZE) return;

    flush(sorter);
    if (sorter->kept_count / 2 > sorter->count_max)
        keep_list(sorter, merge_all(sorter, sorter->list));
}

/* ---- reading --------------------------------------------------------------------------------- */

bool pair_sorter_next(struct pair_sorter *sorter, struct pair *pair)
{
    if (sorter->offsets->size > 0) flush(sorter);
    return merge_next(sorter, pair);
}

void pair_sorter_put_all(struct pair_sorter *sorter, struct buf *out)
{
    if (sorter->offsets->size > 0) flush(sorter);
    (void)merge_all(sorter, out); /* A list needs no count. */
}
