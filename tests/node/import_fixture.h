/* import_fixture.h - a node as the target of a migration of database 1. The test plays the source. */
#ifndef KV_TESTS_NODE_IMPORT_FIXTURE_H
#define KV_TESTS_NODE_IMPORT_FIXTURE_H

#include "node/sharding/migration/migration_inner.h"
#include "tests/node/core_fixture.h"

struct import_fixture {
    struct fixture node;
    struct migration_request request; /* The last one. */
    struct buf payload;               /* Of the next one. */
};

static inline struct shard *import_shard(const struct import_fixture *fixture)
{
    return fixture->node.core->shard;
}

static inline void import_open(struct import_fixture *fixture)
{
    *fixture = (struct import_fixture){
        .request.record = {
            .state = MIGRATION_OUTGOING, .id = 5, .range = {1, 0, SLOT_COUNT - 1}, .peer = 1}};
    fixture_open_sized(&fixture->node, MIB);
    fixture_run(&fixture->node, 10);
    /* The second record clears has_foreign_keys, which a release sets. */
    for (int i = 0; i < 2; i++)
        ownership_put(import_shard(fixture), 1, &(struct ownership_record){.released_to = 1});
    fixture_run(&fixture->node, 10);
}

static inline void import_close(struct import_fixture *fixture)
{
    buf_close(&fixture->payload);
    fixture_close(&fixture->node);
}

/* Sends the payload, with the next sequence number if @kind has one. */
static inline struct migration_reply import_send(struct import_fixture *fixture,
                                                 enum migration_request_kind kind)
{
    struct core *core = fixture->node.core;
    struct migration_reply reply;
    struct rpc rpc = {0};
    struct buf header = {0};
    struct slice bytes = {0};
    fixture->request.kind = kind;
    fixture->request.sequence += kind >= MIGRATION_CHUNK && kind <= MIGRATION_FINAL;
    migration_wire_encode_header(&fixture->request, &header);
    const struct slice args[] = {slice_text(MIGRATION_INGEST_COMMAND), buf_slice(&header),
                                 buf_slice(&fixture->payload)};
    rpc_send(core, &rpc, bus_self(core), args, 3);
    for (int i = 0; i < 100 && rpc_poll(core, &rpc, UINT64_MAX, &bytes) == RPC_WAITING; i++)
        fixture_run(&fixture->node, 2);
    CHECK(migration_wire_decode_reply(bytes, &reply));
    rpc_close(&rpc);
    buf_close(&header);
    fixture->payload.size = 0;
    return reply;
}

/* Keys and subkeys of database 1, whether owned or not. */
static inline uint64_t import_stored_count(const struct import_fixture *fixture)
{
    struct store *store = import_shard(fixture)->store;
    return keydir_count(store_keydir(store, space_of_keys(1))) +
           keydir_count(store_keydir(store, space_of_elements(1)));
}

#endif
