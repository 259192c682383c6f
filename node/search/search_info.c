/* search_info.c - FT.INFO, with the fields of RediSearch 2.10 in their order, since some clients read them by position.
 * See search.h. */
#include "node/resp/resp.h"
#include "node/search/search.h"
#include "node/search/search_alias.h"
#include "node/search/search_cursor.h"
#include "node/session/user.h"
#include "node/types/score.h"

/* A shard's state is these u64, and then the sized key, field and reason of its last failure. */
enum counter {
    DOCUMENTS,
    TERMS,
    POSTINGS,
    SIZE,
    FAILURES,
    SCANNED,
    EXPECTED,
    BUILDING,
    OUT_OF_MEMORY,
    COUNTERS,
};

struct state {
    uint64_t counters[COUNTERS];
    struct slice failed_key, failed_field, failure;
};

/* Collects the pairs of a map, and counts them for its header. */
struct writer {
    struct buf *out;
    int protocol;
    uint64_t count;
};

uint64_t search_info_indexed_count(const struct indexer_index *index)
{
    const uint64_t partial_count = index->contents.partial_count;
    if (!index->is_building)
        return partial_count < index->expected_count ? index->expected_count - partial_count : 0;
    const uint64_t backlog = index->contents.queued_count - index->contents.taken_count;
    const uint64_t count = index->scanned_count > backlog ? index->scanned_count - backlog : 0;
    return count < index->expected_count ? count : index->expected_count;
}

void search_info_encode(const struct search *search, struct buf *out)
{
    const struct indexer_index *index = search->index;
    const struct search_index *contents = &index->contents;
    const bool lacks_memory = index->stall == INDEXER_NO_MEMORY ||
                              index->backfill.stall == INDEXER_NO_MEMORY;
    const bool has_failure = (contents->failure_count > 0 || lacks_memory) &&
                             index->failure != NULL;
    const uint64_t counters[COUNTERS] = {[DOCUMENTS] = contents->document_count,
                                         [TERMS] = search_terms_count(contents),
                                         [POSTINGS] = contents->posting_count,
                                         [SIZE] = search_index_size(contents),
                                         [FAILURES] = contents->failure_count,
                                         [SCANNED] = search_info_indexed_count(index),
                                         [EXPECTED] = index->expected_count,
                                         [BUILDING] = index->is_building ||
                                                      indexer_is_backfilling(index),
                                         [OUT_OF_MEMORY] = lacks_memory};
    buf_append(out, counters, sizeof counters);
    buf_sized(out, has_failure ? buf_slice(&index->failed_key) : slice_text(""));
    buf_sized(out,
              has_failure ? contents->schema.fields[index->failed_field].name : slice_text(""));
    buf_sized(out, slice_text(has_failure ? index->failure : ""));
}

static struct state sum_up(struct slice states)
{
    struct state sum = {0};
    for (struct reader reader = reader_of(states); reader.at != reader.end && !reader.bad;) {
        for (uint32_t i = 0; i < COUNTERS; i++) sum.counters[i] += reader_u64(&reader);
        const struct slice key = reader_sized(&reader);
        const struct slice field = reader_sized(&reader);
        const struct slice failure = reader_sized(&reader);
        if (key.size == 0) continue;
        sum.failed_key = key;
        sum.failed_field = field;
        sum.failure = failure;
    }
    return sum;
}

/* ---- pairs ----------------------------------------------------------------------------------- */

static struct buf *put_name(struct writer *writer, const char *name)
{
    writer->count++;
    resp_put_simple(writer->out, name);
    return writer->out;
}

static void put_count(struct writer *writer, const char *name, uint64_t count)
{
    resp_put_int(put_name(writer, name), (int64_t)count);
}

static void put_number(struct writer *writer, const char *name, double number)
{
    score_reply(put_name(writer, name), number, writer->protocol);
}

static void put_list(struct writer *writer, const char *name, const struct slice *items,
                     uint32_t count)
{
    resp_put_array(put_name(writer, name), count);
    for (uint32_t i = 0; i < count; i++) resp_put_bulk(writer->out, items[i]);
}

/* For statistics of structures that only Redis has. */
static void put_zeros(struct writer *writer, const char *const *names)
{
    for (; *names != NULL; names++) put_number(writer, *names, 0);
}
#define NAMES(...) ((const char *const[]){__VA_ARGS__, NULL})

static struct writer begin_map(const struct search *search, int protocol)
{
    return (struct writer){.out = task_buf(search->eval), .protocol = protocol};
}

