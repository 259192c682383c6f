#include "node/search/search_nearest.h"

#include "node/engine/cluster_options.h"
#include "node/search/search_match_inner.h"

#define FILTER_SHARE 8u /* Testing a document costs as much as scanning so many rows. */
#define CANDIDATES_PER_NEIGHBOR 20u
#define EF_RUNTIME_DEFAULT 10u
#define BYTES_PER_UNIT 4096u
#define BATCH_BLOCKS 8u
#define BATCH_ROWS (BATCH_BLOCKS * VECTOR_BLOCK_ROWS)
#define SAMPLE_STEP 7u
#define GROUP_ROWS 16u

struct scan {
    struct search_match *match;
    uint32_t field;
    const struct vector_format *format;
    uint64_t drop_count;
    const float *vector;
    struct quantized *quantized;
    double limit; /* No result is farther. */
    /* The least distances of results so far, as a max-heap that begins with infinities. A range has none. */
    double *heap;
    uint64_t heap_count;
    uint64_t tested_count, passed_count;
    uint32_t slot_count; /* At the start. Later slots have all changed. */
    uint64_t *seen;      /* A bit for each of those. */
    struct buf *candidates;
};

/* Valid until a pause. An empty table stands in for one that has been dropped. */
static const struct vector_table *table_of(const struct scan *scan)
{
    static const struct vector_table dropped;
    const struct search_vectors *vectors = &scan->match->index->vectors;
    return vectors->drop_count == scan->drop_count ? &vectors->tables[scan->field] : &dropped;
}

/* Changes whenever a row may have moved. */
static uint64_t version_of(const struct scan *scan)
{
    const struct search_index *index = scan->match->index;
    return index->vectors.removal_count + index->vectors.drop_count;
}

/* ---- documents ------------------------------------------------------------------------------- */

static void replace_farthest(struct scan *scan, double distance)
{
    double *heap = scan->heap;
    uint64_t at = 0;
    for (uint64_t child = 1; child < scan->heap_count; at = child, child = 2 * at + 1) {
        child += child + 1 < scan->heap_count && heap[child + 1] > heap[child];
        if (heap[child] <= distance) break;
        heap[at] = heap[child];
    }
    heap[at] = distance;
    scan->limit = heap[0];
}

/* True once for each document that has not changed. */
static bool take(struct scan *scan, const struct search_document *document)
{
    const uint32_t slot = document->entry->slot;
    search_match_follow(scan->match);
    if (slot >= scan->slot_count || search_match_is_changed(scan->match, slot)) return false;
    const bool is_seen = (scan->seen[slot / 64] >> slot % 64 & 1) != 0;
    scan->seen[slot / 64] |= UINT64_C(1) << slot % 64;
    return !is_seen;
}

/* Only a visible match lowers the limit. An expired one stays a candidate, because the search must note its expiry. */
static bool is_knn_candidate(struct scan *scan, const struct search_document *document)
{
    struct search_match *match = scan->match;
    charge(match, STEPS_PER_UNIT);
    scan->tested_count++;
    if (!search_match_test(match, document) || !match->is_visible(match->owner, document))
        return moment_passed(match->eval->gone, document->expiry_ms) ||
               search_has_expired_fields(match->eval, document);

    const double distance = search_match_distance(match, document, scan->field, scan->vector);
    if (isnan(distance)) return true; /* The vector has expired. */
    scan->passed_count++;
    if (distance > scan->limit) return false;
    replace_farthest(scan, distance);
    return true;
}

static void visit(struct scan *scan, uint32_t row)
{
    const struct stored_vector *vector = vector_table_at(table_of(scan), row);
    const struct search_candidate candidate = {
        .document = (const void *)((const uint8_t *)vector - vector->offset)};
    if (take(scan, candidate.document) &&
        (scan->heap == NULL || is_knn_candidate(scan, candidate.document)))
        buf_append(scan->candidates, &candidate, sizeof candidate);
}

/* ---- scans ----------------------------------------------------------------------------------- */

static uint64_t block_units(uint64_t row_size)
{
    return 1 + VECTOR_BLOCK_ROWS * row_size / BYTES_PER_UNIT;
}

/* Visits those of the @wanted rows that exist and may be near. False if rows have moved during a pause. */
static bool try_batch(struct scan *scan, const uint32_t *wanted, uint32_t wanted_count)
{
    const struct vector_table table = *table_of(scan);
    const uint64_t version = version_of(scan);
    const struct quantized *batch[BATCH_ROWS];
    uint32_t rows[BATCH_ROWS];
    uint32_t count = 0;
    for (uint32_t at = 0; at < wanted_count; at++) {
        if (wanted[at] >= table.row_count) continue;
        rows[count] = wanted[at];
        batch[count++] = vector_table_scalar(&table, wanted[at]);
    }
    for (uint32_t at = 0; at < count; at++) {
        at += quantize_count_beyond(scan->format, scan->quantized, batch + at, count - at,
                                    scan->limit);
        if (at < count) visit(scan, rows[at]);
        if (version_of(scan) != version) return false;
    }
    return true;
}

