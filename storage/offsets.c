#include "storage/offsets.h"

#include <inttypes.h>

#include "storage/base/check.h"
#include "storage/format/reserved.h"

STATIC_CHECK(sizeof OFFSETS_KEY - 1 == OFFSETS_KEY_SIZE, "OFFSETS_KEY_SIZE matches the key");

void offsets_encode(int64_t offset_ms, int64_t before_ms, struct buf *value)
{
    buf_printf(value, "%" PRId64 " %" PRId64, offset_ms, before_ms);
}

bool offsets_decode(struct slice value, int64_t *offset_ms, int64_t *before_ms)
{
    const uint8_t *space = value.data != NULL ? memchr(value.data, ' ', value.size) : NULL;
    if (space == NULL) return false;
    const uint64_t size = (uint64_t)(space - value.data);
    return slice_int64(slice_of(value.data, size), offset_ms) &&
           slice_int64(slice_of(space + 1, value.size - size - 1), before_ms);
}

static void add(struct offsets *offsets, uint64_t revision, int64_t offset_ms)
{
    const uint64_t at = offsets->count++ % OFFSETS_COUNT;
    offsets->changes[at].revision = revision;
    offsets->changes[at].offset_ms = offset_ms;
}

void offsets_note(struct offsets *offsets, struct slice key, struct slice value, uint64_t revision)
{
    int64_t offset_ms = 0;
    int64_t before_ms = 0;
    if (!reserved_key(key) || !slice_equal(key, slice_of(OFFSETS_KEY, OFFSETS_KEY_SIZE))) return;
    if (!offsets_decode(value, &offset_ms, &before_ms)) return;
    if (offsets->count == 0) {
        offsets->first_ms = before_ms;
    } else {
        /* Recovery may apply an effect twice, and most changes only record the time. */
        const uint64_t newest = (offsets->count - 1) % OFFSETS_COUNT;
        if (offsets->changes[newest].revision >= revision) return;
        /* A flush writes the same value again. */
        if (offsets->changes[newest].offset_ms == offset_ms && offsets->before_ms == before_ms)
            return;
        const uint64_t known = offsets->changes[newest].revision;
        /* Compaction dropped the change in between: its value is known, but not its revision. */
        if (offsets->changes[newest].offset_ms != before_ms) add(offsets, known + 1, before_ms);
        if (before_ms == offset_ms) return;
    }
    offsets->before_ms = before_ms;
    add(offsets, revision, offset_ms);
}

int64_t offsets_at(const struct offsets *offsets, uint64_t revision)
{
    for (uint64_t i = 1; i <= offsets->count; i++) {
        const uint64_t at = (offsets->count - i) % OFFSETS_COUNT;
        if (offsets->changes[at].revision <= revision || i == OFFSETS_COUNT) {
            return offsets->changes[at].offset_ms;
        }
    }
    return offsets->first_ms;
}
