#include "node/search/extract.h"

#include "node/search/location.h"
#include "node/search/stop_words.h"
#include "node/search/words.h"
#include "node/types/score.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define SORT_TEXT_SIZE_MAX 128u
#define DATA_SIZE_MAX (256u << 20)
#define DIMENSIONS_PER_UNIT 64u

static const struct schema_field *field_of(const struct extract *extract)
{
    return &extract->schema->fields[extract->field];
}

static struct search_value *value_of(const struct extract *extract)
{
    return &extract->draft->head->values[extract->field];
}

void extract_begin(struct extract *extract, uint64_t expiry_ms)
{
    struct search_draft *draft = extract->draft;
    const uint64_t size = sizeof *draft->head +
                          extract->schema->field_count * sizeof(struct search_value);
    draft->head = memset(buf_reserve(&draft->head_room, size), 0, size);
    draft->head->expiry_ms = expiry_ms;
    draft->head->data_offset = (uint32_t)size;
    draft->head->field_count = (uint8_t)(schema_declared_count(extract->schema) -
                                         extract->omitted_count);
    draft->data.size = draft->terms.size = 0;
    extract->failure = NULL;
}

/* ---- occurrences ----------------------------------------------------------------------------- */

/* Returns the offset of the term, which the caller appends. */
static uint64_t begin_occurrence(const struct extract *extract)
{
    buf_u16(&extract->draft->terms, 0);
    return extract->draft->terms.size;
}

static void count_occurrence(struct extract *extract)
{
    value_of(extract)->count++;
    if (++extract->draft->head->occurrence_count > SEARCH_OCCURRENCES_MAX)
        extract->failure = "the document has more than 2,000,000 words, tags and numbers";
}

static void end_occurrence(struct extract *extract, uint64_t begin)
{
    struct search_draft *draft = extract->draft;
    search_term_end(&draft->terms, begin);
    put_u16(draft->terms.data + begin - sizeof(uint16_t), (uint16_t)(draft->terms.size - begin));
    count_occurrence(extract);
}

static void add_stop_word(struct extract *extract, uint32_t number)
{
    struct search_value *value = value_of(extract);
    struct buf *data = &extract->draft->data;
    const uint64_t size_offset = (uint64_t)value->offset + value->size;
    if (!value->has_stop_words) {
        CHECK(data->size == size_offset);
        buf_u32(data, 0);
        value->has_stop_words = true;
        extract->stop_position = 0;
    }

    stop_words_pack(data, extract->schema->stop_word_count, value->count - extract->stop_position,
                    number);
    extract->stop_position = value->count;
    put_u32(data->data + size_offset, (uint32_t)(data->size - size_offset - sizeof(uint32_t)));
    /* Many fields can index the same text, and a document's offsets have 32 bits. */
    if (data->size > DATA_SIZE_MAX) extract->failure = "the document has too many stop words";
}

static void add_term(struct extract *extract, struct slice text, uint32_t flags)
{
    struct buf *terms = &extract->draft->terms;
    const bool is_word = field_of(extract)->kind == SCHEMA_TEXT;
    const uint64_t begin = begin_occurrence(extract);
    (void)search_term_begin(terms, extract->field);
    words_append(extract->context, terms, text, flags);
    document_charge(extract->context, 1 + text.size / 128);
    uint32_t number = 0;
    if (is_word && schema_find_stop_word(extract->schema,
                                         slice_of(terms->data + begin + 1, terms->size - begin - 1),
                                         &number)) {
        add_stop_word(extract, number);
        terms->size = begin - sizeof(uint16_t);
        return;
    }
    if (is_word) extract->draft->head->word_count++;
    end_occurrence(extract, begin);
}

static void add_words(struct extract *extract, struct slice text)
{
    if (value_of(extract)->count > 0 || value_of(extract)->has_stop_words)
        end_occurrence(extract, begin_occurrence(extract));
    if (text.size == 0) add_term(extract, text, 0);
    for (struct slice word; extract->failure == NULL && words_next(extract->context, &text, &word);)
        add_term(extract, word, WORDS_UNESCAPE | extract->schema->folding);
}

static void add_tags(struct extract *extract, struct slice text)
{
    const struct schema_field *field = field_of(extract);
    const uint32_t flags = schema_has(field, SCHEMA_CASESENSITIVE) ? 0 : field->folding;
    while (extract->failure == NULL) {
        const uint8_t *end = field->separator.size > 0 && text.size > 0
                                 ? memchr(text.data, field->separator.data[0], text.size)
                                 : NULL;
        const uint64_t size = end != NULL ? (uint64_t)(end - text.data) : text.size;
        add_term(extract, words_trim(slice_of(text.data, size)), flags);
        if (end == NULL) return;
        text = slice_of(end + 1, text.size - size - 1);
    }
}

