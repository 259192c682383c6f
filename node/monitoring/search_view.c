#include "node/monitoring/search_view.h"

#include <stdlib.h>

#include "node/monitoring/shard_view.h"
#include "node/replication/bus/topology.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "node/search/indexer.h"
#include "node/search/search.h"
#include "storage/base/hash.h"
#include "storage/base/json.h"

#define REPORT_TTL_MS 10000u
#define NUMBER_MAX (UINT64_C(1) << 48) /* Sums and percentages cannot overflow. */

/* These values are part of the wire format. All are summed over the shards. */
enum number { DOCUMENTS, SIZE, FAILURES, INDEXED, EXPECTED, BUILDING, STALLED, NUMBERS };

struct row {
    uint64_t id;
    const struct indexer_index *index;
};

static int compare_ids(const void *a, const void *b)
{
    const uint64_t first = ((const struct row *)a)->id;
    const uint64_t second = ((const struct row *)b)->id;
    return (first > second) - (first < second);
}

/* Fills @rows with the listed indexes, by id. Returns the number of all indexes. */
static uint64_t list_rows(const struct core *core, struct buf *rows)
{
    for (const struct indexer_index *index = NULL; (index = indexer_next(core, index)) != NULL;) {
        /* An index that was dropped and created again gets another id. */
        const struct row row = {
            hash64_seeded(index->key.data, index->key.size, index->contents.schema.created_index),
            index};
        buf_append(rows, &row, sizeof row);
    }

    const uint64_t count = rows->size / sizeof(struct row);
    if (count > 0) qsort(rows->data, count, sizeof(struct row), compare_ids);
    if (count > SEARCH_VIEW_MAX) rows->size = SEARCH_VIEW_MAX * sizeof(struct row);
    return count;
}

static const struct row *row_at(const struct buf *rows, uint64_t at)
{
    return at < rows->size / sizeof(struct row) ? (const struct row *)(const void *)rows->data + at
                                                : NULL;
}

static void measure(const struct indexer_index *index, uint64_t numbers[NUMBERS])
{
    numbers[DOCUMENTS] = index->contents.document_count;
    numbers[SIZE] = search_index_size(&index->contents);
    numbers[FAILURES] = index->contents.failure_count;
    numbers[INDEXED] = search_info_indexed_count(index);
    numbers[EXPECTED] = index->expected_count;
    numbers[BUILDING] = index->is_building || indexer_is_backfilling(index);
    numbers[STALLED] = index->stall != INDEXER_RUNNING || index->backfill.stall != INDEXER_RUNNING;
}

/* ---- reports --------------------------------------------------------------------------------- */

bool search_view_encode(const struct core *core, struct buf *out)
{
    struct buf rows = {0};
    const struct row *row = NULL;
    if (list_rows(core, &rows) == 0) return false;
    buf_u8(out, NUMBERS);
    for (uint64_t at = 0; (row = row_at(&rows, at)) != NULL; at++) {
        uint64_t numbers[NUMBERS];
        measure(row->index, numbers);
        buf_u64(out, row->id);
        for (uint32_t i = 0; i < NUMBERS; i++) buf_u64(out, numbers[i]);
    }
    buf_close(&rows);
    return true;
}

static uint64_t entry_size(struct slice report)
{
    return (1 + (uint64_t)report.data[0]) * sizeof(uint64_t);
}

void search_view_receive(struct core *core, uint32_t shard, struct slice report)
{
    if (report.size == 0 || report.data[0] < NUMBERS) return;
    const uint64_t size = entry_size(report);
    if ((report.size - 1) % size != 0 || (report.size - 1) / size > SEARCH_VIEW_MAX) return;

    struct shard_view_entry *entry = &shard_view_get(core)->shards[shard];
    entry->indexes.size = 0;
    entry->indexes_ms = core->now_ms;
    buf_append(&entry->indexes, report.data, report.size);
}

/* Adds the numbers of the index @id to @sums. Returns false if the leader of @shard has not reported them recently. */
static bool add_reported(const struct core *core, uint32_t shard, uint64_t id,
                         uint64_t sums[NUMBERS])
{
    if (core->sharding->view == NULL) return false;
    const struct shard_view_entry *entry = &core->sharding->view->shards[shard];
    const struct slice report = buf_slice(&entry->indexes);
    if (report.size == 0 || core->now_ms >= entry->indexes_ms + REPORT_TTL_MS) return false;

    const uint64_t size = entry_size(report);
    for (uint64_t low = 0, high = (report.size - 1) / size; low < high;) {
        const uint64_t middle = low + (high - low) / 2;
        struct reader reader = reader_of(slice_of(report.data + 1 + middle * size, size));
        const uint64_t found = reader_u64(&reader);
        if (found == id) {
            for (uint32_t i = 0; i < NUMBERS; i++) sums[i] += reader_u64(&reader) % NUMBER_MAX;
            return true;
        }
        if (found < id) low = middle + 1;
        if (found > id) high = middle;
    }
    return false;
}

/* ---- the overview ---------------------------------------------------------------------------- */

static void put_index(const struct core *core, const struct row *row, uint32_t named_databases,
                      struct json *json)
{
    const struct shard_map *map = topology_map(core);
    const uint32_t database = schema_key_database(row->index->key);
    uint64_t sums[NUMBERS];
    uint64_t missing_count = 0;
    measure(row->index, sums);
    for (uint32_t shard = 1; map != NULL && shard < SHARDS_MAX; shard++) {
        if (map->shards[shard].state == SHARD_ACTIVE)
            missing_count += !add_reported(core, shard, row->id, sums);
    }
    const uint64_t percent = sums[INDEXED] < sums[EXPECTED] ? sums[INDEXED] * 100 / sums[EXPECTED]
                                                            : 99;

    json_map(json, NULL);
    if ((named_databases >> database & 1) != 0) {
        json_bytes(json, "name", schema_key_name(row->index->key));
    } else {
        json_text(json, "name", NULL);
    }
    json_number(json, "db", database);
    json_text(json, "state",
              sums[STALLED] > 0    ? "stalled"
              : sums[BUILDING] > 0 ? "building"
                                   : "ready");
    json_number(json, "indexed_percent", sums[BUILDING] > 0 ? percent : 100);
    json_number(json, "documents", sums[DOCUMENTS]);
    json_number(json, "bytes", sums[SIZE]);
    json_number(json, "failures", sums[FAILURES]);
    json_number(json, "missing_shards", missing_count);
    json_end(json);
}

void search_view_json(const struct core *core, uint32_t named_databases, struct json *json)
{
    struct buf rows = {0};
    const struct row *row = NULL;
    json_number(json, "search_index_count", list_rows(core, &rows));
    json_list(json, "search_indexes");
    for (uint64_t at = 0; (row = row_at(&rows, at)) != NULL; at++)
        put_index(core, row, named_databases, json);
    json_end(json);
    buf_close(&rows);
}
