/* manual.h - the default guarantees and errors of commands, and the list of unsupported Redis commands.
 * docs/reference/commands.md and COMMAND DOCS are generated from these texts. */
#ifndef KV_COMMANDS_MANUAL_H
#define KV_COMMANDS_MANUAL_H

#include "node/session/traits.h"
#include "storage/base/bytes.h"

#define MANUAL_READ_HERE                                                                           \
    "Linearizable point-in-time read, served by any node from its own disk once it has all "       \
    "previously acknowledged writes."

/* A sentence. */
const char *manual_guarantee(const struct command *command);
/* Returns "Read", "Write" or "Local" if @command has the usual guarantee of that kind, otherwise NULL. */
const char *manual_usual_kind(const struct command *command);
/* The prefixes of errors, beside ERR, separated by a space each; empty: none. */
const char *manual_errors(const struct command *command);
/* Who began with it: "Redis", "Valkey" or "FlashKV". */
const char *manual_origin(const struct command *command);

/* A family of commands of Redis that are not here. */
struct manual_family {
    const char *title;
    const char *reason; /* goes behind the error */
    const char *names;  /* lower case, separated by a space each */
};
const struct manual_family *manual_family_at(uint32_t at); /* NULL past the end */
/* Whether @name, in any case, is one of @names. */
bool manual_lists(const char *names, struct slice name);
/* Why a command of Redis is not here; NULL: it is none. Asked only when command_find knew nothing. */
const char *manual_missing(struct slice name);

/* The whole of docs/reference/commands.md; in manual_page.c. */
void manual_page(struct buf *out);

#endif
