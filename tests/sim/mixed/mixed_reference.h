/* mixed_reference.h - the plain reference of the mixed workload.
 *
 * It calls the function of one command at a time, on a single store with the default thresholds. It has no clients,
 * peers, shards, jobs, locks or limits, and its clock stands still. tests/compat compares the same functions with
 * Redis. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_REFERENCE_H
#define KV_TESTS_SIM_MIXED_MIXED_REFERENCE_H

#include "node/resp/resp.h"

struct mixed_reference;

struct mixed_caller {
    uint8_t database;
    bool is_resp3, is_script;
};

struct mixed_reference_key {
    uint64_t revision;    /* 0: the key does not exist. */
    int64_t ttl_ms;       /* -1: none. */
    int64_t field_ttl_ms; /* The shortest of its fields; -1: none. */
    bool is_string;
};

struct mixed_reference *mixed_reference_create(void);
void mixed_reference_destroy(struct mixed_reference *reference);
uint64_t mixed_reference_wall_ms(const struct mixed_reference *reference);

/* Executes a command, which does not block. The reply is valid until the next call. */
const struct resp_node *mixed_reference_call(struct mixed_reference *reference,
                                             const struct mixed_caller *caller,
                                             const struct slice *args, uint32_t count);
/* The same for the command @name with @key and, unless it is NULL, @arg. */
const struct resp_node *mixed_reference_ask(struct mixed_reference *reference, uint32_t database,
                                            const char *name, struct slice key,
                                            const struct slice *arg);
struct mixed_reference_key mixed_reference_find(struct mixed_reference *reference,
                                                uint32_t database, struct slice key);
/* The last reply, as it was encoded. */
struct slice mixed_reference_reply(const struct mixed_reference *reference);

/* The number of effects since the last commit or rollback. */
uint32_t mixed_reference_effect_count(const struct mixed_reference *reference);
/* These keep or undo what was executed since the last call of either. */
void mixed_reference_commit(struct mixed_reference *reference);
void mixed_reference_rollback(struct mixed_reference *reference);

#endif
