/* jsonpath_parse.c - compiles a path. A legacy path is compiled as JSONPath, after $ or $. is put before it. */
#include "node/types/json/jsonpath_inner.h"

#include <stdio.h>

#define INDEX_MAX (INT64_C(1) << 53)
#define PATH_BYTES_PER_UNIT 16u
#define REGEXES_MAX 32u

struct step_list {
    struct jsonpath_step *items;
    uint32_t count;
    bool is_in_brackets;
    const char *delimiters; /* These end an unquoted name. */
};

struct compiler {
    const struct document_context *context;
    const uint8_t *at, *end;
    const char *problem; /* The first one; NULL: none. */
    struct jsonpath *path;
    struct step_list steps, operand_steps;
    struct buf *scratch;                  /* NULL until it is needed. */
    uint64_t *regex_cost;                 /* See jsonpath_parse_budgeted(). */
    struct jsonpath_regex_engine *engine; /* Likewise. */
    bool exceeds_limit;
};

static bool fail(struct compiler *compiler, const char *problem)
{
    if (compiler->problem == NULL) compiler->problem = problem;
    return false;
}

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != NULL;
}

static bool is_at(const struct compiler *compiler, const char *set)
{
    return compiler->at < compiler->end && is_one_of(*compiler->at, set);
}

static void skip(struct compiler *compiler, const char *set)
{
    while (is_at(compiler, set)) compiler->at++;
}

static void skip_space(struct compiler *compiler)
{
    skip(compiler, " \t\r\n");
}

static bool accept_text(struct compiler *compiler, const char *text)
{
    const size_t size = strlen(text);
    if ((size_t)(compiler->end - compiler->at) < size || memcmp(compiler->at, text, size) != 0)
        return false;
    compiler->at += size;
    return true;
}

/* Like accept_text(), with white space on either side. */
static bool accept_token(struct compiler *compiler, const char *text)
{
    skip_space(compiler);
    const bool is_found = accept_text(compiler, text);
    skip_space(compiler);
    return is_found;
}

/* ---- literals -------------------------------------------------------------------------------- */

static bool canonicalize(struct compiler *compiler, struct slice text, struct slice *canonical)
{
    char error[DOCUMENT_ERROR_SIZE];
    struct arena *arena = compiler->context->arena;
    if (compiler->scratch == NULL) compiler->scratch = arena_buf(arena);
    struct buf *out = compiler->scratch;
    out->size = 0;
    if (!document_parse(compiler->context, text, out, error)) return false;
    *canonical = slice_of(memcpy(arena_alloc(arena, out->size), out->data, out->size), out->size);
    return true;
}

/* Converts @content, which may have the escapes of JSON and \', to a JSON string. */
static bool make_string(struct compiler *compiler, struct slice content, struct slice *string)
{
    uint8_t *text = arena_alloc(compiler->context->arena, 2 * content.size + 2);
    uint64_t size = 0;
    bool is_plain = true;
    text[size++] = '"';
    for (uint64_t at = 0; at < content.size; at++) {
        const bool is_escape = content.data[at] == '\\' && at + 1 < content.size;
        const uint8_t byte = content.data[at += is_escape];
        if (byte == '"' || (is_escape && byte != '\'')) text[size++] = '\\';
        text[size++] = byte;
        is_plain &= !is_escape && byte >= ' ' && byte < 0x80;
    }
    text[size++] = '"';
    *string = slice_of(text, size);
    return is_plain || canonicalize(compiler, *string, string) ||
           fail(compiler, "invalid escape, control character or UTF-8");
}

static bool parse_string(struct compiler *compiler, struct slice *string)
{
    const uint8_t quote = *compiler->at++;
    const uint8_t *begin = compiler->at;
    while (compiler->at < compiler->end && *compiler->at != quote)
        compiler->at += *compiler->at == '\\' && compiler->end - compiler->at > 1 ? 2 : 1;
    if (compiler->at == compiler->end) return fail(compiler, "expected a closing quote");
    return make_string(compiler, document_between(begin, compiler->at++), string);
}

