/* pubsub_fence.c - sends, relays and obeys the fences of pubsub_order.h. */
#include "node/pubsub/pubsub_inner.h"

#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define FENCE_SIZE 32u
#define SLICE_COUNT 1024u /* Held messages that one peer's stream releases per iteration. */

struct fence {
    uint64_t target, source, stream, cost;
};

/* A received message or fence that waits behind a fence. Its bytes are stored behind the struct. */
struct held {
    struct held *next;
    struct pubsub_message message;
};

static struct fence fence_of(const struct pubsub_message *message)
{
    const uint8_t *bytes = message->channel.data;
    CHECK(pubsub_fence_is_valid(message));
    return (struct fence){.target = get_u64(bytes),
                          .source = get_u64(bytes + 8),
                          .stream = get_u64(bytes + 16),
                          .cost = get_u64(bytes + 24)};
}

bool pubsub_fence_is_valid(const struct pubsub_message *message)
{
    return message->channel.size == FENCE_SIZE && message->text.size == 0;
}

static void send_to(struct core *core, const struct peer *peer, const struct pubsub_message *fence)
{
    if (peer != NULL && peer->level >= WIRE_LEVEL_FINALIZE &&
        core->peers->self_level >= WIRE_LEVEL_FINALIZE)
        pubsub_send_to(core, (uint32_t)(peer - core->peers->list), fence);
}

void pubsub_fence_send(struct core *core, uint32_t stalled_place, uint64_t cost)
{
    const struct pubsub_sender *stalled = &pubsub_of(core)->senders[stalled_place];
    uint8_t bytes[FENCE_SIZE];
    put_u64(bytes, stalled->node_id);
    put_u64(bytes + 8, core->peers->self.node_id);
    put_u64(bytes + 16, stalled->stream);
    put_u64(bytes + 24, cost);
    const struct pubsub_message fence = {
        .kind = PUBSUB_FENCE, .channel = slice_of(bytes, sizeof bytes), .text = slice_text("")};
    for (uint32_t place = 0; place < core->peers->count; place++) {
        if (place != stalled_place) send_to(core, &core->peers->list[place], &fence);
    }
}

/* ---- receiving -------------------------------------------------------------------------------- */

/* True if the messages before @fence, which is first in the stream of @receiver, are delivered or never will be. */
static bool may_pass(struct core *core, struct pubsub_receiver *receiver, struct fence fence)
{
    struct pubsub *pubsub = pubsub_of(core);
    const struct peer *peer = peers_find(core->peers, fence.source);
    if (fence.target != core->peers->self.node_id || peer == NULL) return true;
    const struct pubsub_receiver *source = &pubsub->receivers[peer - core->peers->list];
    struct pubsub_gap *gap = &pubsub->gaps[peer - core->peers->list];
    const uint64_t cost = source->stream == fence.stream ? source->cost : 0;
    if (cost >= fence.cost || gap->closed_stream == fence.stream) return true;

    if (receiver->fence_ms == 0 || receiver->fence_cost != cost) {
        receiver->fence_ms = core->now_ms + PUBSUB_SILENT_MS;
        receiver->fence_cost = cost;
    }
    const bool is_given_up = gap->stream == fence.stream && gap->cost > cost;
    if (!is_given_up && core->now_ms < receiver->fence_ms) return false;
    if (!is_given_up || gap->cost < fence.cost) gap->cost = fence.cost;
    gap->stream = fence.stream;
    return true;
}

/* Handles the next message in the stream of the peer at @place. Returns false if it must wait. */
static bool take(struct core *core, uint32_t place, const struct pubsub_message *message,
                 struct buf *owner)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    const struct pubsub_gap *gap = &pubsub->gaps[place];
    const uint64_t cost = pubsub_cost_of(message);
    if (message->kind == PUBSUB_FENCE) {
        const struct fence fence = fence_of(message);
        if (!may_pass(core, receiver, fence)) return false;
        receiver->fence_ms = 0;
        if (fence.source == receiver->node_id)
            send_to(core, peers_find(core->peers, fence.target), message);
    } else if (gap->stream == receiver->stream && receiver->cost < gap->cost) {
        pubsub->dropped++;
    } else {
        pubsub_deliver(core, message, owner);
    }
    receiver->cost += cost;
    return true;
}

void pubsub_fence_receive(struct core *core, uint32_t place, const struct pubsub_message *message,
                          struct buf *owner)
{
    struct pubsub_receiver *receiver = &pubsub_of(core)->receivers[place];
    if (receiver->held == NULL && take(core, place, message, owner)) return;

    struct held *held = mem_alloc(sizeof *held + message->channel.size + message->text.size);
    *held = (struct held){.message = pubsub_copy_message(message, (uint8_t *)(held + 1))};
    *(receiver->held == NULL ? &receiver->held : &receiver->last_held->next) = held;
    receiver->last_held = held;
    receiver->held_cost += pubsub_cost_of(message);
    pubsub_of(core)->is_due = true;
}

static void pop(struct pubsub_receiver *receiver)
{
    struct held *held = receiver->held;
    receiver->held = held->next;
    receiver->held_cost -= pubsub_cost_of(&held->message);
    mem_free(held);
    if (receiver->held == NULL) CHECK(receiver->held_cost == 0);
}

bool pubsub_fence_serve(struct core *core, uint32_t place)
{
    struct pubsub_receiver *receiver = &pubsub_of(core)->receivers[place];
    if (receiver->held == NULL) return false;
    for (uint32_t i = 0; i < SLICE_COUNT && receiver->held != NULL; i++) {
        if (!take(core, place, &receiver->held->message, NULL)) return true;
        pop(receiver);
        core->more = true; /* Another stream may have waited for this one. */
    }
    if (receiver->held == NULL) pubsub_acknowledge(core, place);
    return receiver->held != NULL;
}

void pubsub_fence_close(struct pubsub *pubsub, uint32_t place)
{
    struct pubsub_receiver *receiver = &pubsub->receivers[place];
    pubsub->gaps[place].closed_stream = receiver->stream;
    while (receiver->held != NULL) {
        pubsub->dropped += receiver->held->message.kind != PUBSUB_FENCE;
        pop(receiver);
    }
}
