/* relay.h - blocking pops (node/engine/blocking.h) for clients of a follower.
 *
 * A blocking pop is a write that is in flight nearly all the time. With ordinary forwarding it would end in
 * UNCERTAIN on every leader failure. Instead the command stays at the head of its session on the origin node, and is
 * that session's only request at the leader:
 *
 *   "\r\nRELAY" order command...   order: ticket, u64 the only term in which the command may execute, u64 ms waited
 *   "\r\nRECALL"                   cancels the blocked command before it; returns an index that covers all
 *                                  earlier requests
 *
 * When the command modifies data, the leader adds a receipt (the ticket and the reply) to the same log entry. The
 * origin looks for its receipts in the entries that it applies. If the response is lost, the origin keeps applying
 * until no receipt can follow: up to an entry of a later term, or up to the index returned by a RECALL, whose new
 * epoch has ended the previous proxy. The client then gets the reply from the receipt. Without a receipt the command
 * had no effect, and the origin retries it.
 *
 * Marks (struct blocking_marks) must also survive a leader change. A command that creates marks therefore does not
 * block on the leader, which returns the marks as a verbatim string. The origin retries at once and appends the
 * marks to each order.
 *
 * A worker (workers.h) cannot be told UNCERTAIN, so its other writes are relayed too, unless they are pipelined.
 *
 * The leader needs no receipts for its own workers. It retains the request, and if it is deposed before the reply is
 * released, it puts the request back at the head of the session. If the entry that it proposed is committed, the
 * client gets the original reply. Otherwise the command is retried. */
#ifndef KV_REPLICATION_FORWARDING_RELAY_H
#define KV_REPLICATION_FORWARDING_RELAY_H

#include "node/engine/blocking.h"
#include "node/replication/forwarding/workers.h"

#define RELAY_WRAP_COUNT 2u                 /* arguments that precede the wrapped command */
#define RELAY_RETAINED_SIZE_MAX (64u * KIB) /* a longer request is not retained */
#define RELAY_REPLY_SIZE_MAX 16384u         /* a longer reply is omitted from its receipt */

struct relay {
    struct list asked;   /* struct blocked for which a receipt may arrive */
    struct list resting; /* sessions removed from core.forwarding while they only wait */
    uint64_t seen_index; /* last index searched for receipts */
    uint64_t gap_count; /* number of times that applied entries could not be read for that search */
    struct workers workers;
};

void relay_init(struct relay *relay);
/* Call on any node before a head command with a struct blocked is evaluated again. With
 * BLOCKING_DONE, the command may have left a successor in core.successor. */
enum blocking_step relay_resume(struct blocked *blocked);

/* ---- the origin ------------------------------------------------------------------------------------------- */

/* Appends a RELAY request. The router sends one to an upstream session, which uses only waited_ms of @order. */
void relay_put_request(const struct blocking_order *order, struct slice marks,
                       const struct slice *args, uint32_t count, struct buf *out);
/* Sends the head command of @session to the leader @node. The session must have no other request outstanding. Set
 * is_ordinary and is_exec of its struct blocked first. */
void relay_forward(struct core *core, struct session *session, uint64_t node,
                   const struct slice *args, uint32_t count);
/* Searches applied entries for receipts. Call before sessions run. */
void relay_turn(struct core *core);
/* Call when this node is stopping: recalls the commands of its clients, so that leaders pop nothing more for them. */
void relay_recall_all(struct core *core);

/* ---- the leader ------------------------------------------------------------------------------------------- */

/* True if the request is a RELAY. The caller executes the command that follows the first RELAY_WRAP_COUNT arguments. */
bool relay_unwrap(struct core *core, struct session *session, const struct slice *args,
                  uint32_t count);
bool relay_is_recall(const struct session *session, struct slice name);
enum blocking_step relay_answer_recall(struct core *core, struct session *proxy);
/* Call when the command was just evaluated and would block. True if it was answered with its marks instead. */
bool relay_answer_marks(const struct blocked *blocked);
/* Adds the receipt of the command that was just evaluated. Its reply starts at offset @begin of the output. */
void relay_add_receipt(const struct blocked *blocked, uint64_t begin);
/* Retains the @request of a local worker, which was just evaluated. Its reply starts at offset @begin. */
void relay_retain(struct core *core, struct session *session, const struct command *command,
                  struct slice request, uint64_t begin);
/* Call when leadership is lost, before session_fail_waits(). A worker's replies that would become errors are dropped:
 * it waits for the outcome of a retained request, or else is disconnected. */
void relay_deposed(struct core *core, struct session *session, uint64_t retired_batch,
                   uint64_t confirmed_read);

#endif
