/* Exactly once: a write that carries an id may be sent again, since the cluster remembers what it answered.
 *
 * The id begins with "timed:", so its sequence numbers are timestamps: the approximate Unix time of the first attempt,
 * in microseconds. The cluster uses the timestamp to reject a retry whose stored reply may have expired. The rejection
 * includes an acceptable sequence number, from which a client with a wrong clock continues under a new id. */
#include "client/kv_inner.h"

#include <sys/random.h>
#include <time.h>

#define PREFIX "timed:"
#define PREFIX_SIZE (sizeof PREFIX - 1)
#define DIGITS_SIZE 26u
#define SLOT_AT (PREFIX_SIZE + DIGITS_SIZE + 1) /* behind a dot */
/* All sequences have 16 digits, whatever the clock says. */
#define SEQUENCE_MIN 1000000000000000u
#define SEQUENCE_MAX 9999999999999999u

static void put_digits(uint8_t *out, size_t count, uint64_t number)
{
    for (size_t i = count; i > 0; i--) {
        out[i - 1] = (uint8_t)('0' + number % 10);
        number /= 10;
    }
}

static uint64_t clock_us(clockid_t clock)
{
    struct timespec now;
    (void)clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

/* Another id, whose first sequence is @sequence now. */
static bool begin(struct kv_once *once, uint64_t sequence)
{
    uint8_t bytes[DIGITS_SIZE / 2];
    if (getrandom(bytes, sizeof bytes, 0) != (ssize_t)sizeof bytes) return false;
    memcpy(once->id, PREFIX, PREFIX_SIZE);
    for (size_t i = 0; i < sizeof bytes; i++) {
        once->id[PREFIX_SIZE + 2 * i] = "0123456789abcdef"[bytes[i] >> 4];
        once->id[PREFIX_SIZE + 2 * i + 1] = "0123456789abcdef"[bytes[i] & 15];
    }
    once->id[SLOT_AT - 1] = '.';
    once->sequence = sequence - 1;
    once->offset_us = sequence - clock_us(CLOCK_MONOTONIC); /* modulo 2^64 */
    return true;
}

bool kv_once_init(struct kv_once *once, bool on)
{
    *once = (struct kv_once){.on = on};
    return !on || begin(once, clock_us(CLOCK_REALTIME));
}

uint32_t kv_once_slot(const struct kv_batch *batch, size_t at)
{
    const uint8_t *id = batch->out.data + batch->items[at].stamp;
    uint32_t slot = 0;
    for (size_t i = SLOT_AT; i < KV_ONCE_ID_SIZE; i++) slot = slot * 10 + id[i] - '0';
    return slot;
}

static uint64_t next_sequence(struct kv_once *once)
{
    uint64_t sequence = clock_us(CLOCK_MONOTONIC) + once->offset_us;
    if (sequence <= once->sequence) sequence = once->sequence + 1;
    if (sequence < SEQUENCE_MIN) sequence = SEQUENCE_MIN;
    if (sequence > SEQUENCE_MAX) sequence = SEQUENCE_MAX;
    once->sequence = sequence;
    return sequence;
}

void kv_once_stamp(struct kv_once *once, struct kv_batch *batch, size_t at, uint32_t slot)
{
    struct kv_item *item = &batch->items[at];
    uint8_t *id = batch->out.data + item->stamp;
    memcpy(id, once->id, SLOT_AT);
    put_digits(id + SLOT_AT, KV_ONCE_ID_SIZE - SLOT_AT, slot);
    /* Behind the id: CR LF, "$16", CR LF. */
    put_digits(id + KV_ONCE_ID_SIZE + 7, KV_ONCE_SEQUENCE_SIZE, next_sequence(once));
    item->doubt = false;
    item->stale = false;
}

void kv_once_correct(struct kv_once *once, const struct kv_attempt *attempt)
{
    struct kv_batch *batch = attempt->batch;
    if (attempt->sequence == 0 || !begin(once, attempt->sequence)) return;
    for (size_t i = attempt->first; i < attempt->end; i++) {
        const struct kv_item *item = &batch->items[i];
        if (item->stale && !item->doubt) kv_once_stamp(once, batch, i, kv_once_slot(batch, i));
    }
}

enum kv_err kv_once_add(const struct kv_once *once, struct kv_batch *batch, unsigned flags,
                        const struct kv_bytes *args, size_t count)
{
    const bool read = (flags & KV_READ) != 0;
    /* A pop may wait for longer than an id is good, and would keep it from the push that it waits for. */
    if (count > 0 && kv_is_blocking(args[0])) return kv_batch_add(batch, false, args, count);
    if (read || !once->on || (flags & KV_NOT_ONCE) != 0) {
        return kv_batch_add(batch, read, args, count);
    }
    /* Who waits for a lock cannot do so under an id, and need not: asking again is harmless. */
    if (kv_is_lock(args, count)) return kv_batch_add_again(batch, args, count);
    return once->id[0] != 0 ? kv_batch_add_once(batch, args, count) : KV_ERR_INVALID;
}
