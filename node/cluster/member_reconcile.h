/* member_reconcile.h - lets the members become what was agreed (member_intent.h), one step at a time.
 *
 * Commands write wishes into the log; the steward of whoever leads looks at them a few times a second, asks the gate
 * (member_check.h) whether the next step is safe, and submits it. So each wish survives a change of leader, and each
 * step may be tried again:
 *
 *   a node has come        it is added as a learner; when it has caught up it becomes a voter
 *   a member is to leave   it lets its clients go and hands leadership over, then it is removed, then its name is taken
 *
 * On the node that is to leave the steward says so to the core, which does the rest. */
#ifndef KV_CLUSTER_MEMBER_RECONCILE_H
#define KV_CLUSTER_MEMBER_RECONCILE_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/limits.h"

#define MEMBER_RECONCILE_WHY_SIZE 400u

struct core;

struct member_reconcile {
    uint64_t look_ms;   /* the next look, */
    bool is_busy;       /* which cannot wait for the next turn: a wish is not fulfilled yet */
    bool is_leaving;    /* this node is to leave the cluster */
    uint64_t leaver;    /* whose clients are awaited before it is removed; 0: nobody's */
    uint64_t leaver_ms; /* since when */
    uint64_t mover;     /* who gets another address, and nothing came of it yet; 0: nobody */
    uint64_t mover_ms;  /* given up then */
    char address[ADDRESS_SIZE_MAX + 1];
    uint64_t held; /* whose next step the gate refused the last time; 0: nobody's, */
    char why[MEMBER_RECONCILE_WHY_SIZE]; /* and why */
};

void member_reconcile_turn(struct core *core);
uint64_t member_reconcile_deadline(const struct core *core);
/* The node gets another address as soon as that may be. */
void member_reconcile_move(struct core *core, uint64_t id, const char *address);
/* Why the next step of this node was refused; empty: it was not. */
const char *member_reconcile_why(const struct core *core, uint64_t id);

#endif
