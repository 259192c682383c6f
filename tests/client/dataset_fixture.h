/* dataset_fixture.h - a store on a virtual disk that takes arbitrary effects. */
#ifndef KV_TESTS_CLIENT_DATASET_FIXTURE_H
#define KV_TESTS_CLIENT_DATASET_FIXTURE_H

#include "client/kvctl/copy/journal.h"
#include "raft/replica.h"
#include "storage/format/effect.h"
#include "tests/sim/sim_disk.h"

#define FIXTURE_NOW_MS 1000u

struct fixture {
    struct sim_disk disk;
    struct store *store;
    struct dataset dataset;
    struct journal journal; /* Records the effects once it is initialized. */
};

static inline void fixture_open(struct fixture *fixture)
{
    char message[ERR_MESSAGE_SIZE];
    struct buf record = {0};
    *fixture = (struct fixture){0};
    sim_disk_init(&fixture->disk, 1);
    const struct store_config config = {.disk = &fixture->disk.disk,
                                        .folder = "shard-0000",
                                        .cluster_id = 1,
                                        .node_id = 1,
                                        .segment_size = 256u * KIB,
                                        .tail_size = 64u * KIB};
    CHECK(store_open(&config, &fixture->store, message, sizeof message) == OK);
    replica_encode_bootstrap(&(struct replica_member){1, "host1:1", true}, 1, 0, &record);
    CHECK(store_bootstrap(fixture->store, buf_slice(&record)) == OK);
    buf_close(&record);
}

/* Applies one entry with @effect. */
static inline void fixture_apply(struct fixture *fixture, struct effect effect)
{
    struct buf body = {0};
    struct buf bytes = {0};
    buf_u64(&body, 1);
    effect_encode(&effect, &body);
    const struct record record = {.index = store_last_index(fixture->store) + 1,
                                  .term = 1,
                                  .type = RECORD_COMMAND,
                                  .payload = buf_slice(&body)};
    record_encode(&record, &bytes);
    if (fixture->journal.dataset != NULL) journal_record(&fixture->journal, &record);
    store_append(fixture->store, buf_slice(&bytes));
    CHECK(store_flush_wait(fixture->store) == OK);
    CHECK(store_apply(fixture->store, record.index) == OK);
    buf_close(&body);
    buf_close(&bytes);
}

/* Resolves the intents by the decisions in the same store. */
static inline void fixture_resolve(struct fixture *fixture)
{
    struct keydir *decisions = keydir_create(0);
    dataset_list_decisions(fixture->store, decisions);
    dataset_resolve(&fixture->dataset, decisions);
    keydir_destroy(decisions);
}

static inline void fixture_close(struct fixture *fixture)
{
    journal_close(&fixture->journal);
    dataset_close(&fixture->dataset);
    store_close(fixture->store);
    sim_disk_close(&fixture->disk);
}

#endif
