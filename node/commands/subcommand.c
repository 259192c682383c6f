#include "node/commands/subcommand.h"

#include <stdio.h>

#include "node/engine/eval.h"

#define PART(container, name, function, ...) void function(struct eval *eval);
#include "node/commands/subcommands.def"
#undef PART

static const struct subcommand table[] = {
#define PART(container_, name_, function_, ...)                                                    \
    {.container = (container_), .name = (name_), .function = (function_), __VA_ARGS__},
#include "node/commands/subcommands.def"
};
#define ROWS ((uint32_t)(sizeof table / sizeof table[0]))

/* The uppercase command name that starts the syntax, as arguments for %.*s. */
#define NAME_IN_CAPITALS(command) (int)strlen((command)->name), (command)->syntax

static bool belongs_to(uint32_t at, const struct command *command)
{
    /* The first character rules out most rows without a call. */
    return at < ROWS && table[at].container[0] == command->name[0] &&
           strcmp(table[at].container, command->name) == 0;
}

static uint32_t first_of(const struct command *command)
{
    uint32_t at = 0;
    if ((command->flags & CMD_SUBCOMMANDS) == 0) return ROWS; /* Fast path for most commands. */
    while (at < ROWS && !belongs_to(at, command)) at++;
    return at;
}

const struct subcommand *subcommand_row(uint32_t at)
{
    return at < ROWS ? &table[at] : NULL;
}

bool subcommand_has(const struct command *command)
{
    return first_of(command) < ROWS;
}

const struct subcommand *subcommand_at(const struct command *command, uint32_t at)
{
    const uint32_t first = first_of(command);
    if (at >= ROWS - first || !belongs_to(first + at, command)) return NULL;
    return &table[first + at];
}

const struct subcommand *subcommand_find(const struct command *command, struct slice name)
{
    for (uint32_t at = first_of(command); belongs_to(at, command); at++) {
        if (slice_equal_fold(name, table[at].name)) return &table[at];
    }
    return NULL;
}

uint32_t subcommand_flags(const struct command *command, const struct slice *args, uint32_t count)
{
    if ((command->flags & CMD_SUBCOMMANDS) == 0 || count < 2) return 0;
    const struct subcommand *part = subcommand_find(command, args[1]);
    return part != NULL ? part->flags : 0;
}

const char *subcommand_refusal(const struct command *command, const struct slice *args,
                               uint32_t count, char *text, uint64_t size)
{
    if (count < 2 || !subcommand_has(command)) return NULL;
    const struct subcommand *row = subcommand_find(command, args[1]);
    if (row == NULL) {
        (void)snprintf(text, size, "ERR unknown subcommand '%.*s'. Try %.*s HELP.",
                       args[1].size < 64 ? (int)args[1].size : 64, (const char *)args[1].data,
                       NAME_IN_CAPITALS(command));
        return text;
    }
    const bool fits = row->arity >= 0 ? count == (uint32_t)row->arity
                                      : count >= (uint32_t)-row->arity;
    if (fits) return NULL;
    (void)snprintf(text, size, "ERR wrong number of arguments for '%s|%s' command", row->container,
                   row->name);
    return text;
}

void subcommand_run(struct eval *eval)
{
    subcommand_find(eval->command, eval->args[1])->function(eval);
}

void subcommand_refused(struct eval *eval)
{
    eval_errorf(eval, "ERR %.*s %.*s is not supported: %s", NAME_IN_CAPITALS(eval->command),
                (int)eval->args[1].size, (const char *)eval->args[1].data,
                subcommand_find(eval->command, eval->args[1])->summary);
}

void subcommand_help(struct eval *eval)
{
    const struct subcommand *row = NULL;
    char text[256];
    uint32_t count = 0;
    for (uint32_t at = 0; (row = subcommand_at(eval->command, at)) != NULL; at++) {
        count += (row->flags & SUBCOMMAND_REFUSED) == 0;
    }
    resp_put_array(eval->out, 1 + 2 * count);
    (void)snprintf(text, sizeof text, "%.*s <subcommand> [<argument> ...]. Subcommands are:",
                   NAME_IN_CAPITALS(eval->command));
    resp_put_simple(eval->out, text);
    for (uint32_t at = 0; (row = subcommand_at(eval->command, at)) != NULL; at++) {
        if ((row->flags & SUBCOMMAND_REFUSED) != 0) continue;
        resp_put_simple(eval->out, row->syntax);
        (void)snprintf(text, sizeof text, "    %s.", row->summary);
        resp_put_simple(eval->out, text);
    }
}
