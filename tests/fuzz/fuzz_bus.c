/* fuzz_bus.c - feeds a node the bus messages of a peer: channel records, logins, router and control messages,
 * keyspace events, snapshots of global keys and two-phase commits. Nothing may crash, and no upstream session or
 * distributed job may remain once the peer is gone. */
#include "node/engine/slots/ownership.h"
#include "node/replication/bus/channel_inner.h"
#include "node/server/core_inner.h"
#include "node/sharding/global/global_keys.h"
#include "node/sharding/router/routed.h"
#include "node/transactions/twopc/protocol/operation.h"
#include "node/transactions/twopc/protocol/twopc_link.h"
#include "tests/node/core_fixture.h"

#define STEPS_MAX 16
#define PEER_ID 2u
#define ARGS_MAX 16u
#define TWOPC_STEPS 0xF0u /* The first step code of receive_twopc(). */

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

/* @bytes: kind, flags, database and number as one byte each, then words. The first word is the data. */
static void put_operation(struct slice bytes, struct buf *out)
{
    struct slice words[1 + ARGS_MAX] = {{0}};
    if (bytes.size < 4) return;
    struct operation operation = {.kind = (enum operation_kind)(bytes.data[0] % 16),
                                  .flags = bytes.data[1],
                                  .database = bytes.data[2],
                                  .number = bytes.data[3],
                                  .args = words + 1};
    words[0].data = bytes.data + 4;
    for (uint64_t at = 4; at < bytes.size; at++) {
        if (bytes.data[at] == ' ' && operation.count < ARGS_MAX) {
            words[++operation.count].data = bytes.data + at + 1;
        } else {
            words[operation.count].size++;
        }
    }
    operation.data = words[0];
    operation_encode(&operation, out);
}

/* Sends a message of @type for one transaction, whose stream has reached *@offset. Type 0 is a message without a
 * header, and those above TWOPC_WAKE are requests with a well-formed operation. */
static void receive_twopc(struct core *core, uint8_t type, struct slice bytes, uint64_t *offset)
{
    const struct intent_id id = intent_id_make(0, 1, 1, 1);
    struct buf body = {0};
    if (type > 0) {
        buf_u16(&body, type > TWOPC_WAKE ? TWOPC_REQUEST : type);
        buf_append(&body, id.bytes, INTENT_ID_SIZE);
        buf_u64(&body, *offset);
        buf_u64(&body, 0);
    }
    const uint64_t header_size = body.size;
    if (type > TWOPC_WAKE) {
        put_operation(bytes, &body);
    } else {
        buf_append(&body, bytes.data, bytes.size);
    }
    if (type == TWOPC_REQUEST || type > TWOPC_WAKE) *offset += body.size - header_size;
    receive(core, BUS_TWOPC, buf_slice(&body));
    buf_close(&body);
}

/* The node keeps the lower half of the slots of database 0. */
static void split(struct fixture *fixture)
{
    struct ownership_record record = {.is_split = true, .released_to = 1};
    memset(record.slots, 0xFF, sizeof record.slots / 2);
    ownership_put(fixture->core->shard, 0, &record);
    fixture_run(fixture, 10);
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
    struct operation_result result;
    if (operation_decode_result(slice_of(data, size), &result))
        CHECK(result.reply.data + result.reply.size == data + size);
    fixture_open_sized(&fixture, MIB);
    if (size > 0 && data[0] >= TWOPC_STEPS) split(&fixture);
    uint64_t offset = 0;
    struct core *core = fixture.core;
    for (int i = 0; i < STEPS_MAX && reader.at < reader.end; i++) {
        const uint8_t code = reader_u8(&reader);
        const uint8_t what = code < TWOPC_STEPS ? code % 16 : code;
        const uint64_t want = reader_u8(&reader) % 128;
        const uint64_t left = (uint64_t)(reader.end - reader.at);
        const struct slice bytes = reader_bytes(&reader, want < left ? want : left);
        if (what >= TWOPC_STEPS) receive_twopc(core, what % 16, bytes, &offset);
        if (what == 0) receive_routed(core, bytes);
        if (what > 0 && what < 9) receive_record(core, what, bytes);
        if (what == 14) receive(core, BUS_CONTROL, bytes);
        if (what == 14) receive(core, BUS_TOPOLOGY, bytes);
        if (what == 14) receive(core, BUS_PROBE, bytes);
        if (what >= 9 && what < 14) receive(core, types[what % 5], bytes);
        if (what == 15) (void)bus_receive_peer(core, PEER_ID, bytes); /* Either result is valid. */
        fixture_run(&fixture, 2);
    }
    bus_peer_lost(core, PEER_ID);
    fixture_run(&fixture, 10);
    CHECK(core->sessions->upstream_count == 0);
    CHECK(core->shard->jobs.distributed_count == 0);
    fixture_close(&fixture);
    return 0;
}
