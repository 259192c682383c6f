/* eval_reserved.c - see eval_reserved.h. */
#include "node/engine/eval_reserved.h"

#include "node/engine/databases.h"
#include "node/engine/pins.h"
#include "node/engine/view.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/format/reserved.h"

void eval_reserved_key(struct buf *key, const char *family, struct slice name)
{
    buf_append(key, RESERVED_PREFIX, RESERVED_PREFIX_SIZE);
    buf_text(key, family);
    buf_append(key, name.data, name.size);
}

struct slice eval_reserved_receipts(void)
{
    static const char key[] = RESERVED_PREFIX "receipts";
    return slice_of(key, sizeof key - 1);
}

struct item eval_reserved_find(struct eval *eval, struct slice key)
{
    const struct item item = view_find(eval->shard, RESERVED_SPACE, key,
                                       eval->is_local || eval->is_applied);
    if (item.flight > eval->batch) eval->batch = item.flight;
    return item;
}

bool eval_reserved_room(const struct eval *eval, bool is_new, uint64_t size)
{
    const struct keydir_reserved used = keydir_reserved(store_keys(eval->shard->store));
    return (!is_new || used.count < RESERVED_COUNT_MAX) && used.size + size <= RESERVED_SIZE_MAX;
}

uint64_t eval_reserved_count(const struct eval *eval)
{
    return keydir_reserved(store_keys(eval->shard->store)).count +
           eval->shard->batches.reserved_count;
}

/* One of them, as it is now: u64 expiry, key, value. */
static bool gather(struct eval *eval, struct slice key, struct buf *kept)
{
    struct slice value;
    struct item item = eval_find(eval, key);
    if (!item.exists) return true;
    if (!eval_value(eval, &item, &value)) return false;
    buf_u64(kept, item.expiry_ms);
    buf_sized(kept, key);
    buf_sized(kept, value);
    return true;
}

/* The keys, applied and in flight; one may come several times. */
static void list_keys(const struct eval *eval, struct buf *keys)
{
    struct keydir_cursor cursor;
    const struct slice first = slice_of(RESERVED_PREFIX, RESERVED_PREFIX_SIZE);
    const struct keydir *keydir = store_keys(eval->shard->store);
    batches_keys(&eval->shard->batches, false, keys);
    if (keydir_reserved(keydir).count == 0) return;
    const struct keydir_entry *entry = keydir_seek(keydir, first, &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct slice key = keydir_info(entry).key;
        if (!reserved_key(key)) return;
        buf_sized(keys, key);
    }
}

/* What is on its way may be more than the bounds; once it is applied there is one of each. False. */
static bool refuse(struct eval *eval)
{
    return eval_error(
        eval, "TRYAGAIN too many internal writes are pending for a flush: nothing was changed");
}

bool eval_reserved_gather(struct eval *eval, uint32_t databases, struct buf *kept)
{
    struct buf keys = {0};
    bool ok = eval_reserved_count(eval) < COMMAND_EFFECTS_MAX;
    if (!ok) return refuse(eval);
    const bool empties_shard = (databases_in_use(eval->shard) & ~databases) == 0;
    list_keys(eval, &keys);
    struct reader reader = reader_of(buf_slice(&keys));
    while (reader.at != reader.end && (ok || (eval->waits && eval_wants_more(eval)))) {
        const struct slice key = reader_sized(&reader);
        if (empties_shard && slice_equal(key, eval_reserved_receipts())) continue;
        if (!pins_is_in(key, databases)) ok = gather(eval, key, kept) && ok;
    }
    buf_close(&keys);
    if (!ok) return false;
    if (kept->size > COMMAND_SIZE_MAX - MIB) return refuse(eval);
    return kept->size == 0 || eval_fits_disk(eval, kept->size);
}

void eval_reserved_put_back(struct eval *eval, struct slice kept)
{
    struct reader reader = reader_of(kept);
    while (reader.at != reader.end) {
        const uint64_t expiry_ms = reader_u64(&reader);
        const struct slice key = reader_sized(&reader);
        const struct slice value = reader_sized(&reader);
        const struct item item = eval_find(eval, key);
        if (item.exists) continue;
        struct effect effect = {
            .kind = EFFECT_PUT, .expiry_ms = expiry_ms, .key = key, .value = value};
        /* Some short values are read directly from the keydir, which has no copy of compressed ones. */
        if (value.size > VALUE_INLINE_MAX) eval_pack(eval, &effect);
        eval_add(eval, effect, false);
    }
    CHECK(!reader.bad);
}
