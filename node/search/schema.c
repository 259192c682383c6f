#include "node/search/schema.h"

#include <stdlib.h>

#include "node/search/stemmer.h"
#include "node/search/words.h"
#include "storage/format/reserved.h"
#include "node/search/index_filter.h"

#define PREFIXES_MAX 64u
#define VECTOR_ARGUMENTS_MAX 32u
#define INDEX_PREFIX_SIZE (sizeof RESERVED_INDEX - 1)
/* Those of Redis, sorted. */
#define DEFAULT_STOP_WORDS                                                                         \
    "a an and are as at be but by for if in into is it no not of on or such that the their then "  \
    "there these they this to was will with"
#define DEFAULT_STOP_WORD_COUNT 33u

const char *const schema_kind_names[SCHEMA_KINDS] = {"TEXT", "TAG", "NUMERIC", "VECTOR", "GEO"};
const char *const schema_hint_names[SCHEMA_HINTS] = {"NOFREQS", "NOFIELDS", "NOOFFSETS", "NOHL",
                                                     "MAXTEXTFIELDS"};
const char *const schema_flag_names[SCHEMA_FLAGS] = {
    "CASESENSITIVE",  "SORTABLE",   "UNF",          "NOSTEM",
    "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", "NOINDEX"};

/* ---- the stored form ------------------------------------------------------------------------- */

struct slice schema_key(struct buf *key, uint32_t database, struct slice name)
{
    key->size = 0;
    buf_append(key, RESERVED_INDEX, INDEX_PREFIX_SIZE);
    buf_u8(key, (uint8_t)database);
    buf_append(key, name.data, name.size);
    return buf_slice(key);
}

uint32_t schema_key_database(struct slice key)
{
    return key.data[INDEX_PREFIX_SIZE] % SPACE_DATABASES;
}

struct slice schema_key_name(struct slice key)
{
    return slice_of(key.data + INDEX_PREFIX_SIZE + 1, key.size - INDEX_PREFIX_SIZE - 1);
}

void schema_encode(enum schema_version version, const struct slice *args, uint32_t count,
                   uint64_t created_index, struct buf *out)
{
    buf_u8(out, (uint8_t)version);
    buf_u64(out, created_index);
    for (uint32_t i = 0; i < count; i++) buf_sized(out, args[i]);
}

void schema_describe(struct slice stored, struct buf *out)
{
    struct reader reader = reader_of(stored);
    (void)reader_u8(&reader);
    (void)reader_u64(&reader);
    while (reader.at != reader.end && !reader.bad) {
        const struct slice argument = reader_sized(&reader);
        const bool is_quoted = argument.size == 0 ||
                               memchr(argument.data, ' ', argument.size) != NULL;
        buf_text(out, is_quoted ? " '" : " ");
        buf_append(out, argument.data, argument.size);
        if (is_quoted) buf_u8(out, '\'');
    }
}

static bool decode(struct arena *arena, struct slice stored, struct schema *schema,
                   struct arguments *arguments)
{
    struct reader reader = reader_of(stored);
    schema->version = reader_u8(&reader);
    schema->created_index = reader_u64(&reader);
    struct reader counter = reader;
    for (; counter.at != counter.end && !counter.bad; arguments->left++)
        (void)reader_sized(&counter);
    if (schema->version < SCHEMA_VERSION_1 || schema->version > SCHEMA_VERSION_2 || counter.bad)
        return arguments_fail(arguments->error,
                              "the definition of the index is corrupt, or from a "
                              "newer release: drop the index and create it again");
    struct slice *args = arena_alloc(arena, (arguments->left + 1ull) * sizeof *args);
    for (uint32_t i = 0; i < arguments->left; i++) args[i] = reader_sized(&reader);
    arguments->at = args;
    return true;
}

bool schema_require_version_2(const struct schema *schema, const char *feature, char *error)
{
    return schema->version >= SCHEMA_VERSION_2 ||
           arguments_fail(error,
                          "'%s' is not supported by an index in the format of release 0.4: "
                          "create the index again after kvctl upgrade finalize",
                          feature);
}

