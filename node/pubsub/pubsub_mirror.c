#include "node/pubsub/pubsub_mirror.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/pubsub/pubsub_inner.h"
#include "node/replication/bus/bus.h"
#include "node/runtime/context.h"
#include "node/runtime/net.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define SLICE_COUNT 1024u /* Channels that a round adds to an incomplete mirror. */
#define SLICE_SIZE (64u * KIB)
#define CHANGES_SIZE_MAX (1u * MIB) /* After more in one round, the mirrors are built again. */
#define FOLLOW_MS 500u
#define UNUSED_MS 60000u

enum counts_flag { COUNTS_BEGIN = 1, COUNTS_COMPLETE = 2, COUNTS_END = 4 };

/* The next channel to send to an incomplete mirror. */
struct cursor {
    struct list *next; /* In pubsub.all[kind]. */
    uint32_t kind;
};

/* In core 0, while any core has a mirror. The sets have a bit for each shard. */
struct pubsub_mirrors {
    uint64_t shards;
    uint64_t unbegun, loading; /* Those that get BEGIN next, and those with a valid cursor. */
    uint64_t awaited;          /* Those that have not answered the current round. */
    uint64_t round, round_ms;
    uint64_t round_sequence; /* pubsub.sequence when the round began. */
    uint64_t sequence;       /* The same for the last round that has ended. */
    /* The mirrors omit void counts, so they become wrong if these two fields of struct pubsub change. */
    uint64_t epoch;
    uint32_t live_places;
    struct buf changes; /* Entries of COUNTS for the next round. */
    struct cursor cursors[SHARDS_MAX];
};

static void send_local(struct core *core, uint8_t shard, struct slice body)
{
    bus_send(core, (struct bus_address){.node = bus_self(core).node, .shard = shard}, BUS_PUBSUB,
             body);
}

/* ---- core 0 ----------------------------------------------------------------------------------- */

static void put_count(const struct pubsub *pubsub, const struct channel *channel, struct buf *out)
{
    buf_u8(out, (uint8_t)channel->kind);
    buf_sized(out, channel->name);
    const uint64_t mask_offset = out->size;
    uint32_t mask = 0;
    buf_u32(out, 0);
    for (uint32_t place = 0; place < PUBSUB_PLACE_COUNT; place++) {
        const uint32_t count = place == PUBSUB_MIRROR_LOCAL
                                   ? channel->count
                                   : pubsub_sync_count_at(pubsub, channel, place);
        if (count == 0) continue;
        mask |= 1u << place;
        buf_u32(out, count);
    }
    put_u32(out->data + mask_offset, mask);
}

static void begin_again(struct pubsub_mirrors *mirrors)
{
    mirrors->unbegun = mirrors->shards;
    mirrors->loading = 0;
    buf_close(&mirrors->changes);
}

void pubsub_mirror_note(struct pubsub *pubsub, const struct channel *channel)
{
    struct pubsub_mirrors *mirrors = pubsub->mirrors;
    if (mirrors == NULL) return;
    pubsub->is_due = true;
    if (mirrors->unbegun == mirrors->shards) return;
    put_count(pubsub, channel, &mirrors->changes);
    if (mirrors->changes.size > CHANGES_SIZE_MAX) begin_again(mirrors);
}

void pubsub_mirror_pass_channel(struct pubsub *pubsub, const struct channel *channel)
{
    struct pubsub_mirrors *mirrors = pubsub->mirrors;
    for (uint64_t left = mirrors != NULL ? mirrors->loading : 0; left != 0; left &= left - 1) {
        struct cursor *cursor = &mirrors->cursors[__builtin_ctzll(left)];
        if (cursor->next == &channel->of_kind) cursor->next = channel->of_kind.next;
    }
}

/* Returns true if the slice was the last one. */
static bool put_slice(struct pubsub *pubsub, struct cursor *cursor, struct buf *out)
{
    const uint64_t end = out->size + SLICE_SIZE;
    for (uint32_t i = 0; i < SLICE_COUNT && out->size < end; i++) {
        if (cursor->next != &pubsub->all[cursor->kind]) {
            put_count(pubsub, LIST_ITEM(cursor->next, struct channel, of_kind), out);
            cursor->next = cursor->next->next;
        } else if (++cursor->kind < PUBSUB_KINDS) {
            cursor->next = pubsub->all[cursor->kind].next;
        } else {
            return true;
        }
    }
    return false;
}

static void remove_shard(struct pubsub_mirrors *mirrors, uint8_t shard)
{
    const uint64_t others = ~(1ull << shard);
    mirrors->shards &= others;
    mirrors->unbegun &= others;
    mirrors->loading &= others;
    mirrors->awaited &= others;
}

static void end_mirror(struct core *core, struct pubsub_mirrors *mirrors, uint8_t shard)
{
    uint8_t body[10] = {PUBSUB_BUS_COUNTS};
    body[9] = COUNTS_END;
    send_local(core, shard, slice_of(body, sizeof body));
    remove_shard(mirrors, shard);
}

