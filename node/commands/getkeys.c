#include "node/commands/getkeys.h"

#include <string.h>

#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "node/commands/subcommand.h"

uint32_t getkeys_count_arg(const struct command *command)
{
    return command->kind == COMMAND_SCRIPT ? 2 : command->key_count_arg;
}

uint32_t getkeys_count_step(const struct command *command)
{
    return traits_has(command, TRAIT_COUNTED_PAIRS) ? 2 : 1;
}

bool getkeys_stores(const struct command *command)
{
    return traits_has(command, TRAIT_STORE_OPTION);
}

bool getkeys_of_streams(const struct command *command)
{
    return command->plan == PLAN_XREAD;
}

/* Options are read as the command reads them: a group or a consumer may be called STREAMS, too. */
static struct getkeys_run streams(const struct slice *args, uint32_t count, bool *blocks)
{
    for (uint32_t at = 1; at + 1 < count; at++) {
        const uint32_t left = count - at - 1;
        if (slice_equal_fold(args[at], "streams")) {
            if (left % 2 != 0) break;
            return (struct getkeys_run){.first = at + 1, .end = at + 1 + left / 2, .step = 1};
        }
        *blocks |= slice_equal_fold(args[at], "block");
        if (slice_equal_fold(args[at], "group")) {
            at += 2;
        } else if (manual_lists("block claim count", args[at])) {
            at++;
        }
    }
    return (struct getkeys_run){0};
}

bool getkeys_may_block(const struct command *command, const struct slice *args, uint32_t count)
{
    bool blocks = false;
    int64_t wait_ms = 0;
    if (traits_has(command, TRAIT_WAIT_OPTION)) {
        return count == 6 && slice_equal_fold(args[4], "wait") && slice_int64(args[5], &wait_ms) &&
               wait_ms > 0;
    }
    return !getkeys_of_streams(command) || (streams(args, count, &blocks).first != 0 && blocks);
}

bool getkeys_moves(const struct command *command)
{
    return getkeys_count_arg(command) != 0 || getkeys_stores(command) ||
           getkeys_of_streams(command) || command->plan == PLAN_SORT ||
           command->kind == COMMAND_KV_TXN || command->kind == COMMAND_KV_ONCE;
}

static inline bool take_count(const struct getkeys_part *range, uint32_t at, uint32_t *count)
{
    int64_t number = 0;
    if (at >= range->count || !slice_int64(range->args[at], &number)) return false;
    if (number < 0 || number > (int64_t)range->count) return false;
    *count = (uint32_t)number;
    return true;
}

struct getkeys_run getkeys_fixed(const struct command *command, uint32_t count)
{
    const int64_t last = command->key_last + (command->key_last < 0 ? (int64_t)count : 0);
    if (command->key_first == 0 || last >= count) return (struct getkeys_run){0};
    return (struct getkeys_run){.first = (uint8_t)command->key_first,
                                .end = (uint32_t)last + 1,
                                .step = (uint8_t)command->key_step};
}

/* Parses the options exactly as the command does; otherwise a user could write to an unchecked key. The last STORE
 * takes effect, and a pattern or key named "store" is not an option. */
static struct getkeys_run stored(const struct command *command, const struct slice *args,
                                 uint32_t count)
{
    struct getkeys_run run = {0};
    for (uint32_t at = (uint32_t)-command->arity; at + 1 < count; at++) {
        const bool is_store = manual_lists("store storedist", args[at]);
        if (is_store || manual_lists("by get", args[at])) at++;
        if (is_store) run = (struct getkeys_run){.first = at, .end = at + 1, .step = 1};
    }
    return run;
}

struct getkeys_run getkeys_movable(const struct command *command, const struct slice *args,
                                   uint32_t count)
{
    const struct getkeys_part call = {.args = args, .count = count};
    const struct getkeys_run none = {0};
    const uint32_t at = getkeys_count_arg(command);
    uint32_t key_count = 0;
    bool blocks = false;
    if (getkeys_of_streams(command)) return streams(args, count, &blocks);
    if (at == 0) return getkeys_stores(command) ? stored(command, args, count) : none;
    /* With a wrong count it is refused before it looks at a key. */
    if (!take_count(&call, at, &key_count) || key_count == 0 || key_count >= count - at)
        return none;
    const uint32_t step = getkeys_count_step(command);
    const uint32_t last = at + 1 + (key_count - 1) * step;
    if (last >= count) return none;
    return (struct getkeys_run){.first = at + 1, .end = last + 1, .step = step};
}

struct slice getkeys_first(const struct command *command, const struct slice *args, uint32_t count)
{
    uint32_t at = getkeys_fixed(command, count).first;
    if (at == 0) at = getkeys_movable(command, args, count).first;
    return at != 0 ? args[at] : slice_text("");
}

/* The conditions of KV.TXN, at @at. False: they are malformed. */
static bool conditions(const struct getkeys_part *range, uint32_t *at, struct buf *keys)
{
    uint32_t count = 0;
    if (!take_count(range, ++*at, &count)) return false;
    for (++*at; count > 0; count--) {
        const uint32_t left = range->count - *at;
        if (left < 2) return false;
        const struct slice target = range->args[*at];
        const bool compares = slice_equal_fold(target, "value") ||
                              slice_equal_fold(target, "revision");
        if (!compares && !slice_equal_fold(target, "exists") &&
            !slice_equal_fold(target, "absent")) {
            return false;
        }
        if (compares && left < 4) return false;
        const struct getkeys_key found = {.key = range->args[*at + 1]};
        buf_append(keys, &found, sizeof found);
        *at += compares ? 4 : 2;
    }
    return true;
}

