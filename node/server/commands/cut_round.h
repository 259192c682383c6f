/* cut_round.h - takes a consistent cut (node/metadata/map/cut.h) in up to four requests to the leader of each shard.
 *
 *   PROBE    a linearizable read of the term, the applied index and the owned slots
 *   HOLD     the leader stops proposing entries, and returns its last index
 *   RELEASE  sent once all leaders hold: it resumes, and returns its last index again
 *   CONFIRM  like PROBE; shows that this index is committed, and that the leader and the owned slots are the same
 *
 * If both indexes are equal on every shard, no log grew while the last HOLD was answered. Safety therefore does not
 * depend on the hold, which ends by itself. A shard that is down fails the PROBE, so it delays no writes elsewhere. */
#ifndef KV_SERVER_COMMANDS_CUT_ROUND_H
#define KV_SERVER_COMMANDS_CUT_ROUND_H

#include "node/metadata/map/cut.h"
#include "node/replication/bus/rpc.h"

#define CUT_ROUND_PROBE_COMMAND "\r\ncutprobe"
#define CUT_ROUND_HOLD_COMMAND "\r\ncuthold"
#define CUT_ROUND_HOLD_MS 100u

enum cut_round_phase {
    CUT_ROUND_IDLE,
    CUT_ROUND_PROBE,
    CUT_ROUND_HOLD,
    CUT_ROUND_RELEASE,
    CUT_ROUND_CONFIRM
};

/* A leader's reply: these fields as a bulk string. HOLD and RELEASE set only the first three. */
struct cut_round_report {
    uint64_t cluster_id, term, index;
    uint64_t slot_count; /* In all databases. */
    uint64_t ownership_hash;
};

struct cut_round_shard {
    struct rpc rpc;
    struct cut_round_report reports[CUT_ROUND_CONFIRM + 1]; /* By phase. */
};

/* All zero: idle. */
struct cut_round {
    enum cut_round_phase phase;
    struct cut cut;
    struct cut_round_shard shards[SHARDS_MAX]; /* In the order of the cut. */
};

/* Starts or continues a round. OK: round.cut is complete. ERR_MORE: call again. ERR_AGAIN: the round has failed. */
enum err cut_round_step(struct core *core, struct cut_round *round, char *message);
/* Completes round.cut from the reports of all phases. ERR_AGAIN: they do not prove a consistent cut. */
enum err cut_round_conclude(struct cut_round *round, char *message);
void cut_round_close(struct cut_round *round);

#endif