static void end_map(const struct writer *map, struct buf *out)
{
    resp_put_map(out, map->count, map->protocol);
    buf_append(out, map->out->data, map->out->size);
}

/* ---- the reply ------------------------------------------------------------------------------- */

static void put_vector(struct writer *map, const struct schema_field *field)
{
    resp_put_simple(put_name(map, "algorithm"), field->is_hnsw ? "HNSW" : "FLAT");
    resp_put_simple(put_name(map, "data_type"), vector_type_names[field->vector.type]);
    put_count(map, "dim", field->vector.dimensions);
    resp_put_simple(put_name(map, "distance_metric"), vector_metric_names[field->vector.metric]);
    if (!field->is_hnsw) return;
    put_count(map, "M", field->hnsw_m);
    put_count(map, "ef_construction", field->hnsw_ef_construction);
}

static void put_field(const struct search *search, const struct schema_field *field,
                      struct buf *out, int protocol)
{
    struct writer map = begin_map(search, protocol);
    const uint64_t flag_count = (uint64_t)__builtin_popcount(field->flags);
    resp_put_bulk(put_name(&map, "identifier"), field->identifier);
    resp_put_bulk(put_name(&map, "attribute"), field->name);
    resp_put_simple(put_name(&map, "type"), schema_kind_names[field->kind]);
    if (field->kind == SCHEMA_TEXT) put_number(&map, "WEIGHT", field->weight);
    if (field->kind == SCHEMA_TAG) resp_put_bulk(put_name(&map, "SEPARATOR"), field->separator);
    if (field->kind == SCHEMA_VECTOR) put_vector(&map, field);
    if (protocol == 3) {
        resp_put_array(put_name(&map, "flags"), flag_count);
        end_map(&map, out);
    } else {
        resp_put_array(out, 2 * map.count + flag_count);
        buf_append(out, map.out->data, map.out->size);
    }
    for (enum schema_flag flag = 0; flag < SCHEMA_FLAGS; flag++) {
        if (schema_has(field, flag)) resp_put_simple(out, schema_flag_names[flag]);
    }
}

static void put_definition(const struct search *search, const struct schema *schema,
                           struct writer *info)
{
    struct writer map = begin_map(search, info->protocol);
    resp_put_bulk(put_name(info, "index_name"), schema_key_name(search->key));
    resp_put_array(put_name(info, "index_options"), (uint64_t)__builtin_popcount(schema->hints));
    for (enum schema_hint hint = 0; hint < SCHEMA_HINTS; hint++) {
        if ((schema->hints >> hint & 1) != 0) resp_put_simple(info->out, schema_hint_names[hint]);
    }

    resp_put_simple(put_name(&map, "key_type"), schema->type == KEY_JSON ? "JSON" : "HASH");
    put_list(&map, "prefixes", schema->prefixes, schema->prefix_count);
    if (schema->filter.size > 0) resp_put_bulk(put_name(&map, "filter"), schema->filter);
    if (strcmp(schema->language, "english") != 0)
        resp_put_simple(put_name(&map, "default_language"), schema->language);
    put_number(&map, "default_score", schema->score);
    if (schema->score_field.size > 0)
        resp_put_bulk(put_name(&map, "score_field"), schema->score_field);
    end_map(&map, put_name(info, "index_definition"));

    resp_put_array(put_name(info, "attributes"), schema_declared_count(schema));
    for (uint32_t i = 0; i < schema_declared_count(schema); i++)
        put_field(search, &schema->fields[i], info->out, info->protocol);
}

static void put_errors(const struct search *search, const struct state *state, struct writer *info)
{
    struct writer map = begin_map(search, info->protocol);
    struct buf *failure = task_buf(search->eval);
    uint64_t steps = 0;
    const bool is_shown = state->failed_key.size > 0 &&
                          user_sees_key(search->eval->session->user,
                                        schema_key_database(search->key), state->failed_key,
                                        &steps);
    buf_printf(failure, "%.*s: %.*s", ARGUMENTS_SHOW(state->failed_field),
               ARGUMENTS_SHOW(state->failure));
    put_count(&map, "indexing failures", state->counters[FAILURES]);
    resp_put_bulk(put_name(&map, "last indexing error"),
                  is_shown ? buf_slice(failure) : slice_text("N/A"));
    resp_put_bulk(put_name(&map, "last indexing error key"),
                  is_shown ? state->failed_key : slice_text("N/A"));
    resp_put_simple(put_name(&map, "background indexing status"),
                    state->counters[OUT_OF_MEMORY] > 0 ? "OOM failure" : "OK");
    end_map(&map, put_name(info, "Index Errors"));
}

