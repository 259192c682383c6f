/* stages.h - how long requests take from their arrival to their reply, and where that time goes.
 *
 * Clocks asked for each request would be felt, so some are followed: every so many reads from a socket the last
 * command that came with it, and every so many entries of the log. While little happens all are; else about
 * STAGES_RATE a second, and each stands for those that were passed over. Each has the same chance, however long the
 * ones before it take. Commands that wait because their client wants that (BLPOP, KV.LOCK, WAIT) are left out. */
#ifndef KV_MONITORING_STAGES_H
#define KV_MONITORING_STAGES_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/latency.h"
#include "storage/store.h"

#define STAGES_RATE 50u
#define STAGES_FOLLOWED_MAX 32u /* at a time, of each kind */

struct core;
struct session;

enum stages_stage {
    STAGE_QUEUE,     /* a request has come and waits for its turn, or for a leader */
    STAGE_EVALUATE,  /* it is carried out, with those that its client sent along */
    STAGE_LOG_WRITE, /* a group of entries is written; the store times all, */
    STAGE_SYNC,      /* and so are their syncs */
    STAGE_REPLICATE, /* an entry is proposed, until enough other voters have it on their disks */
    STAGE_COMMIT,    /* an entry is proposed, until it is committed and on this disk */
    STAGE_APPLY,     /* what is committed goes into the keydir */
    STAGE_REPLY,     /* a reply may leave, until the socket has taken it */
    STAGE_COUNT,
};

enum stages_kind { STAGES_READ, STAGES_WRITE, STAGES_KINDS };

/* Picks one of so many, at random so that it keeps step with no pattern of a client. */
struct stages_picker {
    uint32_t left;     /* until the next one */
    uint32_t interval; /* on average */
    uint32_t picked;   /* in this second, */
    uint64_t seen;     /* which stand for so many */
};

enum stages_phase { STAGES_QUEUED, STAGES_FORWARDED, STAGES_HELD, STAGES_RELEASED };

struct stages_request {
    uint64_t session_id;
    uint32_t weight; /* how many it stands for */
    enum stages_phase phase;
    enum stages_kind kind;
    uint64_t arrived_ns;
    uint64_t phase_ns; /* QUEUED: when its first slice began, 0: none did. RELEASED: since when. */
    bool is_proxy;     /* Only its evaluation is timed: the rest is known where its client is. */
    /* QUEUED: bytes of input that came behind it. FORWARDED: its number among the commands of the session. Then: where
     * its reply ends in the output. */
    uint64_t mark;
};

struct stages_entry {
    uint64_t index, proposed_ns;
    uint32_t weight;
    bool is_replicated;
};

struct stages {
    struct latency of[STAGE_COUNT];
    struct latency requests[STAGES_KINDS]; /* of this node's own clients, as a whole */
    struct stages_picker reads, entries;
    bool times_apply;     /* the next time that entries are applied */
    uint64_t batch_count; /* of the shard, at the last look, */
    uint64_t last_index;  /* and of its log, at the last tick */
    struct stages_request followed[STAGES_FOLLOWED_MAX];
    struct stages_entry followed_entries[STAGES_FOLLOWED_MAX];
    uint32_t followed_count, entry_count;
    uint64_t term;      /* of followed_entries */
    uint64_t second_ms; /* when this second ends */
    uint64_t random;
};

void stages_init(struct stages *stages, uint64_t seed);
/* CONFIG RESETSTAT. */
void stages_reset(struct stages *stages);
/* Now and then. */
void stages_tick(struct core *core);
/* The clock that measures; without one of the host's, the time of the turn. */
uint64_t stages_now(const struct core *core);

/* ---- requests ---------------------------------------------------------------------------------------------- */

/* @size bytes have come: when reads.left has been counted down to 0, and always while the session is_followed. */
void stages_arrived(struct core *core, struct session *session, uint64_t size);
/* Such a session had its turn, or a proxy for which reads.left has been counted down to 0. */
void stages_served(struct core *core, struct session *session, uint64_t begun_ns, bool has_run);
/* Before replies are given to the sockets, and after it, while followed_count is not 0. */
void stages_look(struct core *core);

/* ---- entries ----------------------------------------------------------------------------------------------- */

/* The shard's batch_count has changed. */
void stages_proposed(struct core *core);

/* True: the next two are to be called around the turn of the replica. */
static inline bool stages_watch_log(const struct stages *stages, const struct store *store)
{
    return stages->entry_count > 0 ||
           (stages->times_apply && store_applied_index(store) < store_last_index(store));
}
struct stages_before {
    uint64_t ns; /* 0: nothing can be applied */
    uint64_t applied;
};
struct stages_before stages_before_log(struct core *core);
void stages_after_log(struct core *core, const struct stages_before *before);

/* ---- insight ----------------------------------------------------------------------------------------------- */

const char *stages_name(enum stages_stage stage);
const struct latency *stages_of(const struct core *core, enum stages_stage stage);

#endif
