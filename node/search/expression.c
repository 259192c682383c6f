#include "node/search/expression.h"

#include <math.h>

#include "node/search/expression_function.h"
#include "node/search/words.h"

#define MANUAL "docs/reference/search-expressions.md"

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
    GROUP, /* Only on the stack of the parser. */
    CALL,
    OPERAND,
};

/* A longer symbol precedes its prefix. */
static const struct {
    const char *symbol;
    uint8_t precedence;
} operations[OPERAND] = {
    {"||", 1}, {"&&", 2}, {"==", 4}, {"!=", 4}, {"<=", 4}, {">=", 4}, {"<", 4}, {">", 4}, {"+", 5},
    {"-", 5},  {"*", 6},  {"/", 6},  {"%", 6},  {"^", 8},  {"!", 3},  {"-", 7}, {"(", 0}, {NULL, 9},
};

/* The empty text of the constant NULL points here. Unlike other missing values, it equals a missing value. */
static const uint8_t null_literal[1];

/* ---- parsing --------------------------------------------------------------------------------- */

struct parser {
    const struct document_context *context;
    enum schema_version version;
    struct slice rest;
    struct buf *steps, *stack; /* Of struct expression_step. */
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
    return arguments_fail(parser->error, "Syntax error in an expression near '%.*s': see " MANUAL,
                          ARGUMENTS_SHOW(parser->rest));
}

static void emit(const struct parser *parser, struct expression_step step)
{
    buf_append(parser->steps, &step, sizeof step);
    document_charge(parser->context, 1);
}

static void push(const struct parser *parser, enum operation operation,
                 const struct expression_function *function)
{
    const struct expression_step step = {
        .operation = (uint8_t)operation, .function = function, .argument_count = 1};
    buf_append(parser->stack, &step, sizeof step);
    document_charge(parser->context, 1);
}

/* NULL if the stack is empty. */
static struct expression_step *top_of(const struct parser *parser)
{
    const struct buf *stack = parser->stack;
    if (stack->size == 0) return NULL;
    return (void *)(stack->data + stack->size - sizeof(struct expression_step));
}

/* In release 0.4, `!` binds as tightly as the unary minus. */
static uint32_t precedence_of(const struct parser *parser, enum operation operation)
{
    const bool is_tight = operation == NOT && parser->version == SCHEMA_VERSION_1;
    return operations[is_tight ? NEGATE : operation].precedence;
}

/* Moves the operators of at least @precedence to the output. A group stops that. */
static void reduce(const struct parser *parser, uint32_t precedence)
{
    for (const struct expression_step *top = top_of(parser);
         top != NULL && precedence_of(parser, top->operation) >= precedence; top = top_of(parser)) {
        emit(parser, *top);
        parser->stack->size -= sizeof *top;
    }
}

static bool check_count(const struct parser *parser, const struct expression_function *function,
                        uint32_t count)
{
    return expression_function_accepts(function, count) ||
           arguments_fail(parser->error,
                          "Invalid number of arguments for function '%s': see " MANUAL,
                          function->name);
}

/* The letters, digits and underscores with which @text begins. */
static struct slice name_of(struct slice text)
{
    uint64_t size = 0;
    while (size < text.size && !words_is_separator(text.data[size])) size++;
    return slice_of(text.data, size);
}

