#include "node/pubsub/pubsub_order.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/pubsub/pubsub_inner.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "storage/base/mem.h"

/* The scripts whose replies wait for a barrier. */
struct barrier_batch {
    uint64_t shards;
    uint32_t counts[SHARDS_MAX]; /* outbox.taken_count of each. */
    bool has_subscribers;        /* Otherwise no peer need confirm the messages. */
};

enum barrier_stage {
    BARRIER_NONE,
    BARRIER_MESSAGES, /* The peers are to confirm the messages. */
    BARRIER_FENCES,   /* Those that have done so are to confirm the fences for the others. */
};

/* A position in the stream of messages to one peer. */
struct position {
    uint64_t stream, cost;
    bool is_skipped; /* The barrier's sequence number was sent ahead of some of the messages. */
};

struct pubsub_order {
    struct barrier_batch requested, awaited; /* One barrier runs at a time. */
    enum barrier_stage stage;
    uint32_t number; /* Of the last barrier that has begun, counting those with subscribers. */
    /* The barrier for the messages of scripts whose replies were not held, as in session.barrier. It matters once
     * this node no longer leads. */
    uint32_t unheld_barrier;
    struct position positions[PEERS_MAX]; /* After what the current stage must confirm. */
    uint64_t sequence;                    /* 0: some of that is not sent yet. */
};

static struct pubsub_order *order_of(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    if (pubsub->order == NULL) pubsub->order = mem_zero(sizeof *pubsub->order);
    return pubsub->order;
}

static uint32_t next_number(const struct pubsub_order *order)
{
    return order->number == UINT32_MAX ? 1 : order->number + 1;
}

/* ---- who needs a barrier ---------------------------------------------------------------------- */

static bool may_have_remote_subscribers(const struct pubsub *pubsub,
                                        const struct pubsub_message *message)
{
    if (pubsub->channels.count == 0) return false;
    const struct channel *channel = pubsub_find(pubsub, message->channel, message->kind);
    /* A silent peer's subscribers are not counted, but they get the message if it recovers. */
    for (uint32_t place = 0; channel != NULL && place < PEERS_MAX; place++) {
        if (channel->remote[place] > 0) return true;
    }
    return message->kind == PUBSUB_CHANNEL &&
           spans_first(&pubsub->patterns, message->channel) != NULL;
}

void pubsub_order_note_plain(struct core *core, struct session *session,
                             const struct pubsub_message *message)
{
    if (may_have_remote_subscribers(pubsub_of(core), message))
        session->barrier = next_number(order_of(core));
}

void pubsub_order_note_scripted(struct core *core, const struct pubsub_message *message,
                                bool is_held)
{
    if (!may_have_remote_subscribers(pubsub_of(core), message)) return;
    struct pubsub_order *order = order_of(core);
    if (is_held) {
        order->requested.has_subscribers = true;
    } else {
        order->unheld_barrier = next_number(order);
    }
}

void pubsub_order_request(struct core *core, uint8_t shard, uint32_t count)
{
    struct barrier_batch *requested = &order_of(core)->requested;
    requested->shards |= 1ull << shard;
    requested->counts[shard] = count;
    pubsub_of(core)->is_due = true;
}

/* Returns true, and sets *@number to 0, if that barrier has ended. Otherwise makes sure that it begins. */
static bool has_ended(struct core *core, struct pubsub_order *order, uint32_t *number)
{
    if (*number == next_number(order)) {
        if (!order->requested.has_subscribers) core->more = true;
        order->requested.has_subscribers = pubsub_of(core)->is_due = true;
        return false;
    }
    if (*number != 0 && *number == order->number && order->stage != BARRIER_NONE) return false;
    *number = 0;
    return true;
}

bool pubsub_order_must_wait(struct core *core, struct session *session)
{
    struct pubsub_order *order = pubsub_of(core)->order;
    return order != NULL && !(has_ended(core, order, &session->barrier) &&
                              has_ended(core, order, &order->unheld_barrier));
}

/* ---- the barrier ------------------------------------------------------------------------------ */

static void begin_stage(struct core *core, struct pubsub_order *order, enum barrier_stage stage)
{
    order->stage = stage;
    order->sequence = 0;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        const struct pubsub_sender *sender = &pubsub_of(core)->senders[place];
        order->positions[place] = (struct position){.stream = sender->stream,
                                                    .cost = sender->queued_cost};
    }
}

static bool is_unsent(const struct pubsub_sender *sender, struct position position)
{
    return sender->stream == position.stream &&
           sender->queued_cost - sender->backlog_size < position.cost;
}

/* A peer acknowledges a sequence number after the messages that were sent before it, but not those in the backlog. */
static bool is_confirmed(struct core *core, struct pubsub_order *order)
{
    struct pubsub *pubsub = pubsub_of(core);
    if (order->sequence != 0) return pubsub->confirmed_sequence >= order->sequence;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        const struct pubsub_sender *sender = &pubsub->senders[place];
        struct position *position = &order->positions[place];
        position->is_skipped = is_unsent(sender, *position);
        if (position->is_skipped && !sender->is_stalled) return false;
    }
    order->sequence = pubsub_sync_next_sequence(pubsub);
    core->more = true;
    return false;
}

/* Returns true if there was a stalled peer that may lack some of the messages. */
static bool send_fences(struct core *core, const struct pubsub_order *order)
{
    bool has_sent = false;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        const struct pubsub_sender *sender = &pubsub_of(core)->senders[place];
        const struct position position = order->positions[place];
        if (sender->stream != position.stream || sender->acked_cost >= position.cost) continue;
        if (sender->acked_sequence >= order->sequence && !position.is_skipped) continue;
        pubsub_fence_send(core, place, position.cost);
        has_sent = true;
    }
    return has_sent;
}

static void release(struct core *core, struct barrier_batch *batch)
{
    for (; batch->shards != 0; batch->shards &= batch->shards - 1) {
        const uint8_t shard = (uint8_t)__builtin_ctzll(batch->shards);
        if (shard == 0) {
            pubsub_release_scripts(core, batch->counts[0]);
        } else {
            pubsub_shards_confirm(core, shard, batch->counts[shard]);
        }
    }
}

bool pubsub_order_serve(struct core *core)
{
    struct pubsub_order *order = pubsub_of(core)->order;
    if (order == NULL) return false;
    while (order->stage != BARRIER_NONE || order->requested.shards != 0 ||
           order->requested.has_subscribers) {
        if (order->stage == BARRIER_NONE) {
            order->awaited = order->requested;
            order->requested = (struct barrier_batch){0};
            if (order->awaited.has_subscribers) {
                order->number = next_number(order);
                begin_stage(core, order, BARRIER_MESSAGES);
            }
        } else if (!is_confirmed(core, order)) {
            return true;
        } else if (order->stage == BARRIER_MESSAGES && send_fences(core, order)) {
            begin_stage(core, order, BARRIER_FENCES);
        } else {
            order->stage = BARRIER_NONE;
            core->more = true; /* For the connections in pubsub_order_must_wait(). */
        }
        if (order->stage == BARRIER_NONE) release(core, &order->awaited);
    }
    return false;
}