/* Only a document that it has not seen can make it pause and start again. */
static void visit_rows(struct scan *scan, const uint32_t *rows, uint32_t count)
{
    const uint64_t units = block_units(quantize_size(scan->format->dimensions));
    for (uint32_t first = 0; first < count; first += BATCH_ROWS) {
        const uint32_t end = count - first < BATCH_ROWS ? count - first : BATCH_ROWS;
        do {
            task_work(scan->match->eval, 1 + end * units / VECTOR_BLOCK_ROWS);
        } while (!try_batch(scan, rows + first, end));
    }
}

/* Goes downward, because the last row fills the gap of a removed one: no row moves into the part that is done.
 * Alternates between the blocks of a batch, because several streams get more memory bandwidth than one. */
static void scan_exactly(struct scan *scan)
{
    const uint32_t count = table_of(scan)->row_count;
    task_expect(scan->match->eval,
                count / VECTOR_BLOCK_ROWS * block_units(quantize_size(scan->format->dimensions)));
    for (uint32_t end = count, first; end > 0; end = first) {
        uint32_t rows[BATCH_ROWS];
        first = (end - 1) / BATCH_ROWS * BATCH_ROWS;
        const bool is_whole = end - first == BATCH_ROWS;
        for (uint32_t at = 0; at < BATCH_ROWS; at++)
            rows[at] = first +
                       (is_whole ? at % BATCH_BLOCKS * VECTOR_BLOCK_ROWS + at / BATCH_BLOCKS : at);
        visit_rows(scan, rows, end - first);
    }
}

/* Returns the binary distances of the first @count rows, padded to whole groups, and estimates their @histogram. A row
 * that is gone by then gets the greatest. */
static const uint16_t *measure_rows(const struct scan *scan, uint32_t count, uint32_t *histogram)
{
    struct eval *eval = scan->match->eval;
    const uint32_t dimensions = scan->format->dimensions;
    const uint32_t size = binary_codes_size(dimensions);
    task_expect(eval, count / VECTOR_BLOCK_ROWS * block_units(size));
    uint16_t *distances = task_alloc(eval,
                                     (count + (uint64_t)VECTOR_BLOCK_ROWS) * sizeof *distances);
    struct binary_codes_lookup *lookups = task_alloc(eval, size * sizeof *lookups);

    uint64_t prepared = UINT64_MAX;
    for (uint32_t row = 0; row < count; row += VECTOR_BLOCK_ROWS) {
        task_work(eval, block_units(size));
        const struct vector_table *table = table_of(scan);
        if (row >= table->row_count) {
            for (uint32_t i = 0; i < VECTOR_BLOCK_ROWS; i++)
                distances[row + i] = (uint16_t)binary_codes_distance_max(dimensions);
            continue;
        }
        const uint32_t next = table->row_count - row > VECTOR_BLOCK_ROWS ? row + VECTOR_BLOCK_ROWS
                                                                         : row;
        const uint64_t mean = table->mean_count - (row < table->outdated_count);
        if (mean != prepared)
            binary_codes_prepare(scan->vector, vector_table_mean(table, row), dimensions, lookups);
        prepared = mean;
        binary_codes_measure(lookups, size, vector_table_binary(table, row), distances + row,
                             vector_table_binary(table, next));
    }
    memset(distances + count, 0xFF, GROUP_ROWS * sizeof *distances);
    for (uint32_t row = 0; row < count; row += SAMPLE_STEP)
        histogram[distances[row]] += SAMPLE_STEP;
    return distances;
}

/* Visits the rows whose @distances are from @low up to @end, exclusive, and returns their number. */
static uint32_t visit_between(struct scan *scan, const uint16_t *distances, uint32_t row_count,
                              uint16_t low, uint16_t end)
{
    struct buf *rows = task_buf(scan->match->eval);
    task_work(scan->match->eval, row_count / 1024);
    for (uint32_t first = 0; first < row_count; first += GROUP_ROWS) {
        /* The compiler vectorizes this test, which most groups fail. */
        const uint16_t *group = distances + first;
        uint16_t least = UINT16_MAX;
        for (uint32_t i = 0; i < GROUP_ROWS; i++) least = group[i] < least ? group[i] : least;
        for (uint32_t i = 0; least < end && i < GROUP_ROWS; i++) {
            if (group[i] < end && group[i] >= low) buf_u32(rows, first + i);
        }
    }
    const uint32_t count = (uint32_t)(rows->size / sizeof count);
    visit_rows(scan, (const void *)rows->data, count);
    return count;
}

