/* fuzz_bus.c - feeds a node the bus messages of a peer: channel records, logins, router and control messages,
 * keyspace events and snapshots of global keys. Nothing may crash, and no upstream session may remain once the peer
 * is gone. */
#include "node/bus/channel_inner.h"
#include "node/core_inner.h"
#include "node/global/global_keys.h"
#include "node/router/routed.h"
#include "tests/node/core_fixture.h"

#define STEPS_MAX 16
#define PEER_ID 2u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void receive(struct core *core, enum bus_type type, struct slice body)
{
    struct buf bytes = {0};
    buf_u8(&bytes, (uint8_t)type);
    buf_u16(&bytes, 0);
    buf_u64(&bytes, PEER_ID);
    buf_u64(&bytes, bus_self(core).node);
    buf_append(&bytes, body.data, body.size);
    CHECK(bus_receive_peer(core, PEER_ID, buf_slice(&bytes)));
    buf_close(&bytes);
}

static void put_record(struct buf *out, uint8_t kind, struct slice payload)
{
    buf_u8(out, kind);
    buf_u64(out, 0);
    buf_sized(out, payload);
}

/* Opens a valid channel first, so that short runs get past the header. */
static void receive_record(struct core *core, uint8_t kind, struct slice payload)
{
    struct buf body = {0};
    struct buf login = {0};
    buf_u64(&body, 1);
    buf_u64(&body, 0);
    buf_u8(&body, 1);
    buf_u64(&body, 0);
    login_encode_upstream(core, NULL, &login);
    put_record(&body, CHANNEL_RECORD_OPEN, slice_of("\0\2\0\0", 4));
    put_record(&body, CHANNEL_RECORD_LOGIN, buf_slice(&login));
    put_record(&body, kind, payload);
    receive(core, BUS_CHANNEL, buf_slice(&body));
    buf_close(&login);
    buf_close(&body);
}

/* Wraps a message of the router, and follows it with a command that uses the session's state. */
static void receive_routed(struct core *core, struct slice message)
{
    struct buf request = {0};
    routed_put_message(message, &request);
    buf_text(&request, "GET k\r\n");
    receive_record(core, CHANNEL_RECORD_DATA, buf_slice(&request));
    buf_close(&request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const enum bus_type types[] = {BUS_UNREACHABLE, BUS_CHANNEL, BUS_GLOBAL, BUS_PUBSUB,
                                          BUS_REPORT};
    struct fixture fixture;
    struct global_snapshot snapshot;
    struct reader reader = reader_of(slice_of(data, size));
    if (global_keys_decode(slice_of(data, size), &snapshot))
        CHECK(snapshot.keys.end == data + size);
    fixture_open_sized(&fixture, MIB);
    struct core *core = fixture.core;
    for (int i = 0; i < STEPS_MAX && reader.at < reader.end; i++) {
        const uint8_t what = reader_u8(&reader) % 16;
        const uint64_t want = reader_u8(&reader) % 128;
        const uint64_t left = (uint64_t)(reader.end - reader.at);
        const struct slice bytes = reader_bytes(&reader, want < left ? want : left);
        if (what == 0) receive_routed(core, bytes);
        if (what > 0 && what < 9) receive_record(core, what, bytes);
        if (what == 14) receive(core, BUS_CONTROL, bytes);
        if (what >= 9 && what < 14) receive(core, types[what % 5], bytes);
        if (what == 15) (void)bus_receive_peer(core, PEER_ID, bytes); /* Either result is valid. */
        fixture_run(&fixture, 2);
    }
    bus_peer_lost(core, PEER_ID);
    fixture_run(&fixture, 10);
    CHECK(core->upstream_count == 0);
    fixture_close(&fixture);
    return 0;
}
