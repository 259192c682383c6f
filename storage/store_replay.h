/* store_replay.h - reads the records of the resync log (store_resync.h) in order, in the background.
 *
 * It verifies each segment and finds its truncated entries in a first pass, and returns the other records in a second
 * one. It needs the memory of one group. */
#ifndef KV_STORAGE_STORE_REPLAY_H
#define KV_STORAGE_STORE_REPLAY_H

#include "storage/hint_build.h"
#include "storage/store_snapshot.h"

/* Set next_index, and zero the rest. Do not move this struct. */
struct store_replay {
    uint64_t next_index; /* Of the next record to read. */
    struct buf records;  /* Whole records up to that one. The owner removes them from the front. */
    bool is_open;        /* The stream has a segment. */
    struct hint_build_stream stream;
    struct store_piece piece;
};

/* Takes the result of a finished read, and begins the next one if there are fewer than @size_max bytes of records.
 * ERR_NOT_FOUND: no sealed segment has next_index. ERR_CORRUPT, ERR_IO: the store has noted the corruption. */
enum err store_replay_turn(struct store *store, struct store_replay *replay, uint64_t size_max);
void store_replay_close(struct store_replay *replay);

#endif
