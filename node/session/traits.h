/* traits.h - the properties of a command that code outside its own function needs. node/commands/commands.def lists
 * all commands and their traits. */
#ifndef KV_SESSION_TRAITS_H
#define KV_SESSION_TRAITS_H

#include <stddef.h>
#include <stdint.h>

#include "node/session/traits_access.h"
#include "node/session/traits_reads.h"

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
    CMD_SCANS = 1 << 7, /* Scans all keys. A transaction that writes needs TRAIT_SCRIPTABLE too. */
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
    /* Form of the command. */
    CMD_SUBCOMMANDS = 1 << 17, /* The first argument selects a subcommand (subcommand.h). */
    CMD_FAST = 1 << 18,        /* For COMMAND INFO: constant or logarithmic time. */
    /* Access control. */
    /* May be written to the audit log, or contain a password (node/commands/audited.h). */
    CMD_AUDITED = 1 << 19,
    CMD_INTERNAL = 1 << 27, /* Only for the system user (node/replication/bus/rpc.h). */
    /* How the command's function runs. */
    CMD_TASK = 1 << 20,     /* As a task (task.h). */
    CMD_NO_TOUCH = 1 << 26, /* Its lookups do not count as accesses for eviction (touches.h). */
};

/* Properties that only a few commands have. */
enum command_trait {
    /* Arguments. */
    TRAIT_COUNTED_PAIRS = 1 << 0, /* Each of the keys that key_count_arg counts has a value. */
    TRAIT_STORE_OPTION = 1 << 1,  /* An option can name a destination key. */
    TRAIT_WAIT_OPTION = 1 << 2,   /* It blocks only with the option WAIT. */
    TRAIT_AUTH_OPTION = 1 << 3,   /* It changes the user if it has the option AUTH. */
    TRAIT_SHARD_CHANNEL = 1 << 4,
    /* Execution. */
    TRAIT_SCRIPTABLE = 1 << 5, /* Scripts may call it, although it is local or a scan. */
    /* A local command whose reply is the same on the leader, unless it changes the connection (call.h). */
    TRAIT_STATELESS = 1 << 6,
    TRAIT_RETURNS_TIME = 1 << 7,
    TRAIT_REPORTS_ROLE = 1 << 8,     /* node/replication/role.h */
    TRAIT_MANAGES_SCRIPTS = 1 << 9,  /* It changes scripts or functions, but no key of a client. */
    TRAIT_CHANGES_USER = 1 << 10,    /* Of the connection. */
    TRAIT_TOUCHES = 1 << 11,         /* It counts as an access even after CLIENT NO-TOUCH. */
    TRAIT_MAY_BE_SLOW = 1 << 12,     /* Although it is simple, and its arguments are small. */
    TRAIT_PAUSED_AS_WRITE = 1 << 13, /* By CLIENT PAUSE WRITE. */
    TRAIT_KEEPS_CACHING = 1 << 14,   /* A preceding CLIENT CACHING applies to the next command. */
    TRAIT_BATCH = 1 << 21,      /* A transaction that a router has made of pipelined commands. */
    TRAIT_SHARD_PART = 1 << 22, /* What a plan has each shard execute, although it has no keys. */
    /* One shard's part of a validated read. Its router counts the client's command (router_round.h). */
    TRAIT_ROUND = 1 << 23,
    /* It reads consumer groups, which can change without a new revision of their stream. */
    TRAIT_READS_GROUPS = 1 << 24,
    /* A local command that is independent of the data commands before it (node/server/run_ahead.h). */
    TRAIT_RUNS_AHEAD = 1 << 25,
    /* queue-timeout does not apply: the node that sends it has a timeout, and takes any error for an outage. */
    TRAIT_OWN_TIMEOUT = 1 << 26,
    /* ACL categories and permissions. */
    /* Only in @admin and @dangerous, so that no category of an application grants it. */
    TRAIT_OPERATOR = 1 << 15,
    TRAIT_ADMIN = 1 << 16,      /* Also in those two. */
    TRAIT_ADMIN_FLAG = 1 << 17, /* COMMAND INFO shows the flag admin. */
    TRAIT_DANGEROUS = 1 << 18,
    TRAIT_REVEALS_KEYS = 1 << 19, /* In @read, although its flags do not say so. */
    TRAIT_COMPARES = 1 << 20, /* It needs read permission, since a comparison reveals the value. */
};

/* Where the router sends a command (node/sharding/router/target.h). */
enum command_routing {
    /* To the shard of its first key, or to all shards if it has a merge. Otherwise it stays on the client's node. */
    ROUTING_BY_KEY,
    /* A local command that inspects or maintains one replica: after KV.ROUTE, it goes to that one. */
    ROUTING_REPLICA,
    /* To the shards that have the watched keys. */
    ROUTING_FEED,
    ROUTING_END_FEED,
    /* To shard 0, from where it is copied to all others (node/sharding/global/global.h). */
    ROUTING_GLOBAL,
    /* To shard 0, whose members the other shards follow. */
    ROUTING_MEMBERSHIP,
    /* To the core that has the cursor, which need not lead (node/search/search_cursor.h). */
    ROUTING_CURSOR,
};

