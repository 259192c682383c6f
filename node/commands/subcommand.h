/* subcommand.h - the commands that are several: ACL, CLIENT, CLUSTER, COMMAND, CONFIG, LATENCY, MEMORY, OBJECT, PUBSUB,
 * SCRIPT, SENTINEL and their like, part by part. What is not in the table is refused before the command's function sees
 * it, also while it is queued in a transaction; HELP and COMMAND tell what is in it. */
#ifndef KV_COMMANDS_SUBCOMMAND_H
#define KV_COMMANDS_SUBCOMMAND_H

#include <stdbool.h>

#include "node/shard/traits.h"
#include "storage/base/bytes.h"

enum subcommand_flag {
    SUBCOMMAND_ADMIN = 1,   /* For COMMAND INFO: of those who look after a server. */
    SUBCOMMAND_KEY = 2,     /* The argument behind its name is a key. */
    SUBCOMMAND_REFUSED = 4, /* Only known to be refused in words that help; listed nowhere. */
    SUBCOMMAND_MAP = 8,     /* It reports the leader, so it waits until one is known. */
    SUBCOMMAND_READS = 16,  /* It changes nothing, though others of its command do. */
    SUBCOMMAND_LOCAL =
        32, /* It is about the connection or node, though its command is for the leader. */
};

struct subcommand {
    const char *container; /* lower case, as the name of its command */
    const char *name;      /* lower case */
    void (*function)(struct eval *eval);
    int8_t arity; /* as in the command table: both names included */
    const char *since;
    const char *syntax;  /* begins with its own name */
    const char *summary; /* With SUBCOMMAND_REFUSED: what to use instead. */
    uint8_t flags;
    const char *tips; /* Redis' words for proxies and clients, separated by a space each; or NULL */
};

/* All of them, in the order of memory: NULL past the end. */
const struct subcommand *subcommand_row(uint32_t at);
bool subcommand_has(const struct command *command);
/* The ones of @command in the order of their names, refused ones too: NULL past the end. */
const struct subcommand *subcommand_at(const struct command *command, uint32_t at);
/* NULL: @command has no such one, or has none at all. */
const struct subcommand *subcommand_find(const struct command *command, struct slice name);
/* Why there is none that @args means, in Redis' words; NULL: there is, or the command has none at all. The command's
 * own arity fits. */
const char *subcommand_refusal(const struct command *command, const struct slice *args,
                               uint32_t count, char *text, uint64_t size);
/* The function of a command that is nothing but its subcommands. */
void subcommand_run(struct eval *eval);
/* HELP: one line for each, and what it does. */
void subcommand_help(struct eval *eval);
/* Says what to use in its place. */
void subcommand_refused(struct eval *eval);

#endif
