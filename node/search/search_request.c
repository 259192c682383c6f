#include "node/search/search_request.h"

#define RETURN_ARGUMENTS_MAX 1024u
#define DEFAULT_COUNT 10u

/* The options, until the query is parsed. */
struct parser {
    const struct document_context *context;
    struct search_request *request;
    struct arguments arguments;
    struct search_query_options query;
    struct arguments returned;
    bool has_return;
};

static bool is(struct slice text, const char *word)
{
    return slice_equal(text, slice_text(word));
}

/* ---- options --------------------------------------------------------------------------------- */

static bool parse_common(struct parser *parser)
{
    struct arguments *arguments = &parser->arguments;
    bool is_option = false;
    if (!search_query_parse_option(&parser->query, arguments, &is_option)) return false;
    if (is_option) return true;
    if (arguments_take(arguments, "TIMEOUT"))
        return arguments_count(arguments, "TIMEOUT", INT64_MAX, &parser->request->timeout_ms);
    /* The count is always exact. */
    return arguments_take(arguments, "WITHCOUNT") ||
           arguments_reject(arguments,
                            parser->request->aggregate != NULL ? "FT.AGGREGATE" : "FT.SEARCH");
}

static bool parse_search_option(struct parser *parser)
{
    struct arguments *arguments = &parser->arguments;
    struct search_request *request = parser->request;
    if (arguments_take(arguments, "NOCONTENT")) {
        request->has_content = false;
    } else if (arguments_take(arguments, "WITHSCORES")) {
        request->with_scores = true;
    } else if (arguments_take(arguments, "RETURN")) {
        parser->has_return = true;
        return arguments_list(arguments, "RETURN", RETURN_ARGUMENTS_MAX, &parser->returned);
    } else if (arguments_take(arguments, "LIMIT")) {
        return arguments_count(arguments, "the offset of LIMIT", INT64_MAX, &request->offset) &&
               arguments_count(arguments, "the count of LIMIT", INT64_MAX, &request->count);
    } else if (arguments_take(arguments, "SORTBY")) {
        if (request->is_sorted) return arguments_fail(arguments->error, "SORTBY is repeated");
        request->is_sorted = true;
        if (!arguments_text(arguments, "SORTBY", &request->sort.name)) return false;
        request->is_descending = !arguments_take(arguments, "ASC") &&
                                 arguments_take(arguments, "DESC");
    } else {
        return parse_common(parser);
    }
    return true;
}

static bool parse_aggregate_option(struct parser *parser)
{
    bool is_step = false;
    if (!aggregate_parse_step(parser->request->aggregate, &parser->arguments, &is_step))
        return false;
    if (is_step) return true;
    if (!arguments_take(&parser->arguments, "ADDSCORES")) return parse_common(parser);
    parser->request->with_scores = true;
    return true;
}

/* ---- columns --------------------------------------------------------------------------------- */

static bool resolve(const struct parser *parser, struct slice identifier, struct slice name,
                    struct search_column *column)
{
    const struct search_request *request = parser->request;
    char reason[DOCUMENT_ERROR_SIZE];
    *column = (struct search_column){
        .name = name, .identifier = identifier, .field = schema_find(&request->schema, identifier)};
    if (column->field != SCHEMA_NO_FIELD) {
        column->identifier = request->schema.fields[column->field].identifier;
        column->path = request->schema.fields[column->field].path;
    } else if (identifier.size > 0 && slice_equal(identifier, request->query.distance_name)) {
        column->source = SEARCH_FROM_DISTANCE;
    } else if (request->aggregate != NULL && is(identifier, "__key")) {
        column->source = SEARCH_FROM_KEY;
    } else if (request->aggregate != NULL && request->with_scores && is(identifier, "__score")) {
        column->source = SEARCH_FROM_SCORE;
    } else if (request->schema.type == KEY_JSON && slice_has_prefix(identifier, slice_text("$"))) {
        column->path = jsonpath_parse(parser->context, identifier, reason);
        if (column->path == NULL)
            return arguments_fail(parser->arguments.error, "Invalid JSONPath '%.*s': %s",
                                  ARGUMENTS_SHOW(identifier), reason);
    }
    return true;
}

/* A name that is repeated is returned once. */
static bool add_column(const struct parser *parser, struct slice identifier, struct slice name)
{
    struct search_request *request = parser->request;
    document_charge(parser->context, 1 + request->column_count / 32);
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (slice_equal(request->columns[i].name, name)) return true;
    }
    return resolve(parser, identifier, name, &request->columns[request->column_count++]);
}

static bool is_indexed(const struct parser *parser, const struct search_column *column)
{
    return column->field != SCHEMA_NO_FIELD || column->source != SEARCH_FROM_VALUE ||
           arguments_fail(parser->arguments.error, "Property '%.*s' not loaded nor in schema",
                          ARGUMENTS_SHOW(column->name));
}

