/* traits.h - the properties of a command that code outside its own function needs. node/commands/commands.def lists
 * all commands and their traits. */
#ifndef KV_SHARD_TRAITS_H
#define KV_SHARD_TRAITS_H

#include <stdint.h>

struct eval;

enum command_flag {
    /* Exactly one of these three. */
    CMD_LOCAL = 1 << 0, /* Answered by the node that the client talks to; no keys, no leader. */
    CMD_READ = 1 << 1,  /* Linearizable read: confirmed by a read round. */
    CMD_WRITE = 1 << 2, /* May add effects. */
    /* Where the command may run. */
    /* Local, but waits for a known leader, because clients route by its reply. */
    CMD_TOPOLOGY = 1 << 3,
    CMD_LEADER = 1 << 4, /* A read that is meaningful only on the leader. */
    CMD_HERE = 1 << 5,   /* A read that any node answers from its own applied keys (readindex.h). */
    /* What the command reads, and when it is rejected. */
    /* Reads only applied keys, so it waits until all earlier writes are applied. */
    CMD_APPLIED = 1 << 6,
    CMD_SCANS = 1 << 7, /* Scans all keys; allowed only in a transaction that writes nothing. */
    CMD_FREES = 1 << 8, /* A write that is accepted even when the disk is full. */
    /* A write that adds no key, and is accepted even when the keydir is full. */
    CMD_EXPIRY = 1 << 9,
    CMD_MOVES = 1 << 22,    /* A write that removes what it adds elsewhere (growth.h). */
    CMD_POPS = 1 << 23,     /* Takes an element off a queue. */
    CMD_DELIVERS = 1 << 24, /* Consumes without removing, so what it adds to the index stays. */
    CMD_ALONE = 1 << 10,    /* Not allowed in a transaction. */
    /* Executed immediately between MULTI and EXEC instead of being queued. */
    CMD_NOT_QUEUED = 1 << 11,
    /* Forwarding. */
    CMD_BLOCKS = 1 << 12,    /* May block for a long time; the forwarding node keeps waiting. */
    CMD_RETRYABLE = 1 << 13, /* A write that may be retried if its reply is lost. */
    CMD_FORWARDED =
        1 << 21, /* Never redirected: clients send it to each node, or follow no MOVED for it. */
    /* Interaction with push messages (push.h). */
    CMD_LISTENER = 1 << 14, /* Allowed for a RESP2 client that receives push messages. */
    /* Replies with push messages, which are sent even if replies are off. */
    CMD_MESSAGES = 1 << 15,
    CMD_SETTLES = 1 << 16, /* No message held before the command may follow its reply. */
    /* Form of the command. */
    CMD_SUBCOMMANDS = 1 << 17, /* The first argument selects a subcommand (subcommand.h). */
    CMD_FAST = 1 << 18,        /* For COMMAND INFO: constant or logarithmic time. */
    /* Access control. */
    /* May be written to the audit log, or contain a password (node/commands/audited.h). */
    CMD_AUDITED = 1 << 19,
    CMD_INTERNAL = 1 << 27, /* Only for the system user (node/bus/rpc.h). */
    /* How the command's function runs. */
    CMD_TASK = 1 << 20,     /* As a task (task.h). */
    CMD_NO_TOUCH = 1 << 26, /* Its lookups do not count as accesses for eviction (touches.h). */
};

/* What a command reads when it executes in slices (node/clients/query.h). Callers that cannot wait use the command's
 * function instead. */
enum command_query {
    QUERY_NONE,
    QUERY_RANGE,
    QUERY_KEYS,    /* Keys that match a pattern. */
    QUERY_SLOT,    /* Keys of a slot. */
    QUERY_POINT,   /* A key at an old revision. */
    QUERY_HISTORY, /* The history of a key. */
};

/* Commands that other modules treat specially. */
enum command_kind {
    COMMAND_ORDINARY,
    COMMAND_WATCH,
    COMMAND_EXEC,
    COMMAND_TRANSACTION, /* What EXEC becomes (node/commands/txn.h). */
    COMMAND_PUBLISH,
    COMMAND_SCRIPT, /* The third argument is the number of keys, which follow it. */
    COMMAND_KV_TXN,
    COMMAND_KV_ONCE,
    /* The replicated part of the command whose name follows "\r\n": ACL SETUSER and DELUSER
     * (node/commands/server/cmd_acl.h), or CONFIG SET (node/commands/server/cmd_quota.h). */
    COMMAND_ACL_CHANGE,
};

struct command {
    const char *name; /* lower case */
    void (*function)(struct eval *eval);
    int8_t arity; /* As in Redis, including the name: positive is exact, negative is a minimum. */
    uint32_t flags;
    int8_t key_first; /* Positions of keys among the arguments; 0: none */
    int8_t key_last;
    int8_t key_step;
    /* For COMMAND DOCS and the command reference. */
    const char *group;
    const char *since;
    const char *complexity;
    const char *summary;
    const char *syntax;
    /* Rarely used traits. */
    uint8_t value_arg;     /* The argument that becomes the value of the first key; 0: none. */
    uint8_t key_count_arg; /* The argument that gives the number of keys after it; 0: none. */
    enum command_query query;
    enum command_kind kind;
    const char *guarantee; /* NULL: derived from the flags (manual.h). */
    const char *differs;   /* Differences from Redis; NULL: none. */
    const char *errors;    /* Possible errors; NULL: derived from the flags. */
};

/* Returns the name of the command that a COMMAND_ACL_CHANGE continues. */
static inline const char *traits_public_name(const struct command *command)
{
    return command->name + 2;
}

#endif
