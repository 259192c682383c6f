/* jsonpath.c - evaluates a compiled path. Each step maps a list of values to the next list. */
#include "node/types/json/jsonpath_inner.h"

#include "storage/base/check.h"

/* Repeated descents take exponential time. These limits allow a quarter of a second, and 256 passes over the text. */
#define UNITS_BASE 1000000u
#define UNITS_PER_BYTE 2u
#define MATCHES_PER_UNIT 8u

/* The input and the output of a step. */
struct lists {
    struct document_list from, to;
};

struct operand_result {
    bool is_known;
    uint64_t count;
    struct slice first;
};

struct selection {
    struct document_context context; /* Counts the work, and passes it on to `outer`. */
    const struct document_context *outer;
    const struct jsonpath *path;
    struct slice document;
    uint64_t units, units_max;
    bool exceeds_limit;
    struct lists operand_lists;
    /* Two for each instruction. An absolute path has the same result for every item. */
    struct operand_result *results;
    struct jsonpath_regex_engine *engine; /* NULL until it is needed. */
};

bool jsonpath_is_legacy(const struct jsonpath *path)
{
    return path->is_legacy;
}

bool jsonpath_is_root(const struct jsonpath *path)
{
    return path->step_count == 0;
}

bool jsonpath_has_regex(const struct jsonpath *path)
{
    return path->regex_count > 0;
}

bool jsonpath_needs_release_0_6(const struct jsonpath *path)
{
    return path->needs_release_0_6;
}

struct slice jsonpath_text(const struct jsonpath *path)
{
    return path->text;
}

