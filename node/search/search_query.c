/* search_query.c - an operator-precedence parser. See search_query_inner.h.
 *
 * Negation and a field bind tightest. In dialect 2, intersection follows, and then union. In dialect 1, adjacent words
 * form one operand, union precedes intersection, and a field extends over a union of text. An index of version 1 has
 * only the first of these three rules, and applies both operators from left to right. */
#include <math.h>

#include "node/search/search_query_inner.h"
#include "node/types/score.h"

/* On the stack, these stand for an opening parenthesis, and for text fields with their colon. */
#define GROUP SEARCH_ALL
#define CONDITION SEARCH_TERMS

/* An operator that waits for its operands. */
struct pending {
    enum search_node_kind kind;
    struct search_fields outer; /* Of a condition: the text fields to return to. */
};

struct state {
    struct search_parser *parser;
    struct buf *stack;
    struct search_fields fields; /* Where words are looked for. */
};

/* ---- operators ------------------------------------------------------------------------------- */

static struct pending *top_of(const struct state *state)
{
    return state->stack->size > 0
               ? (struct pending *)(void *)(state->stack->data + state->stack->size) - 1
               : NULL;
}

static bool push(struct state *state, enum search_node_kind kind)
{
    const struct pending pending = {.kind = kind, .outer = state->fields};
    if (state->stack->size / sizeof pending == SEARCH_QUERY_DEPTH_MAX)
        return arguments_fail(state->parser->error, "the query is nested more than %u levels deep",
                              SEARCH_QUERY_DEPTH_MAX);
    buf_append(state->stack, &pending, sizeof pending);
    return true;
}

/* Within a field's condition, an excluded stop word must stay, as in @f:(a -the) and -@f:(a | the). */
static void keep_exclusions(const struct state *state)
{
    const struct pending *top = top_of(state);
    const struct search_parser *parser = state->parser;
    if (top->kind != SEARCH_NOT && top->kind != SEARCH_OR) return;

    bool is_negated = false;
    bool is_in_condition = false;
    for (const struct pending *at = (const void *)state->stack->data; at <= top; at++) {
        is_negated |= at->kind == SEARCH_NOT;
        is_in_condition |= at->kind == CONDITION;
    }
    if (!is_negated || !is_in_condition) return;

    search_last_node(parser)->is_noise = false;
    if (top->kind == SEARCH_OR)
        search_node_at(parser, search_last_node(parser)->first - 1)->is_noise = false;
}

/* Applies the last operator. */
static bool pop(struct state *state)
{
    const struct pending top = *top_of(state);
    keep_exclusions(state);
    state->stack->size -= sizeof top;
    if (top.kind != CONDITION) return search_add_operator(state->parser, top.kind);

    /* Dropping the whole condition on a field would widen the filter. */
    search_last_node(state->parser)->is_noise = false;
    search_last_node(state->parser)->is_closed = true;
    state->fields = top.outer;
    return true;
}

static bool has_operator(const struct state *state)
{
    return state->stack->size > 0 && top_of(state)->kind != GROUP;
}

/* Applies all operators of the current group. */
static bool reduce(struct state *state)
{
    while (has_operator(state)) {
        if (!pop(state)) return false;
    }
    return true;
}

/* True if @token may precede a leaf. @kind is then its operator. */
static bool is_prefix(const struct search_token *token, enum search_node_kind *kind)
{
    *kind = search_token_is(token, "-")   ? SEARCH_NOT
            : search_token_is(token, "~") ? SEARCH_OPTIONAL
                                          : GROUP;
    return *kind != GROUP || search_token_is(token, "(");
}

static bool is_field_next(const struct search_parser *parser)
{
    struct search_tokenizer ahead = parser->input;
    for (enum search_node_kind kind;;) {
        const struct search_token token = search_token_next(&ahead, SEARCH_MODE_EXPRESSION);
        if (!is_prefix(&token, &kind))
            return token.kind == SEARCH_TOKEN_FIELD || token.kind == SEARCH_TOKEN_MISSING;
    }
}

