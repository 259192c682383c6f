#include "node/search/search_export.h"

#include "node/engine/jobs/task_run.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/search/search_keys.h"

/* A task has 1 GiB for the rows, the spare capacity of their buffer, and the cursor's copy. */
#define ROWS_SIZE_MAX (UINT64_C(320) * MIB)

/* The start of search_export.state. The list of keys and the rows follow. */
struct progress {
    uint64_t total;
    uint64_t list_size, key_count;
    struct pair_position next;
    uint64_t rows_size; /* Of the keys before that one. */
    bool is_too_large;
};

bool search_export_is_supported(const struct shard *shard)
{
    return shard->core->sharding->map == NULL ||
           peers_level(shard->peers, shard->version.assumed, 0) >= WIRE_LEVEL_FINALIZE;
}

void search_export_choose(struct search_request *request)
{
    if (!request->cursor.is_requested || request->aggregate->is_grouped) return;
    CHECK(!request->has_legacy_rows);
    request->is_export = true;
    /* The stages replace the head of the pipeline, unless that only sorts by a value in the index. */
    request->is_sorted &= !request->runs_head;
    if (request->is_sorted) aggregate_skip_head_sort(request->aggregate);
    request->runs_head = false;
    request->offset = 0;
    request->count = INT64_MAX;
}

/* Valid until the state grows. */
static struct progress *progress_of(const struct search_export *export)
{
    CHECK(export->state->size >= sizeof(struct progress));
    return (void *)export->state->data;
}

static struct search_batch_keys keys_of(const struct search_export *export)
{
    const struct progress *progress = progress_of(export);
    return (struct search_batch_keys){.list = slice_of(progress + 1, progress->list_size),
                                      .count = progress->key_count,
                                      .next = progress->next};
}

static struct slice rows_of(const struct search_export *export)
{
    const struct slice list = keys_of(export).list;
    return slice_of(list.data + list.size, progress_of(export)->rows_size);
}

void search_export_begin(const struct search_export *export)
{
    struct progress progress = {0};
    export->state->size = 0;
    (void)buf_extend(export->state, sizeof progress); /* It is written last. */
    progress.key_count = search_keys_finish(export->result->keys, &progress.total, export->state);
    progress.list_size = export->state->size - sizeof progress;
    *progress_of(export) = progress;
}

bool search_export_needs_rows(const struct search_export *export)
{
    const struct progress *progress = progress_of(export);
    return progress->next.number < progress->key_count && !progress->is_too_large;
}

void search_export_put_request(const struct search_export *export, uint32_t shard_count,
                               int protocol, struct buf *out)
{
    const struct search_batch_keys keys = keys_of(export);
    out->size = 0;
    search_batch_put_request(export->result->search->eval->shard, &keys, UINT64_MAX, shard_count,
                             protocol, out);
}

/* ---- fixed rows, or keys --------------------------------------------------------------------- */

static bool has_used_half_of_timeout(const struct search_result *result)
{
    const struct eval *eval = result->search->eval;
    const uint64_t deadline_ms = eval->task->deadline_ms;
    return deadline_ms != 0 &&
           eval->core->now_ms + search_time_limit_ms(result->search) / 2 > deadline_ms;
}

/* To learn the exact size must not make a large export fail, so an estimate decides once time or memory is short. */
static bool is_too_large(const struct search_export *export)
{
    const struct search *search = export->result->search;
    const struct shard *shard = search->eval->shard;
    const struct progress *progress = progress_of(export);
    const struct slice rows = rows_of(export);
    const bool is_complete = progress->next.number == progress->key_count;
    uint64_t size_max = search_cursor_size_max(shard);
    if (size_max > ROWS_SIZE_MAX) size_max = ROWS_SIZE_MAX;

    const double size = (double)rows.size / (double)progress->next.number *
                        (double)progress->key_count;
    if (size <= (double)size_max) return false;
    size_max += search_cursor_first_size(&search->request.cursor, rows);
    if (rows.size > size_max) return true;
    /* The first batch may be incomplete so far. */
    return !is_complete && size > (double)(size_max + SEARCH_BATCH_SIZE) &&
           (has_used_half_of_timeout(export->result) ||
            !memory_is_available(shard, export->state->size + 4 * search_batch_size(shard)));
}

void search_export_receive(const struct search_export *export, const struct slice *replies,
                           uint32_t count)
{
    struct eval *eval = export->result->search->eval;
    struct buf *state = export->state;
    uint64_t size = 0;
    for (uint32_t i = 0; i < count; i++) size += replies[i].size;
    task_work(eval, size / 128);

    /* The task does not pause from here on. The list must not move while the rows grow. */
    const uint64_t growth = state->size + size > state->capacity ? state->size + size : 0;
    if (growth > MEMORY_SMALL_SIZE && !memory_is_available(eval->shard, growth))
        task_fail(eval, MEMORY_OOM_TEXT);
    (void)buf_reserve(state, size);
    struct progress *progress = progress_of(export);
    struct search_batch_keys keys = keys_of(export);
    const uint64_t row_count = search_batch_take(eval->shard, &keys, UINT64_MAX, replies, count,
                                                 state);
    if (row_count == 0 || row_count != keys.next.number - progress->next.number)
        task_fail(eval, SEARCH_ROWS_MALFORMED_TEXT);
    progress->next = keys.next;
    progress->rows_size = state->size - sizeof *progress - progress->list_size;
    progress->is_too_large = is_too_large(export);
}

void search_export_reply(const struct search_export *export, const struct eval *command,
                         struct buf *out)
{
    const struct search *search = export->result->search;
    struct search_cursor_result result = {.total = progress_of(export)->total,
                                          .rows = rows_of(export)};
    CHECK(!search_export_needs_rows(export));
    if (progress_of(export)->is_too_large) {
        result.keys = keys_of(export);
        struct buf *header = task_buf(search->eval);
        search_rules_encode(search->rules, header);
        buf_append(header, search->definition.data, search->definition.size);
        result.definition = buf_slice(header);
    }
    search_cursor_open(search->eval, command, &search->request.cursor, result, out);
}
