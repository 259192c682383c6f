/* outbox.h - messages published by scripts. Like its command's reply, a message waits for the log entry or the read
 * round. It is rolled back with the command's effects, and dropped when leadership is lost. */
#ifndef KV_ENGINE_BATCH_OUTBOX_H
#define KV_ENGINE_BATCH_OUTBOX_H

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

struct outbox_message {
    bool is_sharded; /* From SPUBLISH. */
    struct slice channel;
    struct slice text;
};

/* Zero-initialized. */
struct outbox {
    /* For each message: u64 batch, u64 round, sized channel, sized text, u8 is_sharded. */
    struct buf bytes;
    uint64_t start;        /* Messages before this offset have been delivered. */
    uint64_t sealed;       /* Messages after this offset belong to the current command. */
    uint64_t batch, round; /* The highest for which a sealed message has waited. */
    uint32_t sealed_count, taken_count; /* Messages so far. Both wrap around. */
    uint32_t held_count; /* Waiting messages up to the last one for which a reply is held. */
};

/* Bytes of the messages that wait. */
static inline uint64_t outbox_size(const struct outbox *outbox)
{
    return outbox->bytes.size - outbox->start;
}
/* Appends a message to @messages, which the caller later appends to outbox.bytes. */
void outbox_encode(struct buf *messages, const struct outbox_message *message);
/* Call when the current command has been executed and its reply waits for @batch and @round. Its messages follow the
 * earlier ones, so they leave with outbox.batch and outbox.round. */
void outbox_seal(struct outbox *outbox, uint64_t batch, uint64_t round);
/* Removes the first message if @batch and @round satisfy it. The slices are borrowed until the next call. */
bool outbox_pop(struct outbox *outbox, uint64_t batch, uint64_t round,
                struct outbox_message *message);
void outbox_close(struct outbox *outbox); /* Drops all messages. */

#endif