/* True if the binary operator @next, which has been consumed, takes the last operand away from @pending. */
static bool binds_tighter(const struct search_parser *parser, enum search_node_kind next,
                          enum search_node_kind pending)
{
    if (parser->options->dialect >= 2) return next == SEARCH_AND && pending == SEARCH_OR;
    if (parser->schema->version == SCHEMA_VERSION_1 || next != SEARCH_OR) return false;
    return pending == SEARCH_AND || (pending == CONDITION && !is_field_next(parser));
}

static bool parse_operator(struct state *state)
{
    const enum search_node_kind kind = search_accept(state->parser, "|") ? SEARCH_OR : SEARCH_AND;
    while (has_operator(state) && !binds_tighter(state->parser, kind, top_of(state)->kind)) {
        if (!pop(state)) return false;
    }
    return push(state, kind);
}

/* ---- operands -------------------------------------------------------------------------------- */

static bool is_word_next(const struct search_parser *parser)
{
    const struct search_token token = search_peek(parser, SEARCH_MODE_EXPRESSION);
    return token.kind == SEARCH_TOKEN_WORD && !token.is_open_start;
}

static bool parse_words(struct search_parser *parser, const struct search_token *first,
                        const struct search_fields *fields)
{
    if (!search_parse_text(parser, fields)) return false;
    while (parser->options->dialect == 1 && first->quote != '"' && is_word_next(parser)) {
        if (!search_parse_text(parser, fields) || !search_add_operator(parser, SEARCH_AND))
            return false;
    }
    return true;
}

static bool wrong_kind(const struct search_parser *parser, uint32_t field)
{
    static const char *const forms[SCHEMA_KINDS] = {":word", ":{tag}", ":[min max]",
                                                    ":[VECTOR_RANGE radius $vector]",
                                                    ":[longitude latitude radius unit]"};
    const struct schema_field *wrong = &parser->schema->fields[field];
    return arguments_fail(parser->error, "Syntax error: '%.*s' is a %s field, so write @%.*s%s",
                          ARGUMENTS_SHOW(wrong->name), schema_kind_names[wrong->kind],
                          ARGUMENTS_SHOW(wrong->name), forms[wrong->kind]);
}

/* What follows the name of a @field that is not TEXT. */
static bool parse_condition(struct search_parser *parser, uint32_t field)
{
    const enum schema_kind kind = parser->schema->fields[field].kind;
    if (!search_accept(parser, ":"))
        return kind == SCHEMA_NUMERIC ? search_parse_comparison(parser, field)
                                      : search_syntax_error(parser, ":");
    if (!search_accept(parser, kind == SCHEMA_TAG ? "{" : "[")) return wrong_kind(parser, field);
    if (kind == SCHEMA_TAG) return search_parse_tags(parser, field);
    if (kind == SCHEMA_GEO) return search_parse_circle(parser, field);
    return (kind == SCHEMA_NUMERIC ? search_parse_range : search_parse_radius)(parser, field);
}

/* The names after that of the first TEXT @field, and the colon. */
static bool begin_text_condition(struct state *state, uint32_t field)
{
    struct search_parser *parser = state->parser;
    struct search_fields fields = {0};
    for (;;) {
        fields.bits[field / 64] |= state->fields.bits[field / 64] & UINT64_C(1) << field % 64;
        if (!search_accept(parser, "|")) break;
        if (!search_read_field(parser, SEARCH_TOKEN_WORD, &field)) return false;
        if (parser->schema->fields[field].kind != SCHEMA_TEXT) return wrong_kind(parser, field);
    }
    if (!search_expect(parser, ":") || !push(state, CONDITION)) return false;
    state->fields = fields;
    const struct search_token next = search_peek(parser, SEARCH_MODE_TEXT);
    return (!search_token_is(&next, "{") && !search_token_is(&next, "[")) ||
           wrong_kind(parser, field);
}

