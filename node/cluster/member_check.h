/* member_check.h - may the members be changed in this way now?
 *
 * A change of the members counts from its submit on and cannot be withdrawn: when the majority that it asks for cannot
 * answer, nothing is committed any more. The consensus library checks nothing of that. So one function decides, for
 * whoever submits a change and for whoever only asks what would happen.
 *
 * It is pure. What a leader knows comes from member_check_collect.h; what is not in a node's frames (what was agreed
 * about who shall come, and which names are taken) comes from its caller. */
#ifndef KV_CLUSTER_MEMBER_CHECK_H
#define KV_CLUSTER_MEMBER_CHECK_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/guard.h"

/* Who is to vote has been near the end of the log for so long: it lagged by less than so many entries, or only by those
 * since the look before (member_check_collect.h). While clients write nobody has everything, and the faster they do,
 * the more entries are on their way. */
#define MEMBER_CHECK_NEAR_COUNT 100u
#define MEMBER_CHECK_NEAR_MS 3000u

enum member_check_answer {
    MEMBER_CHECK_OPEN, /* submit it */
    MEMBER_CHECK_HAND_OVER, /* nothing else is in its way, but it takes our own vote: another one must lead first */
    /* Refused, nothing changes: */
    MEMBER_CHECK_NO_LEADER,    /* this node does not lead */
    MEMBER_CHECK_BUSY,         /* another change is under way, or the leader is not ready for one */
    MEMBER_CHECK_TOO_OLD,      /* a node runs a program that knows no changes of members */
    MEMBER_CHECK_FULL,         /* there are as many members as there may be */
    MEMBER_CHECK_ADDRESS_USED, /* by another member */
    MEMBER_CHECK_NAME_USED,    /* by another member, or by one that was removed */
    MEMBER_CHECK_INVALID,      /* not one step that a member may take */
    MEMBER_CHECK_QUARANTINED,  /* what a voter acknowledged may be void */
    MEMBER_CHECK_WOULD_STOP,   /* too few of the next voters could answer */
    MEMBER_CHECK_UNREACHABLE,  /* who is to vote, for one of the voters */
    MEMBER_CHECK_LAGS,         /* who is to vote has not caught up */
};

/* What is known of a member, or of the node that is to become one. */
struct member_check_node {
    uint64_t id;
    const char *name;
    const char *why;   /* the last attempt of the leader to reach it failed; empty: it did not */
    bool is_connected; /* with the leader, both ways; who is refused, or refuses us, is not */
    bool nospace;
    bool quarantined;
    uint8_t level;       /* what it understands, see raft/wire.h */
    uint64_t silent_ms;  /* since its last frame; UINT64_MAX: there was none */
    uint64_t match;      /* what it has acknowledged to this leader */
    uint64_t near_ms;    /* for how long it has been near the end of the log; 0: it is not */
    uint64_t left_ms;    /* about how long it takes to catch up; 0: not known */
    bool has_told_reach; /* whom it is connected to: */
    uint32_t reach;      /* bits, by place in member_check_view.nodes */
    bool shall_vote;     /* a learner that becomes a voter by itself */
    uint64_t replaces;   /* the id of the member whose name it takes over; 0: none */
    const char *removed; /* the day on which another node of its name was removed; NULL: none was */
};

struct member_check_view {
    uint64_t self;   /* whose view it is */
    uint64_t leader; /* 0: not known */
    bool is_ready;   /* we lead, and an entry of our term is committed and applied */
    bool is_transferring;
    bool has_regressed;   /* a voter has lost what it acknowledged to us: we cannot hear it */
    bool is_changing;     /* a change is not committed yet */
    const char *intent;   /* another one that was begun, "node3 is being replaced"; NULL: none */
    uint64_t stalled_ms;  /* how long our disk has hung; 0: it does not */
    uint8_t level;        /* of the log: all members had it */
    uint64_t last;        /* the log's last index now, */
    uint64_t last_before; /* and an election timeout ago; 0: we did not lead then */
    uint64_t election_ms;
    uint32_t count;
    struct member_check_node
        nodes[GUARD_MEMBERS_MAX + 1]; /* members in any order, and who is to come */
};

/* May @to follow on @from? @text gets a sentence for people: why not and what to do, or, if it may, what they risk;
 * nothing if there is nothing to say. */
enum member_check_answer member_check_ask(const struct member_check_view *view,
                                          const struct guard_configuration *from,
                                          const struct guard_configuration *to, struct buf *text);
/* "would_stop": for programs. */
const char *member_check_code(enum member_check_answer answer);

#endif
