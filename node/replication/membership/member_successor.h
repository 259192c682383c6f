/* member_successor.h - recognizes a KV.MEMBER REPLACE that repeats an earlier one. */
#ifndef KV_REPLICATION_MEMBERSHIP_MEMBER_SUCCESSOR_H
#define KV_REPLICATION_MEMBERSHIP_MEMBER_SUCCESSOR_H

#include "storage/base/bytes.h"

/* kvctl looks for these in the replies. A rejection keeps the code "alive", because an older kvctl would wait for the
 * removal of the successor after any success. */
#define MEMBER_SUCCESSOR_STARTING "has just joined and is starting"
#define MEMBER_SUCCESSOR_JOINED "was replaced already, and the new node has joined"
#define MEMBER_SUCCESSOR_LEARNER "; it stays a learner"

struct conf_change;
struct core;
struct member_reconcile_view;

/* True if @row replaces a member and is at @address, unless that is empty. */
bool member_successor_matches(const struct conf_change *row, struct slice address);
/* True if a running successor with this @name is a member, and so is the node that it replaces. */
bool member_successor_overlaps(const struct member_reconcile_view *view, const char *name);
/* True if the replacement that made @row a member is unfinished, or began within the last hour. */
bool member_successor_is_recent(const struct core *core, const struct member_reconcile_view *view,
                                const struct conf_change *row);

#endif