/* Parses one leaf, with the prefixes and parentheses before it. */
static bool parse_operand(struct state *state)
{
    struct search_parser *parser = state->parser;
    for (enum search_mode mode = SEARCH_MODE_EXPRESSION;;) {
        const struct search_token token = search_peek(parser, mode);
        enum search_node_kind kind;
        uint32_t field = 0;
        if (is_prefix(&token, &kind)) {
            parser->input.at = token.end;
            if (!push(state, kind)) return false;
            if (kind == GROUP) mode = SEARCH_MODE_EXPRESSION;
        } else if (token.kind == SEARCH_TOKEN_FIELD && mode == SEARCH_MODE_EXPRESSION) {
            if (!search_read_field(parser, token.kind, &field)) return false;
            if (parser->schema->fields[field].kind != SCHEMA_TEXT)
                return parse_condition(parser, field);
            if (!begin_text_condition(state, field)) return false;
            mode = SEARCH_MODE_TEXT;
        } else if (token.kind == SEARCH_TOKEN_MISSING && mode == SEARCH_MODE_EXPRESSION) {
            return search_read_field(parser, token.kind, &field) &&
                   search_add_leaf(parser,
                                   (struct search_node){.kind = SEARCH_MISSING, .field = field});
        } else if (search_token_is(&token, "*")) {
            parser->input.at = token.end;
            return search_add_leaf(parser, (struct search_node){.kind = SEARCH_ALL});
        } else {
            return parse_words(parser, &token, &state->fields);
        }
    }
}

/* ---- suffixes -------------------------------------------------------------------------------- */

static bool set_weight(struct search_parser *parser, struct slice value)
{
    const uint32_t count = search_node_count(parser);
    const uint32_t first = search_node_at(parser, count - 1)->first;
    double weight = 0;
    if (!score_parse(value, &weight) || !isfinite(weight) || weight < 0)
        return search_syntax_error(parser, "a weight that is not negative");
    for (uint32_t at = first; at < count; at++) search_node_at(parser, at)->weight *= weight;
    document_charge(parser->context, (count - first) / 64);
    search_score_tags(parser);
    return true;
}

static bool set_order(const struct search_parser *parser, struct slice value,
                      struct search_proximity *proximity)
{
    proximity->is_in_order = slice_equal_fold(value, "true") || slice_equal_fold(value, "1");
    return proximity->is_in_order || slice_equal_fold(value, "false") ||
           slice_equal_fold(value, "0") ||
           search_syntax_error(parser, "true or false for $inorder");
}

/* An attribute belongs to the KNN clause, or else to the last subtree. */
static bool set_attribute(struct search_parser *parser, struct slice name, struct slice value)
{
    if (parser->query->vector != NULL)
        return search_set_vector_attribute(parser, NULL, name, value);
    struct search_node *node = search_last_node(parser);
    struct search_proximity ignored = {0};
    struct search_proximity *proximity = node->kind == SEARCH_AND ? &node->proximity : &ignored;
    node->is_closed = true;
    if (slice_equal_fold(name, "weight")) return set_weight(parser, value);
    if (slice_equal_fold(name, "slop")) return search_parse_slop(value, proximity, parser->error);
    if (slice_equal_fold(name, "inorder")) return set_order(parser, value, proximity);
    return search_set_vector_attribute(parser, node, name, value);
}

/* After the opening brace: $name: value; ... */
static bool parse_attributes(struct search_parser *parser)
{
    while (!search_accept(parser, "}")) {
        struct slice name;
        struct slice value;
        if (!search_read_name(parser, SEARCH_TOKEN_PARAMETER, "$attribute", &name) ||
            !search_expect(parser, ":") || !search_read_value(parser, &value) ||
            !set_attribute(parser, name, value))
            return false;
        (void)search_accept(parser, ";"); /* It is optional. */
    }
    return true;
}

/* KNN applies to the whole query, which differs from what a | (b=>[KNN ...]) says. */
static bool may_begin_knn(const struct state *state)
{
    const struct pending *stack = (const void *)state->stack->data;
    bool is_filter = true;
    for (uint64_t i = 0; i < state->stack->size / sizeof *stack; i++) {
        if (stack[i].kind == GROUP && !is_filter)
            return search_unsupported(state->parser, "KNN within a union or negation");
        is_filter &= stack[i].kind == GROUP || stack[i].kind == CONDITION ||
                     stack[i].kind == SEARCH_AND;
    }
    return true;
}