/* ---- fields ---------------------------------------------------------------------------------- */

/* Consumes one of the @count @names and returns its position, or returns @count. */
static uint32_t take_name(struct arguments *arguments, const char *const *names, uint32_t count)
{
    uint32_t at = 0;
    while (at < count && !arguments_take(arguments, names[at])) at++;
    return at;
}

static bool parse_vector_attribute(struct arguments *list, const struct schema *schema,
                                   struct schema_field *field)
{
    /* These tune an approximate index. */
    static const char *const hints[] = {"INITIAL_CAP", "BLOCK_SIZE", "EF_RUNTIME", "EPSILON"};
    const uint32_t hint_count = sizeof hints / sizeof hints[0];
    struct vector_format *format = &field->vector;
    uint64_t count = 0;
    double unused = 0;
    if (arguments_take(list, "TYPE")) {
        format->type = take_name(list, vector_type_names, VECTOR_TYPES);
        return format->type != VECTOR_TYPES || list->left == 0 ||
               arguments_reject(list, "The TYPE of a vector");
    }
    if (arguments_take(list, "DISTANCE_METRIC")) {
        format->metric = take_name(list, vector_metric_names, VECTOR_METRICS);
        return format->metric != VECTOR_METRICS || list->left == 0 ||
               arguments_reject(list, "DISTANCE_METRIC");
    }
    if (arguments_take(list, "DIM")) {
        if (!arguments_count(list, "DIM", VECTOR_DIMENSIONS_MAX, &count)) return false;
        format->dimensions = (uint32_t)count;
        return true;
    }
    if (arguments_take(list, "M")) return arguments_count(list, "M", UINT32_MAX, &field->hnsw_m);
    if (arguments_take(list, "EF_CONSTRUCTION"))
        return arguments_count(list, "EF_CONSTRUCTION", UINT32_MAX, &field->hnsw_ef_construction);
    /* Version 1 takes any number, and ignores it. */
    if (schema->version >= SCHEMA_VERSION_2 && arguments_take(list, "EF_RUNTIME"))
        return arguments_count(list, "EF_RUNTIME", UINT32_MAX, &field->hnsw_ef_runtime);
    const uint32_t hint = take_name(list, hints, hint_count);
    return hint < hint_count ? arguments_number(list, hints[hint], &unused)
                             : arguments_reject(list, "A VECTOR field");
}

static bool parse_vector(struct arguments *arguments, const struct schema *schema,
                         struct schema_field *field)
{
    struct arguments list;
    field->vector = (struct vector_format){.type = VECTOR_TYPES, .metric = VECTOR_METRICS};
    field->hnsw_m = 16;
    field->hnsw_ef_construction = 200;
    field->is_hnsw = arguments_take(arguments, "HNSW");
    if (!field->is_hnsw && !arguments_take(arguments, "FLAT") && arguments->left > 0)
        return arguments_reject(arguments, "A VECTOR field");
    if (!arguments_list(arguments, "VECTOR", VECTOR_ARGUMENTS_MAX, &list)) return false;
    while (list.left > 0) {
        if (!parse_vector_attribute(&list, schema, field)) return false;
    }
    if (field->vector.type == VECTOR_FLOAT64 &&
        !schema_require_version_2(schema, "FLOAT64", arguments->error))
        return false;
    if (field->vector.type != VECTOR_TYPES && field->vector.metric != VECTOR_METRICS &&
        field->vector.dimensions > 0)
        return true;
    return arguments_fail(arguments->error,
                          "the vector '%.*s' needs TYPE, DIM and DISTANCE_METRIC, after a count of "
                          "all names and values",
                          ARGUMENTS_SHOW(field->name));
}

