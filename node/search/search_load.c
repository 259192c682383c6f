/* search_load.c - reads the fields of the rows from their keys. See search.h. */
#include <math.h>
#include <stdio.h>

#include "node/search/extract.h"
#include "node/search/search.h"
#include "node/types/collection.h"
#include "node/types/json_key.h"

/* The value of one key, which is read when it is first needed. */
struct source {
    struct search *search;
    struct slice key;
    struct collection *hash;
    struct slice text;
};

static struct collection *hash_of(struct source *source)
{
    if (source->hash == NULL)
        source->hash = collection_open(source->search->eval, source->key, KEY_HASH);
    return source->hash;
}

static struct slice text_of(struct source *source)
{
    if (source->text.size == 0 && !json_key_get(source->search->eval, source->key, &source->text))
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

/* False if the key lacks the value. A path gives its first match, and a string has no quotes. */
static bool read_value(struct source *source, const struct search_column *column,
                       struct slice *value)
{
    const struct document_context *context = &source->search->context;
    struct element element;
    if (source->search->request.schema.type == KEY_HASH) {
        if (!collection_get(hash_of(source), column->identifier, &element)) return false;
        *value = element.value;
        return true;
    }
    if (column->path == NULL) return false;
    const struct jsonpath_matches matches = jsonpath_select(context, column->path, text_of(source));
    if (matches.exceeds_limit)
        task_fail(source->search->eval,
                  "TOOBIG a path of RETURN or LOAD has too many matches: use a narrower path");
    if (matches.count == 0) return false;
    *value = column->is_first_scalar ? first_scalar(context, matches) : matches.values[0];
    if (document_kind_of(*value) == DOCUMENT_NULL) return false;
    if (document_kind_of(*value) == DOCUMENT_STRING) *value = document_string(context, *value);
    return true;
}

struct cell search_load_sort_cell(struct search *search, const struct search_row *row)
{
    const struct search_column *column = &search->request.sort;
    struct source source = {.search = search, .key = row->key};
    double number = 0;
    if (column->source == SEARCH_FROM_DISTANCE) return cell_number(row->distance);
    if (!search_has_value(search->eval, row->document, column->field)) return cell_none();
    const struct schema_field *field = &search->request.schema.fields[column->field];
    struct slice data = search_data_of(row->document, column->field);
    if (field->kind == SCHEMA_NUMERIC) {
        memcpy(&number, data.data, sizeof number);
        return cell_number(number);
    }
    if (row->document->values[column->field].has_data) return cell_text(data);
    if (!read_value(&source, column, &data)) return cell_none();
    search->scratch->size = 0;
    extract_sort_text(&search->context, field, data, search->scratch);
    return cell_text(task_copy(search->eval, buf_slice(search->scratch)));
}

static void put_pair(struct eval *eval, struct buf *out, struct slice name, struct slice value)
{
    task_work(eval, name.size / 512);
    buf_sized(out, name);
    buf_u32(out, (uint32_t)value.size);
    task_append(eval, out, value);
}

static void put_column(struct source *source, const struct search_row *row,
                       const struct search_column *column, struct buf *out)
{
    char room[CELL_TEXT_SIZE];
    struct slice value = row->key;
    if (column->source == SEARCH_FROM_VALUE && !read_value(source, column, &value)) return;
    if (column->source > SEARCH_FROM_KEY) {
        const double number = column->source == SEARCH_FROM_SCORE ? row->score : row->distance;
        if (isnan(number)) return;
        /* As in Redis. Adding zero removes the sign of -0. */
        (void)snprintf(room, sizeof room, "%.12g", number + 0.0);
        value = slice_text(room);
    }
    put_pair(source->search->eval, out, column->name, value);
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

void search_load_fields(struct search *search, struct search_rows *rows)
{
    const struct search_request *request = &search->request;
    struct buf *fields = search->scratch;
    for (struct search_row *row = rows->rows; row < rows->rows + rows->count; row++) {
        struct source source = {.search = search, .key = row->key};
        fields->size = 0;
        for (uint32_t i = 0; i < request->column_count; i++) {
            task_work(search->eval, 1);
            put_column(&source, row, &request->columns[i], fields);
        }
        if (request->loads_all) put_whole_value(&source, fields);
        row->fields = task_copy(search->eval, buf_slice(fields));
    }
}
