/* search_load.c - reads the values of a row from the index or from its key. See search.h.
 *
 * A key is read within a scope, so only one document is in memory at a time. */
#include <math.h>
#include <stdio.h>

#include "node/engine/jobs/task_scope.h"
#include "node/search/aggregate_groups.h"
#include "node/search/cell_codec.h"
#include "node/search/extract.h"
#include "node/search/search.h"
#include "node/types/collection.h"
#include "node/types/json_key.h"

/* ---- keys ------------------------------------------------------------------------------------ */

/* The value of one key, which is read when it is first needed. */
struct source {
    struct search *search;
    const struct search_row *row;
    struct collection *hash;
    struct slice text;
    bool has_read_null; /* The last path that had a match gave JSON's null, which is no cell. */
};

static struct collection *hash_of(struct source *source)
{
    if (source->hash == NULL)
        source->hash = collection_open(source->search->eval, source->row->key, KEY_HASH);
    return source->hash;
}

static struct slice text_of(struct source *source)
{
    if (source->text.size == 0 &&
        !json_key_get(source->search->eval, source->row->key, &source->text))
        source->text = slice_text("null");
    return source->text;
}

/* The first of the @matches and their elements that is not null, as extract_json_field() finds it; or else null. */
static struct slice first_scalar(const struct document_context *context,
                                 struct jsonpath_matches matches)
{
    for (uint64_t i = 0; i < matches.count; i++) {
        struct slice value = matches.values[i];
        document_charge(context, 1);
        if (document_kind_of(value) == DOCUMENT_NULL) continue;
        if (document_kind_of(value) != DOCUMENT_ARRAY) return value;
        struct document_iterator elements = document_iterate(value);
        while (document_next(context, &elements, NULL, &value)) {
            if (document_kind_of(value) != DOCUMENT_NULL) return value;
        }
    }
    return slice_text("null");
}

/* An index of version 1 has each value as text. */
static struct cell cell_of_json(const struct search *search, const struct search_column *column,
                                struct slice value)
{
    const bool is_spelled = search->request.schema.version == SCHEMA_VERSION_1;
    const enum document_kind kind = document_kind_of(value);
    if (kind == DOCUMENT_NULL) return cell_none();
    if (kind == DOCUMENT_STRING) return cell_text(document_string(&search->context, value));
    if (kind > DOCUMENT_STRING || column->is_sort_text) return cell_text(value);
    if (kind == DOCUMENT_BOOLEAN) {
        const bool is_false = value.data[0] == 'f';
        return is_spelled ? (struct cell){.kind = CELL_TEXT, .is_false = is_false, .text = value}
                          : cell_number(!is_false);
    }
    return is_spelled ? (struct cell){.kind = CELL_TEXT, .sorts_as_number = true, .text = value}
                      : cell_spelled(document_number(value), value);
}

/* A path gives its first match. */
static struct cell read_key(struct source *source, const struct search_column *column)
{
    const struct document_context *context = &source->search->context;
    struct element element;
    if (source->search->request.schema.type == KEY_HASH) {
        if (!collection_get(hash_of(source), column->identifier, &element)) return cell_none();
        /* The next field may overwrite it. */
        return cell_text(task_copy(source->search->eval, element.value));
    }
    if (column->path == NULL) return cell_none();
    const struct jsonpath_matches matches = jsonpath_select(context, column->path, text_of(source));
    if (matches.exceeds_limit)
        task_fail(source->search->eval,
                  "TOOBIG a path of RETURN or LOAD has too many matches: use a narrower path");
    if (matches.count == 0) return cell_none();
    source->has_read_null = document_kind_of(matches.values[0]) == DOCUMENT_NULL;
    return cell_of_json(source->search, column,
                        column->is_first_scalar ? first_scalar(context, matches)
                                                : matches.values[0]);
}

/* ---- columns --------------------------------------------------------------------------------- */

/* False if only the key has the value. */
static bool read_index(const struct source *source, const struct search_column *column,
                       struct cell *cell)
{
    const struct search_document *document = source->row->document;
    *cell = cell_none();
    if (!column->is_in_index || document == NULL || column->field >= document->field_count)
        return false;
    if (!search_has_value(source->search->eval, document, column->field)) return true;
    if (!document->values[column->field].has_data) return false;

    const struct slice data = search_data_of(document, &document->values[column->field]);
    *cell = column->is_number ? cell_number(*(const double *)(const void *)data.data)
                              : cell_text(data);
    /* The index does not distinguish a boolean from a string. */
    return source->search->request.schema.type == KEY_HASH || column->is_sort_text ||
           !(slice_equal(data, slice_text("true")) || slice_equal(data, slice_text("false")));
}