static bool parse_modifiers(struct arguments *arguments, struct schema_field *field)
{
    for (;;) {
        const uint32_t flag = take_name(arguments, schema_flag_names, SCHEMA_FLAGS);
        if (flag < SCHEMA_FLAGS) {
            field->flags |= 1u << flag;
        } else if (field->kind == SCHEMA_TEXT && arguments_take(arguments, "WEIGHT")) {
            if (!arguments_number(arguments, "WEIGHT", &field->weight)) return false;
        } else if (field->kind == SCHEMA_TAG && arguments_take(arguments, "SEPARATOR")) {
            if (!arguments_text(arguments, "SEPARATOR", &field->separator)) return false;
            if (field->separator.size > 1)
                return arguments_fail(arguments->error, "SEPARATOR must be a single character");
        } else if (field->kind == SCHEMA_TEXT && arguments->left > 0 &&
                   slice_equal_fold(*arguments->at, "PHONETIC")) {
            return arguments_reject(arguments, "FT.CREATE");
        } else {
            return true;
        }
    }
}

static bool parse_path(const struct document_context *context, struct schema *schema,
                       struct schema_field *field, char *error)
{
    char reason[DOCUMENT_ERROR_SIZE];
    field->path = jsonpath_parse_budgeted(context, field->identifier, &schema->regex_cost, reason);
    if (field->path == NULL)
        return arguments_fail(error, "Invalid JSONPath '%.*s': %s",
                              ARGUMENTS_SHOW(field->identifier), reason);
    return !jsonpath_has_regex(field->path) || schema_require_version_2(schema, "=~", error);
}

static bool parse_field(const struct document_context *context, struct arguments *arguments,
                        struct schema *schema, struct schema_field *field)
{
    *field = (struct schema_field){.weight = 1,
                                   .folding = schema->folding,
                                   .separator = slice_text(schema->type == KEY_HASH ? "," : "")};
    if (!arguments_text(arguments, "SCHEMA", &field->identifier)) return false;
    field->name = field->identifier;
    if (arguments_take(arguments, "AS") && !arguments_text(arguments, "AS", &field->name))
        return false;
    if (field->name.size == 0 || field->name.size > SCHEMA_NAME_SIZE_MAX ||
        field->identifier.size > SCHEMA_NAME_SIZE_MAX)
        return arguments_fail(arguments->error, "the name of a field must have 1 to %u bytes",
                              SCHEMA_NAME_SIZE_MAX);
    if (schema_find(schema, field->name) != SCHEMA_NO_FIELD)
        return arguments_fail(arguments->error, "Duplicate field in schema - %.*s",
                              ARGUMENTS_SHOW(field->name));
    if (schema->type == KEY_JSON && !parse_path(context, schema, field, arguments->error))
        return false;
    if (arguments->left == 0)
        return arguments_fail(arguments->error,
                              "the field '%.*s' needs a type: TEXT, TAG, NUMERIC, GEO or VECTOR",
                              ARGUMENTS_SHOW(field->name));
    field->kind = take_name(arguments, schema_kind_names, SCHEMA_KINDS);
    if (field->kind == SCHEMA_KINDS) return arguments_reject(arguments, "The SCHEMA of FT.CREATE");
    if (field->kind == SCHEMA_GEO && !schema_require_version_2(schema, "GEO", arguments->error))
        return false;
    if (field->kind == SCHEMA_VECTOR && !parse_vector(arguments, schema, field)) return false;
    if (!parse_modifiers(arguments, field)) return false;
    /* Redis never normalizes the sort values of JSON. */
    if (schema->version >= SCHEMA_VERSION_2 && schema->type == KEY_JSON &&
        schema_has(field, SCHEMA_SORTABLE))
        field->flags |= 1u << SCHEMA_UNF;
    field->is_stemmed = schema->version >= SCHEMA_VERSION_2 && field->kind == SCHEMA_TEXT &&
                        !schema_has(field, SCHEMA_NOSTEM);
    return true;
}

static bool add_score_field(const struct document_context *context, struct schema *schema,
                            char *error)
{
    struct schema_field *field = &schema->fields[schema->field_count++];
    *field = (struct schema_field){.identifier = schema->score_field,
                                   .name = slice_text(""),
                                   .kind = SCHEMA_NUMERIC,
                                   .flags = 1u << SCHEMA_NOINDEX,
                                   .is_score = true};
    if (field->identifier.size > SCHEMA_NAME_SIZE_MAX)
        return arguments_fail(error, "SCORE_FIELD has at most %u bytes", SCHEMA_NAME_SIZE_MAX);
    return schema->type != KEY_JSON || parse_path(context, schema, field, error);
}

