/* search_query.c - an operator-precedence parser. See search_query_inner.h.
 *
 * In dialect 2, negation and a field bind tightest, then intersection, then union. In dialect 1, adjacent words form
 * one operand, and intersection and union have the same precedence. */
#include <inttypes.h>
#include <math.h>

#include "node/search/search_query_inner.h"
#include "node/types/score.h"
#include "storage/base/check.h"

#define GROUP SEARCH_ALL /* On the stack, an opening parenthesis. */

/* An operator that waits for its operands. */
struct pending {
    enum search_node_kind kind;
    struct search_fields outer; /* Of a group: the text fields to return to. */
    bool is_condition;          /* The group follows the name of a field. */
};

struct state {
    struct search_parser *parser;
    struct buf *stack;
    struct search_fields fields; /* Where words are looked for. */
};

/* ---- tokens ---------------------------------------------------------------------------------- */

bool search_syntax_error(const struct search_parser *parser, const char *expected)
{
    const struct slice rest = slice_of(parser->text.data + parser->at,
                                       parser->text.size - parser->at);
    return arguments_fail(parser->error,
                          "Syntax error at offset %" PRIu64 " near '%.*s': expected %s. See "
                          "docs/using/search.md, and put text with punctuation in quotes",
                          parser->at, ARGUMENTS_SHOW(rest), expected);
}

bool search_unsupported(const struct search_parser *parser, const char *feature)
{
    return arguments_fail(parser->error,
                          "the query uses %s, which is not supported: see docs/using/search.md",
                          feature);
}

uint8_t search_peek(struct search_parser *parser)
{
    for (; parser->at < parser->text.size; parser->at++) {
        const uint8_t byte = parser->text.data[parser->at];
        if (byte != ' ' && (byte < '\t' || byte > '\r')) return byte;
    }
    return 0;
}

bool search_accept(struct search_parser *parser, const char *text)
{
    const uint64_t size = strlen(text);
    if (search_peek(parser) == 0 || size > parser->text.size - parser->at ||
        !slice_equal_fold(slice_of(parser->text.data + parser->at, size), text))
        return false;
    parser->at += size;
    return true;
}

bool search_expect(struct search_parser *parser, const char *text)
{
    return search_accept(parser, text) || search_syntax_error(parser, text);
}

struct slice search_read_word(struct search_parser *parser)
{
    const struct slice text = parser->text;
    const uint64_t begin = parser->at;
    while (parser->at < text.size && !words_is_separator(text.data[parser->at]))
        parser->at += text.data[parser->at] == '\\' && parser->at + 1 < text.size ? 2 : 1;
    document_charge(parser->context, (parser->at - begin) / 128);
    return slice_of(text.data + begin, parser->at - begin);
}

bool search_read_value(struct search_parser *parser, struct slice *value)
{
    const struct arguments *parameters = &parser->options->parameters;
    const bool is_parameter = search_accept(parser, "$");
    const uint64_t begin = parser->at;
    *value = slice_text("");
    if (!is_parameter) {
        while (parser->at < parser->text.size && parser->text.data[parser->at] > ' ' &&
               strchr("[](){}|,;", parser->text.data[parser->at]) == NULL)
            parser->at++;
        *value = slice_of(parser->text.data + begin, parser->at - begin);
        return value->size > 0 || search_syntax_error(parser, "a value");
    }
    const struct slice name = search_read_word(parser);
    document_charge(parser->context, parameters->left / 32);
    for (uint32_t i = 0; i + 1 < parameters->left; i += 2) {
        *value = parameters->at[i + 1];
        if (slice_equal(parameters->at[i], name)) return true;
    }
    return arguments_fail(parser->error, "No such parameter '%.*s': pass it with PARAMS",
                          ARGUMENTS_SHOW(name));
}

