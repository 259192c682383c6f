/* check_chunks.h - follows the chunks of database 0 in a log, so that checkers see chunked strings as plain ones. */
#ifndef KV_SIM_CHECK_CHUNKS_H
#define KV_SIM_CHECK_CHUNKS_H

#include "storage/format/effect.h"

/* Zero-initialize before use. */
struct check_chunks {
    struct keydir *offsets; /* The subkeys that may be chunks, each with its offset in `bytes`. */
    struct buf bytes;       /* Their values, each after its u32 size. */
    struct buf value;       /* The last result of check_chunks_value(). */
};

/* Call for each effect, in order. */
void check_chunks_note(struct check_chunks *chunks, const struct effect *effect);
/* Returns the value of @effect as clients see it: decompressed or assembled. Borrowed until the next call. */
struct slice check_chunks_value(struct check_chunks *chunks, const struct effect *effect);
void check_chunks_close(struct check_chunks *chunks);

#endif