static void add_number_term(struct extract *extract, double number)
{
    const uint64_t begin = begin_occurrence(extract);
    search_term_number(&extract->draft->terms, extract->field, number);
    end_occurrence(extract, begin);
}

static void add_location(struct extract *extract, struct slice text)
{
    struct geo_point point;
    if (location_parse(text, &point)) {
        add_number_term(extract, geo_score(point));
    } else {
        extract->failure = "the value is not a longitude and a latitude, such as 13.4,52.5";
    }
}

/* ---- values ---------------------------------------------------------------------------------- */

/* Marks the field as present. True for its first value, whose data the caller may append before end_data(). */
static bool begin_value(const struct extract *extract)
{
    struct search_value *value = value_of(extract);
    struct buf *data = &extract->draft->data;
    if (value->is_present) return false;
    while (data->size % 8 != 0) buf_u8(data, 0);
    value->is_present = true;
    value->first = extract->draft->head->occurrence_count;
    value->offset = (uint32_t)data->size & INT32_MAX;
    return true;
}

static void end_data(const struct extract *extract)
{
    struct search_value *value = value_of(extract);
    value->size = (uint32_t)(extract->draft->data.size - value->offset) & 0x1FFFFFFFu;
    value->has_data = true;
}

void extract_sort_text(const struct document_context *context, const struct schema_field *field,
                       struct slice text, struct buf *out)
{
    const bool folds = schema_has(field, SCHEMA_SORTABLE) && !schema_has(field, SCHEMA_UNF) &&
                       !schema_has(field, SCHEMA_CASESENSITIVE);
    words_append(context, out, text, folds ? field->folding : 0);
}

static void add_text(struct extract *extract, struct slice text)
{
    const struct schema_field *field = field_of(extract);
    if (begin_value(extract) && text.size <= SORT_TEXT_SIZE_MAX) {
        extract_sort_text(extract->context, field, text, &extract->draft->data);
        end_data(extract);
    }
    if (schema_has(field, SCHEMA_NOINDEX)) return;
    if (field->kind == SCHEMA_TEXT) add_words(extract, text);
    if (field->kind == SCHEMA_TAG) add_tags(extract, text);
    if (field->kind == SCHEMA_GEO) add_location(extract, text);
}

static void add_number(struct extract *extract, double number)
{
    if (begin_value(extract)) {
        buf_append(&extract->draft->data, &number, sizeof number);
        end_data(extract);
    }
    if (schema_has(field_of(extract), SCHEMA_NOINDEX)) return;
    add_number_term(extract, number);
}

/* Returns the space for the field's vector; NULL after a failure. */
static float *add_vector(struct extract *extract)
{
    const uint32_t dimensions = field_of(extract)->vector.dimensions;
    (void)begin_value(extract); /* All vectors are kept. */
    if (extract->draft->data.size > DATA_SIZE_MAX) {
        extract->failure = "the document has too many vectors";
        return NULL;
    }
    document_charge(extract->context, 1 + dimensions / DIMENSIONS_PER_UNIT);
    struct stored_vector *vector = (void *)buf_extend(&extract->draft->data,
                                                      vector_stored_size(dimensions));
    end_data(extract);
    vector->row = vector->offset = 0;
    return vector->elements;
}

/* ---- unchanged fields ------------------------------------------------------------------------ */

static const struct search_value *previous_value(const struct extract *extract, uint32_t number)
{
    const struct search_document *previous = extract->previous;
    return extract->schema->fields[number].is_score
               ? &previous->values[search_value_count(previous) - 1]
               : search_value_of(previous, number);
}

void extract_unchanged_field(struct extract *extract, uint32_t number)
{
    const struct search_document *previous = extract->previous;
    struct search_draft *draft = extract->draft;
    if (previous == NULL || !previous_value(extract, number)->is_present) return;
    const struct search_value *old = previous_value(extract, number);
    const uint32_t *ids = search_occurrences_of(previous) + old->first;
    const struct slice data = search_data_of(previous, old);
    const struct slice stop_words = search_stop_words_of(previous, old);

    extract->field = number;
    struct search_value *value = value_of(extract);
    CHECK(begin_value(extract));
    value->size = old->size;
    value->has_data = old->has_data;
    value->has_stop_words = old->has_stop_words;
    buf_append(&draft->data, data.data, (uint64_t)(stop_words.data - data.data) + stop_words.size);
    for (uint32_t i = 0; i < old->count && extract->failure == NULL; i++) {
        search_draft_add_known(draft, ids[i]);
        if (ids[i] != SEARCH_GAP && field_of(extract)->kind == SCHEMA_TEXT)
            draft->head->word_count++;
        count_occurrence(extract);
        document_charge(extract->context, i % 32 == 31);
    }
}

