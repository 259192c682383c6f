#include "node/engine/batch/outbox.h"

#define KEEP_SIZE (64u * KIB)

void outbox_encode(struct buf *messages, const struct outbox_message *message)
{
    buf_u64(messages, 0);
    buf_u64(messages, 0);
    buf_sized(messages, message->channel);
    buf_sized(messages, message->text);
    buf_u8(messages, message->is_sharded);
}

void outbox_seal(struct outbox *outbox, uint64_t batch, uint64_t round)
{
    const bool is_first = outbox->start == outbox->sealed;
    if (is_first || batch > outbox->batch) outbox->batch = batch;
    if (is_first || round > outbox->round) outbox->round = round;
    while (outbox->sealed < outbox->bytes.size) {
        uint8_t *at = outbox->bytes.data + outbox->sealed;
        put_u64(at, batch);
        put_u64(at + 8, round);
        const uint64_t channel_size = get_u32(at + 16);
        outbox->sealed += 25 + channel_size + get_u32(at + 20 + channel_size);
        outbox->sealed_count++;
    }
}

bool outbox_pop(struct outbox *outbox, uint64_t batch, uint64_t round,
                struct outbox_message *message)
{
    if (outbox->start > outbox->bytes.size / 2) {
        buf_shift(&outbox->bytes, outbox->start);
        buf_trim(&outbox->bytes, KEEP_SIZE);
        outbox->sealed -= outbox->start;
        outbox->start = 0;
    }
    if (outbox->start == outbox->sealed) return false;
    struct reader reader = reader_of(
        slice_of(outbox->bytes.data + outbox->start, outbox->sealed - outbox->start));
    if (reader_u64(&reader) > batch || reader_u64(&reader) > round) return false;
    message->channel = reader_sized(&reader);
    message->text = reader_sized(&reader);
    message->is_sharded = reader_u8(&reader) != 0;
    outbox->start = (uint64_t)(reader.at - outbox->bytes.data);
    outbox->taken_count++;
    if (outbox->held_count > 0) outbox->held_count--;
    return true;
}

void outbox_close(struct outbox *outbox)
{
    buf_close(&outbox->bytes);
    *outbox = (struct outbox){.sealed_count = outbox->sealed_count,
                              .taken_count = outbox->sealed_count};
}