/* ---- options --------------------------------------------------------------------------------- */

static uint8_t filter_bit(struct slice word)
{
    return word.size > 0
               ? (uint8_t)(word.data[0] * 31u + word.data[word.size - 1] * 7u + word.size * 59u)
               : 0;
}

static void use_default_stop_words(const struct document_context *context, struct schema *schema)
{
    struct slice text = slice_text(DEFAULT_STOP_WORDS);
    schema->stop_words = arena_alloc(context->arena, DEFAULT_STOP_WORD_COUNT * sizeof text);
    while (schema->stop_word_count < DEFAULT_STOP_WORD_COUNT &&
           words_next(context, &text, &schema->stop_words[schema->stop_word_count]))
        schema->stop_word_count++;
}

static bool parse_stop_words(const struct document_context *context, struct arguments *arguments,
                             struct schema *schema)
{
    struct arguments list;
    if (schema->has_own_stop_words)
        return arguments_fail(arguments->error, "STOPWORDS is repeated");
    if (!arguments_list(arguments, "STOPWORDS", SCHEMA_STOP_WORDS_MAX, &list)) return false;
    struct buf *folded = arena_buf(context->arena);
    schema->has_own_stop_words = true;
    schema->stop_word_count = list.left;
    schema->stop_words = arena_alloc(context->arena, (list.left + 1ull) * sizeof *list.at);
    for (uint32_t i = 0; i < list.left; i++) {
        folded->size = 0;
        words_append(context, folded, list.at[i], schema->folding);
        schema->stop_words[i] = arena_copy(context->arena, buf_slice(folded));
    }
    qsort(schema->stop_words, list.left, sizeof *list.at, words_compare);
    return true;
}

static bool parse_hint(struct arguments *arguments, struct schema *schema)
{
    const uint32_t hint = take_name(arguments, schema_hint_names, SCHEMA_HINTS);
    if (hint == SCHEMA_HINTS) return arguments_reject(arguments, "FT.CREATE");
    schema->hints |= 1u << hint;
    return hint == SCHEMA_NOHL || hint == SCHEMA_MAXTEXTFIELDS ||
           schema_require_version_2(schema, schema_hint_names[hint], arguments->error);
}

static bool parse_option(const struct document_context *context, struct arguments *arguments,
                         struct schema *schema)
{
    struct arguments list;
    if (arguments_take(arguments, "ON")) {
        schema->type = arguments_take(arguments, "JSON") ? KEY_JSON : KEY_HASH;
        return schema->type == KEY_JSON || arguments_take(arguments, "HASH") ||
               arguments_fail(arguments->error, "ON needs HASH or JSON");
    }
    if (arguments_take(arguments, "PREFIX")) {
        if (schema->prefix_count > 0) return arguments_fail(arguments->error, "PREFIX is repeated");
        if (!arguments_list(arguments, "PREFIX", PREFIXES_MAX, &list)) return false;
        schema->prefixes = list.at;
        schema->prefix_count = list.left;
        return true;
    }
    if (arguments_take(arguments, "STOPWORDS")) return parse_stop_words(context, arguments, schema);
    if (arguments_take(arguments, "SCORE"))
        return arguments_number(arguments, "SCORE", &schema->score);
    if (arguments_take(arguments, "SCORE_FIELD"))
        return schema_require_version_2(schema, "SCORE_FIELD", arguments->error) &&
               arguments_text(arguments, "SCORE_FIELD", &schema->score_field);
    if (arguments_take(arguments, "LANGUAGE"))
        return schema_require_version_2(schema, "LANGUAGE", arguments->error) &&
               stemmer_parse_language(arguments, &schema->language);
    if (arguments_take(arguments, "FILTER"))
        return schema_require_version_2(schema, "FILTER", arguments->error) &&
               arguments_text(arguments, "FILTER", &schema->filter);
    return parse_hint(arguments, schema);
}

