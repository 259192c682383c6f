/* search_request.c - see search_request.h. */
#include "node/search/search_request_inner.h"
#include "storage/base/check.h"

#define RETURN_ARGUMENTS_MAX 1024u

const char *const search_command_names[SEARCH_COMMANDS] = {"ft.search", "ft.aggregate", "ft.hybrid",
                                                           "ft.tagvals"};

static bool is(struct slice text, const char *word)
{
    return slice_equal(text, slice_text(word));
}

/* ---- options --------------------------------------------------------------------------------- */

static bool parse_common(struct request_parser *parser)
{
    struct arguments *arguments = &parser->arguments;
    bool is_option = false;
    if (!search_query_parse_option(&parser->query, arguments, &is_option)) return false;
    if (is_option) return true;
    if (arguments_take(arguments, "TIMEOUT"))
        return arguments_count(arguments, "TIMEOUT", INT64_MAX, &parser->request->timeout_ms);
    /* The count is always exact. */
    return arguments_take(arguments, "WITHCOUNT") ||
           (!parser->query.is_legacy && arguments_take(arguments, "WITHOUTCOUNT")) ||
           arguments_reject(arguments,
                            parser->request->aggregate != NULL ? "FT.AGGREGATE" : "FT.SEARCH");
}

static bool parse_search_option(struct request_parser *parser)
{
    struct arguments *arguments = &parser->arguments;
    struct search_request *request = parser->request;
    if (arguments_take(arguments, "NOCONTENT")) {
        request->has_content = false;
    } else if (arguments_take(arguments, "WITHSCORES")) {
        request->with_scores = true;
    } else if (!parser->query.is_legacy && arguments_take(arguments, "WITHSORTKEYS")) {
        request->with_sort_keys = true;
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

static bool parse_aggregate_option(struct request_parser *parser)
{
    bool is_step = false;
    if (!aggregate_parse_step(parser->request->aggregate, &parser->arguments, &is_step))
        return false;
    if (is_step) return true;
    if (arguments_take(&parser->arguments, "WITHCURSOR"))
        return search_cursor_parse(&parser->arguments, &parser->request->cursor);
    if (!arguments_take(&parser->arguments, "ADDSCORES")) return parse_common(parser);
    parser->request->with_scores = true;
    return true;
}

/* ---- columns --------------------------------------------------------------------------------- */

/* For an @identifier that is not in the schema. */
static enum search_source source_of(const struct search_request *request, struct slice identifier)
{
    const struct search_hybrid *hybrid = request->hybrid;
    if (identifier.size == 0) return SEARCH_FROM_VALUE;
    if (slice_equal(identifier, request->query.distance_name)) return SEARCH_FROM_DISTANCE;
    if (request->aggregate == NULL) return SEARCH_FROM_VALUE;
    if (hybrid != NULL && slice_equal(identifier, hybrid->text_score_name))
        return SEARCH_FROM_TEXT_SCORE;
    if (hybrid != NULL && slice_equal(identifier, hybrid->score_name)) return SEARCH_FROM_SCORE;
    if (request->with_scores && is(identifier, "__score")) return SEARCH_FROM_SCORE;
    return is(identifier, "__key") ? SEARCH_FROM_KEY : SEARCH_FROM_VALUE;
}

static bool resolve(const struct request_parser *parser, struct slice identifier, struct slice name,
                    struct search_column *column)
{
    const struct search_request *request = parser->request;
    char reason[DOCUMENT_ERROR_SIZE];
    *column = (struct search_column){
        .name = name, .identifier = identifier, .field = schema_find(&request->schema, identifier)};
    if (column->field != SCHEMA_NO_FIELD) {
        column->identifier = request->schema.fields[column->field].identifier;
        column->path = request->schema.fields[column->field].path;
        return true;
    }
    column->source = source_of(request, identifier);
    if (column->source == SEARCH_FROM_VALUE && request->schema.type == KEY_JSON &&
        slice_has_prefix(identifier, slice_text("$"))) {
        column->path = jsonpath_parse(parser->context, identifier, reason);
        if (column->path == NULL)
            return arguments_fail(parser->arguments.error, "Invalid JSONPath '%.*s': %s",
                                  ARGUMENTS_SHOW(identifier), reason);
    }
    return true;
}

/* A name that is repeated is returned once. */
static bool add_column(const struct request_parser *parser, struct slice identifier,
                       struct slice name)
{
    struct search_request *request = parser->request;
    document_charge(parser->context, 1 + request->column_count / 32);
    for (uint32_t i = 0; i < request->column_count; i++) {
        if (slice_equal(request->columns[i].name, name)) return true;
    }
    struct search_column *column = &request->columns[request->column_count++];
    if (!resolve(parser, identifier, name, column)) return false;
    if (parser->query.is_legacy) return true;

    /* As in Redis, a field that is named __key takes precedence over the key. */
    const bool is_key = column->field == SCHEMA_NO_FIELD && is(identifier, "__key");
    column->fallback = is_key ? SEARCH_FALLBACK_KEY : SEARCH_FALLBACK_NULL;
    return true;
}

static bool is_indexed(const struct request_parser *parser, const struct search_column *column)
{
    return column->field != SCHEMA_NO_FIELD || column->source != SEARCH_FROM_VALUE ||
           arguments_fail(parser->arguments.error, "Property '%.*s' not loaded nor in schema",
                          ARGUMENTS_SHOW(column->name));
}

static struct search_column sort_column(const struct schema *schema,
                                        const struct schema_field *field)
{
    return (struct search_column){.identifier = field->identifier,
                                  .path = field->path,
                                  .is_first_scalar = true,
                                  .field = (uint32_t)(field - schema->fields),
                                  .is_number = field->kind == SCHEMA_NUMERIC,
                                  .is_sort_text = field->kind != SCHEMA_NUMERIC,
                                  .is_in_index = true};
}

static bool resolve_sort(const struct request_parser *parser)
{
    struct search_request *request = parser->request;
    const struct slice name = arguments_field(request->sort.name);
    if (!resolve(parser, name, name, &request->sort) || !is_indexed(parser, &request->sort))
        return false;
    if (request->sort.field == SCHEMA_NO_FIELD) return true;
    const struct schema_field *field = &request->schema.fields[request->sort.field];
    request->sort = sort_column(&request->schema, field);
    return field->kind != SCHEMA_VECTOR ||
           arguments_fail(parser->arguments.error, "SORTBY cannot sort by a vector: use KNN");
}

static bool resolve_search(struct request_parser *parser)
{
    struct search_request *request = parser->request;
    struct arguments *returned = &parser->returned;
    const struct slice distance = request->query.distance_name;
    if (request->is_sorted && !resolve_sort(parser)) return false;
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

/* ---- pipelines ------------------------------------------------------------------------------- */

static void plan_aggregate(struct search_request *request, enum aggregate_reach reach)
{
    const struct aggregate_head *head = &request->aggregate->head;
    bool is_descending = false;
    aggregate_plan(request->aggregate, reach);
    request->offset = head->offset;
    request->count = head->count;
    request->is_sorted = head->sort != NULL;
    request->runs_head = head->has_expressions || head->sort != NULL || head->group != NULL;

    /* The index has the sort value of a field. But scores and distances break ties, and LOAD gives a whole array. */
    const struct aggregate_property *key = aggregate_sole_sort_key(request->aggregate,
                                                                   &is_descending);
    if (key == NULL || key->field == NULL || key->field->kind == SCHEMA_VECTOR ||
        request->with_scores || request->query.vector != NULL ||
        (request->schema.type == KEY_JSON && key->identifier.size > 0))
        return;
    request->runs_head = false;
    request->is_descending = is_descending;
    request->sort = sort_column(&request->schema, key->field);
}

/* As in Redis, a SORTABLE field has its sort value unless it is loaded. */
static void choose_form(const struct search_request *request, const struct schema_field *field,
                        bool is_loaded, struct search_column *column)
{
    if (field->kind == SCHEMA_VECTOR) return;
    const bool is_sortable = schema_has(field, SCHEMA_SORTABLE) && field->kind != SCHEMA_NUMERIC;
    const bool keeps_case = !is_sortable || schema_has(field, SCHEMA_UNF) ||
                            schema_has(field, SCHEMA_CASESENSITIVE);
    column->is_first_scalar = !is_loaded;
    column->is_number = field->kind == SCHEMA_NUMERIC;
    column->is_sort_text = is_sortable && !is_loaded && !request->aggregate->loads_all &&
                           request->schema.version != SCHEMA_VERSION_1;
    column->is_in_index = (keeps_case || column->is_sort_text) &&
                          (request->schema.type == KEY_HASH || !is_loaded);
}

bool search_request_resolve_aggregate(const struct request_parser *parser)
{
    struct search_request *request = parser->request;
    struct aggregate *aggregate = request->aggregate;
    request->loads_all = aggregate->loads_all && !aggregate->is_grouped;
    request->columns = arena_alloc(parser->context->arena,
                                   (aggregate->property_count + 1ull) * sizeof *request->columns);
    for (uint32_t slot = 0; slot < aggregate->property_count; slot++) {
        struct aggregate_property *property = &aggregate->properties[slot];
        const bool is_loaded = property->identifier.size > 0;
        if (!property->is_input) continue;
        struct search_column *column = &request->columns[request->column_count++];
        if (!resolve(parser, is_loaded ? property->identifier : property->name, property->name,
                     column) ||
            (!is_loaded && !aggregate->loads_all && !is_indexed(parser, column)))
            return false;
        column->slot = slot;
        column->is_number = column->source > SEARCH_FROM_KEY;
        if (column->field == SCHEMA_NO_FIELD) continue;
        property->field = &request->schema.fields[column->field];
        choose_form(request, property->field, is_loaded, column);
    }
    const enum aggregate_reach reach = request->query.vector != NULL ? AGGREGATE_REACH_SORTBY
                                                                     : AGGREGATE_REACH_ALL;
    plan_aggregate(request, request->hybrid != NULL ? AGGREGATE_REACH_LIMIT : reach);
    return true;
}

/* The distance and the score are returned without being loaded. */
static bool add_implicit(const struct search_request *request, char *error)
{
    struct aggregate *aggregate = request->aggregate;
    const struct slice distance = request->query.distance_name;
    uint32_t slot = 0;
    if (aggregate->is_grouped) return true;
    return (distance.size == 0 || aggregate_use(aggregate, distance, &slot, error)) &&
           (!request->with_scores || aggregate_use(aggregate, slice_text("__score"), &slot, error));
}

/* A shard still leaves out the rows beyond a simple limit, and sends sort values, which release 0.4 expects then. */
void search_request_use_legacy_rows(struct search_request *request, bool is_coordinator)
{
    CHECK(request->command <= SEARCH_FT_AGGREGATE);
    request->has_legacy_rows = true;
    if (request->aggregate != NULL && (is_coordinator || request->runs_head))
        plan_aggregate(request, AGGREGATE_REACH_NONE);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* FT.TAGVALS groups all documents by their tags, so it sees exactly the keys that a search does. */
static bool parse_tagvals(struct request_parser *parser)
{
    struct search_request *request = parser->request;
    char *error = parser->arguments.error;
    struct slice name;
    if (!arguments_text(&parser->arguments, "FT.TAGVALS", &name)) return false;
    const uint32_t field = schema_find(&request->schema, name);
    if (field == SCHEMA_NO_FIELD) return arguments_fail(error, "No such field");
    if (request->schema.fields[field].kind != SCHEMA_TAG)
        return arguments_fail(error, "Not a tag field");

    const struct slice words[] = {slice_text("GROUPBY"), slice_text("1"), slice_text("tag")};
    struct arguments step = {.at = words, .left = sizeof words / sizeof words[0], .error = error};
    bool is_step = false;
    if (!aggregate_parse_step(request->aggregate, &step, &is_step)) return false;
    request->columns = arena_alloc(parser->context->arena, sizeof *request->columns);
    request->columns[request->column_count++] = (struct search_column){.source = SEARCH_FROM_TAGS,
                                                                       .field = field};
    plan_aggregate(request, AGGREGATE_REACH_ALL);
    return search_query_parse(parser->context, &request->schema, slice_text("*"), &parser->query,
                              &request->query, error);
}

static bool parse_search_or_aggregate(struct request_parser *parser)
{
    struct search_request *request = parser->request;
    const bool is_aggregate = request->aggregate != NULL;
    char *error = parser->arguments.error;
    struct slice text;
    if (!arguments_text(&parser->arguments, "the query", &text)) return false;
    while (parser->arguments.left > 0) {
        document_charge(parser->context, 1);
        if (!(is_aggregate ? parse_aggregate_option : parse_search_option)(parser)) return false;
    }
    if (!search_query_parse(parser->context, &request->schema, text, &parser->query,
                            &request->query, error))
        return false;
    const bool is_ranked = !is_aggregate && !request->is_sorted && request->query.vector == NULL &&
                           request->count > 0;
    request->needs_scores = request->query.has_text && (request->with_scores || is_ranked);
    /* Clients name a scorer even where no score is used. */
    if ((request->needs_scores || request->with_scores) &&
        !search_query_check_scorer(&parser->query, error))
        return false;
    if (!is_aggregate) return resolve_search(parser);
    return add_implicit(request, error) && search_request_resolve_aggregate(parser);
}

bool search_request_parse(const struct document_context *context, struct slice definition,
                          struct search_rules rules, enum search_command command,
                          const struct slice *args, uint32_t count, struct search_request *request,
                          char error[ARGUMENTS_ERROR_SIZE])
{
    struct request_parser parser = {.context = context,
                                    .request = request,
                                    .arguments = {.at = args, .left = count, .error = error},
                                    .query = search_query_default_options(context),
                                    .returned = {.error = error}};
    parser.query.dialect = rules.dialect;
    parser.query.is_legacy = rules.is_legacy;
    *request = (struct search_request){.context = context,
                                       .command = command,
                                       .timeout_ms = SEARCH_DEFAULT_TIMEOUT,
                                       .has_content = true,
                                       .count = SEARCH_DEFAULT_COUNT};
    if (!schema_parse(context, definition, &request->schema, error)) return false;
    /* Release 0.4 has no FT.HYBRID, whose steps would have to keep their behavior. */
    if (command != SEARCH_FT_SEARCH)
        request->aggregate = aggregate_create(
            context, command == SEARCH_FT_HYBRID ? SCHEMA_VERSION_2 : request->schema.version);
    if (command == SEARCH_FT_HYBRID) return search_request_parse_hybrid(&parser);
    return command == SEARCH_FT_TAGVALS ? parse_tagvals(&parser)
                                        : parse_search_or_aggregate(&parser);
}
