/* cmd_bitfield.c - BITFIELD and BITFIELD_RO. See cmd_bits.h. */
#include "node/commands/data/cmd_bits.h"
#include "node/types/bitmap.h"
#include "node/types/string_key.h"

#define FIELD_SIZE_MAX 9u /* The bytes that a field can overlap. */

enum verb { VERB_GET, VERB_SET, VERB_INCRBY };
enum overflow { OVERFLOW_WRAP, OVERFLOW_SAT, OVERFLOW_FAIL };

struct step {
    enum verb verb;
    enum overflow overflow;
    bool is_signed;
    uint32_t width;
    uint64_t bit_offset;
    int64_t operand;
};

struct plan {
    struct step *steps;
    uint32_t count;
    uint64_t write_end; /* The size that the writes need; 0: there are none. */
};

/* ---- arguments; an invalid one aborts the task ----------------------------------------------------------- */

static enum overflow read_overflow(struct eval *eval, struct slice word)
{
    if (slice_equal_fold(word, "wrap")) return OVERFLOW_WRAP;
    if (slice_equal_fold(word, "sat")) return OVERFLOW_SAT;
    if (slice_equal_fold(word, "fail")) return OVERFLOW_FAIL;
    task_fail(eval, "ERR Invalid OVERFLOW type specified");
}

static enum verb read_verb(struct eval *eval, uint32_t at)
{
    const struct slice word = eval->args[at];
    if (slice_equal_fold(word, "get") && at + 2 < eval->count) return VERB_GET;
    if (slice_equal_fold(word, "set") && at + 3 < eval->count) return VERB_SET;
    if (slice_equal_fold(word, "incrby") && at + 3 < eval->count) return VERB_INCRBY;
    task_fail(eval, "ERR syntax error");
}

static bool parse_type(struct slice text, struct step *step)
{
    int64_t width = 0;
    if (text.size == 0 || (text.data[0] != 'i' && text.data[0] != 'u')) return false;
    if (!slice_int64(slice_of(text.data + 1, text.size - 1), &width)) return false;
    step->is_signed = text.data[0] == 'i';
    step->width = (uint32_t)width;
    return width >= 1 && width <= (step->is_signed ? 64 : 63);
}

static struct step read_step(struct eval *eval, uint32_t at, enum overflow overflow)
{
    struct step step = {.verb = read_verb(eval, at), .overflow = overflow};
    if (!parse_type(eval->args[at + 1], &step)) {
        task_fail(eval, "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is "
                        "not supported but i64 is.");
    }
    if (!cmd_bits_offset(eval, at + 2, step.width, &step.bit_offset)) task_abort(eval);
    if (step.verb != VERB_GET && !eval_int(eval, at + 3, &step.operand)) task_abort(eval);
    return step;
}

static struct plan read_plan(struct eval *eval)
{
    enum overflow overflow = OVERFLOW_WRAP;
    struct plan plan = {.steps = task_alloc(eval, eval->count / 3 * sizeof *plan.steps)};
    for (uint32_t at = 2; at < eval->count;) {
        task_work(eval, 1);
        if (slice_equal_fold(eval->args[at], "overflow") && at + 1 < eval->count) {
            overflow = read_overflow(eval, eval->args[at + 1]);
            at += 2;
            continue;
        }
        const struct step step = read_step(eval, at, overflow);
        plan.steps[plan.count++] = step;
        at += step.verb == VERB_GET ? 3 : 4;
        if (step.verb == VERB_GET) continue;
        const uint64_t end = (step.bit_offset + step.width + 7) / 8;
        if (end > plan.write_end) plan.write_end = end;
    }
    return plan;
}

/* ---- arithmetic ----------------------------------------------------------------------------------------- */

/* Truncates @bits to the step's integer type. */
static int64_t wrapped(const struct step *step, uint64_t bits)
{
    const uint32_t spare = 64 - step->width;
    return step->is_signed ? (int64_t)(bits << spare) >> spare : (int64_t)(bits << spare >> spare);
}

/* Applies the step to @old. Returns false on overflow with OVERFLOW FAIL. */
static bool compute(const struct step *step, int64_t old, int64_t *number)
{
    const int64_t base = step->verb == VERB_INCRBY ? old : 0;
    const int64_t max = (int64_t)((UINT64_C(1) << (step->width - step->is_signed)) - 1);
    const int64_t min = step->is_signed ? -max - 1 : 0;
    if (!__builtin_add_overflow(base, step->operand, number) && *number >= min && *number <= max) {
        return true;
    }
    /* As in Redis, SET on an unsigned field treats its operand as unsigned. */
    const bool is_above = step->operand > 0 || (step->verb == VERB_SET && !step->is_signed);
    if (step->overflow == OVERFLOW_SAT) *number = is_above ? max : min;
    *number = wrapped(step, (uint64_t)*number);
    return step->overflow != OVERFLOW_FAIL;
}

/* ---- the command ---------------------------------------------------------------------------------------- */

/* Returns true for a write that does not fail. */
static bool run_step(struct eval *eval, const struct step *step, struct string_key *string)
{
    uint8_t bytes[FIELD_SIZE_MAX];
    const uint64_t offset = step->bit_offset / 8;
    const uint64_t first = step->bit_offset % 8;
    const struct slice field = slice_of(bytes, (first + step->width + 7) / 8);
    string_key_read(string, offset, bytes, field.size);
    const int64_t old = wrapped(step, bitmap_get(field, first, step->width));
    int64_t number = old;
    if (step->verb != VERB_GET && !compute(step, old, &number)) {
        resp_put_null(eval->out, eval->protocol);
        return false;
    }

    resp_put_int(eval->out, step->verb == VERB_INCRBY ? number : old);
    if (number == old) return step->verb != VERB_GET;
    bitmap_set(bytes, first, step->width, (uint64_t)number);
    string_key_write(string, offset, field);
    return true;
}

void cmd_bitfield(struct eval *eval)
{
    const struct plan plan = read_plan(eval);
    if (plan.write_end > 0 && (eval->command->flags & CMD_WRITE) == 0)
        task_fail(eval, "ERR BITFIELD_RO only supports the GET subcommand");

    struct string_key *string = string_key_open(eval, eval->args[1]);
    if (plan.write_end == 0) eval_note_source(eval, eval->args[1], string_key_item(string)->exists);
    string_key_grow(string, plan.write_end); /* As in Redis, even for a step that fails. */
    resp_put_array(eval->out, plan.count);
    bool has_written = false;
    for (uint32_t i = 0; i < plan.count; i++) {
        if (i % WORK_ELEMENTS_PER_UNIT == 0) task_work(eval, 4);
        has_written |= run_step(eval, &plan.steps[i], string);
    }
    string_key_commit(string, has_written ? EVENT_SETBIT : EVENT_SILENT);
}