static struct cell read_tags(const struct source *source, uint32_t field)
{
    struct eval *eval = source->search->eval;
    const struct search_document *document = source->row->document;
    if (!search_has_value(eval, document, field)) return cell_none();

    const bool keeps_empty = schema_has(&source->search->request.schema.fields[field],
                                        SCHEMA_INDEXEMPTY);
    const struct search_value *value = &document->values[field];
    struct cell *tags = task_alloc(eval, value->count * sizeof *tags);
    uint64_t count = 0;
    for (uint32_t i = 0; i < value->count; i++) {
        const struct search_term *term = search_term_at(
            &source->search->index->contents, search_occurrences_of(document)[value->first + i]);
        task_work(eval, i % 2);
        if (term->size > 1 || keeps_empty)
            tags[count++] = cell_text(slice_of(term->bytes + 1, term->size - 1u));
    }
    return cell_of_span(tags, count);
}

static struct cell convert(const struct search_column *column, struct cell cell)
{
    /* A large integer stays exact, unless other rows may get it rounded from the index. */
    if (cell.kind == CELL_NUMBER && !column->is_in_index) return cell;
    const double number = column->is_number ? cell_as_number(&cell) : NAN;
    return isnan(number) ? cell : cell_number(number);
}

/* For the columns that do not depend on the document. */
static struct cell read_row(struct eval *eval, const struct search_row *row,
                            const struct search_column *column)
{
    char room[CELL_TEXT_SIZE];
    if (column->source == SEARCH_FROM_KEY) return cell_text(row->key);
    double number = column->source == SEARCH_FROM_SCORE ? row->score : row->distance;
    if (column->source == SEARCH_FROM_TEXT_SCORE) number = cell_as_number(&row->sort);
    if (isnan(number)) return cell_none();
    /* As in Redis. Adding zero removes the sign of -0. */
    (void)snprintf(room, sizeof room, "%.12g", number + 0.0);
    task_work(eval, 1);
    return convert(column, cell_text(task_copy(eval, slice_text(room))));
}

/* The result lasts until the scope ends. */
static struct cell read_column(struct source *source, const struct search_column *column)
{
    struct search *search = source->search;
    struct cell cell;
    if (column->source == SEARCH_FROM_TAGS) return read_tags(source, column->field);
    if (column->source != SEARCH_FROM_VALUE) return read_row(search->eval, source->row, column);
    if (read_index(source, column, &cell)) return cell;

    cell = read_key(source, column);
    if (!column->is_sort_text || cell.kind != CELL_TEXT) return convert(column, cell);
    struct buf *text = task_buf(search->eval);
    extract_sort_text(&search->context, &search->request.schema.fields[column->field], cell.text,
                      text);
    return cell_text(buf_slice(text));
}

/* ---- matches --------------------------------------------------------------------------------- */

/* The result may borrow from search.scratch. */
static struct cell sort_cell_of(struct source *source)
{
    struct search *search = source->search;
    const struct search_column *column = &search->request.sort;
    struct cell cell;
    if (column->source == SEARCH_FROM_DISTANCE) return cell_number(source->row->distance);
    if (read_index(source, column, &cell)) return cell;

    const struct task_scope scope = task_scope_begin(search->eval);
    cell = read_column(source, column);
    search->scratch->size = 0;
    task_append(search->eval, search->scratch, cell.text);
    cell.text = buf_slice(search->scratch);
    task_scope_end(search->eval, &scope);
    return cell;
}

/* Rows enter a pipeline by their distance or score, and then by their key. This appends the first part. */
static void put_rank(const struct search *search, const struct search_row *row, struct buf *out)
{
    const bool is_knn = search->request.query.vector != NULL;
    const struct cell rank = cell_number(is_knn ? row->distance : -row->score);
    if (is_knn || search->request.with_scores)
        cell_put_sort_key(&search->context, &rank, false, out);
}

/* Returns true if the row remains. Its sort key, if it needs one, is then in search.scratch. */
static bool run_head(struct source *source, const struct search_rows *rows)
{
    struct search *search = source->search;
    const struct search_request *request = &search->request;
    const struct aggregate *aggregate = request->aggregate;
    const struct aggregate_head *head = &aggregate->head;
    struct buf *key = search->scratch;
    task_work(search->eval, request->column_count / 8);
    for (uint32_t i = 0; i < request->column_count; i++) {
        const struct search_column *column = &request->columns[i];
        if (aggregate->properties[column->slot].is_early)
            rows->cells[column->slot] = read_column(source, column);
    }
    if (!aggregate_run_head(search->eval, aggregate, rows->cells)) return false;

    key->size = 0;
    if (head->sort != NULL)
        aggregate_put_sort_key(aggregate, head->sort, rows->cells, rows->scratch, key);
    if (head->sort != NULL || head->needs_positions) put_rank(search, source->row, key);
    if (head->needs_positions) task_append(search->eval, key, source->row->key);
    if (rows->groups != NULL) aggregate_groups_add(rows->groups, rows->cells, buf_slice(key));
    return rows->groups == NULL;
}