bool search_read_field(struct search_parser *parser, uint32_t *field)
{
    parser->scratch->size = 0;
    words_append(parser->context, parser->scratch, search_read_word(parser), WORDS_UNESCAPE);
    const struct slice name = buf_slice(parser->scratch);
    if (name.size == 0) return search_syntax_error(parser, "the name of a field");
    *field = schema_find(parser->schema, name);
    return *field != SCHEMA_NO_FIELD ||
           arguments_fail(parser->error, "Unknown field '%.*s': FT.INFO lists the fields",
                          ARGUMENTS_SHOW(name));
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static uint32_t node_count(const struct search_parser *parser)
{
    return (uint32_t)(parser->nodes->size / sizeof(struct search_node));
}

static struct search_node *node_at(const struct search_parser *parser, uint32_t at)
{
    return (struct search_node *)(void *)parser->nodes->data + at;
}

static bool add_node(struct search_parser *parser, struct search_node node)
{
    if (node_count(parser) == SEARCH_QUERY_NODES_MAX)
        return arguments_fail(parser->error,
                              "the query has more than %u terms and operators: split it",
                              SEARCH_QUERY_NODES_MAX);
    document_charge(parser->context, 1);
    buf_append(parser->nodes, &node, sizeof node);
    return true;
}

bool search_add_leaf(struct search_parser *parser, struct search_node node)
{
    node.first = node_count(parser);
    node.weight = 1;
    return add_node(parser, node);
}

static struct search_node *last_node(const struct search_parser *parser)
{
    return node_at(parser, node_count(parser) - 1);
}

/* Removes the subtree whose root is at @root. Its parent does not exist yet. */
static void drop_noise(struct search_parser *parser, uint32_t root)
{
    CHECK(node_at(parser, root)->is_noise);
    const uint32_t count = node_count(parser);
    const uint32_t dropped_count = root + 1 - node_at(parser, root)->first;
    for (uint32_t at = root + 1; at < count; at++) {
        struct search_node *moved = node_at(parser, at - dropped_count);
        *moved = *node_at(parser, at);
        moved->first -= dropped_count;
    }
    parser->nodes->size -= dropped_count * sizeof(struct search_node);
    document_charge(parser->context, (count - root) / 16);
}

bool search_add_operator(struct search_parser *parser, enum search_node_kind kind)
{
    const uint32_t count = node_count(parser);
    const struct search_node *right = last_node(parser);
    struct search_node node = {.kind = kind, .first = right->first, .is_noise = right->is_noise};

    if (kind == SEARCH_AND || kind == SEARCH_OR) {
        const struct search_node *left = node_at(parser, right->first - 1);
        if (left->is_noise != right->is_noise) {
            drop_noise(parser, left->is_noise ? right->first - 1 : count - 1);
            return true;
        }
        node.first = left->first;
    }
    return add_node(parser, node);
}

/* The last subtree is the whole condition on a field. Dropping it would widen the filter. */
static void end_condition(const struct search_parser *parser)
{
    last_node(parser)->is_noise = false;
}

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
        is_in_condition |= at->is_condition;
    }
    if (!is_negated || !is_in_condition) return;

    last_node(parser)->is_noise = false;
    if (top->kind == SEARCH_OR) node_at(parser, last_node(parser)->first - 1)->is_noise = false;
}

/* Applies the operators of the current group that bind at least as tightly as @kind. */
static bool reduce(struct state *state, enum search_node_kind kind)
{
    if (state->parser->options->dialect == 1) kind = SEARCH_OR;
    for (const struct pending *top = top_of(state);
         top != NULL && top->kind != GROUP && top->kind <= kind; top = top_of(state)) {
        keep_exclusions(state);
        if (!search_add_operator(state->parser, top->kind)) return false;
        state->stack->size -= sizeof *top;
    }
    return true;
}

/* ---- operands -------------------------------------------------------------------------------- */

