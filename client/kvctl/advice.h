/* advice.h - derives placement rules, and moves of busy hash slots, from sampled commands
 * (node/metrics/key_samples.h). It does no I/O. A command "crosses" if its keys have several slots. */
#ifndef KV_KVCTL_ADVICE_H
#define KV_KVCTL_ADVICE_H

#include "node/metadata/map/shard_map.h"
#include "node/resp/slot_rules.h"

#define ADVICE_PATTERNS_MAX 12u /* Of a group. */
#define ADVICE_MOVES_MAX SHARD_NODES_MAX
#define ADVICE_LABEL_SIZE 128u

struct advice_sample {
    uint8_t database;
    bool is_write;
    uint64_t calls; /* The commands that it represents. */
    double weight;  /* The same, but less for an older sample. */
    uint32_t key_count;
    struct slice *keys; /* Distinct. */
};

/* All zero: empty. */
struct advice_samples {
    struct advice_sample *list;
    uint32_t count;
};

/* ---- advice.c -------------------------------------------------------------------------------- */

/* Copies @sample with its keys, unless it has none. */
void advice_add(struct advice_samples *samples, struct advice_sample sample);
void advice_close(struct advice_samples *samples);
uint64_t advice_common_size(struct slice a, struct slice b); /* Of their prefixes. */

/* ---- advice_rules.c -------------------------------------------------------------------------- */

/* The arguments of one `kvctl database group`. They contain only printable ASCII, and no quotes. */
struct advice_group {
    char name[SLOT_RULES_NAME_SIZE_MAX + 1]; /* Empty: none. */
    uint32_t pattern_count;
    char patterns[ADVICE_PATTERNS_MAX][SLOT_RULES_PATTERN_SIZE_MAX + 1];
};

/* Sums over the crossing samples. */
struct advice_crossing {
    double weight, write_weight;
    uint64_t sample_count, calls;
};

struct advice_rules {
    uint32_t sample_count; /* Of the database. */
    double write_weight;   /* Of all its writes. */
    struct advice_crossing before, after;
    uint32_t group_count;
    struct advice_group groups[SLOT_RULES_MAX];
};

/* Proposes groups to add to the @rules of @database. */
void advice_rules_propose(const struct advice_samples *samples, uint32_t database,
                          const struct slot_rules *rules, struct advice_rules *advice);

/* ---- advice_load.c --------------------------------------------------------------------------- */

struct advice_layout {
    bool is_split[SPACE_DATABASES];
    uint8_t owners[SPACE_DATABASES][SLOT_COUNT]; /* Below SHARDS_MAX. */
    struct slot_rules rules[SPACE_DATABASES];
};

/* A busy slot of a split database. */
struct advice_slot {
    uint32_t database, slot;
    uint32_t from, to;             /* Shards; equal if it stays. */
    double share;                  /* Of the cluster's load. */
    char label[ADVICE_LABEL_SIZE]; /* Names its key or group, in printable ASCII. */
};

/* Chooses up to ADVICE_MOVES_MAX @moves that even out the load of the shards, and returns their number. A slot moves
 * only to a shard that has a part of its database. */
uint32_t advice_load_plan(const struct advice_samples *samples, const struct advice_layout *layout,
                          struct advice_slot *moves);
/* Returns true if one @slot has most of the load of a cluster that is not idle. */
bool advice_load_dominant(const struct advice_samples *samples, const struct advice_layout *layout,
                          struct advice_slot *slot);

#endif
