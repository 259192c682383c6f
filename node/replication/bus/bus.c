#include "node/replication/bus/bus.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/runtime/context.h"
#include "node/runtime/net.h"
#include "node/runtime/sharding.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define HEADER_SIZE 19u
#define QUOTED_SIZE 32u /* Of a message that is returned to its sender. */
/* An empty queue keeps a large buffer until the next trim, so that it need not grow again in every iteration. */
#define BUSY_KEPT_SIZE (512u * KIB)
#define KEPT_SIZE (64u * KIB)
#define CONGESTED_SIZE (256u * KIB) /* Of the queue for a replica. */
#define TRIM_MS 1000u
#define PEER_SHARE_SIZE                                                                            \
    (PEER_QUEUE_SIZE_MAX / 2u) /* The rest of a peer's queue is left to shard 0. */

STATIC_CHECK(BUS_BODY_SIZE_MAX + 4096 <= PEER_WHOLE_SIZE_MAX, "a message travels whole");
STATIC_CHECK(SHARDS_MAX <= 64, "a set of shards fits in a word");

struct bus {
    struct buf queues[SHARDS_MAX]; /* For each local core; this core's is its inbox. */
    struct buf taken;              /* The result of bus_take(). */
    uint64_t queued;               /* Other cores whose queue is not empty. */
    uint64_t known;                /* Local cores that have exchanged messages with this one. */
    uint64_t trim_ms;
};

static struct bus *bus_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->bus == NULL) sharding->bus = mem_zero(sizeof *sharding->bus);
    core->shard->is_sharded = true;
    return sharding->bus;
}

struct bus_address bus_self(const struct core *core)
{
    return (struct bus_address){.node = core->sharding->node_id, .shard = core->shard->id};
}

static void encode(const struct bus_message *message, struct buf *out)
{
    uint8_t *header = buf_extend(out, HEADER_SIZE);
    header[0] = (uint8_t)message->type;
    header[1] = message->from.shard;
    header[2] = message->to.shard;
    put_u64(header + 3, message->from.node);
    put_u64(header + 11, message->to.node);
    buf_append(out, message->body.data, message->body.size);
}

static bool decode(struct slice bytes, struct bus_message *message)
{
    const uint8_t *header = bytes.data;
    if (bytes.size < HEADER_SIZE || header[1] >= SHARDS_MAX || header[2] >= SHARDS_MAX)
        return false;
    *message = (struct bus_message){
        .type = (enum bus_type)header[0],
        .from = {.node = get_u64(header + 3), .shard = header[1]},
        .to = {.node = get_u64(header + 11), .shard = header[2]},
        .body = slice_of(header + HEADER_SIZE, bytes.size - HEADER_SIZE)};
    return true;
}

struct peer *bus_peer_on(struct core *core, uint64_t node)
{
    const struct shard_map *map = core->sharding->map;
    const uint8_t shard = core->shard->id;
    uint64_t id = node;
    if (shard != 0) {
        if (map == NULL) return NULL;
        const struct shard_entry *entry = &map->shards[shard];
        const uint32_t at = shard_map_replica(entry, node);
        if (at == entry->replica_count || entry->members[at].state != SHARD_REPLICA_VOTER)
            return NULL;
        id = entry->members[at].id;
    }
    return id != 0 ? peers_find(core->peers, id) : NULL;
}

static bool send_to_peer(struct core *core, struct peer *peer, const struct bus_message *message)
{
    uint64_t start = 0;
    struct peers *peers = core->peers;
    if (peer == NULL || peer->level < WIRE_LEVEL_LARGE || peer_queued(peer) > PEER_SHARE_SIZE)
        return false;
    struct buf *out = peer_frame_begin(peers, peer, WIRE_BUS, &start);
    if (out == NULL) return false;
    encode(message, out);
    return peer_frame_end(peer, start);
}

/* Queues @message for its next hop. Returns false if that is unreachable. */
static bool route(struct core *core, const struct bus_message *message)
{
    struct bus *bus = bus_of(core);
    const struct bus_address self = bus_self(core);
    const bool is_local = message->to.node == self.node;
    if (!is_local && self.shard == 0)
        return send_to_peer(core, bus_peer_on(core, message->to.node), message);
    const uint8_t hop = is_local ? message->to.shard : 0;
    buf_u32(&bus->queues[hop], (uint32_t)(HEADER_SIZE + message->body.size));
    encode(message, &bus->queues[hop]);
    if (hop == self.shard) {
        core->more = true;
    } else {
        bus->queued |= 1ull << hop;
    }
    return true;
}

void bus_reject(struct core *core, const struct bus_message *message)
{
    if (message->type != BUS_CHANNEL || message->body.size == 0) return;
    struct bus_message reply = {
        .type = BUS_UNREACHABLE, .from = message->to, .to = message->from, .body = message->body};
    if (reply.body.size > QUOTED_SIZE) reply.body.size = QUOTED_SIZE;
    (void)route(core, &reply); /* If this is lost too, the sender times out. */
}

