/* placement_judge.h - finds the problems of a plan, by comparing the present state with the final one.
 *
 * Every plan is judged here, whether it comes from the autopilot or from a command (control_verdict.h). The judge has
 * no state and does no I/O. It supports up to 32 nodes and 64 shards.
 *
 * A shard's node tolerance is the number of nodes, whichever they are, that may fail without costing its quorum. Its
 * zone tolerance is the same for zones; a node without a zone is a zone of its own. Losing tolerance is only a warning
 * if the operator has asked for it: if no other choice of as many voters would keep more, or if the command names the
 * shards that receive a database. */
#ifndef KV_SHARDING_CONTROL_PLACEMENT_JUDGE_H
#define KV_SHARDING_CONTROL_PLACEMENT_JUDGE_H

#include "node/sharding/control/placement.h"

enum placement_severity {
    PLACEMENT_WARNING,
    PLACEMENT_HARMFUL,    /* The plan loses data or fault tolerance, so it needs confirmation. */
    PLACEMENT_IMPOSSIBLE, /* The plan cannot be executed. */
    PLACEMENT_SEVERITIES,
};

/* Each comment begins with the subjects. */
enum placement_problem_kind {
    PROBLEM_NO_ROOM,   /* Nodes that lack room for placement_verdict.unfit. */
    PROBLEM_DISK_FULL, /* Shards whose replicas cannot change, because too many disks are full. */
    PROBLEM_LEARNER,   /* Nodes that are learners, and have or get a voting replica. */
    PROBLEM_MEMORY, /* Nodes whose memory limit is too low for the indexes; the amount is in bytes. */
    PROBLEM_MAXMEMORY, /* Shards that exceed it; the amount is in bytes. */
    PROBLEM_SKEW,   /* Shards that exceed it only if the slots that they get are unusually large. */
    PROBLEM_BUDGET, /* Databases that exceed theirs; the amount is in bytes. */
    PROBLEM_FLUSH, /* Shards in which the grace period of a flush ends; the amount is its rest in ms. */
    PROBLEM_NODES,          /* Shards that lose node tolerance. */
    PROBLEM_IMPAIRED,       /* Nodes that are impaired, and that a quorum comes to depend on. */
    PROBLEM_ZONES,          /* Shards that lose zone tolerance. */
    PROBLEM_VOTER_ZONE,     /* Nodes whose promotion costs shard 0 zone tolerance. */
    PROBLEM_DATABASE_NODES, /* Databases that move to a shard without node tolerance. */
    PROBLEM_DATABASE_ZONES, /* The same for zone tolerance. */
    PROBLEM_FEW_REPLICAS,   /* Shards that are created with fewer than PLACEMENT_REPLICAS. */
    PROBLEM_SPLIT,          /* Databases that are split; the amount is their crossing_count. */
    PROBLEM_DISK_LOW,       /* Nodes whose disks are nearly full afterwards. */
    PROBLEM_KINDS,
};

struct placement_problem {
    uint64_t subjects; /* A bit for each. 0: there is no such problem. */
    uint64_t amount;   /* The largest among the subjects. */
};

/* All zero: no problem. */
struct placement_verdict {
    struct placement_problem problems[PLACEMENT_SEVERITIES][PROBLEM_KINDS];
    struct placement_step unfit;
    uint32_t flushed_databases; /* Of PROBLEM_FLUSH; a bit for each. */
};

/* Adds the problems of the plan that has turned a copy of @before into @after to @verdict. */
void placement_judge(const struct placement *before, const struct placement *after,
                     struct placement_verdict *verdict);
/* True if there is a problem of at least @severity. */
bool placement_verdict_has(const struct placement_verdict *verdict,
                           enum placement_severity severity);

#endif