static void put_sizes(const uint64_t *counters, struct writer *info)
{
    const uint64_t documents = counters[DOCUMENTS];
    put_count(info, "num_docs", documents);
    put_count(info, "max_doc_id", documents);
    put_count(info, "num_terms", counters[TERMS]);
    put_count(info, "num_records", counters[POSTINGS]);
    put_zeros(info, NAMES("inverted_sz_mb", "vector_index_sz_mb"));
    put_count(info, "total_inverted_index_blocks", 0);
    put_zeros(info, NAMES("offset_vectors_sz_mb", "doc_table_size_mb", "sortable_values_size_mb",
                          "key_table_size_mb", "tag_overhead_sz_mb", "text_overhead_sz_mb"));
    put_number(info, "total_index_memory_sz_mb", (double)counters[SIZE] / (1024 * 1024));
    put_number(info, "geoshapes_sz_mb", 0);
    put_number(info, "records_per_doc_avg",
               documents > 0 ? (double)counters[POSTINGS] / (double)documents : 0);
    put_zeros(info,
              NAMES("bytes_per_record_avg", "offsets_per_term_avg", "offset_bits_per_record_avg"));
}

static void put_progress(const uint64_t *counters, struct writer *info)
{
    put_count(info, "hash_indexing_failures", counters[FAILURES]);
    put_number(info, "total_indexing_time", 0);
    put_count(info, "indexing", counters[BUILDING] > 0);
    put_number(info, "percent_indexed",
               counters[BUILDING] > 0 ? (double)counters[SCANNED] / (double)(counters[EXPECTED] + 1)
                                      : 1);
}

static void put_activity(const struct search *search, struct writer *info)
{
    struct writer gc = begin_map(search, info->protocol);
    struct writer cursors = begin_map(search, info->protocol);
    put_count(info, "number_of_uses", 0);
    put_count(info, "cleaning", 0);
    put_zeros(&gc, NAMES("bytes_collected", "total_ms_run", "total_cycles", "average_cycle_time_ms",
                         "last_run_time_ms", "gc_numeric_trees_missed", "gc_blocks_denied"));
    end_map(&gc, put_name(info, "gc_stats"));
    put_count(&cursors, "global_idle", 0);
    put_count(&cursors, "global_total", 0);
    put_count(&cursors, "index_capacity", SEARCH_CURSORS_MAX);
    put_count(&cursors, "index_total", 0);
    end_map(&cursors, put_name(info, "cursor_stats"));
}

static void put_dialects(const struct search *search, struct writer *info)
{
    struct writer map = begin_map(search, info->protocol);
    put_count(&map, "dialect_1", 0);
    put_count(&map, "dialect_2", 0);
    put_count(&map, "dialect_3", 0);
    put_count(&map, "dialect_4", 0);
    end_map(&map, put_name(info, "dialect_stats"));
}

static void put_aliases(const struct search *search, struct writer *info)
{
    struct buf *keys = task_buf(search->eval);
    struct buf *names = task_buf(search->eval);
    uint64_t count = 0;
    search_alias_list(search->eval, (uint8_t)schema_key_database(search->key), keys);
    for (struct reader reader = reader_of(buf_slice(keys)); reader.at != reader.end;) {
        task_work(search->eval, 4);
        const struct slice key = reader_sized(&reader);
        const struct indexer_index *index = search_alias_target(search->eval, key);
        if (index == NULL || !slice_equal(index->key, search->key)) continue;
        resp_put_bulk(names, search_alias_name(key));
        count++;
    }
    resp_put_array(put_name(info, "aliases"), count);
    buf_append(info->out, names->data, names->size);
}

bool search_info_reply(struct search *search, struct slice states, struct buf *out, int protocol)
{
    const struct state state = sum_up(states);
    struct writer info = begin_map(search, protocol);
    struct schema schema;
    if (!schema_parse(&search->context, search->definition, &schema, search->error)) return false;
    put_definition(search, &schema, &info);
    put_sizes(state.counters, &info);
    put_progress(state.counters, &info);
    put_activity(search, &info);
    if (schema.has_own_stop_words)
        put_list(&info, "stopwords_list", schema.stop_words, schema.stop_word_count);
    put_dialects(search, &info);
    put_errors(search, &state, &info);
    resp_put_array(put_name(&info, "field statistics"), 0);

    /* Redis has none of the following. */
    put_count(&info, "stemming", schema.version != SCHEMA_VERSION_1);
    put_aliases(search, &info);
    end_map(&info, out);
    return true;
}