/* False if there is no integer. A huge one saturates. */
static bool accept_integer(struct compiler *compiler, int64_t *integer)
{
    const uint8_t *begin = compiler->at;
    const bool is_negative = accept_text(compiler, "-");
    int64_t magnitude = 0;
    if (!is_at(compiler, "0123456789")) {
        compiler->at = begin;
        return false;
    }
    for (; is_at(compiler, "0123456789"); compiler->at++) {
        if (magnitude < INDEX_MAX) magnitude = 10 * magnitude + (*compiler->at - '0');
    }
    *integer = is_negative ? -magnitude : magnitude;
    return true;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static struct jsonpath_step *add_step(struct step_list *list, enum jsonpath_step_kind kind)
{
    list->items[list->count] = (struct jsonpath_step){.kind = kind, .end = INT64_MAX, .stride = 1};
    return &list->items[list->count++];
}

/* Of a filter, it consumes only the question mark. */
static bool parse_selector(struct compiler *compiler, struct step_list *list, bool is_alternative)
{
    struct jsonpath_step *step = add_step(list, STEP_NAME);
    step->is_alternative = is_alternative;
    skip_space(compiler);
    if (is_at(compiler, "'\"")) return parse_string(compiler, &step->name);
    if (is_at(compiler, "*?")) {
        step->kind = *compiler->at++ == '*' ? STEP_WILDCARD : STEP_FILTER;
        return true;
    }
    const bool has_begin = accept_integer(compiler, &step->begin);
    step->kind = accept_token(compiler, ":") ? STEP_SLICE : STEP_INDEX;
    if (step->kind == STEP_INDEX)
        return has_begin || fail(compiler, "expected a quoted name, an index, `*` or a filter");
    (void)accept_integer(compiler, &step->end); /* Both are optional. */
    if (accept_token(compiler, ":")) (void)accept_integer(compiler, &step->stride);
    return step->stride > 0 || fail(compiler, "the step of a slice must be positive");
}

static bool parse_unquoted_name(struct compiler *compiler, struct step_list *list)
{
    const uint8_t *begin = compiler->at;
    while (compiler->at < compiler->end && !is_at(compiler, list->delimiters)) compiler->at++;
    if (compiler->at == begin) return fail(compiler, "expected a name");
    return make_string(compiler, document_between(begin, compiler->at),
                       &add_step(list, STEP_NAME)->name);
}

/* False if there is no further step, or after an error. */
static bool parse_step(struct compiler *compiler, struct step_list *list)
{
    if (list->is_in_brackets) {
        if (accept_token(compiler, ",")) return parse_selector(compiler, list, true);
        if (!accept_text(compiler, "]")) return fail(compiler, "expected `,` or `]`");
        list->is_in_brackets = false;
    }
    if (accept_text(compiler, ".")) {
        if (accept_text(compiler, ".")) (void)add_step(list, STEP_DESCENDANTS);
        if (accept_text(compiler, "*")) {
            (void)add_step(list, STEP_WILDCARD);
            return true;
        }
        if (!is_at(compiler, "[")) return parse_unquoted_name(compiler, list);
    }
    list->is_in_brackets = accept_text(compiler, "[");
    return list->is_in_brackets && parse_selector(compiler, list, false);
}

/* ---- filters --------------------------------------------------------------------------------- */

static bool parse_operand(struct compiler *compiler, struct jsonpath_operand *operand)
{
    struct step_list *list = &compiler->operand_steps;
    const uint8_t *begin = compiler->at;
    if (is_at(compiler, "'\"")) return parse_string(compiler, &operand->literal);
    if (!is_at(compiler, "@$")) {
        skip(compiler, "+-.0123456789Eabcdefghijklmnopqrstuvwxyz");
        if (compiler->at > begin && is_at(compiler, "("))
            return fail(compiler, "functions are not supported");
        return canonicalize(compiler, document_between(begin, compiler->at), &operand->literal) ||
               fail(compiler, "expected a path, a string, a number, true, false or null");
    }
    operand->is_absolute = *compiler->at++ == '$';
    operand->first_step = list->count;
    while (parse_step(compiler, list)) {
        if (list->items[list->count - 1].kind == STEP_FILTER)
            return fail(compiler, "a filter within a filter is not supported");
    }
    operand->step_count = list->count - operand->first_step;
    return compiler->problem == NULL;
}

static struct jsonpath_instruction *emit(struct compiler *compiler, enum jsonpath_opcode opcode)
{
    struct jsonpath *path = compiler->path;
    path->instructions[path->instruction_count] = (struct jsonpath_instruction){.opcode = opcode};
    return &path->instructions[path->instruction_count++];
}

static bool parse_regex(struct compiler *compiler, struct jsonpath_instruction *test)
{
    const bool is_literal = is_at(compiler, "'\"");
    test->opcode = OPCODE_MATCHES;
    if (++compiler->path->regex_count > REGEXES_MAX)
        return fail(compiler, "more than 32 regular expressions");
    if (!parse_operand(compiler, &test->operands[1])) return false;
    if (!is_literal) return true;

    if (compiler->engine == NULL)
        compiler->engine = jsonpath_regex_engine(compiler->context, &compiler->exceeds_limit);
    const struct slice pattern = document_string(compiler->context, test->operands[1].literal);
    test->regex = jsonpath_regex_compile(compiler->engine, pattern, compiler->regex_cost,
                                         &compiler->problem);
    if (test->regex == NULL) return false;
    if (compiler->regex_cost != NULL &&
        jsonpath_regex_needs_release_0_6(compiler->engine, test->regex))
        compiler->path->needs_release_0_6 = true;
    return true;
}

static bool parse_test(struct compiler *compiler)
{
    static const struct {
        const char *text;
        enum jsonpath_opcode opcode;
    } comparisons[] = {{"==", OPCODE_EQUAL},         {"!=", OPCODE_NOT_EQUAL},
                       {"<=", OPCODE_LESS_OR_EQUAL}, {">=", OPCODE_GREATER_OR_EQUAL},
                       {"<", OPCODE_LESS},           {">", OPCODE_GREATER}};
    struct jsonpath_instruction *test = emit(compiler, OPCODE_EXISTS);
    if (!parse_operand(compiler, &test->operands[0])) return false;
    if (accept_token(compiler, "=~")) return parse_regex(compiler, test);
    for (size_t i = 0; i < sizeof comparisons / sizeof comparisons[0]; i++) {
        if (!accept_token(compiler, comparisons[i].text)) continue;
        test->opcode = comparisons[i].opcode;
        return parse_operand(compiler, &test->operands[1]);
    }
    return test->operands[0].literal.size == 0 || fail(compiler, "expected a comparison");
}

/* The stack of the shunting-yard algorithm: the characters ( ! & and |. */
struct operators {
    uint8_t items[JSONPATH_NESTING_MAX];
    uint32_t count;
};

static bool push(struct compiler *compiler, struct operators *stack, uint8_t symbol)
{
    if (stack->count == JSONPATH_NESTING_MAX) return fail(compiler, "filter is nested too deeply");
    stack->items[stack->count++] = symbol;
    return true;
}

/* Emits the operators on top of @stack that are among @symbols. */
static void pop(struct compiler *compiler, struct operators *stack, const char *symbols)
{
    for (; stack->count > 0 && is_one_of(stack->items[stack->count - 1], symbols); stack->count--) {
        const uint8_t symbol = stack->items[stack->count - 1];
        (void)emit(compiler, symbol == '!' ? OPCODE_NOT : symbol == '&' ? OPCODE_AND : OPCODE_OR);
    }
}

static bool parse_filter(struct compiler *compiler, struct jsonpath_step *step)
{
    struct operators stack = {0};
    step->begin = compiler->path->instruction_count;
    for (;;) {
        for (skip_space(compiler); is_at(compiler, "!("); skip_space(compiler)) {
            if (!push(compiler, &stack, *compiler->at++)) return false;
        }
        if (!parse_test(compiler)) return false;
        for (; accept_token(compiler, ")"); stack.count--) {
            pop(compiler, &stack, "!&|");
            if (stack.count == 0) return fail(compiler, "unmatched `)`");
        }
        const bool is_and = accept_token(compiler, "&&");
        pop(compiler, &stack, is_and ? "!&" : "!&|");
        if (!is_and && !accept_token(compiler, "||")) break;
        if (!push(compiler, &stack, is_and ? '&' : '|')) return false;
    }
    step->end = compiler->path->instruction_count;
    return stack.count == 0 || fail(compiler, "expected `)`");
}

/* ---- paths ----------------------------------------------------------------------------------- */

static uint64_t count_of(struct slice text, const char *set)
{
    uint64_t count = 0;
    for (uint64_t at = 0; at < text.size; at++) count += is_one_of(text.data[at], set);
    return count;
}

static bool compile(struct compiler *compiler)
{
    struct arena *arena = compiler->context->arena;
    struct jsonpath *path = compiler->path;
    struct step_list *list = &compiler->steps;
    /* Each step, and each instruction, consumes one of these characters. */
    const uint64_t steps_size = count_of(path->text, ".[,") * sizeof *path->steps;
    const uint64_t instruction_count = count_of(path->text, "?!&|");
    path->steps = arena_alloc(arena, steps_size);
    if (instruction_count > 0) {
        path->operand_steps = arena_alloc(arena, steps_size);
        path->instructions = arena_alloc(arena, instruction_count * sizeof *path->instructions);
    }
    *list = (struct step_list){.items = path->steps, .delimiters = ".[]()'\"\\*, \t\r\n"};
    compiler->operand_steps = (struct step_list){.items = path->operand_steps,
                                                 .delimiters = ".[]()'\"\\*, \t\r\n=!<>&|"};
    while (parse_step(compiler, list)) {
        struct jsonpath_step *step = &list->items[list->count - 1];
        if (step->kind == STEP_FILTER && !parse_filter(compiler, step)) return false;
    }
    path->step_count = list->count;
    if (compiler->at != compiler->end) return fail(compiler, "expected `.` or `[`");
    return compiler->problem == NULL;
}

const struct jsonpath *jsonpath_parse_budgeted(const struct document_context *context,
                                               struct slice text, uint64_t *regex_cost,
                                               char error[DOCUMENT_ERROR_SIZE])
{
    static const struct jsonpath root = {.text = {(const uint8_t *)"$", 1}};
    static const struct jsonpath legacy_root = {.text = {(const uint8_t *)"$", 1},
                                                .is_legacy = true};
    if (text.size == 0 || text.size > JSONPATH_SIZE_MAX) {
        (void)snprintf(error, DOCUMENT_ERROR_SIZE, "invalid path: it must have 1 to %u bytes",
                       JSONPATH_SIZE_MAX);
        return NULL;
    }
    if (text.size == 1 && text.data[0] == '$') return &root;
    if (text.size == 1 && text.data[0] == '.') return &legacy_root;
    document_charge(context, 1 + text.size / PATH_BYTES_PER_UNIT);
    const bool is_legacy = text.data[0] != '$' || !is_one_of(text.data[1], ".[");
    const uint64_t prefix_size = !is_legacy ? 0 : is_one_of(text.data[0], ".[") ? 1 : 2;
    uint8_t *copy = arena_alloc(context->arena, prefix_size + text.size);
    memcpy(mempcpy(copy, "$.", prefix_size), text.data, text.size);
    struct jsonpath *path = arena_alloc(context->arena, sizeof *path);
    *path = (struct jsonpath){.text = slice_of(copy, prefix_size + text.size),
                              .is_legacy = is_legacy};
    struct compiler compiler = {.context = context,
                                .at = copy + 1,
                                .end = copy + path->text.size,
                                .path = path,
                                .regex_cost = regex_cost};
    if (compile(&compiler)) return path;
    (void)snprintf(error, DOCUMENT_ERROR_SIZE, "invalid path: %s at column %d", compiler.problem,
                   (int)(compiler.at - copy) - (int)prefix_size + 1);
    return NULL;
}

const struct jsonpath *jsonpath_parse(const struct document_context *context, struct slice text,
                                      char error[DOCUMENT_ERROR_SIZE])
{
    return jsonpath_parse_budgeted(context, text, NULL, error);
}