static void send_counts(struct core *core, struct pubsub_mirrors *mirrors, uint8_t shard)
{
    struct pubsub *pubsub = pubsub_of(core);
    const uint64_t bit = 1ull << shard;
    struct buf body = {0};
    uint8_t flags = 0;
    buf_u8(&body, PUBSUB_BUS_COUNTS);
    buf_u64(&body, mirrors->round);
    buf_u8(&body, 0);
    if ((mirrors->unbegun & bit) != 0) {
        flags = COUNTS_BEGIN;
        mirrors->unbegun &= ~bit;
        mirrors->loading |= bit;
        mirrors->cursors[shard] = (struct cursor){.next = pubsub->all[0].next};
        for (uint32_t place = 0; place < PEERS_MAX; place++)
            buf_u64(&body, pubsub->receivers[place].node_id);
    } else {
        buf_append(&body, mirrors->changes.data, mirrors->changes.size);
    }
    if ((mirrors->loading & bit) != 0 && put_slice(pubsub, &mirrors->cursors[shard], &body)) {
        flags |= COUNTS_COMPLETE;
        mirrors->loading &= ~bit;
    }
    body.data[9] = flags;
    send_local(core, shard, buf_slice(&body));
    mirrors->awaited |= bit;
    buf_close(&body);
}

static bool is_outdated(const struct pubsub *pubsub)
{
    return pubsub->mirrors->epoch != pubsub->epoch ||
           pubsub->mirrors->live_places != pubsub->live_places;
}

static void begin_round(struct core *core, struct pubsub_mirrors *mirrors)
{
    struct pubsub *pubsub = pubsub_of(core);
    const struct net *net = core->net;
    if (is_outdated(pubsub)) begin_again(mirrors);
    mirrors->epoch = pubsub->epoch;
    mirrors->live_places = pubsub->live_places;
    mirrors->round++;
    mirrors->round_ms = core->now_ms;
    mirrors->round_sequence = pubsub->sequence;
    for (uint32_t place = 0; place < PEERS_MAX; place++)
        pubsub->receivers[place].round_sequence = pubsub->receivers[place].sequence;

    uint64_t left = mirrors->changes.size > 0 ? mirrors->shards
                                              : mirrors->unbegun | mirrors->loading;
    for (; left != 0; left &= left - 1) {
        const uint8_t shard = (uint8_t)__builtin_ctzll(left);
        if (net->shard_state != NULL &&
            net->shard_state(net->context, shard) != NET_SHARD_RUNNING) {
            remove_shard(mirrors, shard);
        } else {
            send_counts(core, mirrors, shard);
        }
    }
    buf_close(&mirrors->changes);
}

static void end_round(struct core *core, struct pubsub_mirrors *mirrors)
{
    mirrors->sequence = mirrors->round_sequence;
    for (uint32_t place = 0; place < PEERS_MAX; place++) {
        struct pubsub_receiver *receiver = &pubsub_of(core)->receivers[place];
        if (receiver->mirrored_sequence == receiver->round_sequence) continue;
        receiver->mirrored_sequence = receiver->round_sequence;
        pubsub_acknowledge(core, place);
    }
}

bool pubsub_mirror_serve(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_mirrors *mirrors = pubsub->mirrors;
    if (mirrors == NULL) return false;
    if (mirrors->awaited != 0 && core->now_ms - mirrors->round_ms < PUBSUB_STALL_MS) return true;
    while (mirrors->awaited != 0)
        end_mirror(core, mirrors, (uint8_t)__builtin_ctzll(mirrors->awaited));
    end_round(core, mirrors);

    begin_round(core, mirrors);
    if (mirrors->awaited != 0) return true;
    end_round(core, mirrors);
    if (mirrors->shards == 0) pubsub_mirror_close(pubsub);
    return false;
}

uint64_t pubsub_mirror_sequence(const struct pubsub *pubsub)
{
    return pubsub->mirrors != NULL ? pubsub->mirrors->sequence : pubsub->sequence;
}

static void receive_follow(struct pubsub *pubsub, uint8_t shard, bool has_mirror)
{
    const uint64_t bit = 1ull << shard;
    if (pubsub->mirrors == NULL) {
        pubsub->mirrors = mem_zero(sizeof *pubsub->mirrors);
        pubsub->mirrors->sequence = pubsub->mirrors->round_sequence = pubsub->sequence;
    }
    struct pubsub_mirrors *mirrors = pubsub->mirrors;
    if (has_mirror && (mirrors->shards & bit) != 0) return;
    mirrors->shards |= bit;
    mirrors->unbegun |= bit;
    mirrors->loading &= ~bit;
    pubsub->is_due = true;
}

