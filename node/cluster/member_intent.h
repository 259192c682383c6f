/* member_intent.h - who shall be a member, and who was one.
 *
 * The configuration in the log says who the members are. What was agreed beside it stands in rows among the server's
 * own keys (storage/reserved.h), so that the next leader goes on with it: a command writes the wish, and the steward
 * (member_reconcile.h) makes the members follow it. A row fits in the index, so that no disk is read for it:
 *
 *   key    the prefix, "member:", u64 node id, name, a zero byte, peer address
 *   value   0 u8 form (1)   1 u8 state   2 u8 shall vote   3 u8 level of its program (raft/wire.h)
 *           4 u64 cluster id   12 u64 directory id   20 u64 id of the member that it replaces   28 u64 when it was
 *          removed, milliseconds since the epoch
 *
 * Rows of another cluster id came with a backup or a recovery by force, and are void. */
#ifndef KV_CLUSTER_MEMBER_INTENT_H
#define KV_CLUSTER_MEMBER_INTENT_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define MEMBER_INTENT_MAX 64u
#define MEMBER_INTENT_GONE_MAX                                                                     \
    32u /* of those; who went first is forgotten, and its name free again */

struct core;

enum member_intent_state {
    MEMBER_INTENT_NONE = 0,
    MEMBER_INTENT_EXPECTED = 1, /* asked for; its node has not come yet */
    MEMBER_INTENT_MEMBER = 2,   /* its node has come: it is to be a member, or is one */
    MEMBER_INTENT_LEAVING = 3,  /* it is to go */
    MEMBER_INTENT_GONE = 4,     /* its name is taken, and its data directory is nobody's */
};

struct member_intent {
    uint64_t id;
    char name[NAME_SIZE_MAX + 1];
    char address[ADDRESS_SIZE_MAX + 1];
    enum member_intent_state state;
    bool shall_vote; /* it becomes a voter by itself */
    uint8_t level;
    uint64_t directory_id; /* 0: not known */
    uint64_t replaces;     /* 0: nobody */
    uint64_t removed_ms;
    uint64_t
        revision; /* of the row as it is applied: tells which came later, whatever the clocks say */
};

/* All rows, as applied here, in the order of their ids. Returns how many. */
uint32_t member_intent_list(const struct core *core, struct member_intent rows[MEMBER_INTENT_MAX]);
/* False: there is none for this node. */
bool member_intent_find(const struct core *core, uint64_t id, struct member_intent *row);
void member_intent_encode(const struct core *core, const struct member_intent *row, struct buf *key,
                          struct buf *value);
/* Leader: into the entry that gathers, without a command that asked for it. */
void member_intent_put(struct core *core, const struct member_intent *row);
void member_intent_drop(struct core *core, const struct member_intent *row);

#endif
