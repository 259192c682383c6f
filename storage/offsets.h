/* offsets.h - the history of the offset between the log's time and the wall clock, by revision (moment.h).
 *
 * OFFSETS_KEY holds two decimal numbers separated by a space: the current and the previous offset, in milliseconds
 * from the log's time to the wall clock. Each applied change is recorded here, so that an old revision can be
 * reported with the offset of its time. Without the key, as in logs of the first release, the offset is 0. */
#ifndef KV_STORAGE_OFFSETS_H
#define KV_STORAGE_OFFSETS_H

#include "storage/base/bytes.h"

#define OFFSETS_KEY "\0kv\0clock" /* see reserved.h */
#define OFFSETS_KEY_SIZE 9u
#define OFFSETS_COUNT 256u
/* A restore sets this key. The first leader then advances the log's time by the wall clock time that has passed since
 * the restored point, and deletes the key. */
#define OFFSETS_RESTORED_KEY "\0kv\0restored"
#define OFFSETS_RESTORED_KEY_SIZE 12u

struct offsets {
    struct {
        uint64_t revision;
        int64_t offset_ms;
    } changes[OFFSETS_COUNT]; /* A ring, in the order of the log. */
    uint64_t count;           /* Total number of changes recorded. */
    int64_t first_ms;         /* The offset before the first change. */
    int64_t before_ms;        /* The offset before the last change. */
};

/* Encodes the value of OFFSETS_KEY. */
void offsets_encode(int64_t offset_ms, int64_t before_ms, struct buf *value);
bool offsets_decode(struct slice value, int64_t *offset_ms, int64_t *before_ms);
/* Records a put of @key at @revision, if @key is OFFSETS_KEY. */
void offsets_note(struct offsets *offsets, struct slice key, struct slice value, uint64_t revision);
/* Returns the offset at @revision (UINT64_MAX: now). After a restart it may be a later offset, because compaction
 * drops old changes. */
int64_t offsets_at(const struct offsets *offsets, uint64_t revision);

#endif
