/* search_request_hybrid.c - parses FT.HYBRID. See search_request.h. */
#include <inttypes.h>
#include <math.h>

#include "node/search/search_request_inner.h"
#include "node/types/score.h"

#define CLAUSE_ARGUMENTS_MAX 16u
#define DEFAULT_NEIGHBORS 10u
#define DEFAULT_WINDOW 20u
#define DEFAULT_CONSTANT 60
#define DEFAULT_ALPHA 0.3
#define DEFAULT_BETA 0.7

/* What cannot be resolved before PARAMS and COMBINE are known. */
struct clauses {
    struct search_hybrid *hybrid;
    struct slice text, filter, field, vector, vector_score_name;
    uint64_t neighbor_count, ef_runtime, window;
    bool has_load, has_sort, has_nosort, has_combine;
};

static bool is_next(const struct arguments *arguments, const char *word)
{
    return arguments->left > 0 && slice_equal_fold(*arguments->at, word);
}

static bool read_positive(struct arguments *arguments, const char *name, uint64_t *count)
{
    return arguments_count(arguments, name, INT64_MAX, count) &&
           (*count > 0 || arguments_fail(arguments->error, "%s must be at least 1", name));
}

static bool read_weight(struct arguments *arguments, const char *name, double *weight)
{
    struct slice text;
    return arguments_text(arguments, name, &text) &&
           ((score_parse(text, weight) && isfinite(*weight)) ||
            arguments_fail(arguments->error, "%s needs a finite number", name));
}

static bool read_optional_name(struct arguments *arguments, struct slice *name)
{
    return !arguments_take(arguments, "YIELD_SCORE_AS") ||
           arguments_text(arguments, "YIELD_SCORE_AS", name);
}

/* ---- SEARCH and VSIM ------------------------------------------------------------------------- */

static bool parse_search(struct request_parser *parser, struct clauses *clauses)
{
    struct arguments *arguments = &parser->arguments;
    (void)arguments_take(arguments, "2"); /* The number of subqueries is optional. */
    if (!arguments_take(arguments, "SEARCH"))
        return arguments_fail(arguments->error, "FT.HYBRID needs SEARCH and then VSIM");
    if (!arguments_text(arguments, "SEARCH", &clauses->text)) return false;
    for (bool is_option = false; !arguments_take(arguments, "VSIM");) {
        document_charge(parser->context, 1);
        if (arguments->left == 0)
            return arguments_fail(arguments->error, "VSIM argument is required");
        if (is_next(arguments, "SCORER")) {
            if (!search_query_parse_option(&parser->query, arguments, &is_option)) return false;
        } else if (!is_next(arguments, "YIELD_SCORE_AS")) {
            return arguments_reject(arguments, "SEARCH of FT.HYBRID");
        }
        if (!read_optional_name(arguments, &clauses->hybrid->text_score_name)) return false;
    }
    return true;
}

/* EPSILON and SHARD_K_RATIO only allow Redis to be less exact. */
static bool parse_method_option(struct arguments *list, struct clauses *clauses, bool is_range)
{
    const char *hint = is_range ? "EPSILON" : "SHARD_K_RATIO";
    double unused = 0;
    if (arguments_take(list, hint)) return arguments_number(list, hint, &unused);
    if (is_range && arguments_take(list, "RADIUS"))
        return arguments_number(list, "RADIUS", &clauses->hybrid->radius);
    if (!is_range && arguments_take(list, "K"))
        return read_positive(list, "K", &clauses->neighbor_count);
    if (!is_range && arguments_take(list, "EF_RUNTIME"))
        return read_positive(list, "EF_RUNTIME", &clauses->ef_runtime);
    return arguments_reject(list, is_range ? "RANGE" : "KNN");
}

static bool parse_method(struct arguments *arguments, struct clauses *clauses)
{
    struct arguments list;
    const bool is_range = arguments_take(arguments, "RANGE");
    if (!is_range && !arguments_take(arguments, "KNN")) return true;
    if (!arguments_list(arguments, is_range ? "RANGE" : "KNN", CLAUSE_ARGUMENTS_MAX, &list))
        return false;
    clauses->neighbor_count = UINT64_MAX;
    while (list.left > 0) {
        if (!parse_method_option(&list, clauses, is_range)) return false;
    }
    return clauses->neighbor_count < UINT64_MAX || isfinite(clauses->hybrid->radius) ||
           arguments_fail(list.error, "Missing required argument %s", is_range ? "RADIUS" : "K");
}

