/* poison.h - keeps a request that has crashed one replica from crashing the others.
 *
 * A replica that crashes sends the request's fingerprint to its peers. They reject equal requests, whoever resends
 * them, until that replica has been back for POISON_MS. A process that is killed or loops forever cannot report, so the
 * host also announces a request as a *suspect* as soon as it occupies the event loop for long. Any later frame of the
 * same process clears a suspect, and a new process confirms it. Once a replica is gone, its entry
 * spreads to all shards.
 *
 * The body of POISON is empty, or one entry:
 *
 *   0 u64 hash   8 u64 size   16 u64 node; all ones: the sender   24 u32 milliseconds left   28 u32 1: a suspect
 *   32 the command's name, padded with at least one zero */
#ifndef KV_REPLICATION_FORWARDING_POISON_H
#define KV_REPLICATION_FORWARDING_POISON_H

#include "node/replication/forwarding/fingerprint.h"
#include "storage/base/err.h"

#define POISON_MS 300000u
#define POISON_MAX 32u
#define POISON_ENTRY_SIZE 64u
#define POISON_TEXT                                                                                \
    "CRASHED an identical request has crashed or hung a node, so this one is blocked: see kvctl "  \
    "doctor"

struct peer;
struct wire_frame;

struct poison_entry {
    struct fingerprint fingerprint;
    uint64_t node; /* The replica that has crashed; 0: unknown. */
    uint64_t until_ms;
    uint64_t spread_until_ms; /* until_ms when this core last passed the entry on. */
    bool is_logged;

    bool is_suspect;
    /* The state of that replica when it announced the suspect. */
    bool was_leader;
    uint64_t received_ms, received_count, process;
};

struct poison {
    struct poison_entry list[POISON_MAX]; /* Oldest first. */
    uint32_t count;
};

/* Encodes this replica's own entry, for its peers and its exit record. Async-signal-safe. */
void poison_encode(const struct fingerprint *fingerprint, bool is_suspect,
                   uint8_t bytes[POISON_ENTRY_SIZE]);
/* Clears this replica's suspect, because the request has ended. */
void poison_retract(struct core *core);

/* Blocks the requests that have recently crashed this node. */
void poison_start(struct core *core, uint64_t now_ms, uint64_t wall_ms);
/* Sends the confirmed entries on a new connection, because @peer may have restarted. */
void poison_share(struct core *core, struct peer *peer);
/* ERR_CORRUPT: the frame is malformed. */
enum err poison_receive(struct core *core, const struct wire_frame *frame);
/* Handles BUS_POISON, whose body is an entry, or empty for poison_clear(). */
void poison_receive_local(struct core *core, struct slice body);

/* The next two are needed only while FILTER_POISON is set. */
void poison_tick(struct core *core);
bool poison_blocks(struct core *core, const struct command *command, const struct slice *args,
                   uint32_t count);

bool poison_is_active(struct core *core, const struct poison_entry *entry);
/* Ends the blocks in all cores of this node. */
void poison_clear(struct core *core);
void poison_check(const struct core *core);

#endif
