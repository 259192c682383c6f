/* validated_keys.h - one shard's part of an MGET, an EXISTS or a pipeline of reads. It takes no locks.
 *
 *   request   VALIDATED_KEYS_COMMAND   floor (floor.h)   options   commands, as in node/commands/cmd_parts.h
 *   options   u8 enum validated_keys_flag   u32 size limit of the results
 *   body      a string with a result for each command; empty if nothing was executed
 *   result    u32 hits   u32 misses   u64 nanoseconds, or 0 if not timed   sized reply
 *
 * The leader executes the commands even if a key has changed, because the router can use one such shard. */
#ifndef KV_TRANSACTIONS_VALIDATION_VALIDATED_KEYS_H
#define KV_TRANSACTIONS_VALIDATION_VALIDATED_KEYS_H

#include "storage/base/bytes.h"

#define VALIDATED_KEYS_USUAL_SIZE 512u /* Buffers for requests and results start with this. */

enum validated_keys_flag {
    VALIDATED_KEYS_CHECK_ONLY = 1,
    /* The commands are independent, so the shard declines instead of letting all wait long for one key. */
    VALIDATED_KEYS_PIPELINE = 2,
};

struct validated_keys_result {
    uint32_t hits, misses;
    uint64_t work_ns;
    struct slice reply; /* One complete value. */
};

/* Appends a bulk string of a fixed size. */
void validated_keys_put_options(uint8_t flags, uint32_t size_max, struct buf *out);
/* False if no well-formed result follows. */
bool validated_keys_next(struct reader *results, struct validated_keys_result *result);

#endif
