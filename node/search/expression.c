#include "node/search/expression.h"

#include <math.h>

#include "node/search/words.h"

enum operation {
    /* With two operands. */
    OR,
    AND,
    EQUAL,
    UNEQUAL,
    AT_MOST,
    AT_LEAST,
    LESS,
    GREATER,
    ADD,
    SUBTRACT,
    MULTIPLY,
    DIVIDE,
    MODULO,
    POWER,
    /* With one. */
    NOT,
    NEGATE,
    EXISTS,
    ABS,
    CEIL,
    FLOOR,
    SQRT,
    LOG2,
    LOG,
    EXP,
    LOWER,
    STRLEN,
    /* Only on the stack of the parser, and only in its output. */
    GROUP,
    OPERAND,
};

/* A longer symbol precedes its prefix. */
static const struct {
    const char *symbol;
    uint8_t precedence;
} operations[OPERAND] = {
    {"||", 1},   {"&&", 2},  {"==", 3},     {"!=", 3},    {"<=", 3},     {">=", 3},    {"<", 3},
    {">", 3},    {"+", 4},   {"-", 4},      {"*", 5},     {"/", 5},      {"%", 5},     {"^", 7},
    {"!", 6},    {"-", 6},   {"exists", 8}, {"abs", 8},   {"ceil", 8},   {"floor", 8}, {"sqrt", 8},
    {"log2", 8}, {"log", 8}, {"exp", 8},    {"lower", 8}, {"strlen", 8}, {"(", 0},
};

/* ---- parsing --------------------------------------------------------------------------------- */

struct parser {
    const struct document_context *context;
    struct slice rest;
    struct buf *steps, *stack;
    char *error;
};

static void skip(struct parser *parser, uint64_t size)
{
    parser->rest = slice_of(parser->rest.data + size, parser->rest.size - size);
    while (parser->rest.size > 0 && parser->rest.data[0] <= ' ')
        parser->rest = slice_of(parser->rest.data + 1, parser->rest.size - 1);
}

static bool take(struct parser *parser, const char *symbol)
{
    if (!slice_has_prefix(parser->rest, slice_text(symbol))) return false;
    skip(parser, strlen(symbol));
    return true;
}

/* Consumes an operator from @first up to @end, and returns it; OPERAND: there is none. */
static enum operation take_operator(struct parser *parser, enum operation first, enum operation end)
{
    for (enum operation operation = first; operation < end; operation++) {
        if (take(parser, operations[operation].symbol)) return operation;
    }
    return OPERAND;
}

static bool fail(const struct parser *parser)
{
    return arguments_fail(parser->error,
                          "Syntax error, or a function that is not supported, in an expression "
                          "near '%.*s': see docs/using/search.md",
                          ARGUMENTS_SHOW(parser->rest));
}

static void emit(const struct parser *parser, struct expression_step step)
{
    buf_append(parser->steps, &step, sizeof step);
    document_charge(parser->context, 1);
}

/* Moves the operators of at least @precedence to the output. A group stops that. */
static void reduce(const struct parser *parser, uint32_t precedence)
{
    struct buf *stack = parser->stack;
    while (stack->size > 0 && operations[stack->data[stack->size - 1]].precedence >= precedence)
        emit(parser, (struct expression_step){.operation = stack->data[--stack->size]});
}

static bool parse_string(struct parser *parser, struct cell *constant)
{
    const struct slice rest = parser->rest;
    struct buf *text = arena_buf(parser->context->arena);
    uint64_t end = 1;
    while (end < rest.size && rest.data[end] != rest.data[0]) end += rest.data[end] == '\\' ? 2 : 1;
    if (end >= rest.size) return fail(parser);
    words_append(parser->context, text, slice_of(rest.data + 1, end - 1), WORDS_UNESCAPE);
    *constant = cell_text(buf_slice(text));
    skip(parser, end + 1);
    return true;
}

static bool parse_operand(struct parser *parser)
{
    struct expression_step step = {.operation = OPERAND};
    for (enum operation prefix; (prefix = take_operator(parser, NOT, OPERAND)) != OPERAND;)
        buf_u8(parser->stack, (uint8_t)prefix);
    const struct slice rest = parser->rest;
    if (rest.size == 0) return fail(parser);
    if (rest.data[0] == '"' || rest.data[0] == '\'') {
        if (!parse_string(parser, &step.constant)) return false;
        emit(parser, step);
        return true;
    }
    step.is_property = rest.data[0] == '@';
    uint64_t size = 1;
    for (; size < rest.size; size++) {
        const uint8_t byte = rest.data[size];
        const bool is_sign = (byte == '-' || byte == '+') && (rest.data[size - 1] | 0x20) == 'e';
        if (words_is_separator(byte) && byte != '.' && (step.is_property || !is_sign)) break;
    }
    step.constant = cell_text(slice_of(rest.data + step.is_property, size - step.is_property));
    if (!step.is_property) step.constant = cell_number(cell_as_number(&step.constant));
    if (step.constant.kind == CELL_NONE) return fail(parser);
    skip(parser, size);
    emit(parser, step);
    return true;
}

