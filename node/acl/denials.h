/* denials.h - this node's recent ACL denials, for ACL LOG and the metrics. */
#ifndef KV_ACL_DENIALS_H
#define KV_ACL_DENIALS_H

#include "node/session/user.h"

#define DENIALS_MAX 128u

enum denial_reason {
    DENIAL_NONE,
    DENIAL_COMMAND,
    DENIAL_KEY,
    DENIAL_CHANNEL,
    DENIAL_AUTH,
    DENIAL_DATABASE,
    DENIAL_COUNT
};

/* Identical denials within a minute share one entry. */
struct denial {
    enum denial_reason reason;
    const char *context; /* toplevel, multi or lua */
    struct buf object, name, client;
    uint64_t id, count, first_ms, last_ms; /* Times are wall clock times. */
};

struct denials {
    struct denial list[DENIALS_MAX]; /* newest first */
    uint32_t count;
    uint64_t next_id;
    uint64_t totals[DENIAL_COUNT];
};

/* Returns the entry, which is now the first. The caller fills in its empty `client` field. */
struct denial *denials_add(struct denials *denials, enum denial_reason reason, const char *context,
                           struct slice object, struct slice name, uint64_t wall_ms);
/* u8 reason, then the context, object, name and client, each with its u32 size. Malformed bytes add nothing. */
void denials_encode(const struct denial *denial, struct buf *out);
void denials_add_encoded(struct denials *denials, struct slice bytes, uint64_t wall_ms);
const char *denials_reason_name(enum denial_reason reason);
void denials_clear(struct denials *denials);

#endif