/* The filter always precedes the distances, so POLICY and BATCH_SIZE have no effect. */
static bool parse_filter(struct arguments *arguments, struct clauses *clauses)
{
    struct arguments list;
    int64_t count = 0;
    uint64_t unused = 0;
    if (!arguments_take(arguments, "FILTER")) return true;
    if (arguments->left == 0 || !slice_int64(*arguments->at, &count))
        return arguments_text(arguments, "FILTER", &clauses->filter);
    if (!arguments_list(arguments, "FILTER", CLAUSE_ARGUMENTS_MAX, &list) ||
        !arguments_text(&list, "FILTER", &clauses->filter))
        return false;
    while (list.left > 0) {
        if (arguments_take(&list, "BATCH_SIZE")) {
            if (!read_positive(&list, "BATCH_SIZE", &unused)) return false;
        } else if (!arguments_take(&list, "POLICY")) {
            return arguments_reject(&list, "FILTER of VSIM");
        } else if (!arguments_take(&list, "ADHOC") && !arguments_take(&list, "BATCHES")) {
            return arguments_fail(list.error, "POLICY must be ADHOC or BATCHES");
        }
    }
    return true;
}

static bool parse_vsim(struct arguments *arguments, struct clauses *clauses)
{
    return arguments_text(arguments, "VSIM", &clauses->field) &&
           arguments_text(arguments, "VSIM", &clauses->vector) &&
           parse_method(arguments, clauses) && parse_filter(arguments, clauses) &&
           read_optional_name(arguments, &clauses->vector_score_name);
}

/* ---- the other options ----------------------------------------------------------------------- */

static bool parse_combine_option(struct arguments *list, struct clauses *clauses)
{
    struct search_hybrid *hybrid = clauses->hybrid;
    if (is_next(list, "YIELD_SCORE_AS")) return read_optional_name(list, &hybrid->score_name);
    if (arguments_take(list, "WINDOW")) return read_positive(list, "WINDOW", &clauses->window);
    if (!hybrid->is_linear && arguments_take(list, "CONSTANT"))
        return arguments_number(list, "CONSTANT", &hybrid->constant);
    if (hybrid->is_linear && arguments_take(list, "ALPHA"))
        return read_weight(list, "ALPHA", &hybrid->alpha);
    if (hybrid->is_linear && arguments_take(list, "BETA"))
        return read_weight(list, "BETA", &hybrid->beta);
    return arguments_reject(list, hybrid->is_linear ? "COMBINE LINEAR" : "COMBINE RRF");
}

static bool parse_combine(struct arguments *arguments, struct clauses *clauses)
{
    struct search_hybrid *hybrid = clauses->hybrid;
    struct arguments list;
    if (clauses->has_combine) return arguments_fail(arguments->error, "COMBINE is repeated");
    clauses->has_combine = true;
    hybrid->is_linear = arguments_take(arguments, "LINEAR");
    if (!hybrid->is_linear && !arguments_take(arguments, "RRF"))
        return arguments_fail(arguments->error, "COMBINE needs RRF or LINEAR");
    if (!arguments_list(arguments, "COMBINE", CLAUSE_ARGUMENTS_MAX, &list)) return false;

    hybrid->alpha = hybrid->beta = NAN;
    while (list.left > 0) {
        if (!parse_combine_option(&list, clauses)) return false;
    }
    if (isnan(hybrid->alpha) && isnan(hybrid->beta)) {
        hybrid->alpha = DEFAULT_ALPHA;
        hybrid->beta = DEFAULT_BETA;
    }
    if (isnan(hybrid->alpha) || isnan(hybrid->beta))
        return arguments_fail(list.error, "COMBINE LINEAR needs both ALPHA and BETA, or neither");
    return read_optional_name(arguments, &hybrid->score_name);
}

static bool parse_option(struct request_parser *parser, struct clauses *clauses)
{
    struct arguments *arguments = &parser->arguments;
    bool is_known = false;
    if (arguments_take(arguments, "COMBINE")) return parse_combine(arguments, clauses);
    if (is_next(arguments, "PARAMS"))
        return search_query_parse_option(&parser->query, arguments, &is_known);
    if (arguments_take(arguments, "TIMEOUT"))
        return arguments_count(arguments, "TIMEOUT", INT64_MAX, &parser->request->timeout_ms);
    if (arguments_take(arguments, "NOSORT")) {
        clauses->has_nosort = true;
        return true;
    }
    clauses->has_load |= is_next(arguments, "LOAD");
    clauses->has_sort |= is_next(arguments, "SORTBY");
    return aggregate_parse_step(parser->request->aggregate, arguments, &is_known) &&
           (is_known || arguments_reject(arguments, "FT.HYBRID"));
}

/* ---- the subqueries -------------------------------------------------------------------------- */

static bool parse_subquery(const struct request_parser *parser, struct slice text, uint64_t window,
                           struct search_request *part)
{
    char *error = parser->arguments.error;
    *part = (struct search_request){
        .context = parser->context, .schema = parser->request->schema, .count = window};
    if (!search_query_parse(parser->context, &part->schema, text, &parser->query, &part->query,
                            error))
        return false;
    bool has_vector = part->query.vector != NULL;
    for (uint32_t i = 0; i < part->query.node_count; i++)
        has_vector |= part->query.nodes[i].kind == SEARCH_RADIUS;
    return !has_vector ||
           arguments_fail(
               error,
               "Vector expressions are not allowed in SEARCH or FILTER of FT.HYBRID: use VSIM");
}