enum jsonpath_target jsonpath_split(const struct document_context *context,
                                    const struct jsonpath *path, const struct jsonpath **parent,
                                    struct slice *name)
{
    CHECK(path->step_count > 0);
    for (uint32_t i = 0; i < path->step_count; i++) {
        const struct jsonpath_step *step = &path->steps[i];
        if (step->is_alternative || (step->kind != STEP_NAME && step->kind != STEP_INDEX))
            return JSONPATH_DYNAMIC;
    }
    if (path->steps[path->step_count - 1].kind == STEP_INDEX) return JSONPATH_ELEMENT;
    struct jsonpath *shorter = arena_alloc(context->arena, sizeof *shorter);
    *shorter = *path;
    *name = path->steps[--shorter->step_count].name;
    *parent = shorter;
    return JSONPATH_MEMBER;
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void count_work(void *argument, uint64_t units)
{
    struct selection *selection = argument;
    selection->units += units;
    selection->exceeds_limit |= selection->units > selection->units_max;
    document_charge(selection->outer, units);
}

/* False if the selection has to stop. */
static bool add_match(struct selection *selection, struct document_list *out, struct slice value)
{
    selection->exceeds_limit |= out->count == JSONPATH_MATCHES_MAX;
    if (selection->exceeds_limit) return false;
    document_list_add(&selection->context, out, value);
    document_charge(&selection->context, out->count % MATCHES_PER_UNIT == 0);
    return true;
}

/* Selects by index, slice or wildcard. */
static void select_range(struct selection *selection, const struct jsonpath_step *step,
                         struct slice container, struct document_list *out)
{
    const struct document_context *context = &selection->context;
    struct document_iterator items = document_iterate(container);
    struct slice value;
    if (items.is_object && step->kind != STEP_WILDCARD) return;
    const int64_t count = step->begin < 0 || step->end < 0
                              ? (int64_t)document_count(context, container)
                              : 0;
    int64_t begin = step->begin < 0 ? count + step->begin : step->begin;
    const int64_t end = step->kind == STEP_INDEX ? begin + 1
                        : step->end < 0          ? count + step->end
                                                 : step->end;
    if (begin < 0) begin = 0;
    for (int64_t at = 0; at < end && document_next(context, &items, NULL, &value); at++) {
        if (at != begin) continue;
        if (!add_match(selection, out, value)) return;
        begin += step->stride;
    }
}

static void select_plain(struct selection *selection, const struct jsonpath_step *step,
                         struct slice value, struct document_list *out)
{
    const struct document_context *context = &selection->context;
    struct slice name, found;
    if (step->kind == STEP_NAME) {
        struct document_iterator members = document_iterate(value);
        while (members.is_object && document_next(context, &members, &name, &found)) {
            if (!slice_equal_short(name, step->name)) continue;
            (void)add_match(selection, out, found); /* There is no other. */
            return;
        }
    } else if (step->kind == STEP_DESCENDANTS) {
        while (document_next_container(context, &value, &found)) {
            if (!add_match(selection, out, found)) return;
        }
    } else {
        select_range(selection, step, value, out);
    }
}

/* Leaves the matches in lists.from. */
static void walk(struct selection *selection, const struct jsonpath_step *steps, uint32_t count,
                 struct slice root, struct lists *lists,
                 void (*select)(struct selection *selection, const struct jsonpath_step *step,
                                struct slice value, struct document_list *out))
{
    lists->from.count = 0;
    document_list_add(&selection->context, &lists->from, root);
    for (uint32_t begin = 0, end = 0; begin < count && lists->from.count > 0; begin = end) {
        for (end = begin + 1; end < count && steps[end].is_alternative;) end++;
        lists->to.count = 0;
        for (uint64_t i = 0; i < lists->from.count && !selection->exceeds_limit; i++) {
            for (uint32_t at = begin; at < end && !selection->exceeds_limit; at++) {
                document_charge(&selection->context, 1);
                select(selection, &steps[at], lists->from.items[i], &lists->to);
            }
        }
        *lists = (struct lists){.from = lists->to, .to = lists->from};
    }
}

/* ---- filters --------------------------------------------------------------------------------- */

static struct operand_result evaluate_operand(struct selection *selection, int64_t instruction,
                                              uint32_t side, struct slice item)
{
    const struct jsonpath *path = selection->path;
    const struct jsonpath_operand *operand = &path->instructions[instruction].operands[side];
    struct operand_result *result = &selection->results[2 * instruction + side];
    const struct document_list *matches = &selection->operand_lists.from;
    if (operand->literal.size > 0)
        return (struct operand_result){.count = 1, .first = operand->literal};
    if (result->is_known) return *result;
    walk(selection, path->operand_steps + operand->first_step, operand->step_count,
         operand->is_absolute ? selection->document : item, &selection->operand_lists,
         select_plain);
    *result = (struct operand_result){.is_known = operand->is_absolute, .count = matches->count};
    if (matches->count > 0) result->first = matches->items[0];
    return *result;
}

enum order { ORDER_LESS, ORDER_EQUAL, ORDER_GREATER, ORDER_NONE };

static enum order compare(const struct document_context *context, struct slice a, struct slice b,
                          bool needs_order)
{
    int sign = 0;
    if (document_is_number(a) && document_is_number(b)) {
        sign = document_compare_numbers(a, b);
    } else if (needs_order && document_kind_of(a) == DOCUMENT_STRING &&
               document_kind_of(b) == DOCUMENT_STRING) {
        sign = slice_compare(document_string(context, a), document_string(context, b));
    } else if (!document_equal(context, a, b)) {
        return ORDER_NONE;
    }
    return sign < 0 ? ORDER_LESS : sign > 0 ? ORDER_GREATER : ORDER_EQUAL;
}

static bool is_string(struct operand_result operand)
{
    return operand.count == 1 && document_kind_of(operand.first) == DOCUMENT_STRING;
}

/* As in RedisJSON, an invalid pattern in the document matches nothing. */
static bool matches_regex(struct selection *selection, int64_t instruction, struct slice subject,
                          struct slice pattern)
{
    const struct jsonpath_regex *regex = selection->path->instructions[instruction].regex;
    if (selection->engine == NULL)
        selection->engine = jsonpath_regex_engine(&selection->context, &selection->exceeds_limit);
    if (regex == NULL) regex = jsonpath_regex_of(selection->engine, pattern);
    return regex != NULL && jsonpath_regex_matches(selection->engine, regex, subject);
}

/* An operand without exactly one match is unequal to everything. */
static bool evaluate_test(struct selection *selection, int64_t instruction, struct slice item)
{
    const enum jsonpath_opcode opcode = selection->path->instructions[instruction].opcode;
    const struct operand_result left = evaluate_operand(selection, instruction, 0, item);
    if (opcode == OPCODE_EXISTS) return left.count > 0;
    const struct operand_result right = evaluate_operand(selection, instruction, 1, item);
    if (opcode == OPCODE_MATCHES)
        return is_string(left) && is_string(right) &&
               matches_regex(selection, instruction, left.first, right.first);
    const enum order order = left.count == 1 && right.count == 1
                                 ? compare(&selection->context, left.first, right.first,
                                           opcode >= OPCODE_LESS)
                                 : ORDER_NONE;
    switch (opcode) {
    case OPCODE_EQUAL: return order == ORDER_EQUAL;
    case OPCODE_NOT_EQUAL: return order != ORDER_EQUAL;
    case OPCODE_LESS: return order == ORDER_LESS;
    case OPCODE_LESS_OR_EQUAL: return order == ORDER_LESS || order == ORDER_EQUAL;
    case OPCODE_GREATER: return order == ORDER_GREATER;
    default: return order == ORDER_GREATER || order == ORDER_EQUAL;
    }
}

static bool passes(struct selection *selection, const struct jsonpath_step *filter,
                   struct slice item)
{
    uint64_t stack = 0; /* Of bits; the top is the lowest. */
    for (int64_t at = filter->begin; at < filter->end && !selection->exceeds_limit; at++) {
        const uint64_t top = stack & 1;
        document_charge(&selection->context, 1);
        switch (selection->path->instructions[at].opcode) {
        case OPCODE_NOT: stack ^= 1; break;
        case OPCODE_AND: stack = stack >> 1 & (~UINT64_C(1) | top); break;
        case OPCODE_OR: stack = stack >> 1 | top; break;
        default: stack = stack << 1 | evaluate_test(selection, at, item); break;
        }
    }
    return (stack & 1) != 0;
}

static void select_any(struct selection *selection, const struct jsonpath_step *step,
                       struct slice value, struct document_list *out)
{
    if (step->kind != STEP_FILTER) {
        select_plain(selection, step, value, out);
        return;
    }
    struct document_iterator items = document_iterate(value);
    while (!selection->exceeds_limit && document_next(&selection->context, &items, NULL, &value)) {
        if (passes(selection, step, value) && !add_match(selection, out, value)) return;
    }
}

struct jsonpath_matches jsonpath_select(const struct document_context *context,
                                        const struct jsonpath *path, struct slice document)
{
    struct lists lists = {0};
    /* A filter costs a few units for each item, however short that is. */
    const uint64_t units_per_byte = path->instruction_count > 0 ? 4 * UNITS_PER_BYTE
                                                                : UNITS_PER_BYTE;
    struct selection selection = {.outer = context,
                                  .path = path,
                                  .document = document,
                                  .units_max = UNITS_BASE + units_per_byte * document.size};
    selection.context = (struct document_context){context->arena, count_work, &selection};
    if (path->instruction_count > 0) {
        const uint64_t size = 2 * sizeof *selection.results * path->instruction_count;
        document_charge(context, path->instruction_count / MATCHES_PER_UNIT);
        selection.results = memset(arena_alloc(context->arena, size), 0, size);
    }
    walk(&selection, path->steps, path->step_count, document, &lists, select_any);
    return (struct jsonpath_matches){.values = lists.from.items,
                                     .count = selection.exceeds_limit ? 0 : lists.from.count,
                                     .exceeds_limit = selection.exceeds_limit};
}
