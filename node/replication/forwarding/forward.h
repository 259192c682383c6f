/* forward.h - commands travel to the leader and replies back. The leader's side is in proxy.h.
 *
 *   FORWARD        u64 session  u32 epoch  u64 number of the first request  u32 count  u8 protocol  requests (RESP)
 *   FORWARD_REPLY  u64 session  u32 epoch  u64 number of the first reply    u32 count  {u8 status  u32 size  reply}...
 *   FORWARD_CLOSE  u64 session
 *   FORWARD_CREDIT u64 session  u32 epoch  u64 bytes of this epoch's replies that the client has taken
 *   FORWARD_CANCEL u64 session  u32 epoch  u8 enum departure_kind (node/server/abandon.h)
 *
 * The origin numbers a session's requests from 0 within an epoch; the leader answers in order. Status 1 says that the
 * request was not executed, and so were none behind it of that epoch: the origin begins a new epoch and sends them
 * again, in order, to whoever leads then. Answers to an old epoch are ignored. node/session/pending.h says what
 * happens when a connection breaks. */
#ifndef KV_REPLICATION_FORWARDING_FORWARD_H
#define KV_REPLICATION_FORWARDING_FORWARD_H

#include "node/session/session.h"
#include "raft/peer.h"
#include "storage/base/list.h"

struct command;
struct core;
struct fragment_piece;
struct wire_frame;

/* Requests or replies in one frame, but for a single bigger one. */
#define FORWARD_FRAME_SIZE_MAX (256u * KIB)

/* The upper half of the byte of the protocol is the session's database. Neither changes while requests are away. */
#define FORWARD_DATABASE_SHIFT 4u
/* The share of a peer's send queue that forwarded commands and replies may use. The rest is reserved for Raft and
 * control messages, because a full queue closes the connection (forward.c). */
#define CORE_FORWARD_SHARE_SIZE (16u * MIB)
/* A large reply is charged only this much, since smaller ones overtake it. Its memory is limited separately. */
#define CORE_REPLY_SHARE_SIZE (1u * MIB)
#define CORE_REPLIES_SIZE_MAX (2u * FORWARD_REPLY_SIZE_MAX)

struct forwarding {
    struct list sessions; /* Have unanswered requests, by session.waiting. */
    uint64_t heard_ms;    /* The last reply of a leader to a forwarded command. */
    uint64_t entry_ms;    /* When the latest large entry began to arrive. */
    uint64_t grace_ms;    /* No forwarded command times out before this. */
    uint64_t losses;      /* Peer connections lost. */
};

static inline bool forward_knows_database(const struct peer *leader, const struct session *session)
{
    return session->database == 0 || leader->level >= WIRE_LEVEL_TYPES;
}

/* From WIRE_LEVEL_LARGE on, an origin with tracking clients sets FORWARD_WANTS_INDEX in the byte of the protocol. The
 * leader may then set FORWARD_HAS_INDEX in the count of a FORWARD_REPLY, and put a u64 after the count: a committed
 * log index that covers the writes of those replies. */
#define FORWARD_WANTS_INDEX 8u
#define FORWARD_HAS_INDEX 0x80000000u

/* From WIRE_LEVEL_LARGE on, the origin sets FORWARD_HAS_TERM in the byte of the protocol, and puts its u64 Raft term
 * before the requests. That counts as its response to a quorum check for them (replica_read_has_quorum()). */
#define FORWARD_HAS_TERM 4u

/* From WIRE_LEVEL_FINALIZE on, the origin may set FORWARD_HAS_AGE in the count, and put a u32 before the requests: the
 * milliseconds of its timeout that the first one has used (node/engine/jobs/task_timer.h). */
#define FORWARD_HAS_AGE 0x80000000u

/* If the shard does not own the request's slot, the reply of FORWARD_MOVED is one byte, the probable owner. The origin
 * then dispatches the request again. */
enum forward_status { FORWARD_DONE = 0, FORWARD_MOVED = 1 };

/* What a client hears when there was nobody to send its command to for as long as `park`. */
#define FORWARD_NO_LEADER_TEXT                                                                     \
    "CLUSTERDOWN no leader is known: the command was not executed, try again later"

/* How a deposed leader's replies begin for a write that it proposed, and for a command before such a write. */
#define FORWARD_DEPOSED_PREFIX "-UNCERTAIN leadership was lost"
#define FORWARD_DROPPED_PREFIX "-CLUSTERDOWN leadership was lost"
bool forward_reply_begins(struct slice reply, const char *prefix);

/* Sends @request of @session, which is @command and may change something or not, to the leader @node (queued until
 * forward_flush). False: not now. */
bool forward_send(struct core *core, struct session *session, uint64_t node, struct slice request,
                  const struct command *command, bool is_write);
/* The same without a bound, for one that is nothing special until its sender says so. Valid until the next one. */
struct pending_request *forward_add(struct core *core, struct session *session, uint64_t node,
                                    struct slice request);
/* Queues the error @answer behind the forwarded requests. */
void forward_refuse(struct session *session, enum session_answer answer);
/* The last request is a SELECT of @database, in which the next commands of @session run. */
void forward_note_select(struct session *session, uint8_t database);
/* Sends what was queued, and what is due to be sent again. */
void forward_flush(struct core *core);
/* The user of @session has changed while requests are outstanding: the leader is sent its login again. */
void forward_update_login(struct core *core, struct session *session);
/* After bytes left to @session's client: lets the leader go on when it waits for that. */
void forward_credit(struct core *core, struct session *session);
/* A FORWARD_REPLY. ERR_CORRUPT: nonsense, close the link. */
enum err forward_receive(struct core *core, const struct wire_frame *frame);
/* A connection to or from @node broke: resolves what was outstanding there. */
void forward_lost(struct core *core, uint64_t node);
/* Gives the piece of a big request that peer_pump() asks for. */
void forward_give(struct core *core, struct peer *peer, const struct fragment_piece *piece);
/* Looks at forwards whose node does not lead any more. */
void forward_tick(struct core *core);
/* Call for each fragment of a log entry: forwarded writes cannot commit before that entry has been replicated. */
void forward_extend_timeout(struct core *core, const struct wire_frame *fragment);
/* Returns true if no leader has the requests of @session. Otherwise asks it to return those that only wait. */
bool forward_withdraw(struct core *core, struct session *session, enum departure_kind kind);
/* Drops all requests, and ignores the replies that are under way. */
void forward_drop_all(struct core *core, struct session *session);
/* The client went away. */
void forward_forget(struct core *core, struct session *session);
/* Bytes of unanswered forwarded commands, of the connections that have much input and are not blocked. */
uint64_t forward_large_size(const struct core *core);

#endif