static bool resolve_search(struct parser *parser)
{
    struct search_request *request = parser->request;
    struct arguments *returned = &parser->returned;
    const struct slice distance = request->query.distance_name;
    if (request->is_sorted) {
        const struct slice name = arguments_field(request->sort.name);
        if (!resolve(parser, name, name, &request->sort) || !is_indexed(parser, &request->sort))
            return false;
        request->sort.is_first_scalar = true;
        if (request->sort.field != SCHEMA_NO_FIELD &&
            request->schema.fields[request->sort.field].kind == SCHEMA_VECTOR)
            return arguments_fail(returned->error, "SORTBY cannot sort by a vector: use KNN");
    }
    if (parser->has_return && returned->left == 0) request->has_content = false;
    if (!request->has_content) return true;
    request->columns = arena_alloc(parser->context->arena,
                                   (returned->left + 1ull) * sizeof *request->columns);
    request->loads_all = !parser->has_return;
    while (returned->left > 0) {
        struct slice identifier;
        if (!arguments_text(returned, "RETURN", &identifier)) return false;
        struct slice name = identifier;
        if ((arguments_take(returned, "AS") && !arguments_text(returned, "AS", &name)) ||
            !add_column(parser, identifier, name))
            return false;
    }
    return parser->has_return || distance.size == 0 || add_column(parser, distance, distance);
}

/* If the pipeline begins by taking the first rows, only those are selected and loaded. */
static void limit_aggregate(struct search_request *request)
{
    const struct aggregate_property *property = NULL;
    bool is_descending = false;
    const uint64_t count = aggregate_needed_count(request->aggregate, &property, &is_descending);
    if (count == INT64_MAX || request->query.vector != NULL) return;
    if (property != NULL && (property->field == NULL || property->field->kind == SCHEMA_VECTOR))
        return;
    /* Scores break ties, and LOAD gives a whole array. */
    if (property != NULL && (request->with_scores ||
                             (request->schema.type == KEY_JSON && property->identifier.size > 0)))
        return;
    request->count = count;
    if (property == NULL) return;
    request->is_sorted = true;
    request->is_descending = is_descending;
    request->sort = (struct search_column){
        .is_first_scalar = true,
        .identifier = property->field->identifier,
        .path = property->field->path,
        .field = (uint32_t)(property->field - request->schema.fields)};
}

static bool resolve_aggregate(const struct parser *parser)
{
    struct search_request *request = parser->request;
    struct aggregate *aggregate = request->aggregate;
    char *error = parser->arguments.error;
    uint32_t slot = 0;
    if (!aggregate->is_grouped &&
        ((request->query.distance_name.size > 0 &&
          !aggregate_use(aggregate, request->query.distance_name, &slot, error)) ||
         (request->with_scores && !aggregate_use(aggregate, slice_text("__score"), &slot, error))))
        return false;
    request->loads_all = aggregate->loads_all && !aggregate->is_grouped;
    request->count = INT64_MAX;
    request->columns = arena_alloc(parser->context->arena,
                                   (aggregate->property_count + 1ull) * sizeof *request->columns);
    for (slot = 0; slot < aggregate->property_count; slot++) {
        struct aggregate_property *property = &aggregate->properties[slot];
        struct search_column *column = &request->columns[request->column_count];
        const bool is_loaded = property->identifier.size > 0;
        if (!property->is_input) continue;
        if (!resolve(parser, is_loaded ? property->identifier : property->name, property->name,
                     column) ||
            (!is_loaded && !aggregate->loads_all && !is_indexed(parser, column)))
            return false;
        request->column_count++;
        if (column->field != SCHEMA_NO_FIELD)
            property->field = &request->schema.fields[column->field];
        column->is_first_scalar = !is_loaded && property->field != NULL &&
                                  property->field->kind != SCHEMA_VECTOR;
        property->is_number = property->field != NULL ? property->field->kind == SCHEMA_NUMERIC
                                                      : column->source > SEARCH_FROM_KEY;
    }
    limit_aggregate(request);
    return true;
}

bool search_request_parse(const struct document_context *context, struct slice definition,
                          bool is_aggregate, const struct slice *args, uint32_t count,
                          struct search_request *request, char error[ARGUMENTS_ERROR_SIZE])
{
    struct parser parser = {.context = context,
                            .request = request,
                            .arguments = {.at = args + 1, .left = count - 1, .error = error},
                            .query = search_query_default_options(context),
                            .returned = {.error = error}};
    *request = (struct search_request){.context = context,
                                       .timeout_ms = SEARCH_DEFAULT_TIMEOUT,
                                       .has_content = true,
                                       .count = DEFAULT_COUNT};
    if (is_aggregate) request->aggregate = aggregate_create(context);
    while (parser.arguments.left > 0) {
        document_charge(context, 1);
        if (!(is_aggregate ? parse_aggregate_option : parse_search_option)(&parser)) return false;
    }
    if (!schema_parse(context, definition, &request->schema, error) ||
        !search_query_parse(context, &request->schema, args[0], &parser.query, &request->query,
                            error))
        return false;
    const bool is_ranked = !is_aggregate && !request->is_sorted && request->query.vector == NULL &&
                           request->count > 0;
    request->needs_scores = request->query.has_text && (request->with_scores || is_ranked);
    /* Clients name a scorer even where no score is used. */
    if ((request->needs_scores || request->with_scores) &&
        !search_query_check_scorer(&parser.query, error))
        return false;
    return is_aggregate ? resolve_aggregate(&parser) : resolve_search(&parser);
}
