/* denials.h - what this node has refused lately, for ACL LOG and the figures. */
#ifndef KV_USERS_DENIALS_H
#define KV_USERS_DENIALS_H

#include "node/users/user.h"

#define DENIALS_MAX 128u

enum denial_reason {
    DENIAL_NONE,
    DENIAL_COMMAND,
    DENIAL_KEY,
    DENIAL_CHANNEL,
    DENIAL_AUTH,
    DENIAL_COUNT
};

/* The same again within a minute is counted with it. */
struct denial {
    enum denial_reason reason;
    const char *context; /* toplevel, multi or lua */
    struct buf object, name, client;
    uint64_t id, count, first_ms, last_ms; /* by the wall clock */
};

struct denials {
    struct denial list[DENIALS_MAX]; /* the newest first */
    uint32_t count;
    uint64_t next_id;
    uint64_t totals[DENIAL_COUNT];
};

/* The entry, which is the first now; its client is empty, and the caller's to fill. */
struct denial *denials_add(struct denials *denials, enum denial_reason reason, const char *context,
                           struct slice object, struct slice name, uint64_t wall_ms);
const char *denials_word(enum denial_reason reason);
void denials_clear(struct denials *denials);

#endif