static void set_source_hash(const struct extract *extract, uint64_t hash)
{
    struct buf *data = &extract->draft->data;
    if (!value_of(extract)->has_expiry) {
        value_of(extract)->source_hash = hash;
        return;
    }
    while (data->size % 8 != 0) buf_u8(data, 0);
    buf_u64(data, hash);
}

static bool had_source_hash(const struct extract *extract, uint64_t hash)
{
    const struct search_document *document = extract->previous;
    if (document == NULL) return false;
    const struct search_value *value = previous_value(extract, extract->field);
    if (!value->has_expiry) return value->source_hash == hash;
    return value->is_present && get_u64(search_data_of(document, value).data - sizeof hash) == hash;
}

/* Copies the current field from the previous document if that had the same @count @sources, and returns true. */
static bool reuse_field(struct extract *extract, const struct slice *sources, uint64_t count)
{
    uint64_t hash = count;
    for (uint64_t i = 0; i < count; i++) {
        hash = hash64_seeded(sources[i].data, sources[i].size, hash);
        document_charge(extract->context, sources[i].size / 2048 + (i % 16 == 15));
    }
    set_source_hash(extract, hash);
    if (!had_source_hash(extract, hash)) return false;
    extract_unchanged_field(extract, extract->field);
    return true;
}

/* ---- hashes ---------------------------------------------------------------------------------- */

void extract_hash_field(struct extract *extract, uint32_t number, struct slice value,
                        uint64_t expiry_ms)
{
    double parsed = 0;
    extract->field = number;
    const struct schema_field *field = field_of(extract);
    value_of(extract)->expiry_ms = expiry_ms;
    value_of(extract)->has_expiry = expiry_ms != 0;
    if (reuse_field(extract, &value, 1)) return;
    if (field->kind == SCHEMA_VECTOR) {
        float *vector = add_vector(extract);
        if (vector != NULL && !vector_decode(&field->vector, value, vector))
            extract->failure = "the vector has the wrong size, or an element that is not finite";
    } else if (field->kind != SCHEMA_NUMERIC) {
        add_text(extract, value);
    } else if (score_parse(value, &parsed)) {
        add_number(extract, parsed);
    } else if (!field->is_score) {
        extract->failure = "the value is not a number";
    }
}

/* ---- JSON ------------------------------------------------------------------------------------ */

static void add_json_vector(struct extract *extract, struct slice array)
{
    const struct vector_format *format = &field_of(extract)->vector;
    float *vector = add_vector(extract);
    if (vector == NULL) return;
    extract->failure = "the value is not an array of DIM finite numbers";
    if (document_kind_of(array) != DOCUMENT_ARRAY) return;
    struct document_iterator iterator = document_iterate(array);
    uint32_t count = 0;
    for (struct slice element; document_next(extract->context, &iterator, NULL, &element);) {
        if (count == format->dimensions || !document_is_number(element)) return;
        vector[count++] = (float)document_number(element);
        document_charge(extract->context, 1);
    }
    if (count == format->dimensions && vector_prepare(format, vector)) extract->failure = NULL;
}

static void add_json_scalar(struct extract *extract, struct slice value)
{
    const enum schema_kind wanted = field_of(extract)->kind;
    const enum document_kind kind = document_kind_of(value);
    document_charge(extract->context, 1);
    if (kind == DOCUMENT_NULL) return;
    if (wanted == SCHEMA_NUMERIC && document_is_number(value)) {
        add_number(extract, document_number(value));
    } else if (wanted != SCHEMA_NUMERIC && kind == DOCUMENT_STRING) {
        add_text(extract, document_string(extract->context, value));
    } else if (wanted == SCHEMA_TAG && kind == DOCUMENT_BOOLEAN) {
        add_text(extract, value);
    } else if (!field_of(extract)->is_score) {
        extract->failure = wanted == SCHEMA_NUMERIC ? "the value is not a number"
                                                    : "the value is not a string";
    }
}

static void add_json(struct extract *extract, struct slice value)
{
    const enum document_kind kind = document_kind_of(value);
    if (kind != DOCUMENT_NULL && field_of(extract)->kind == SCHEMA_VECTOR) {
        add_json_vector(extract, value);
    } else if (kind != DOCUMENT_ARRAY) {
        add_json_scalar(extract, value);
    } else {
        struct document_iterator iterator = document_iterate(value);
        while (extract->failure == NULL && document_next(extract->context, &iterator, NULL, &value))
            add_json_scalar(extract, value);
    }
}

void extract_json_field(struct extract *extract, uint32_t number, struct slice text)
{
    extract->field = number;
    const struct jsonpath_matches matches = jsonpath_select(extract->context,
                                                            field_of(extract)->path, text);
    if (matches.exceeds_limit) extract->failure = "the path has too many matches";
    if (reuse_field(extract, matches.values, matches.count)) return;
    for (uint64_t i = 0; i < matches.count && extract->failure == NULL; i++)
        add_json(extract, matches.values[i]);
}
