/* txn_fixture.h - a txn_reader of shard 0 over one log entry with arbitrary effects. */
#ifndef KV_TESTS_CLIENT_TXN_FIXTURE_H
#define KV_TESTS_CLIENT_TXN_FIXTURE_H

#include "client/kvctl/undo/txn_reader.h"
#include "tests/client/dataset_fixture.h"

struct txn_fixture {
    struct source source;
    struct fixture store;
    struct txn_reader reader;
    struct buf body;
};

static inline enum err txn_fixture_read_log(struct source *source, uint64_t index,
                                            struct buf *records, char *message)
{
    const struct txn_fixture *fixture = (struct txn_fixture *)source;
    message[0] = 0;
    records->size = 0;
    record_encode(&(struct record){.index = index,
                                   .term = 1,
                                   .stamp_ms = 1,
                                   .type = RECORD_COMMAND,
                                   .payload = buf_slice(&fixture->body)},
                  records);
    return OK;
}

static inline void txn_fixture_open(struct txn_fixture *fixture)
{
    *fixture = (struct txn_fixture){.source.read_log = txn_fixture_read_log};
    fixture_open(&fixture->store);
    txn_reader_init(&fixture->reader, &fixture->source, 0, fixture->store.store);
    fixture->source.last_index = fixture->reader.index + 1;
    buf_u64(&fixture->body, 0);
}

static inline void txn_fixture_add(struct txn_fixture *fixture, struct effect effect)
{
    effect_encode(&effect, &fixture->body);
    put_u32(fixture->body.data, get_u32(fixture->body.data) + 1);
}

static inline bool txn_fixture_next(struct txn_fixture *fixture, struct txn_part *part)
{
    char message[ERR_MESSAGE_SIZE];
    return txn_reader_next(&fixture->reader, fixture->source.last_index, part, message) == OK;
}

static inline void txn_fixture_close(struct txn_fixture *fixture)
{
    txn_reader_close(&fixture->reader);
    fixture_close(&fixture->store);
    buf_close(&fixture->body);
}

#endif
