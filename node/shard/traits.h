/* traits.h - what a command is, as far as others than its own function need to know. All commands and their traits are
 * listed in node/commands/commands.def. */
#ifndef KV_SHARD_TRAITS_H
#define KV_SHARD_TRAITS_H

#include <stdint.h>

struct eval;

enum command_flag {
    /* One of these. */
    CMD_LOCAL = 1 << 0, /* Answered by the node that the client talks to; no keys, no leader. */
    CMD_READ = 1 << 1,  /* Linearizable read: confirmed by a read round. */
    CMD_WRITE = 1 << 2, /* May add effects. */
    /* Where it may run. */
    CMD_TOPOLOGY = 1 << 3, /* Local, but waits for a leader to be known: it becomes clients' map. */
    CMD_LEADER = 1 << 4,   /* A read that means nothing on a node that does not lead. */
    CMD_HERE = 1 << 5, /* A read that any node answers from its own applied keys (readindex.h). */
    /* What it looks at, and when it is refused. */
    CMD_APPLIED = 1 << 6,  /* Looks at applied keys alone: waits until all before it is applied. */
    CMD_WALKS = 1 << 7,    /* Looks at all keys: in a transaction only if that writes nothing. */
    CMD_FREES = 1 << 8,    /* A write that is still taken when the disk is full. */
    CMD_EXPIRY = 1 << 9,   /* A write that adds no key: still taken when the keydir is full. */
    CMD_ALONE = 1 << 10,   /* Not as a part of a transaction. */
    CMD_AT_ONCE = 1 << 11, /* Carried out between MULTI and EXEC, too, instead of being queued. */
    /* On its way. */
    CMD_BLOCKS = 1 << 12, /* May wait for long; whoever forwarded it is patient. */
    CMD_AGAIN = 1 << 13,  /* A write that may be sent again when its answer is lost. */
    CMD_FORWARDED =
        1 << 21, /* Never redirected: clients send it to each node, or follow no MOVED for it. */
    /* Beside messages that nobody asked for (push.h). */
    CMD_LISTENER = 1 << 14, /* Also for a RESP2 client that is told any. */
    CMD_MESSAGES = 1 << 15, /* Answers with such messages: they come although replies are off. */
    CMD_SETTLES = 1 << 16,  /* None that was held until then may follow its reply. */
    /* Its form. */
    CMD_SUBCOMMANDS = 1 << 17, /* Its first argument says which of several it is (subcommand.h). */
    CMD_FAST = 1 << 18,        /* For COMMAND INFO: constant or logarithmic time. */
    /* For users. */
    CMD_AUDITED =
        1 << 19, /* May go to the audit log, or hold a password (node/commands/audited.h). */
    /* How its function runs. */
    CMD_TASK = 1 << 20, /* As a task (task.h). */
};

/* What it reads when it is carried out in slices (node/clients/query.h); its function is for who cannot wait. */
enum command_query {
    QUERY_NONE,
    QUERY_RANGE,
    QUERY_KEYS,    /* Those that match a pattern. */
    QUERY_SLOT,    /* Those of a slot. */
    QUERY_POINT,   /* A key at an old revision. */
    QUERY_HISTORY, /* What became of a key. */
};

/* The few that others treat in a way of their own. */
enum command_kind {
    COMMAND_ORDINARY,
    COMMAND_WATCH,
    COMMAND_EXEC,
    COMMAND_TRANSACTION, /* What EXEC becomes (node/commands/txn.h). */
    COMMAND_PUBLISH,
    COMMAND_SCRIPT, /* Its third argument is the count of its keys, which follow. */
    COMMAND_KV_TXN,
    COMMAND_KV_ONCE,
    COMMAND_ACL_CHANGE, /* What ACL SETUSER and DELUSER become (node/commands/server/cmd_acl.h). */
};

struct command {
    const char *name; /* lower case */
    void (*function)(struct eval *eval);
    int8_t arity; /* Redis': positive exact, negative minimum, the name included */
    uint32_t flags;
    int8_t key_first; /* Positions of keys among the arguments; 0: none */
    int8_t key_last;
    int8_t key_step;
    /* For COMMAND DOCS and the page of commands. */
    const char *group;
    const char *since;
    const char *complexity;
    const char *summary;
    const char *syntax;
    /* Traits that few have. */
    uint8_t value_arg;     /* The argument that becomes the value of the first key; 0: none. */
    uint8_t key_count_arg; /* The argument that says how many more keys follow it; 0: none. */
    enum command_query query;
    enum command_kind kind;
    const char *guarantee; /* NULL: that of its flags (manual.h); */
    const char *differs;   /* from Redis; NULL: not at all; */
    const char *errors;    /* that it may answer; NULL: those of its flags. */
};

#endif
