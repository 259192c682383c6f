/* unpacking.h - returns the value of a log effect. Large values are decompressed over several event loop iterations. */
#ifndef KV_PUBSUB_FEEDS_UNPACKING_H
#define KV_PUBSUB_FEEDS_UNPACKING_H

#include "storage/format/compress.h"
#include "storage/format/effect.h"

struct core;

/* Zero-initialize before use. */
struct unpacking {
    uint64_t revision; /* Revision of the value; 0: none. */
    bool is_done;
    struct compress_undo undo;
};

/* Returns the value of @effect, whose revision is @revision. The value is borrowed until the next one is requested.
 * ERR_MORE: call again in the next slice. */
enum err unpacking_value(struct core *core, struct unpacking *unpacking,
                         const struct effect *effect, uint64_t revision, struct slice *value,
                         int64_t *budget);
void unpacking_forget(struct unpacking *unpacking);

#endif
