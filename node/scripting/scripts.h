/* scripts.h - the scripts that the cluster knows by their SHA-1, in keys of the server's own (storage/reserved.h).
 *
 * Those of SCRIPT LOAD and those that EVAL has seen are two queues. A full one evicts its least recently used script.
 * So a program that makes ever new scripts pushes out none that was loaded. With Q for `loaded` or `seen`:
 *
 *   Q            u64 number of the first, u64 behind the last, u64 bytes of their texts
 *   Q#number     the SHA-1 as text, u32 bytes of the text; the number is a u64
 *   Q:SHA-1      the text
 *
 * A call writes nothing. The leader notes it in memory (recency.h), and a follower that serves one reports it. So that
 * the next leader knows, too, the leader sorts the tickets (Q#number) by use when a used one is in the older half of a
 * queue that is half full. A script causes that at most once while a quarter of the queue is replaced. Both this and
 * eviction only permute tickets, so a release that evicts by number alone can take over at any time. */
#ifndef KV_SCRIPTING_SCRIPTS_H
#define KV_SCRIPTING_SCRIPTS_H

#include "node/scripting/recency.h"
#include "node/shard/eval.h"
#include "raft/wire.h"
#include "storage/base/limits.h"

#define SCRIPTS_TEXT_SIZE_MAX (1u * MIB) /* of a script or a library */
#define SCRIPTS_COUNT_MAX 1000u          /* of one queue, */
#define SCRIPTS_SIZE_MAX (2u * MIB)      /* and their texts */
#define SCRIPTS_UNKNOWN_TEXT "NOSCRIPT No matching script. Please use EVAL."
#define SCRIPTS_FULL_TEXT                                                                          \
    "OOM too much is remembered for KV.ONCE, users and scripts together: nothing was changed, "    \
    "see "                                                                                         \
    "once-retention"

enum scripts_queue { SCRIPTS_LOADED, SCRIPTS_SEEN, SCRIPTS_QUEUES };

/* All zero to begin with. */
struct scripts {
    struct recency recency[SCRIPTS_QUEUES];
    uint64_t sort_ms; /* Tickets are not sorted again before. */
};

/* The key of its text, which is not held by a job: a text never changes. */
struct item scripts_find(struct eval *eval, const char *sha);
/* Keeps it, unless @queue has it. False: there is no room among the server's own keys. */
bool scripts_add(struct eval *eval, enum scripts_queue queue, const char *sha, struct slice text);
/* Notes a call of it, if it is kept. */
void scripts_use(struct core *core, const char *sha);
void scripts_flush(struct eval *eval);
/* In both queues, as they are applied. */
uint64_t scripts_count(const struct shard *shard);

/* Leader: sorts tickets, if that is due. */
void scripts_tick(struct core *core);
/* Takes a VITALS frame. False: it is not a follower's report of a call. */
bool scripts_take_report(struct core *core, const struct wire_frame *frame);
void scripts_close(struct scripts *scripts);

#endif