bool expression_parse(const struct document_context *context, struct slice text,
                      struct expression *expression, char error[ARGUMENTS_ERROR_SIZE])
{
    struct parser parser = {.context = context,
                            .rest = text.size > 0 ? text : slice_text(""),
                            .steps = arena_buf(context->arena),
                            .stack = arena_buf(context->arena),
                            .error = error};
    if (text.size > EXPRESSION_SIZE_MAX)
        return arguments_fail(error, "an expression has at most %u bytes", EXPRESSION_SIZE_MAX);
    skip(&parser, 0);
    for (;;) {
        if (!parse_operand(&parser)) return false;
        while (take(&parser, ")")) {
            reduce(&parser, 1);
            if (parser.stack->size == 0) return fail(&parser);
            parser.stack->size--;
        }
        if (parser.rest.size == 0) break;
        const enum operation operation = take_operator(&parser, OR, NOT);
        if (operation == OPERAND) return fail(&parser);
        reduce(&parser, operations[operation].precedence + (operation == POWER ? 1u : 0u));
        buf_u8(parser.stack, (uint8_t)operation);
    }
    reduce(&parser, 1);
    if (parser.stack->size > 0) return fail(&parser);
    expression->steps = (void *)parser.steps->data;
    expression->count = (uint32_t)(parser.steps->size / sizeof *expression->steps);
    expression->scratch = parser.stack;
    expression->stack = arena_alloc(context->arena, expression->count * sizeof(struct cell));
    return true;
}

/* ---- evaluation ------------------------------------------------------------------------------ */

bool expression_is_true(const struct cell *cell)
{
    return cell->kind == CELL_NUMBER ? cell->number != 0 : cell->text.size > 0;
}

static bool compare(enum operation operation, struct cell a, struct cell b)
{
    if (a.kind != b.kind) {
        a = cell_number(cell_as_number(&a));
        b = cell_number(cell_as_number(&b));
    }
    if (a.kind > CELL_TEXT || b.kind > CELL_TEXT) return operation == UNEQUAL;
    /* The operands have been charged for. */
    const int order = cell_compare(&(struct document_context){0}, &a, &b, false);
    if (order == 0) return operation == EQUAL || operation == AT_MOST || operation == AT_LEAST;
    return operation == UNEQUAL || (order < 0 ? operation == LESS || operation == AT_MOST
                                              : operation == GREATER || operation == AT_LEAST);
}

static double apply_binary(enum operation operation, const struct cell *a, const struct cell *b)
{
    if (operation == OR) return expression_is_true(a) || expression_is_true(b);
    if (operation == AND) return expression_is_true(a) && expression_is_true(b);
    if (operation < ADD) return compare(operation, *a, *b);
    const double x = cell_as_number(a);
    const double y = cell_as_number(b);
    switch (operation) {
    case ADD: return x + y;
    case SUBTRACT: return x - y;
    case MULTIPLY: return x * y;
    case DIVIDE: return x / y;
    case MODULO: return fmod(x, y);
    default: return isnan(x + y) ? NAN : pow(x, y);
    }
}

static double apply_unary(enum operation operation, const struct cell *cell)
{
    const double x = cell_as_number(cell);
    switch (operation) {
    case NOT: return !expression_is_true(cell);
    case NEGATE: return -x;
    case EXISTS: return cell->kind != CELL_NONE;
    case ABS: return fabs(x);
    case CEIL: return ceil(x);
    case FLOOR: return floor(x);
    case SQRT: return sqrt(x);
    case LOG2: return log2(x);
    case LOG: return log(x);
    case EXP: return exp(x);
    default: return cell->kind == CELL_TEXT ? (double)cell->text.size : NAN;
    }
}

static struct cell lower(const struct document_context *context, struct buf *scratch,
                         const struct cell *cell)
{
    if (cell->kind != CELL_TEXT) return cell_none();
    scratch->size = 0;
    words_append(context, scratch, cell->text, WORDS_FOLD);
    return cell_text(arena_copy(context->arena, buf_slice(scratch)));
}

struct cell expression_evaluate(const struct document_context *context,
                                const struct expression *expression, const struct cell *row)
{
    struct cell *stack = expression->stack;
    uint32_t count = 0;
    for (uint32_t i = 0; i < expression->count; i++) {
        const struct expression_step *step = &expression->steps[i];
        const enum operation operation = step->operation;
        if (operation == OPERAND) {
            stack[count] = step->is_property ? row[step->slot] : step->constant;
            document_charge(context, 1 + stack[count++].text.size / 1024);
            continue;
        }
        count -= operation < NOT;
        struct cell *top = &stack[count - 1];
        if (operation == LOWER) {
            *top = lower(context, expression->scratch, top);
        } else {
            *top = cell_number(operation < NOT ? apply_binary(operation, top, top + 1)
                                               : apply_unary(operation, top));
        }
    }
    return stack[0];
}