/* Parses the closing parentheses, attributes and KNN clause after an operand. */
static bool parse_suffixes(struct state *state)
{
    struct search_parser *parser = state->parser;
    for (;;) {
        const struct search_token token = search_peek(parser, SEARCH_MODE_EXPRESSION);
        if (search_token_is(&token, ")")) {
            if (!reduce(state)) return false;
            if (top_of(state) == NULL) return search_syntax_error(parser, "no closing parenthesis");
            parser->input.at = token.end;
            state->stack->size -= sizeof(struct pending);
        } else if (!search_accept(parser, "=>")) {
            return true;
        } else if (search_accept(parser, "{")) {
            if (!parse_attributes(parser)) return false;
        } else if (!search_expect(parser, "[") || !may_begin_knn(state) ||
                   !search_parse_knn(parser)) {
            return false;
        }
    }
}

/* ---- the query ------------------------------------------------------------------------------- */

static bool is_at_end(const struct search_parser *parser)
{
    return search_peek(parser, SEARCH_MODE_EXPRESSION).kind == SEARCH_TOKEN_END;
}

static bool parse_expression(struct state *state)
{
    struct search_parser *parser = state->parser;
    for (;;) {
        if (!parse_operand(state) || !parse_suffixes(state)) return false;
        if (is_at_end(parser)) break;
        if (parser->query->vector != NULL) return search_syntax_error(parser, "the end after KNN");
        if (!parse_operator(state)) return false;
    }
    return reduce(state) && (state->stack->size == 0 || search_syntax_error(parser, ")"));
}

static bool select_fields(const struct search_parser *parser, struct search_fields *fields)
{
    const struct schema *schema = parser->schema;
    const struct arguments *names = &parser->options->fields;
    for (uint32_t i = 0; i < (names->left > 0 ? names->left : schema->field_count); i++) {
        const uint32_t field = names->left > 0 ? schema_find(schema, names->at[i]) : i;
        if (field != SCHEMA_NO_FIELD && schema->fields[field].kind == SCHEMA_TEXT) {
            fields->bits[field / 64] |= UINT64_C(1) << field % 64;
        } else if (names->left > 0) {
            return arguments_fail(parser->error, "INFIELDS names '%.*s', which is no TEXT field",
                                  ARGUMENTS_SHOW(names->at[i]));
        }
    }
    return true;
}

bool search_query_parse(const struct document_context *context, const struct schema *schema,
                        struct slice text, const struct search_query_options *options,
                        struct search_query *query, char error[ARGUMENTS_ERROR_SIZE])
{
    struct search_parser parser = {.context = context,
                                   .schema = schema,
                                   .options = options,
                                   .query = query,
                                   .input = {.context = context,
                                             .text = text.size > 0 ? text : slice_text(""),
                                             .version = schema->version,
                                             .dialect = options->dialect},
                                   .nodes = arena_buf(context->arena),
                                   .scratch = arena_buf(context->arena),
                                   .terms = arena_buf(context->arena),
                                   .words = arena_buf(context->arena),
                                   .stop_words = arena_buf(context->arena),
                                   .error = error};
    struct state state = {.parser = &parser, .stack = arena_buf(context->arena)};
    *query = (struct search_query){0};
    if (text.size > SEARCH_QUERY_SIZE_MAX)
        return arguments_fail(error, "a query has at most %u bytes: pass vectors with PARAMS",
                              SEARCH_QUERY_SIZE_MAX);
    if (!select_fields(&parser, &state.fields)) return false;
    if (!is_at_end(&parser) && !parse_expression(&state)) return false;

    /* A query that is empty, or has only stop words, matches nothing. */
    if (search_node_count(&parser) == 0 || search_last_node(&parser)->is_noise) {
        parser.nodes->size = 0;
        if (!search_add_leaf(&parser, (struct search_node){.kind = SEARCH_TERMS})) return false;
    }
    if (!search_apply_options(&parser)) return false;
    query->nodes = search_node_at(&parser, 0);
    query->node_count = search_node_count(&parser);
    return true;
}
