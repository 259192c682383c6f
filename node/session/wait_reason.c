#include "node/session/wait_reason.h"

#include <stddef.h>

#include "storage/base/check.h"

#define CHECK_DISKS "Check the disks of the members: `iostat -x 1`, `dmesg`."
#define CHECK_MEMBERS "Check the members and the network between them: `kvctl status`."
#define CHECK_SHARDS "Check the leaders and migrations of the shards: `kvctl shard list`."

#define RULE(reason, name, shed, needs_keepalive, deadline, advice)                                \
    [WAIT_##reason] = {name, WAIT_SHED_##shed, needs_keepalive, WAIT_DEADLINE_##deadline, advice}

static const struct wait_rule rules[WAIT_REASON_COUNT] = {
    RULE(NONE, "none", NEVER, false, NONE, NULL),
    RULE(UNKNOWN, "unknown", NEVER, true, NONE, "This is a bug: please report it."),
    RULE(RUNNING, "running", READS, true, NONE,
         "`SLOWLOG GET` shows long commands, and `SCRIPT KILL` aborts scripts."),
    RULE(PIPELINE, "pipeline", ALWAYS, false, NONE,
         "Check the earlier commands of the connection."),
    RULE(LOCK, "lock", ALWAYS, true, QUEUE,
         "Shorten the scripts and transactions on these keys. `SCRIPT KILL` aborts scripts."),
    RULE(ADMISSION, "admission", ALWAYS, true, QUEUE,
         "Send fewer long commands, scripts and cross-shard commands at once."),
    RULE(BACKPRESSURE, "backpressure", ALWAYS, true, QUEUE, CHECK_DISKS),
    RULE(EVICTION, "eviction", ALWAYS, true, QUEUE,
         "Write more slowly, or raise the memory limit or the database's budget."),
    RULE(WRITE_STALL, "write_stall", ALWAYS, true, QUEUE, CHECK_DISKS),
    RULE(MIGRATION, "migration", ALWAYS, true, QUEUE, CHECK_SHARDS),
    RULE(IN_DOUBT, "in_doubt", ALWAYS, true, PARK, CHECK_SHARDS),
    RULE(SHARD_DOWN, "shard_down", ALWAYS, true, PARK, CHECK_SHARDS),
    RULE(ROUTING, "routing", ALWAYS, false, PARK, CHECK_SHARDS),
    RULE(LEADER, "leader", ALWAYS, false, PARK, CHECK_MEMBERS),
    RULE(CLOCK, "clock", ALWAYS, false, QUEUE, CHECK_MEMBERS),
    RULE(READ_INDEX, "read_index", ALWAYS, false, PARK, CHECK_MEMBERS),
    RULE(DISK_READ, "disk_read", READS, true, FAILURE, CHECK_DISKS),
    RULE(APPLY, "apply", READS, true, FAILURE, CHECK_DISKS),
    RULE(COMMIT, "commit", NEVER, false, FAILURE, CHECK_DISKS),
    RULE(ROLL_FORWARD, "roll_forward", READS, true, NONE,
         "Split large transactions into smaller ones."),
    RULE(INDEXER, "indexer", READS, true, NONE, "`FT.INFO` shows the progress of the index."),
    RULE(FORWARDED, "forwarded", NEVER, false, FAILURE, CHECK_MEMBERS),
    RULE(SHARD, "shard", READS, true, FAILURE, CHECK_SHARDS),
    RULE(PEERS, "peers", NEVER, false, FAILURE, CHECK_MEMBERS),
    RULE(PUBSUB, "pubsub", ALWAYS, true, QUEUE,
         "Publish fewer messages, or check the network between the members."),
    RULE(INVALIDATION, "invalidation", ALWAYS, false, FAILURE, CHECK_MEMBERS),
    RULE(AUTH, "auth", ALWAYS, false, NONE,
         "`ACL LOG` shows failed logins, which delay further attempts."),
    RULE(BLOCKED, "blocked", ALWAYS, false, CLIENT, NULL),
    RULE(KV_LOCK, "kv_lock", NEVER, false, CLIENT, NULL),
    RULE(REPLICAS, "replicas", NEVER, false, CLIENT, NULL),
    RULE(BACKUP, "backup", NEVER, false, CLIENT, NULL),
    RULE(CLIENT_PAUSE, "client_pause", ALWAYS, false, CLIENT, NULL),
    RULE(CLIENT_INPUT, "client_input", NEVER, false, CLIENT, NULL),
    RULE(CLIENT_OUTPUT, "client_output", READS, false, CLIENT, NULL),
    RULE(AUDIT, "audit", NEVER, true, NONE, "Check the disk or the reader of the audit log."),
};

const struct wait_rule *wait_rule_of(enum wait_reason reason)
{
    CHECK(reason < WAIT_REASON_COUNT);
    return &rules[reason];
}
