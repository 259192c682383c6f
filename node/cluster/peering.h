/* peering.h - who this node and the others are to each other: what a HELLO and a WELCOME say (raft/handshake.h), what
 * of that is noted on the disk, and who is connected. */
#ifndef KV_CLUSTER_PEERING_H
#define KV_CLUSTER_PEERING_H

#include <stdbool.h>
#include <stdint.h>
#include <string.h>

#include "storage/base/err.h"

struct core;
struct peer;

/* Saves the identity, on a full disk with the log's reserve. Errors of the disk. */
enum err peering_save(struct core *core);
/* Goes on under a new incarnation, as after a restart: no frame of before is taken any more. Errors of the disk. */
enum err peering_reincarnate(struct core *core);
/* Breaks our connections to the others, so that they hear who we are again. */
void peering_greet_again(struct core *core);
/* Lets the next frames say which start this is. */
void peering_announce_start(struct core *core);
/* Before each handshake: what we have promised, and the level that the other one needs. */
void peering_prepare_greeting(struct core *core);

/* A number that changes when what we know of the others' directories does. */
uint64_t peering_known(const struct core *core);
/* What the others say of themselves is remembered on the disk, before they get an answer, so that a directory which
 * was wiped, restored or cloned is refused after our own restart too. @before: peering_known() of then. */
enum err peering_remember(struct core *core, uint64_t before);
/* A peer knows this start: the next one will be another. */
enum err peering_accepted(struct core *core);
/* A peer said that this directory is an older copy. That stays true when those who remember are gone. */
void peering_outdated(struct core *core);

/* Its connection to us is open. */
bool peering_linked(const struct core *core, uint64_t node_id);
/* Ours to it broke. */
void peering_lost(struct core *core, uint64_t node_id);
/* Whether the text of a refusal (raft/handshake.c) only says that two nodes disagree about the cluster or its members.
 * Either of them may be the wrong one. Other reasons are about the refused node's own data or version. */
static inline bool peering_is_disagreement(const char *refusal)
{
    return strstr(refusal, "cluster-token") != NULL || strstr(refusal, "node id") != NULL ||
           strstr(refusal, "for another node") != NULL ||
           strstr(refusal, "no member that we know") != NULL;
}
/* Whether @peer refuses this node through this node's fault. A disagreement with a minority is that minority's. */
bool peering_is_refused_by(const struct core *core, const struct peer *peer);
/* Who refuses this node in that sense, or did so, and why, for people; empty: nobody. Returns how many do. */
uint32_t peering_refusal(const struct core *core, char *text, uint64_t size);

#endif
