/* stream.h - stream ids, entries, and the layout of a stream's subkeys (element.h).
 *
 * Numbers are big-endian in keys and little-endian in values. Each group and consumer has a number that is never
 * reused within its stream. Times are log times (moment.h), stored as i64.
 *
 *   section    rest of the key    value
 *   ENTRY      id                 count of strings; for each field and each value: size, bytes. Both as LEB128
 *   NOTES      none               u64 numbers allocated so far, highest id deleted by XDEL
 *   GROUP      name               u64 number, last id that was delivered, i64 entries read or -1
 *   CONSUMER   u64 group, name    u64 number, time when it was seen, time when it last got an entry
 *   ALIAS      u64 consumer       its name
 *   PENDING    u64 group, id      u64 consumer, time of the delivery, u64 count of deliveries
 *   OWNED      u64 consumer, id   none: the entry is pending for that consumer
 *
 * Only entries change together with the metadata. A delivery or an acknowledgement does not count as a change to the
 * key. */
#ifndef KV_FORMAT_STREAM_H
#define KV_FORMAT_STREAM_H

#include "storage/base/bytes.h"
#include "storage/format/moment.h"

#define STREAM_ID_SIZE 16u
#define STREAM_ID_TEXT_SIZE 41u
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})
#define STREAM_READ_UNKNOWN (-1)
#define STREAM_NEVER INT64_MIN

struct stream_id {
    uint64_t ms, sequence;
};

/* These structs are stored in their in-memory layout. */
struct stream_notes {
    uint64_t number_count;
    struct stream_id deleted;
};
struct stream_group {
    uint64_t number;
    struct stream_id last;
    int64_t read_count;
};
struct stream_consumer {
    uint64_t number;
    int64_t seen_ms, active_ms;
};
struct stream_pending {
    uint64_t consumer;
    int64_t delivered_ms;
    uint64_t delivery_count;
};

/* ---- ids ------------------------------------------------------------------------------------------------ */

static inline int stream_id_compare(struct stream_id a, struct stream_id b)
{
    if (a.ms != b.ms) return a.ms < b.ms ? -1 : 1;
    return (a.sequence > b.sequence) - (a.sequence < b.sequence);
}
static inline bool stream_id_is_zero(struct stream_id id)
{
    return (id.ms | id.sequence) == 0;
}
/* Encodes @id as it appears in a key. */
static inline void stream_id_put(uint8_t *at, struct stream_id id)
{
    put_u64(at, __builtin_bswap64(id.ms));
    put_u64(at + 8, __builtin_bswap64(id.sequence));
}
static inline struct stream_id stream_id_at(const uint8_t *at)
{
    return (struct stream_id){__builtin_bswap64(get_u64(at)), __builtin_bswap64(get_u64(at + 8))};
}
/* False if there is no such id; @id has then wrapped around. */
bool stream_id_next(struct stream_id *id);
bool stream_id_previous(struct stream_id *id);
/* Formats @id as "5-1". The result points into @text. */
struct slice stream_id_text(struct stream_id id, char text[STREAM_ID_TEXT_SIZE]);
/* Parses "5-1", or "5" with @sequence as the default. False if invalid. */
bool stream_id_parse(struct slice text, uint64_t sequence, struct stream_id *id);

/* ---- times ---------------------------------------------------------------------------------------------- */

/* Convert between log time and the wall clock of @now. STREAM_NEVER maps to Unix time -1; no other result is
 * negative. */
int64_t stream_unix_time(struct moment now, int64_t log_ms);
int64_t stream_log_time(struct moment now, int64_t unix_ms);

/* ---- the value of an entry ------------------------------------------------------------------------------ */

#define STREAM_NUMBER_SIZE_MAX 10u

/* Both append to @out: write the count first, then that many strings. */
void stream_put_count(struct buf *out, uint64_t count);
void stream_put_string(struct buf *out, struct slice string);
/* Both consume from the front of @value. False if it is malformed. */
bool stream_read_count(struct slice *value, uint64_t *count);
bool stream_read_string(struct slice *value, struct slice *string);

#endif