/* The operations of KV.TXN, at @at: they are commands to be looked at later. */
static bool operations(const struct getkeys_part *range, uint32_t *at, struct buf *ranges)
{
    uint32_t count = 0;
    if (!take_count(range, ++*at, &count)) return false;
    for (++*at; count > 0; count--) {
        uint32_t size = 0;
        if (!take_count(range, *at, &size)) return false;
        if (size == 0 || size > range->count - *at - 1) return false;
        const struct getkeys_part operation = {.args = range->args + *at + 1, .count = size};
        buf_append(ranges, &operation, sizeof operation);
        *at += 1 + size;
    }
    return true;
}

static bool transaction(const struct getkeys_part *range, struct buf *keys, struct buf *ranges)
{
    uint32_t at = 1;
    if (at < range->count && slice_equal_fold(range->args[at], "if")) {
        if (!conditions(range, &at, keys)) return false;
    }
    if (at < range->count && slice_equal_fold(range->args[at], "then")) {
        if (!operations(range, &at, ranges)) return false;
    }
    if (at < range->count && slice_equal_fold(range->args[at], "else")) {
        if (!operations(range, &at, ranges)) return false;
    }
    return at == range->count;
}

/* The keys of a command that has none within it. False: their count is wrong, which Redis forgives a script. */
static bool own(const struct getkeys_part *range, const struct command *command, struct buf *keys)
{
    const struct getkeys_run runs[] = {getkeys_fixed(command, range->count),
                                       getkeys_movable(command, range->args, range->count)};
    struct getkeys_key found = {.command = command, .call = *range};
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step) {
            found.key = range->args[at];
            buf_append(keys, &found, sizeof found);
            found.is_other = true;
        }
    }
    return (command->key_count_arg == 0 && !getkeys_of_streams(command)) || runs[1].first != 0;
}

static bool has_keys(const struct command *command, const struct getkeys_part *range)
{
    const struct subcommand *part = NULL;
    if (subcommand_has(command)) {
        if (range->count < 2) return false;
        part = subcommand_find(command, range->args[1]);
        return part != NULL && (part->flags & SUBCOMMAND_KEY) != 0;
    }
    /* Shard channels have key positions only so that Cluster clients can route by them. */
    if (strcmp(command->group, "pubsub") == 0) return false;
    return command->key_first != 0 || getkeys_moves(command);
}

static const char *known(const struct getkeys_part *range, const struct command **found)
{
    char text[192];
    const struct command *command = command_find(range->args[0]);
    *found = command;
    if (command == NULL) return "ERR Invalid command specified";
    if (subcommand_has(command) &&
        (range->count < 2 || subcommand_find(command, range->args[1]) == NULL)) {
        return "ERR Invalid command specified";
    }
    if (!has_keys(command, range)) return "ERR The command has no key arguments";
    if (!command_arity_fits(command, range->count) ||
        subcommand_refusal(command, range->args, range->count, text, sizeof text) != NULL) {
        return "ERR Invalid number of arguments specified for command";
    }
    return NULL;
}

/* One command; those within it go to @ranges. */
static bool look(const struct getkeys_part *range, const struct command *command, struct buf *keys,
                 struct buf *ranges)
{
    if (command->kind == COMMAND_KV_TXN) return transaction(range, keys, ranges);
    if (command->kind != COMMAND_KV_ONCE) return own(range, command, keys);
    const struct getkeys_part rest = {.args = range->args + ONCE_COMMAND_AT,
                                      .count = range->count - ONCE_COMMAND_AT};
    buf_append(ranges, &rest, sizeof rest);
    return true;
}

void getkeys_within(const struct getkeys_part *whole, const struct command *command,
                    struct buf *keys, struct buf *parts)
{
    if (command->kind != COMMAND_KV_TXN && command->kind != COMMAND_KV_ONCE) return;
    (void)look(whole, command, keys, parts); /* What is malformed is refused when it runs. */
}

const char *getkeys_find(const struct slice *args, uint32_t count, struct buf *keys)
{
    struct buf ranges = {0};
    const struct command *command = NULL;
    const struct getkeys_part whole = {.args = args, .count = count};
    const char *error = known(&whole, &command);
    bool is_fine = error != NULL || look(&whole, command, keys, &ranges);
    /* Each lies within the one that it was found in, so this ends. */
    for (uint64_t at = 0; is_fine && at < ranges.size; at += sizeof whole) {
        struct getkeys_part range;
        memcpy(&range, ranges.data + at, sizeof range);
        command = command_find(range.args[0]);
        if (command == NULL) {
            is_fine = false;
        } else if (known(&range, &command) == NULL) {
            is_fine = look(&range, command, keys, &ranges);
        } else {
            /* One without keys is right, too. */
            is_fine = !has_keys(command, &range) && command_arity_fits(command, range.count);
        }
    }
    buf_close(&ranges);
    return is_fine ? error : "ERR Invalid arguments specified for command";
}
