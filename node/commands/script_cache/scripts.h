/* scripts.h - the replicated script cache, indexed by SHA-1 and stored in reserved keys (storage/format/reserved.h).
 *
 * Scripts from SCRIPT LOAD and from EVAL are kept in two queues. A full queue evicts its least recently used script,
 * so a client that keeps generating scripts never evicts a loaded one. Q is `loaded` or `seen`:
 *
 *   Q            u64 first number, u64 last number plus one, u64 total text size
 *   Q#number     a ticket: the SHA-1 as text, u32 text size; the number is a u64
 *   Q:SHA-1      the text
 *
 * Calling a script writes nothing. The leader records the call in memory (recency.h), and a follower reports the
 * calls that it serves. To pass this on to the next leader, the leader sorts the tickets by last use when a used
 * script is in the older half of a queue that is half full. A script triggers this at most once while a quarter of
 * the queue is replaced. Sorting and eviction only permute tickets, so a release that evicts by number alone can
 * take over at any time. */
#ifndef KV_COMMANDS_SCRIPT_CACHE_SCRIPTS_H
#define KV_COMMANDS_SCRIPT_CACHE_SCRIPTS_H

#include "node/commands/script_cache/recency.h"
#include "node/engine/eval.h"
#include "raft/wire.h"
#include "storage/base/limits.h"

#define SCRIPTS_TEXT_SIZE_MAX (1u * MIB) /* Largest script or library. */
#define SCRIPTS_COUNT_MAX 1000u          /* Scripts per queue. */
#define SCRIPTS_SIZE_MAX (2u * MIB)      /* Bytes of text per queue. */
#define SCRIPTS_UNKNOWN_TEXT "NOSCRIPT No matching script. Please use EVAL."
#define SCRIPTS_FULL_TEXT                                                                          \
    "OOM the memory shared by KV.ONCE, users and scripts is full: nothing was changed, see "       \
    "once-retention"

/* A reserved key of a sharded cluster: the u64 count of SCRIPT FLUSH commands, which the other shards repeat. */
#define SCRIPTS_FLUSH_NAME "script-flushes"
#define SCRIPTS_NESTED_TEXT                                                                        \
    "ERR with several shards, scripts and functions cannot be loaded or removed inside a "         \
    "transaction"

enum scripts_queue { SCRIPTS_LOADED, SCRIPTS_SEEN, SCRIPTS_QUEUES };

/* Zero-initialized. */
struct scripts {
    struct recency recency[SCRIPTS_QUEUES];
    uint64_t sort_ms; /* Earliest time of the next ticket sort. */
};

/* Looks up the key with the script's text. Jobs do not lock it, because a text never changes. */
struct item scripts_find(struct eval *eval, const char *sha);
/* Stores the script unless @queue has it. False if the space for reserved keys is full. */
bool scripts_add(struct eval *eval, enum scripts_queue queue, const char *sha, struct slice text);
/* Records a call of the script, if it is stored. */
void scripts_use(struct core *core, const char *sha);
void scripts_flush(struct eval *eval);
/* Number of scripts in both queues, in the applied state. */
uint64_t scripts_count(const struct shard *shard);
uint64_t scripts_size(const struct shard *shard); /* Of their texts. */

/* Leader: sorts the tickets when due. */
void scripts_tick(struct core *core);
/* Handles a VITALS frame. False if the frame is not a follower's report of a call. */
bool scripts_handle_report(struct core *core, const struct wire_frame *frame);
void scripts_close(struct scripts *scripts);

#endif
