/* poison.h - keeps a request that has crashed one replica from crashing the others.
 *
 * A replica that crashes sends the request's fingerprint to its peers. They reject equal requests, whoever resends
 * them, until that replica has been back for POISON_MS. The entry spreads to all shards.
 *
 * A process that is killed or hangs cannot report, so the host also announces a request as a *suspect* as soon as it
 * occupies the event loop for long. Any later frame of the same process clears a suspect. The peers cannot tell the OOM
 * killer from an operator or a power loss, so they block a suspect only while its replica is missing and the loss of
 * another could cost a quorum. They extend that block to other shards with short *leases*. A suspect is confirmed once
 * two processes have ended in it.
 *
 * The body of POISON is empty, or one entry:
 *
 *   0 u64 hash   8 u64 size   16 u64 node; all ones: the sender   24 u32 milliseconds left   28 u32 poison_kind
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

enum poison_kind { POISON_CONFIRMED, POISON_SUSPECT, POISON_LEASE };

struct poison_entry {
    enum poison_kind kind;
    struct fingerprint fingerprint;
    uint64_t node; /* The replica that has crashed; 0: unknown. */
    uint64_t until_ms;
    uint64_t spread_until_ms; /* until_ms when this core last passed the entry on. */
    bool is_logged;

    /* The rest is for a suspect. */
    bool is_repeated; /* An earlier process has ended in it. That entry may expire first. */
    bool has_ended;   /* Its process has been replaced or removed. */
    uint64_t missing_until_ms; /* Until then, its replica does not count toward the quorum. */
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
/* Ends the blocks in all cores of this node, and keeps a restart from restoring them. */
void poison_clear(struct core *core);
void poison_check(const struct core *core);

#endif