/* Consumes the unary operators, function names and opening parentheses before an operand. */
static bool parse_prefixes(struct parser *parser)
{
    for (;;) {
        for (enum operation prefix; (prefix = take_operator(parser, NOT, CALL)) != OPERAND;)
            push(parser, prefix, NULL);
        struct parser ahead = *parser;
        const struct slice name = name_of(parser->rest);
        const struct expression_function *function = expression_function_find(name);
        skip(&ahead, name.size);
        const bool has_list = take(&ahead, "(");
        if (function == NULL)
            return !has_list ||
                   arguments_fail(parser->error, "Unknown function name '%.*s': see " MANUAL,
                                  ARGUMENTS_SHOW(name));
        /* A single argument needs no parentheses. */
        if (!has_list && !check_count(parser, function, 1)) return false;
        if (has_list && take(&ahead, ")")) return check_count(parser, function, 0);
        parser->rest = ahead.rest;
        push(parser, has_list ? GROUP : CALL, function);
    }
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
    const struct slice rest = parser->rest;
    if (rest.size == 0) return fail(parser);
    if (rest.data[0] == '"' || rest.data[0] == '\'') {
        if (!parse_string(parser, &step.constant)) return false;
        emit(parser, step);
        return true;
    }
    if (take(parser, "NULL")) {
        step.constant = (struct cell){.kind = CELL_NONE, .text = slice_of(null_literal, 0)};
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
    if (!step.is_property) step.constant = cell_to_number(&step.constant);
    if (step.constant.kind == CELL_NONE) return fail(parser);
    skip(parser, size);
    emit(parser, step);
    return true;
}

static bool close_group(const struct parser *parser)
{
    reduce(parser, 1);
    struct expression_step *group = top_of(parser);
    if (group == NULL) return fail(parser);
    if (group->function == NULL) {
        parser->stack->size -= sizeof *group;
        return true;
    }
    group->operation = CALL;
    return check_count(parser, group->function, group->argument_count);
}

/* Consumes the comma or the operator between two operands. */
static bool parse_infix(struct parser *parser)
{
    const enum operation operation = take_operator(parser, OR, NOT);
    if (operation != OPERAND) {
        reduce(parser, operations[operation].precedence + (operation == POWER ? 1u : 0u));
        push(parser, operation, NULL);
        return true;
    }
    reduce(parser, 1);
    struct expression_step *group = top_of(parser);
    if (group == NULL || group->function == NULL || !take(parser, ",")) return fail(parser);
    group->argument_count++;
    return true;
}

bool expression_parse(const struct document_context *context, struct slice text,
                      enum schema_version version, struct expression *expression,
                      char error[ARGUMENTS_ERROR_SIZE])
{
    struct parser parser = {.context = context,
                            .version = version,
                            .rest = text.size > 0 ? text : slice_text(""),
                            .steps = arena_buf(context->arena),
                            .stack = arena_buf(context->arena),
                            .error = error};
    if (text.size > EXPRESSION_SIZE_MAX)
        return arguments_fail(error, "an expression has at most %u bytes", EXPRESSION_SIZE_MAX);
    skip(&parser, 0);
    for (;;) {
        if (!parse_prefixes(&parser) || !parse_operand(&parser)) return false;
        while (take(&parser, ")")) {
            if (!close_group(&parser)) return false;
        }
        if (parser.rest.size == 0) break;
        if (!parse_infix(&parser)) return false;
    }
    reduce(&parser, 1);
    if (parser.stack->size > 0) return fail(&parser);
    expression->steps = (void *)parser.steps->data;
    expression->count = (uint32_t)(parser.steps->size / sizeof *expression->steps);
    expression->call = arena_alloc(context->arena, sizeof *expression->call);
    *expression->call = (struct expression_call){.scratch = parser.stack};
    expression->stack = arena_alloc(context->arena, expression->count * sizeof(struct cell));
    return true;
}

/* ---- evaluation ------------------------------------------------------------------------------ */

bool expression_is_true(const struct cell *cell)
{
    return cell->kind == CELL_NUMBER ? cell->number != 0 : cell->text.size > 0 && !cell->is_false;
}

static bool compare(enum operation operation, struct cell a, struct cell b)
{
    if (a.text.data == null_literal || b.text.data == null_literal)
        return operation == (a.kind == b.kind ? EQUAL : UNEQUAL);
    if (a.kind != b.kind) {
        a = cell_to_number(&a);
        b = cell_to_number(&b);
    }
    if (a.kind > CELL_TEXT || b.kind > CELL_TEXT) return operation == UNEQUAL;
    /* If one number may have been rounded, so is the other. */
    if (a.kind == CELL_NUMBER && (a.text.size == 0 || b.text.size == 0))
        a.text.size = b.text.size = 0;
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

/* A large integer stays exact. */
static struct cell negate(const struct document_context *context, const struct cell *cell)
{
    const struct cell value = cell_to_number(cell);
    if (value.text.size == 0) return cell_number(-cell_as_number(&value));
    if (value.number < 0)
        return cell_spelled(-value.number, slice_of(value.text.data + 1, value.text.size - 1));

    uint8_t *text = arena_alloc(context->arena, value.text.size + 1);
    text[0] = '-';
    memcpy(text + 1, value.text.data, value.text.size);
    return cell_spelled(-value.number, slice_of(text, value.text.size + 1));
}

struct cell expression_evaluate(const struct document_context *context,
                                const struct expression *expression, const struct cell *row)
{
    struct cell *stack = expression->stack;
    struct expression_call *call = expression->call;
    uint32_t count = 0;
    *call = (struct expression_call){
        .context = context, .scratch = call->scratch, .size_left = EXPRESSION_MEMORY_MAX};
    for (uint32_t i = 0; i < expression->count; i++) {
        const struct expression_step *step = &expression->steps[i];
        const enum operation operation = step->operation;
        if (operation == OPERAND) {
            stack[count] = step->is_property ? row[step->slot] : step->constant;
            document_charge(context, 1 + stack[count++].text.size / 1024);
            continue;
        }
        count -= operation < NOT ? 1 : step->argument_count - 1;
        struct cell *top = &stack[count - 1];
        if (operation == CALL) {
            call->args = top;
            call->count = step->argument_count;
            *top = expression_function_call(step->function, call);
            if (call->error != NULL) return cell_none();
        } else if (operation < NOT) {
            *top = cell_number(apply_binary(operation, top, top + 1));
        } else {
            document_charge(context, 1);
            *top = operation == NOT ? cell_number(!expression_is_true(top)) : negate(context, top);
        }
    }
    return stack[0].kind == CELL_NONE ? cell_none() : stack[0];
}

const char *expression_error(const struct expression *expression)
{
    return expression->call->error;
}
