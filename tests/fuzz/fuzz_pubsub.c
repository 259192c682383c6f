/* fuzz_pubsub.c - feeds a node MESSAGE, SUBSCRIPTIONS and PUBSUB_ACK frames, mixed with commands and lost connections.
 * Nothing may crash, and no memory for subscriptions may remain once the clients and the peer are gone. */
#include "node/pubsub/pubsub.h"
#include "node/server/core_inner.h"
#include "tests/node/core_fixture.h"

#define STEPS_MAX 64
#define PEER_ID 2u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void receive(struct core *core, uint8_t type, struct slice body)
{
    const struct wire_frame frame = {.type = type, .from = PEER_ID, .body = body};
    const enum err err = pubsub_receive(core, &frame);
    CHECK(err == OK || err == ERR_CORRUPT);
}

/* Builds a valid frame from arbitrary bytes, so that short runs get past the parser. */
static void receive_valid(struct core *core, bool is_message, struct slice bytes)
{
    struct buf body = {0};
    buf_u64(&body, 1);
    if (is_message) {
        buf_u8(&body, bytes.size % 2 == 0 ? PUBSUB_CHANNEL : PUBSUB_SHARD);
        buf_sized(&body, slice_text("a"));
        buf_append(&body, bytes.data, bytes.size);
    } else {
        buf_u64(&body, bytes.size);
        buf_u8(&body, bytes.size % 4 == 0);
        for (uint64_t i = 0; i < bytes.size; i++) {
            buf_u8(&body, bytes.data[i] % PUBSUB_KINDS);
            buf_u32(&body, bytes.data[i] >> 6);
            buf_sized(&body, slice_of(&"ab*?"[bytes.data[i] >> 2 & 3], 1));
        }
    }
    receive(core, is_message ? WIRE_MESSAGE : WIRE_SUBSCRIPTIONS, buf_slice(&body));
    buf_close(&body);
}

/* A fence (pubsub_order.h) among this node, the peer and a third node. */
static void receive_fence(struct core *core, struct slice bytes)
{
    const uint64_t nodes[] = {core->peers->self.node_id, PEER_ID, PEER_ID + 1};
    struct reader reader = reader_of(bytes);
    struct buf body = {0};
    buf_u64(&body, 1);
    buf_u8(&body, PUBSUB_KINDS);
    buf_u32(&body, 32);
    for (int i = 0; i < 2; i++) buf_u64(&body, nodes[reader_u8(&reader) % 3]);
    buf_u64(&body, reader_u8(&reader) % 3);
    buf_u64(&body, 64u * reader_u8(&reader));
    receive(core, WIRE_MESSAGE, buf_slice(&body));
    buf_close(&body);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const commands[] = {"SUBSCRIBE a b",   "PSUBSCRIBE * a", "SSUBSCRIBE a",
                                           "UNSUBSCRIBE",     "PUNSUBSCRIBE",   "PUBLISH a x",
                                           "PUBSUB CHANNELS", "RESET"};
    struct fixture fixture;
    struct reader reader = reader_of(slice_of(data, size));
    fixture_open_sized(&fixture, MIB);
    struct core *core = fixture.core;
    CHECK(peers_add(core->peers, PEER_ID, "other", "host:1") == OK);
    for (int i = 0; i < STEPS_MAX && reader.at < reader.end; i++) {
        const uint8_t what = reader_u8(&reader);
        const uint64_t want = reader_u8(&reader) % 64;
        const uint64_t left = (uint64_t)(reader.end - reader.at);
        const struct slice bytes = reader_bytes(&reader, want < left ? want : left);
        if (what % 8 < 3) receive(core, WIRE_MESSAGE + what % 8, bytes);
        if (what % 8 == 3 || what % 8 == 4) receive_valid(core, what % 8 == 3, bytes);
        if (what % 8 == 5 && what < 128) pubsub_peer_lost(core, PEER_ID);
        if (what % 8 == 5 && what >= 128) receive_fence(core, bytes);
        if (what % 8 > 5) (void)fixture_say_as(&fixture, what / 64 % 2, commands[what / 8 % 8]);
        core_check(core);
    }
    for (int at = 0; at < 2; at++) (void)fixture_say_as(&fixture, at, "RESET");
    pubsub_peer_lost(core, PEER_ID);
    fixture_run(&fixture, 10);
    CHECK(core->pubsub->size == 0);
    fixture_close(&fixture);
    return 0;
}