static void deliver(struct core *core, const struct bus_message *message)
{
    if (!route(core, message)) bus_reject(core, message);
}

void bus_send(struct core *core, struct bus_address to, enum bus_type type, struct slice body)
{
    const struct bus_message message = {
        .type = type, .from = bus_self(core), .to = to, .body = body};
    CHECK(to.shard < SHARDS_MAX);
    if (to.node != message.from.node) CHECK(body.size <= BUS_BODY_SIZE_MAX);
    deliver(core, &message);
}

bool bus_has_direct_route(struct core *core, uint64_t node)
{
    const struct peer *peer = bus_peer_on(core, node);
    return peer != NULL && peer->is_connected && peer_queued(peer) < CONGESTED_SIZE &&
           !peer_lanes_busy(peer) &&
           core->now_ms < peer->heard_ms + core->config->election_timeout_ms / 2;
}

bool bus_send_direct(struct core *core, struct bus_address to, struct slice body)
{
    const struct bus_message message = {
        .type = BUS_TWOPC, .from = bus_self(core), .to = to, .body = body};
    CHECK(to.shard < SHARDS_MAX);
    CHECK(body.size <= BUS_BODY_SIZE_MAX);
    return send_to_peer(core, bus_peer_on(core, to.node), &message);
}

bool bus_next(struct reader *messages, struct bus_message *message)
{
    if (messages->at == messages->end) return false;
    CHECK(decode(reader_sized(messages), message));
    return true;
}

void bus_receive_local(struct core *core, struct slice bytes)
{
    struct bus_message message;
    struct reader messages = reader_of(bytes);
    while (bus_next(&messages, &message)) {
        bus_of(core)->known |= 1ull << message.from.shard;
        deliver(core, &message);
    }
}

bool bus_receive_peer(struct core *core, uint64_t node, struct slice bytes)
{
    struct bus_message message;
    const struct bus_address self = bus_self(core);
    if (!decode(bytes, &message) || message.to.node != self.node) return false;
    /* In other shards, @node is a Raft id, which this core's map may not have yet. */
    if (self.shard == 0 ? message.from.node != node
                        : message.from.shard != self.shard || message.type != BUS_TWOPC)
        return false;
    deliver(core, &message);
    return true;
}

void bus_peer_lost(struct core *core, uint64_t node)
{
    const struct bus *bus = core->sharding->bus;
    struct bus_message message = {
        .type = BUS_UNREACHABLE, .from = {.node = node}, .to = bus_self(core)};
    if (bus == NULL || message.to.shard != 0) return;
    for (uint64_t cores = bus->known | bus->queued | 1; cores != 0; cores &= cores - 1) {
        message.to.shard = (uint8_t)__builtin_ctzll(cores);
        deliver(core, &message);
    }
}

static NOINLINE void trim(struct bus *bus, uint64_t now_ms)
{
    bus->trim_ms = now_ms + TRIM_MS;
    bus->taken.size = 0;
    buf_trim(&bus->taken, KEPT_SIZE);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) buf_trim(&bus->queues[i], KEPT_SIZE);
}

struct reader bus_take(struct core *core)
{
    struct bus *bus = bus_of(core);
    if (core->now_ms >= bus->trim_ms) trim(bus, core->now_ms);
    struct buf *inbox = &bus->queues[core->shard->id];
    struct buf spare = bus->taken;
    spare.size = 0;
    buf_trim(&spare, BUSY_KEPT_SIZE);
    bus->taken = *inbox;
    *inbox = spare;
    return reader_of(bus->taken.size > 0 ? buf_slice(&bus->taken) : slice_text(""));
}

static void reject_queue(struct core *core, struct buf *queue)
{
    struct bus_message message;
    struct buf rejected = *queue;
    struct reader messages = reader_of(buf_slice(&rejected));
    *queue = (struct buf){0};
    while (bus_next(&messages, &message)) bus_reject(core, &message);
    buf_close(&rejected);
}

void bus_flush(struct core *core)
{
    struct bus *bus = core->sharding->bus;
    const struct net *net = core->net;
    while (bus != NULL && bus->queued != 0) {
        const uint8_t id = (uint8_t)__builtin_ctzll(bus->queued);
        struct buf *queue = &bus->queues[id];
        bus->queued &= bus->queued - 1;
        if (net->shard_send == NULL ||
            !net->shard_send(net->context, id, queue->data, queue->size)) {
            bus->known &= ~(1ull << id);
            reject_queue(core, queue);
            continue;
        }
        bus->known |= 1ull << id;
        queue->size = 0;
        buf_trim(queue, BUSY_KEPT_SIZE);
    }
}

void bus_close(struct core *core)
{
    struct bus *bus = core->sharding->bus;
    if (bus == NULL) return;
    for (uint32_t i = 0; i < SHARDS_MAX; i++) buf_close(&bus->queues[i]);
    buf_close(&bus->taken);
    mem_free(bus);
    core->sharding->bus = NULL;
}