/* Continues until the result is complete, and an estimated 4/5 of @wanted rows have passed the filter. */
static void scan_approximately(struct scan *scan, uint64_t wanted)
{
    const uint32_t row_count = table_of(scan)->row_count;
    const uint64_t version = version_of(scan);
    const uint32_t distance_max = binary_codes_distance_max(scan->format->dimensions);
    uint32_t *histogram = search_match_zeros(scan->match,
                                             (distance_max + 1ull) * sizeof *histogram);
    const uint16_t *distances = measure_rows(scan, row_count, histogram);
    uint64_t visited_count = 0;
    for (uint16_t low = 0, end = 0; visited_count < row_count; low = end) {
        const uint64_t goal = visited_count < wanted ? wanted - visited_count : visited_count;
        for (uint64_t count = 0; count < goal && end <= distance_max;) count += histogram[end++];
        visited_count += visit_between(scan, distances, row_count, low, end);
        if (isfinite(scan->limit) &&
            5 * visited_count * scan->passed_count >= 4 * wanted * scan->tested_count)
            return;
    }
    /* Few rows pass the filter, and one of them may have moved to a place that was visited before. */
    if (version_of(scan) != version) scan_exactly(scan);
}

/* The number of rows that an approximate scan ranks exactly; 0: the scan must be exact. */
static uint64_t approximate_count(const struct scan *scan)
{
    const struct vector_table *table = table_of(scan);
    uint64_t width = scan->match->query->ef_runtime;
    /* Binary codes say nothing about lengths. */
    if (table->binary_size == 0 ||
        (scan->format->metric != VECTOR_COSINE &&
         (table->unnormalized_count > 0 || !quantize_is_normalized(scan->quantized))))
        return 0;
    if (!cluster_options_is_hnsw_approximate(scan->match->eval->shard)) return 0;

    if (width == 0) width = scan->match->index->schema.fields[scan->field].hnsw_ef_runtime;
    if (width < EF_RUNTIME_DEFAULT) width = EF_RUNTIME_DEFAULT;
    if (width < scan->heap_count) width = scan->heap_count;
    const double count = CANDIDATES_PER_NEIGHBOR * (double)width + sqrt(table->row_count) / 2;
    return count * 4 < table->row_count ? (uint64_t)count : 0;
}

/* ---- planning -------------------------------------------------------------------------------- */

/* Returns a VECTOR_RANGE that every match must pass, or NULL. */
static const struct search_node *find_required_range(const struct search_query *query)
{
    for (uint32_t end = query->node_count; end > 0;) {
        const struct search_node *node = &query->nodes[end - 1];
        if (node->kind == SEARCH_RADIUS) return node;
        end = node->kind == SEARCH_AND ? end - 1 : node->first;
    }
    return NULL;
}

static struct scan open_scan(struct search_match *match, uint32_t field, const float *vector,
                             struct buf *candidates)
{
    const struct search_index *index = match->index;
    const struct vector_format *format = &index->schema.fields[field].vector;
    struct scan scan = {.match = match,
                        .field = field,
                        .format = format,
                        .drop_count = index->vectors.drop_count,
                        .vector = vector,
                        .quantized = task_alloc(match->eval, quantize_size(format->dimensions)),
                        .limit = INFINITY,
                        .slot_count = index->slot_count,
                        .candidates = candidates};
    quantize_scalar(vector, format->dimensions, scan.quantized);
    scan.seen = search_match_zeros(match, (scan.slot_count / 64 + 1ull) * sizeof *scan.seen);
    return scan;
}

/* Leaves the documents that have changed by now to the history. False if the scan is incomplete. */
static bool close_scan(const struct scan *scan)
{
    struct search_match *match = scan->match;
    struct search_candidate *candidates = (void *)scan->candidates->data;
    const uint64_t count = scan->candidates->size / sizeof *candidates;
    uint64_t kept_count = 0;
    if (match->index->vectors.drop_count != scan->drop_count) return false;

    search_match_follow(match);
    for (uint64_t i = 0; i < count; i++) {
        if (match->replaced->size == 0 ||
            !search_match_is_changed(match, candidates[i].document->entry->slot))
            candidates[kept_count++] = candidates[i];
        charge(match, 2);
    }
    scan->candidates->size = kept_count * sizeof *candidates;
    return true;
}

static bool scan_neighbors(struct search_match *match, struct buf *candidates)
{
    const struct search_query *query = match->query;
    struct scan scan = open_scan(match, query->vector_field, query->vector, candidates);
    scan.heap_count = query->neighbor_count;
    scan.heap = task_alloc(match->eval, scan.heap_count * sizeof *scan.heap);
    for (uint64_t i = 0; i < scan.heap_count; i++) scan.heap[i] = INFINITY;

    const uint64_t count = approximate_count(&scan);
    if (count > 0) {
        scan_approximately(&scan, count);
    } else {
        scan_exactly(&scan);
    }
    return close_scan(&scan);
}

bool search_nearest_collect(struct search_match *match, uint64_t estimate, struct buf *candidates)
{
    const struct search_query *query = match->query;
    const struct search_index *index = match->index;
    if (index->vectors.tables == NULL || index->vectors.state != SEARCH_VECTORS_COMPLETE ||
        estimate <= index->document_count / FILTER_SHARE)
        return false;

    const struct search_node *range = find_required_range(query);
    if (range != NULL) {
        struct scan scan = open_scan(match, range->field, range->vector, candidates);
        scan.limit = range->radius;
        scan_exactly(&scan);
        return close_scan(&scan);
    }
    return query->vector != NULL && query->neighbor_count > 0 &&
           query->neighbor_count <= index->document_count / 2 && scan_neighbors(match, candidates);
}