bool schema_parse(const struct document_context *context, struct slice stored,
                  struct schema *schema, char error[ARGUMENTS_ERROR_SIZE])
{
    static const struct slice everything = {(const uint8_t *)"", 0};
    struct arguments arguments = {.error = error};
    *schema = (struct schema){.type = KEY_HASH, .score = 1, .language = STEMMER_DEFAULT_LANGUAGE};
    if (!decode(context->arena, stored, schema, &arguments)) return false;
    schema->folding = schema->version >= SCHEMA_VERSION_2 ? WORDS_FOLD_FULLY : WORDS_FOLD;
    while (arguments.left > 0 && !arguments_take(&arguments, "SCHEMA")) {
        if (!parse_option(context, &arguments, schema)) return false;
    }
    if (arguments.left == 0)
        return arguments_fail(error, "FT.CREATE needs SCHEMA, followed by at least one field");
    if (schema->prefix_count == 0) {
        schema->prefixes = &everything;
        schema->prefix_count = 1;
    }
    if (!schema->has_own_stop_words) use_default_stop_words(context, schema);
    for (uint32_t i = 0; i < schema->stop_word_count; i++) {
        const uint8_t bit = filter_bit(schema->stop_words[i]);
        schema->stop_word_filter[bit / 64] |= UINT64_C(1) << bit % 64;
    }
    /* A field takes at least two arguments, and one more may fail or be the score. */
    const uint64_t capacity = arguments.left / 2 < SCHEMA_FIELDS_MAX ? arguments.left / 2 + 1
                                                                     : SCHEMA_FIELDS_MAX;
    schema->fields = arena_alloc(context->arena, capacity * sizeof *schema->fields);
    for (; arguments.left > 0; schema->field_count++) {
        if (schema->field_count + (schema->score_field.size > 0) == SCHEMA_FIELDS_MAX)
            return arguments_fail(error, "an index has at most %u fields", SCHEMA_FIELDS_MAX);
        if (!parse_field(context, &arguments, schema, &schema->fields[schema->field_count]))
            return false;
    }
    if (schema->filter.size > 0) {
        schema->parsed_filter = index_filter_parse(context, schema, error);
        if (schema->parsed_filter == NULL) return false;
    }
    return schema->score_field.size == 0 || add_score_field(context, schema, error);
}

/* ---- lookups --------------------------------------------------------------------------------- */

uint32_t schema_find(const struct schema *schema, struct slice name)
{
    for (uint32_t i = 0; i < schema->field_count; i++) {
        if (slice_equal(schema->fields[i].name, name) && !schema->fields[i].is_score) return i;
    }
    return SCHEMA_NO_FIELD;
}

bool schema_covers(const struct schema *schema, struct slice key)
{
    for (uint32_t i = 0; i < schema->prefix_count; i++) {
        if (slice_has_prefix(key, schema->prefixes[i]))
            return !reserved_key(key) && !slice_has_prefix(key, slice_text(RESERVED_IMPORT_PREFIX));
    }
    return false;
}

bool schema_find_stop_word(const struct schema *schema, struct slice word, uint32_t *number)
{
    const uint8_t bit = filter_bit(word);
    if ((schema->stop_word_filter[bit / 64] >> bit % 64 & 1) == 0) return false;
    if (schema->stop_word_count > DEFAULT_STOP_WORD_COUNT) {
        const struct slice *found = bsearch(&word, schema->stop_words, schema->stop_word_count,
                                            sizeof word, words_compare);
        if (found != NULL) *number = (uint32_t)(found - schema->stop_words);
        return found != NULL;
    }

    /* The linear search compares few bytes, since most words differ in size. */
    for (uint32_t i = 0; i < schema->stop_word_count; i++) {
        if (!slice_equal_short(schema->stop_words[i], word)) continue;
        *number = i;
        return true;
    }
    return false;
}
