/* search_query_options.c - the options of a command that concern its query. See search_query.h. */
#include <stdlib.h>

#include "node/search/search_query_inner.h"

#define PARAMETER_ARGUMENTS_MAX 65536u
#define KEYS_MAX 16384u

/* A FILTER or GEOFILTER, until the schema is known. */
struct filter {
    enum schema_kind kind;
    const struct slice *arguments; /* The field, and its values. */
};

struct search_query_options search_query_default_options(const struct document_context *context)
{
    return (struct search_query_options){
        .context = context, .dialect = 1, .scorer = slice_text("BM25STD")};
}

static bool parse_filter(struct search_query_options *options, struct arguments *arguments,
                         enum schema_kind kind)
{
    const struct filter filter = {kind, arguments->at};
    const uint32_t count = kind == SCHEMA_GEO ? 5 : 3;
    if (arguments->left < count)
        return arguments_fail(arguments->error,
                              kind == SCHEMA_GEO
                                  ? "GEOFILTER needs a field, longitude, latitude, radius and unit"
                                  : "FILTER needs a field, a minimum and a maximum");
    arguments->at += count;
    arguments->left -= count;
    if (options->filters == NULL) options->filters = arena_buf(options->context->arena);
    buf_append(options->filters, &filter, sizeof filter);
    return true;
}

bool search_parse_slop(struct slice value, struct search_proximity *proximity, char *error)
{
    int64_t slop = 0;
    if (!slice_int64(value, &slop) || slop < -1 || slop > INT32_MAX)
        return arguments_fail(error, "SLOP needs a number of words, or -1 for any, got '%.*s'",
                              ARGUMENTS_SHOW(value));
    proximity->has_slop = slop >= 0;
    proximity->slop = (uint32_t)slop;
    return true;
}

static bool take_flag(struct arguments *arguments, const char *name, bool *flag)
{
    if (!arguments_take(arguments, name)) return false;
    *flag = true;
    return true;
}

bool search_query_parse_option(struct search_query_options *options, struct arguments *arguments,
                               bool *is_option)
{
    *is_option = true;
    if (arguments_take(arguments, "PARAMS"))
        return arguments_list(arguments, "PARAMS", PARAMETER_ARGUMENTS_MAX, &options->parameters) &&
               (options->parameters.left % 2 == 0 ||
                arguments_fail(arguments->error, "PARAMS needs pairs of a name and a value"));
    if (arguments_take(arguments, "DIALECT"))
        return arguments_count(arguments, "DIALECT", UINT32_MAX, &options->dialect) &&
               (options->dialect - 1 < 2 ||
                arguments_fail(arguments->error, "only DIALECT 1 and 2 are supported"));
    if (arguments_take(arguments, "SCORER"))
        return arguments_text(arguments, "SCORER", &options->scorer);
    if (arguments_take(arguments, "INFIELDS"))
        return arguments_list(arguments, "INFIELDS", SCHEMA_FIELDS_MAX, &options->fields);
    if (arguments_take(arguments, "INKEYS"))
        return arguments_list(arguments, "INKEYS", KEYS_MAX, &options->keys);
    if (arguments_take(arguments, "LANGUAGE"))
        return stemmer_parse_language(arguments, &options->language);
    if (arguments_take(arguments, "FILTER"))
        return parse_filter(options, arguments, SCHEMA_NUMERIC);
    if (arguments_take(arguments, "GEOFILTER")) return parse_filter(options, arguments, SCHEMA_GEO);
    if (arguments_take(arguments, "SLOP")) {
        struct slice value;
        return arguments_text(arguments, "SLOP", &value) &&
               search_parse_slop(value, &options->proximity, arguments->error);
    }
    *is_option = take_flag(arguments, "VERBATIM", &options->is_verbatim) ||
                 take_flag(arguments, "NOSTOPWORDS", &options->keeps_stop_words) ||
                 take_flag(arguments, "INORDER", &options->proximity.is_in_order);
    return true;
}

/* SEARCH_SCORERS if there is none with that name. */
static enum search_scorer scorer_of(const struct search_query_options *options)
{
    static const char *const names[SEARCH_SCORERS] = {"BM25STD",  "BM25STD.TANH",  "BM25",
                                                      "TFIDF",    "TFIDF.DOCNORM", "DISMAX",
                                                      "DOCSCORE", "HAMMING"};
    enum search_scorer scorer = 0;
    while (scorer < SEARCH_SCORERS && !slice_equal_fold(options->scorer, names[scorer])) scorer++;
    return scorer;
}

bool search_query_check_scorer(const struct search_query_options *options,
                               char error[ARGUMENTS_ERROR_SIZE])
{
    return scorer_of(options) != SEARCH_SCORERS ||
           arguments_fail(error,
                          "SCORER '%.*s' is not supported: see docs/reference/search-queries.md",
                          ARGUMENTS_SHOW(options->scorer));
}

static bool add_filter(struct search_parser *parser, const struct filter *filter)
{
    const struct slice name = filter->arguments[0];
    const bool is_geo = filter->kind == SCHEMA_GEO;
    uint32_t field = 0;
    if (!search_find_field(parser, name, &field)) return false;
    if (parser->schema->fields[field].kind != filter->kind)
        return arguments_fail(parser->error, "%s needs a %s field, but '%.*s' is %s",
                              is_geo ? "GEOFILTER" : "FILTER", schema_kind_names[filter->kind],
                              ARGUMENTS_SHOW(name),
                              schema_kind_names[parser->schema->fields[field].kind]);
    return is_geo ? search_add_circle_filter(parser, field, filter->arguments + 1)
                  : search_add_range_filter(parser, field, filter->arguments + 1);
}

static bool add_keys(struct search_parser *parser, const struct arguments *list)
{
    struct slice *keys = arena_alloc(parser->context->arena, (list->left + 1ull) * sizeof *keys);
    uint64_t size = 0;
    for (uint32_t i = 0; i < list->left; i++) {
        document_charge(parser->context, 1 + list->at[i].size / 128);
        keys[i] = list->at[i];
        size += keys[i].size;
    }
    if (size > SEARCH_QUERY_SIZE_MAX)
        return arguments_fail(parser->error, "INKEYS has at most %u bytes: split the search",
                              SEARCH_QUERY_SIZE_MAX);
    qsort(keys, list->left, sizeof *keys, words_compare);
    return search_add_leaf(
        parser, (struct search_node){.kind = SEARCH_KEYS, .terms = keys, .term_count = list->left});
}

bool search_apply_options(struct search_parser *parser)
{
    const struct search_query_options *options = parser->options;
    parser->query->scorer = scorer_of(options);
    if (options->language != NULL &&
        !schema_require_version_2(parser->schema, "LANGUAGE", parser->error))
        return false;

    const struct slice filters = options->filters != NULL ? buf_slice(options->filters)
                                                          : (struct slice){0};
    for (uint64_t at = 0; at < filters.size; at += sizeof(struct filter)) {
        if (!add_filter(parser, (const void *)(filters.data + at)) ||
            !search_add_operator(parser, SEARCH_AND))
            return false;
    }
    return options->keys.at == NULL ||
           (add_keys(parser, &options->keys) && search_add_operator(parser, SEARCH_AND));
}
