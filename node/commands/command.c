/* command.c - the command table, built from commands.def, and its lookup functions. */
#include "node/commands/command.h"

#include <stddef.h>
#include <stdlib.h>

#include "node/commands/manual.h"
#include "node/commands/server/cmd_acl.h"
#include "node/commands/server/cmd_quota.h"
#include "node/commands/txn.h"

#define COMMAND(name, function, ...) void function(struct eval *eval);
#include "node/commands/commands.def"
#undef COMMAND

static struct command table[] = {
#define COMMAND(name_, function_, ...) {.name = (name_), .function = (function_), __VA_ARGS__},
#include "node/commands/commands.def"
};
#define HIDDEN_COUNT 6u /* Internal commands, at the end of the table. */

uint32_t command_count_all(void)
{
    return (uint32_t)(sizeof table / sizeof table[0]);
}

uint32_t command_count(void)
{
    return command_count_all() - HIDDEN_COUNT;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct command *)a)->name, ((const struct command *)b)->name);
}

/* The rows come from several files, and the look-up relies on their order. Nothing changes the table afterwards. */
__attribute__((constructor)) static void sort_table(void)
{
    qsort(table, command_count(), sizeof table[0], compare_names);
}

const struct command *command_at(uint32_t at)
{
    return at < command_count() ? &table[at] : NULL;
}

static int compare_fold(struct slice name, const char *text)
{
    for (uint64_t i = 0; i < name.size; i++) {
        uint8_t byte = name.data[i];
        if (byte >= 'A' && byte <= 'Z') byte = (uint8_t)(byte + 32);
        if (text[i] == 0) return 1;
        if (byte != (uint8_t)text[i]) return byte < (uint8_t)text[i] ? -1 : 1;
    }
    return text[name.size] == 0 ? 0 : -1;
}

NOINLINE const struct command *command_find(struct slice name)
{
    uint32_t low = 0;
    uint32_t high = command_count();
    for (uint32_t i = 0; name.size > 0 && name.data[0] == '\r' && i < HIDDEN_COUNT; i++) {
        if (slice_equal(name, slice_text(table[high + i].name))) return &table[high + i];
    }
    while (low < high) {
        const uint32_t middle = (low + high) / 2;
        const int order = compare_fold(name, table[middle].name);
        if (order == 0) return &table[middle];
        if (order < 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    return NULL;
}

const struct command *command_find_again(struct slice name, const struct command *guess)
{
    /* Internal commands are matched case-sensitively. */
    const bool is_visible = guess != NULL && guess->name[0] != '\r';
    if (is_visible && compare_fold(name, guess->name) == 0) return guess;
    return command_find(name);
}

bool command_arity_fits(const struct command *command, uint32_t count)
{
    if (command->arity >= 0) return count == (uint32_t)command->arity;
    return count >= (uint32_t)-command->arity;
}
