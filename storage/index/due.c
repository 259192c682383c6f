#include "storage/index/due.h"

#include "storage/format/reserved.h"
#include "storage/index/keydir_entry.h"

void due_changed(struct due *due, struct slice key, uint64_t expiry, int sign)
{
    const int kind = (expiry & EXPIRY_WALL) != 0;
    if (expiry == 0 || (expiry & ~EXPIRY_WALL) > due->kind[kind].ms) return;
    if (reserved_key(key)) return;
    due->kind[kind].count += sign > 0 ? 1 : UINT64_MAX;
}

/* Counts the reserved keys among the @count keys that expire in (@after, @until]. Scans those keys or all @reserved
 * keys, whichever are fewer. */
static uint64_t reserved_due(const struct btree *by_expiry, const struct btree *by_key,
                             uint64_t reserved, uint64_t count, uint64_t after, uint64_t until)
{
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = NULL;
    uint64_t found = 0;
    if (count <= reserved) {
        entry = btree_seek_expiry(by_expiry, after + 1, &cursor);
    } else {
        count = reserved;
        entry = btree_seek(by_key, slice_of(RESERVED_PREFIX, RESERVED_PREFIX_SIZE), &cursor);
    }
    for (; count > 0; count--, entry = btree_next(&cursor)) {
        const uint64_t expiry = keydir_entry_expiry(entry);
        found += expiry > after && expiry <= until && reserved_key(keydir_entry_key(entry));
    }
    return found;
}

uint64_t due_count(struct due *due, const struct btree *by_expiry, const struct btree *by_key,
                   uint64_t reserved, struct moment now)
{
    const uint64_t now_ms[2] = {now.log_ms, now.wall_ms};
    for (int kind = 0; kind < 2; kind++) {
        const uint64_t mark = kind == 1 ? EXPIRY_WALL : 0;
        const uint64_t last_ms = due->kind[kind].ms;
        const bool is_later = now_ms[kind] > last_ms;
        const uint64_t after = mark | (is_later ? last_ms : now_ms[kind]);
        const uint64_t until = mark | (is_later ? now_ms[kind] : last_ms);
        uint64_t count = btree_expiring(by_expiry, after, until);
        if (reserved > 0 && count > 0) {
            count -= reserved_due(by_expiry, by_key, reserved, count, after, until);
        }
        due->kind[kind].count += is_later ? count : 0 - count;
        due->kind[kind].ms = now_ms[kind];
    }
    return due->kind[0].count + due->kind[1].count;
}