/* How a command runs if its keys are in several shards (node/transactions/planner/planner.h). */
enum command_plan {
    /* On the owner of its destination, with copies of the other keys. A pop has its plan from CMD_POPS instead. */
    PLAN_COMPUTE,
    /* The same, but the result can be much smaller than a source: an intersection, difference, search or range. */
    PLAN_FILTER_STORE,
    PLAN_RANGE_STORE,
    /* On every owner, with copies of the other keys. */
    PLAN_JSON_MSET,
    /* Divided by owner. */
    PLAN_MGET,
    PLAN_MSET,
    PLAN_MSETNX,
    PLAN_SUM,
    PLAN_XREAD,
    /* A sequence of single-key commands. */
    PLAN_SMOVE,
    PLAN_RENAME,
    /* These may use other keys or databases than their arguments show, so they always need their plan. */
    PLAN_COPY,
    PLAN_SORT,
    PLAN_WATCH,
    /* These lock databases in every shard. */
    PLAN_FLUSH,
    PLAN_SWAPDB,
    PLAN_SNAPSHOT,
    PLAN_DBSIZE,
    PLAN_SCAN,
    PLAN_RANDOMKEY,
    PLAN_RANGE,
    PLAN_SEARCH,
    PLAN_SEARCH_DROP,
    /* This needs every shard, but no locks. */
    PLAN_SEARCH_INFO,
};

/* How the router combines the replies of all shards (node/sharding/router/merge.h). */
enum merge_kind {
    MERGE_NONE,
    /* With coverage. */
    MERGE_SCAN,
    MERGE_KEYS,
    MERGE_DBSIZE,
    MERGE_RANDOMKEY,
    MERGE_FLUSHDB,
    MERGE_FLUSHALL,
    /* Without. */
    MERGE_WAIT, /* The minimum. */
    MERGE_WAITAOF,
    MERGE_ALL_OK, /* For an idempotent write: OK if shard 0 and those of the database say so. */
    MERGE_KILL,   /* OK if any shard says so. */
    MERGE_SYNC,   /* Always OK. */
};

/* What the first argument of a COMMAND_SCRIPT is. */
enum command_script { SCRIPT_NONE, SCRIPT_BY_TEXT, SCRIPT_BY_SHA, SCRIPT_BY_FUNCTION };

/* What a command reads when it executes in slices (node/commands/ranges/query.h). Callers that cannot wait use the
 * command's function instead. */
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
    COMMAND_TRANSACTION, /* What EXEC becomes (node/commands/multi/txn.h). */
    COMMAND_PUBLISH,
    COMMAND_SCRIPT, /* The third argument is the number of keys, which follow it. */
    COMMAND_KV_TXN,
    COMMAND_KV_ONCE,
    /* The replicated part of the command with its public name: ACL SETUSER and DELUSER
     * (node/server/commands/cmd_acl.h), or CONFIG SET (node/server/commands/cmd_config_cluster.h). */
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
    const char *since; /* The version of its origin that added it. */
    const char *complexity;
    const char *summary;
    const char *syntax;
    /* Rarely used traits. */
    uint8_t value_arg;     /* The argument that becomes the value of the first key; 0: none. */
    uint8_t key_count_arg; /* The argument that gives the number of keys after it; 0: none. */
    struct command_reads reads;
    enum command_query query;
    enum command_kind kind;
    uint32_t traits; /* enum command_trait */
    enum command_script script;
    /* In a sharded cluster. */
    enum command_routing routing;
    enum command_plan plan;
    enum merge_kind merge;
    /* Access control (node/commands/catalog.h). */
    enum command_scope scope;
    enum command_databases databases;
    enum command_open open;
    enum command_secrets secrets;
    /* The event in the audit log, or NULL, and the subcommands that cause it; NULL: all. */
    struct {
        const char *event, *subcommands;
    } audit;
    bool audits_reads; /* The other subcommands cause it too, without repetitions (audited.h). */
    /* ACL categories, separated by spaces, instead of that of its group. */
    const char *categories;
    /* Redis' flags for the first key. NULL: "RW access update" for a write, "RO access" for a read. */
    const char *key_flags;
    /* The same for the other keys. NULL: as for the first. */
    const char *other_key_flags;
    /* The command whose permission also grants this one; NULL: it has its own. */
    const char *acl_name;
    /* For an internal command, the name in statistics and logs. NULL for all others. */
    const char *public_name;
    /* For COMMAND INFO and the command reference; all may be NULL. */
    const char *tips;      /* node/commands/tips.h */
    const char *origin;    /* NULL: FlashKV for KV.*, otherwise Redis. */
    const char *guarantee; /* Unless it follows from the flags (manual.h). */
    const char *differs;   /* Differences from Redis. */
    const char *errors;    /* Unless they follow from the flags. */
};

static inline bool traits_has(const struct command *command, uint32_t traits)
{
    return (command->traits & traits) != 0;
}

/* True for a read of a search index, which covers the whole database in one command. */
static inline bool traits_is_search(const struct command *command)
{
    return command->plan == PLAN_SEARCH || command->plan == PLAN_SEARCH_INFO;
}

/* True if only nodes send @command (commands_internal.def). */
static inline bool traits_is_internal(const struct command *command)
{
    return command->public_name != NULL;
}

#endif