static bool find_parameter(const struct request_parser *parser, struct slice name,
                           struct slice *value)
{
    const struct arguments *parameters = &parser->query.parameters;
    if (!slice_has_prefix(name, slice_text("$")))
        return arguments_fail(parser->arguments.error,
                              "Invalid vector argument, expected a parameter name starting with $");
    name = slice_of(name.data + 1, name.size - 1);
    for (uint32_t i = 0; i < parameters->left; i += 2) {
        document_charge(parser->context, 1);
        *value = parameters->at[i + 1];
        if (slice_equal(parameters->at[i], name)) return true;
    }
    return arguments_fail(parser->arguments.error, "No such parameter `%.*s`",
                          ARGUMENTS_SHOW(name));
}

/* RANGE also takes the nearest vectors, because only a window of them counts. */
static bool add_knn(const struct request_parser *parser, const struct clauses *clauses,
                    struct search_query *query)
{
    const struct schema *schema = &parser->request->schema;
    char *error = parser->arguments.error;
    struct slice blob = {0};
    query->vector_field = schema_find(schema, arguments_field(clauses->field));
    if (query->vector_field == SCHEMA_NO_FIELD ||
        schema->fields[query->vector_field].kind != SCHEMA_VECTOR)
        return arguments_fail(error, "VSIM needs a VECTOR field, got '%.*s'",
                              ARGUMENTS_SHOW(clauses->field));
    if (!find_parameter(parser, clauses->vector, &blob)) return false;

    const struct vector_format *format = &schema->fields[query->vector_field].vector;
    float *vector = arena_alloc(parser->context->arena, format->dimensions * sizeof *vector);
    document_charge(parser->context, 1 + format->dimensions / 32);
    query->vector = vector;
    query->neighbor_count = clauses->neighbor_count < clauses->window ? clauses->neighbor_count
                                                                      : clauses->window;
    query->ef_runtime = clauses->ef_runtime;
    return vector_decode(format, blob, vector) ||
           arguments_fail(error,
                          "the vector of VSIM has %" PRIu64
                          " bytes, and needs %u finite elements of %s",
                          blob.size, format->dimensions, vector_type_names[format->type]);
}

/* Adds the properties that each row has without being loaded. */
static bool add_implicit(const struct request_parser *parser, const struct clauses *clauses)
{
    const struct search_request *request = parser->request;
    const struct slice score_name = clauses->hybrid->score_name;
    const struct slice names[] = {
        clauses->hybrid->text_score_name, slice_text(clauses->has_load ? "" : "__key"),
        clauses->vector_score_name,
        clauses->has_load || score_name.size > 0 ? score_name : slice_text("__score")};
    char *error = parser->arguments.error;
    for (uint32_t i = 0, slot = 0; i < sizeof names / sizeof names[0]; i++) {
        if (names[i].size == 0) continue;
        bool is_taken = schema_find(&request->schema, names[i]) != SCHEMA_NO_FIELD;
        for (uint32_t other = 0; other < i; other++)
            is_taken |= slice_equal(names[other], names[i]);
        if (is_taken)
            return arguments_fail(error,
                                  "Property '%.*s' already exists: give the score another name",
                                  ARGUMENTS_SHOW(names[i]));
        if (!request->aggregate->is_grouped &&
            !aggregate_use(request->aggregate, names[i], &slot, error))
            return false;
    }
    return true;
}

bool search_request_parse_hybrid(struct request_parser *parser)
{
    struct search_request *request = parser->request;
    struct search_hybrid *hybrid = arena_alloc(parser->context->arena, sizeof *hybrid);
    struct clauses clauses = {.hybrid = hybrid,
                              .filter = slice_text("*"),
                              .neighbor_count = DEFAULT_NEIGHBORS,
                              .window = DEFAULT_WINDOW};
    char *error = parser->arguments.error;
    *hybrid = (struct search_hybrid){.radius = INFINITY, .constant = DEFAULT_CONSTANT};
    parser->query.dialect = 2;
    if (!parse_search(parser, &clauses) || !parse_vsim(&parser->arguments, &clauses)) return false;
    while (parser->arguments.left > 0) {
        document_charge(parser->context, 1);
        if (!parse_option(parser, &clauses)) return false;
    }
    if (clauses.has_sort && clauses.has_nosort)
        return arguments_fail(error, "NOSORT is not allowed with SORTBY");
    if (!search_query_check_scorer(&parser->query, error) ||
        !parse_subquery(parser, clauses.text, clauses.window, &hybrid->text) ||
        !parse_subquery(parser, clauses.filter, clauses.window, &hybrid->nearest) ||
        !add_knn(parser, &clauses, &hybrid->nearest.query))
        return false;

    request->hybrid = hybrid;
    request->query = hybrid->text.query;
    request->query.distance_name = clauses.vector_score_name;
    request->needs_scores = hybrid->text.needs_scores = request->query.has_text;
    request->with_scores = true;
    return (clauses.has_nosort ||
            aggregate_limit_by_default(request->aggregate, SEARCH_DEFAULT_COUNT, error)) &&
           add_implicit(parser, &clauses) && search_request_resolve_aggregate(parser);
}