static void receive_counted(struct pubsub *pubsub, uint8_t shard, struct reader *reader)
{
    struct pubsub_mirrors *mirrors = pubsub->mirrors;
    const uint64_t round = reader_u64(reader);
    const bool is_wanted = reader_u8(reader) != 0;
    if (mirrors == NULL) return;
    if (round == mirrors->round) mirrors->awaited &= ~(1ull << shard);
    if (!is_wanted) remove_shard(mirrors, shard);
    pubsub->is_due = true;
}

void pubsub_mirror_close(struct pubsub *pubsub)
{
    if (pubsub->mirrors != NULL) buf_close(&pubsub->mirrors->changes);
    mem_free(pubsub->mirrors);
    pubsub->mirrors = NULL;
}

/* ---- the other cores -------------------------------------------------------------------------- */

static void follow(struct core *core)
{
    struct pubsub_mirror *mirror = &pubsub_of(core)->mirror;
    const uint8_t body[] = {PUBSUB_BUS_FOLLOW, mirror->state != PUBSUB_MIRROR_NONE};
    if (core->now_ms < mirror->follow_ms) return;
    mirror->follow_ms = core->now_ms + FOLLOW_MS;
    send_local(core, 0, slice_of(body, sizeof body));
}

bool pubsub_mirror_await(struct core *core)
{
    struct pubsub_mirror *mirror = &pubsub_of(core)->mirror;
    if (core->shard->id == 0) return true;
    mirror->wanted_until_ms = core->now_ms + UNUSED_MS;
    follow(core);
    return mirror->state == PUBSUB_MIRROR_COMPLETE;
}

static void discard(struct pubsub *pubsub, enum pubsub_mirror_state state)
{
    pubsub->mirror.state = state;
    pubsub->live_places = (1u << PUBSUB_PLACE_COUNT) - 1;
    for (uint32_t place = 0; place < PUBSUB_PLACE_COUNT; place++) pubsub_sync_forget(pubsub, place);
    if (state == PUBSUB_MIRROR_NONE) pubsub->mirror.follow_ms = 0;
}

static void read_count(struct pubsub *pubsub, struct reader *reader)
{
    const enum pubsub_kind kind = reader_u8(reader);
    const struct slice name = reader_sized(reader);
    const uint32_t mask = reader_u32(reader);
    struct channel *channel = pubsub_find(pubsub, name, kind);
    if (channel == NULL) channel = pubsub_make(pubsub, name, kind);
    pubsub_sync_clear_void(pubsub, channel);
    for (uint32_t place = 0; place < PUBSUB_PLACE_COUNT; place++)
        channel->remote[place] = (mask >> place & 1) != 0 ? reader_u32(reader) : 0;
    CHECK(!reader->bad);
    pubsub_prune(pubsub, channel);
}

static void receive_counts(struct core *core, struct reader *reader)
{
    struct pubsub *pubsub = pubsub_of(core);
    struct pubsub_mirror *mirror = &pubsub->mirror;
    const uint64_t round = reader_u64(reader);
    const uint8_t flags = reader_u8(reader);
    if ((flags & COUNTS_END) != 0) {
        discard(pubsub, PUBSUB_MIRROR_NONE);
        return;
    }
    if ((flags & COUNTS_BEGIN) != 0) {
        if (mirror->wanted_until_ms != 0) discard(pubsub, PUBSUB_MIRROR_LOADING);
        for (uint32_t place = 0; place < PEERS_MAX; place++)
            pubsub->receivers[place].node_id = reader_u64(reader);
    }
    while (mirror->state != PUBSUB_MIRROR_NONE && reader->at != reader->end)
        read_count(pubsub, reader);
    if ((flags & COUNTS_COMPLETE) != 0 && mirror->state == PUBSUB_MIRROR_LOADING)
        mirror->state = PUBSUB_MIRROR_COMPLETE;

    uint8_t body[10] = {PUBSUB_BUS_COUNTED};
    put_u64(body + 1, round);
    body[9] = mirror->wanted_until_ms != 0;
    send_local(core, 0, slice_of(body, sizeof body));
}

/* ---- any core --------------------------------------------------------------------------------- */

void pubsub_mirror_receive(struct core *core, uint8_t shard, enum pubsub_bus_kind kind,
                           struct reader *reader)
{
    if (kind == PUBSUB_BUS_FOLLOW) receive_follow(pubsub_of(core), shard, reader_u8(reader) != 0);
    if (kind == PUBSUB_BUS_COUNTS) receive_counts(core, reader);
    if (kind == PUBSUB_BUS_COUNTED) receive_counted(pubsub_of(core), shard, reader);
}

void pubsub_mirror_turn(struct core *core)
{
    struct pubsub *pubsub = pubsub_of(core);
    if (pubsub->mirrors != NULL && is_outdated(pubsub)) pubsub->is_due = true;
    if (pubsub->mirror.wanted_until_ms == 0) return;
    if (core->now_ms < pubsub->mirror.wanted_until_ms) {
        follow(core);
        return;
    }
    pubsub->mirror.wanted_until_ms = 0;
    discard(pubsub, PUBSUB_MIRROR_NONE);
}
