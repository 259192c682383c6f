/* member_reconcile_view.h - what a leader knows of the members and of what was agreed, for the steward and the commands
 * that change them. */
#ifndef KV_CLUSTER_MEMBER_RECONCILE_VIEW_H
#define KV_CLUSTER_MEMBER_RECONCILE_VIEW_H

#include "node/cluster/member_intent.h"
#include "node/cluster/member_check.h"

struct member_reconcile_view {
    struct guard_configuration members;    /* the newest ones */
    struct member_check_view member_check; /* borrows from the rows */
    struct member_intent rows[MEMBER_INTENT_MAX];
    uint32_t count;
};

void member_reconcile_look(const struct core *core, struct member_reconcile_view *view);
/* The gate knows who is to come. */
void member_reconcile_introduce(struct member_reconcile_view *view,
                                const struct member_intent *row);
/* The members without, or with another address of, one of them; NULL: it is none. */
struct guard_member *member_reconcile_member(struct guard_configuration *members, uint64_t id);
void member_reconcile_remove(struct guard_configuration *members,
                             const struct guard_member *member);

#endif