void search_load_match(struct search *search, struct search_rows *rows, struct search_row *row)
{
    struct source source = {.search = search, .row = row};
    if (rows->request->runs_head) {
        const struct task_scope scope = task_scope_begin(search->eval);
        const bool remains = run_head(&source, rows);
        task_scope_end(search->eval, &scope);
        if (!remains) return;
        row->sort = cell_text(buf_slice(search->scratch));
    } else if (rows->request->is_sorted && rows->capacity > 0) {
        row->sort = sort_cell_of(&source);
    }
    search_rows_offer(rows, row);
}

/* ---- fields ---------------------------------------------------------------------------------- */

static void put_pair(struct eval *eval, struct buf *out, struct slice name, struct slice value)
{
    task_work(eval, name.size / 512);
    buf_sized(out, name);
    buf_u32(out, (uint32_t)value.size);
    task_append(eval, out, value);
}

static void put_column(struct source *source, const struct search_column *column, struct buf *out)
{
    const struct search *search = source->search;
    const bool is_typed = search->request.aggregate != NULL && !search->request.has_legacy_rows;
    char room[CELL_TEXT_SIZE];
    if (is_typed && column->source != SEARCH_FROM_VALUE) return;
    source->has_read_null = false;
    const struct cell cell = read_column(source, column);
    if (is_typed) {
        cell_encode(&search->context, &cell, out);
    } else if (cell.kind != CELL_NONE) {
        put_pair(search->eval, out, column->name, cell_as_text(&cell, room));
    } else if (column->fallback == SEARCH_FALLBACK_KEY) {
        put_pair(search->eval, out, column->name, source->row->key);
    } else if (column->fallback == SEARCH_FALLBACK_NULL && source->has_read_null) {
        task_work(search->eval, column->name.size / 512);
        buf_sized(out, column->name);
        buf_u32(out, SEARCH_ROWS_NULL);
    }
}

static void put_whole_value(struct source *source, struct buf *out)
{
    struct eval *eval = source->search->eval;
    if (source->search->request.schema.type == KEY_JSON) {
        put_pair(eval, out, slice_text("$"), text_of(source));
        return;
    }
    struct collection *hash = hash_of(source);
    struct collection_walk *walk = collection_walk(hash, 0, collection_count(hash), 0);
    for (struct element element; collection_next(walk, &element);)
        put_pair(eval, out, element.name, element.value);
}

void search_load_row(struct search *search, struct search_row *row)
{
    const struct search_request *request = &search->request;
    struct source source = {.search = search, .row = row};
    struct buf *fields = search->scratch;
    const struct task_scope scope = task_scope_begin(search->eval);
    fields->size = 0;
    for (uint32_t i = 0; i < request->column_count; i++) {
        task_work(search->eval, 1);
        put_column(&source, &request->columns[i], fields);
    }
    if (request->loads_all) put_whole_value(&source, fields);
    task_scope_end(search->eval, &scope);
    row->fields = task_copy(search->eval, buf_slice(fields));
    row->has_fields = true;
}

/* Consumes the next pair of @fields if it is that of @column. */
static struct cell take_legacy_field(const struct search_column *column, struct reader *fields)
{
    struct reader next = *fields;
    if (!slice_equal(reader_sized(&next), column->name) || next.bad) return cell_none();
    *fields = next;
    return convert(column, cell_text(reader_sized(fields)));
}

struct aggregate_row search_load_inputs(const struct search_rows *rows,
                                        const struct search_row *row)
{
    const struct search_request *request = rows->request;
    struct cell *cells = task_alloc(rows->eval, request->aggregate->property_count * sizeof *cells);
    struct reader fields = reader_of(row->fields);
    task_work(rows->eval, 1 + request->column_count / 4);
    for (uint32_t i = 0; i < request->column_count; i++) {
        const struct search_column *column = &request->columns[i];
        if (request->has_legacy_rows) {
            cells[column->slot] = take_legacy_field(column, &fields);
        } else if (column->source == SEARCH_FROM_VALUE) {
            cells[column->slot] = cell_decode(request->context, &fields);
        } else {
            cells[column->slot] = read_row(rows->eval, row, column);
        }
    }
    if (fields.bad) task_fail(rows->eval, SEARCH_ROWS_MALFORMED_TEXT);
    return (struct aggregate_row){.fields = slice_of(fields.at, (uint64_t)(fields.end - fields.at)),
                                  .cells = cells};
}
