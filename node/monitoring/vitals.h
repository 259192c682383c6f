/* vitals.h - what each member says of itself once a second, so that every node knows the whole cluster, with a leader
 * or without. Nothing but what people are shown depends on it.
 *
 *   VITALS   fields, each: u16 tag, u32 size, bytes. Unknown tags are skipped, and so is what a field has at its end
 *            beyond what is known here. docs/internals/peer-protocol.md has the fields. */
#ifndef KV_MONITORING_VITALS_H
#define KV_MONITORING_VITALS_H

#include <stdbool.h>
#include <stdint.h>

#include "node/monitoring/histogram.h"
#include "storage/base/bytes.h"
#include "storage/base/err.h"
#include "storage/base/limits.h"

#define VITALS_UNKNOWN UINT64_MAX /* any number below may be this */
#define VITALS_EVERY_MS 1000u
#define VITALS_SILENT_MS 5000u /* who is connected and says nothing for so long is unreachable */
#define VITALS_MEMBERS_MAX (PEERS_MAX + 1u)
#define VITALS_HEALTH_SIZE 400u

struct core;
struct peer_identity;
struct wire_frame;

enum vitals_role { VITALS_FOLLOWER, VITALS_CANDIDATE, VITALS_LEADER };

/* In the order of the frame: a new one goes to the end. Rates are those of the last second. */
struct vitals_numbers {
    uint64_t uptime_s;
    uint64_t role; /* enum vitals_role */
    uint64_t term, applied;
    uint64_t clients, keys;
    uint64_t commands_s;        /* of its own clients */
    uint64_t reads_s, writes_s; /* that it carried out, for whose clients ever */
    uint64_t errors_s;
    uint64_t sync_p99_us; /* of the last HISTOGRAM_SECONDS */
    uint64_t cpu_percent; /* of one processor */
    uint64_t disk_size, disk_free_size, disk_total_size;
    uint64_t memory_size, index_size, index_size_max;
    uint64_t is_https;      /* its listener for HTTP takes TLS */
    uint64_t history_steps; /* how far back its history goes */
};

/* What a member said last. Texts are as it sent them: any bytes but zero. */
struct vitals_told {
    struct vitals_numbers numbers;
    char version[32];
    char http[ADDRESS_SIZE_MAX + 9]; /* host:port for others to dial; empty: off */
    char health[VITALS_HEALTH_SIZE];
};

enum vitals_state {
    VITALS_UNREACHABLE,
    VITALS_UP,
    VITALS_OLD, /* in reach, but of a release that sends no vitals */
};

/* Times are monotonic. */
struct vitals_member {
    uint64_t id;
    const struct peer_identity *identity; /* name and addresses */
    bool is_self, is_voter;
    enum vitals_state state;
    uint64_t state_ms;            /* since when it is in reach, or is not */
    bool was_reached;             /* since this node started */
    uint64_t heard_ms;            /* when told came; 0: never, and its numbers are unknown */
    uint64_t lag_entries, lag_ms; /* as the leader said last; unknown without one */
    uint64_t round_trip_us;       /* from this node */
    struct vitals_told told;
    struct histogram_window requests; /* how long those of its clients took */
};

/* These make and end core->vitals, core->history and core->events. */
void vitals_open(struct core *core);
void vitals_close(struct core *core);
/* Every 50 ms, also while there is no store. */
void vitals_tick(struct core *core);
/* This node has begun to stop, and may be gone before its next tick: the others hear of it now. */
void vitals_part(struct core *core);
/* VITALS or HISTORY. ERR_CORRUPT: close the link. */
enum err vitals_receive(struct core *core, const struct wire_frame *frame);

/* All members, this node too, by name. Returns how many. They are borrowed until the turn goes on. */
uint32_t vitals_members(struct core *core, const struct vitals_member *list[VITALS_MEMBERS_MAX]);
/* Who leads as far as this node knows, and can be reached; NULL: nobody. */
const struct vitals_member *vitals_leader(struct core *core);

/* Of the members that are up. */
struct vitals_total {
    uint64_t commands_s, reads_s, writes_s, errors_s, clients; /* sums */
    uint64_t keys;                   /* of the one that has applied most */
    uint64_t disk_size, memory_size; /* of the one that has most */
    struct histogram requests;
};
struct vitals_total vitals_total(const struct core *core);

/* "ok", or the reason why not. */
void vitals_health(struct core *core, char health[VITALS_HEALTH_SIZE]);

#endif
