/* control_verdict.h - puts the problems of a plan (placement_judge.h) into words, and decides whether a command may
 * execute it. */
#ifndef KV_SHARDING_CONTROL_CONTROL_VERDICT_H
#define KV_SHARDING_CONTROL_CONTROL_VERDICT_H

#include "storage/base/json.h"

struct core;
struct eval;
struct member_reconcile_view;
struct placement_verdict;
struct shard_map;

/* Appends the problems that keep the plan from running unconfirmed. There must be one. */
void control_verdict_explain(const struct shard_map *map, const struct placement_verdict *verdict,
                             struct buf *text);
/* Returns false, after an error reply, if the plan is impossible, or harmful and not confirmed. */
bool control_verdict_admit(struct eval *eval, const struct shard_map *map,
                           const struct placement_verdict *verdict, bool is_confirmed);
/* Writes the lists "warnings" and "problems". The first has the problems, which is where kvctl 0.4 finds them, and then
 * the @notes, which each end with a zero byte. */
void control_verdict_put(struct json *json, const struct shard_map *map,
                         const struct placement_verdict *verdict, const struct buf *notes);

/* What a KV.MEMBER command changes. A node that is added or replaces another is judged at its promotion. */
struct control_verdict_change {
    uint64_t removed_id, promoted_id; /* 0: none. */
    bool is_confirmed;
};

/* Judges @change, and does what control_verdict_admit() does. Appends "\nSEVERITY CODE: message" to @problems for each
 * problem. */
bool control_verdict_admit_members(struct eval *eval, const struct member_reconcile_view *view,
                                   struct control_verdict_change change, struct buf *problems);
/* The zone and the memory of a new member are known only once it runs, so its promotion is judged then.
 * True if that of @id waits for confirmation. Appends its problem, if any, to @text. */
bool control_verdict_is_unconfirmed(struct core *core, const struct member_reconcile_view *view,
                                    uint64_t id, struct buf *text);
/* The member_reconcile_gate. */
bool control_verdict_may_promote(struct core *core, const struct member_reconcile_view *view,
                                 uint64_t id, struct buf *text);

#endif