static bool parse_words(struct search_parser *parser, const struct search_fields *fields)
{
    const bool is_word = search_peek(parser) != '"';
    if (!search_parse_text(parser, fields)) return false;
    while (parser->options->dialect == 1 && is_word && !words_is_separator(search_peek(parser))) {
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

/* What follows an @. @is_complete is false if that only opens a group. */
static bool parse_field(struct state *state, bool *is_complete)
{
    struct search_parser *parser = state->parser;
    struct search_fields fields = {0};
    uint32_t field = 0;
    if (!search_read_field(parser, &field)) return false;
    const enum schema_kind kind = parser->schema->fields[field].kind;
    if (kind == SCHEMA_NUMERIC && search_peek(parser) != ':')
        return search_parse_comparison(parser, field);
    if (kind != SCHEMA_TEXT) {
        if (!search_expect(parser, ":")) return false;
        if (!search_accept(parser, kind == SCHEMA_TAG ? "{" : "["))
            return wrong_kind(parser, field);
        if (kind == SCHEMA_GEO) return search_unsupported(parser, "a GEO field");
        if (kind == SCHEMA_TAG) return search_parse_tags(parser, field);
        return (kind == SCHEMA_NUMERIC ? search_parse_range : search_parse_radius)(parser, field);
    }
    for (;;) {
        fields.bits[field / 64] |= UINT64_C(1) << field % 64;
        if (!search_accept(parser, "|")) break;
        if (!search_read_field(parser, &field)) return false;
        if (parser->schema->fields[field].kind != SCHEMA_TEXT) return wrong_kind(parser, field);
    }
    for (uint32_t i = 0; i < sizeof fields.bits / sizeof fields.bits[0]; i++)
        fields.bits[i] &= state->fields.bits[i];
    if (!search_expect(parser, ":")) return false;
    if (search_peek(parser) == '{' || search_peek(parser) == '[') return wrong_kind(parser, field);
    if (search_accept(parser, "-") && !push(state, SEARCH_NOT)) return false;
    if (!search_accept(parser, "(")) {
        if (!parse_words(parser, &fields)) return false;
        end_condition(parser);
        return true;
    }
    *is_complete = false;
    if (!push(state, GROUP)) return false;
    top_of(state)->is_condition = true;
    state->fields = fields;
    return true;
}

static bool parse_missing(struct search_parser *parser)
{
    uint32_t field = 0;
    return search_expect(parser, "@") && search_read_field(parser, &field) &&
           search_expect(parser, ")") &&
           search_add_leaf(parser, (struct search_node){.kind = SEARCH_MISSING, .field = field});
}

/* Parses one leaf, with the prefixes and parentheses before it. */
static bool parse_operand(struct state *state)
{
    struct search_parser *parser = state->parser;
    for (;;) {
        const uint8_t byte = search_peek(parser);
        bool is_complete = true;
        if (byte == '(' || byte == '-' || byte == '~') {
            parser->at++;
            if (!push(state, byte == '(' ? GROUP : byte == '-' ? SEARCH_NOT : SEARCH_OPTIONAL))
                return false;
        } else if (search_accept(parser, "@")) {
            if (!parse_field(state, &is_complete)) return false;
            if (is_complete) return true;
        } else if (search_accept(parser, "ismissing(")) {
            return parse_missing(parser);
        } else if (byte == '*' && (parser->at + 1 == parser->text.size ||
                                   words_is_separator(parser->text.data[parser->at + 1]))) {
            parser->at++;
            return search_add_leaf(parser, (struct search_node){.kind = SEARCH_ALL});
        } else {
            return parse_words(parser, &state->fields);
        }
    }
}

static bool set_weight(struct search_parser *parser, struct slice value)
{
    const uint32_t count = node_count(parser);
    const uint32_t first = node_at(parser, count - 1)->first;
    double weight = 0;
    if (!score_parse(value, &weight) || !isfinite(weight) || weight < 0)
        return search_syntax_error(parser, "a weight that is not negative");
    for (uint32_t at = first; at < count; at++) node_at(parser, at)->weight *= weight;
    document_charge(parser->context, (count - first) / 64);
    return true;
}

/* After the opening brace: $name: value; ... They belong to the KNN clause, or else to the last subtree. */
static bool parse_attributes(struct search_parser *parser)
{
    struct search_node *node = parser->query->vector == NULL
                                   ? node_at(parser, node_count(parser) - 1)
                                   : NULL;
    while (!search_accept(parser, "}")) {
        struct slice value;
        if (!search_expect(parser, "$")) return false;
        const struct slice name = search_read_word(parser);
        if (!search_expect(parser, ":") || !search_read_value(parser, &value)) return false;
        if (node != NULL && slice_equal_fold(name, "weight")
                ? !set_weight(parser, value)
                : !search_set_vector_attribute(parser, node, name, value))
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
        is_filter &= stack[i].kind == GROUP || stack[i].kind == SEARCH_AND;
    }
    return true;
}

/* Parses the closing parentheses, attributes and KNN clause after an operand. */
static bool parse_suffixes(struct state *state)
{
    struct search_parser *parser = state->parser;
    for (;;) {
        if (search_peek(parser) == ')') {
            if (!reduce(state, SEARCH_OR)) return false;
            if (top_of(state) == NULL) return search_syntax_error(parser, "no closing parenthesis");
            parser->at++;
            if (top_of(state)->is_condition) end_condition(parser);
            state->fields = top_of(state)->outer;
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
                                   .text = text.size > 0 ? text : slice_text(""),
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
    for (;;) {
        if (!parse_operand(&state) || !parse_suffixes(&state)) return false;
        if (search_peek(&parser) == 0 && parser.at == text.size) break;
        if (query->vector != NULL) return search_syntax_error(&parser, "the end after KNN");
        const enum search_node_kind kind = search_accept(&parser, "|") ? SEARCH_OR : SEARCH_AND;
        if (!reduce(&state, kind) || !push(&state, kind)) return false;
    }
    if (!reduce(&state, SEARCH_OR)) return false;
    if (state.stack->size > 0) return search_syntax_error(&parser, ")");
    if (last_node(&parser)->is_noise) {
        drop_noise(&parser, node_count(&parser) - 1);
        if (!search_add_leaf(&parser, (struct search_node){.kind = SEARCH_TERMS})) return false;
    }
    query->nodes = node_at(&parser, 0);
    query->node_count = node_count(&parser);
    return true;
}
