#include "node/engine/eviction/pins.h"

#include "node/engine/cluster_version.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/view.h"
#include "storage/base/hash.h"

#define PREFIX RESERVED_PREFIX "pin:"
#define PREFIX_END RESERVED_PREFIX "pin;"
#define PREFIX_SIZE (sizeof PREFIX - 1)
#define WATERMARK_KEY RESERVED_PREFIX "unpinned"
#define WATERMARK_SIZE 8u

struct pin {
    uint8_t bytes[PREFIX_SIZE + 9];
};

static struct slice name_of(const struct shard *shard, uint32_t database, struct slice key,
                            struct pin *pin)
{
    *pin = (struct pin){PREFIX};
    pin->bytes[PREFIX_SIZE] = (uint8_t)database;
    put_u64(pin->bytes + PREFIX_SIZE + 1, hash64_seeded(key.data, key.size, shard->storage_id));
    return slice_of(pin->bytes, sizeof pin->bytes);
}

static bool is_needed(const struct eval *eval)
{
    return eval->shard->eviction.policies[eval->database] > BUDGET_NOEVICTION;
}

bool pins_is_pin(struct slice key)
{
    return slice_has_prefix(key, slice_of(PREFIX, PREFIX_SIZE));
}

uint64_t pins_count(const struct shard *shard)
{
    const struct keydir *keys = store_keys(shard->store);
    return keydir_rank(keys, slice_of(PREFIX_END, PREFIX_SIZE)) -
           keydir_rank(keys, slice_of(PREFIX, PREFIX_SIZE));
}

static bool has_room(const struct eval *eval)
{
    const struct keydir *keys = store_keys(eval->shard->store);
    const uint64_t max = is_needed(eval) ? PINS_MAX : PINS_OPTIONAL_MAX;
    if (keydir_reserved(keys).count < max) return true;
    return pins_count(eval->shard) < max && eval_reserved_room(eval, true, 0);
}

bool pins_admit(struct eval *eval, struct slice key)
{
    struct pin pin;
    if (!is_needed(eval) || has_room(eval)) return true;
    return eval_peek(eval, name_of(eval->shard, eval->database, key, &pin)).exists ||
           eval_error(eval, "OOM too many locks to protect from eviction: use a database with the "
                            "policy noeviction");
}

static void pin_database(struct eval *eval, uint64_t expiry_ms)
{
    struct pin pin;
    const struct slice name = name_of(eval->shard, eval->database, slice_text(""), &pin);
    const struct item item = eval_peek(eval, name);
    if (!item.exists || item.expiry_ms < expiry_ms)
        eval_put(eval, name, slice_text(""), expiry_ms, &item);
}

void pins_put(struct eval *eval, struct slice key, uint64_t expiry_ms)
{
    struct pin pin;
    const struct slice name = name_of(eval->shard, eval->database, key, &pin);
    const struct item item = eval_peek(eval, name);
    if (item.exists || has_room(eval)) {
        eval_put(eval, name, slice_text(""), expiry_ms, &item);
    } else {
        pin_database(eval, expiry_ms);
    }
}

void pins_extend(struct eval *eval, struct slice key, const struct item *item, uint64_t expiry_ms)
{
    struct pin pin;
    if (item->type != KEY_STRING || item->expiry_ms == 0 || (expiry_ms & EXPIRY_WALL) != 0) return;

    /* The pin of a held lock changes only together with @key, so other keys need not lock their absent pins. */
    const struct slice name = name_of(eval->shard, eval->database, key, &pin);
    const uint64_t pin_ms = view_find(eval->shard, RESERVED_SPACE, name, false).expiry_ms;
    if (item->expiry_ms <= pin_ms && pin_ms < expiry_ms) pins_put(eval, key, expiry_ms);
}

void pins_remove(struct eval *eval, struct slice key)
{
    struct pin pin;
    const struct slice name = name_of(eval->shard, eval->database, key, &pin);
    const struct item item = eval_peek(eval, name);
    if (item.exists) eval_delete(eval, name, &item);
}

void pins_drop(struct shard *shard, uint32_t database, struct slice key)
{
    struct pin pin;
    view_change(shard,
                (struct effect){.kind = EFFECT_DELETE, .key = name_of(shard, database, key, &pin)});
}

uint64_t pins_expiry_ms(const struct shard *shard, uint32_t database, struct slice key)
{
    struct pin pin;
    const struct keydir *keys = store_keys(shard->store);
    if (keydir_find(keys, pins_token_key()) == NULL) return 0;
    const struct keydir_entry *entry = keydir_find(keys, name_of(shard, database, key, &pin));
    if (entry == NULL) entry = keydir_find(keys, name_of(shard, database, slice_text(""), &pin));
    return view_item(entry).expiry_ms;
}

static struct slice watermark_key(void)
{
    return slice_of(WATERMARK_KEY, sizeof WATERMARK_KEY - 1);
}

/* Returns the last log index that may hold a lock without a pin, or UINT64_MAX if that is not logged yet. */
static uint64_t watermark(const struct shard *shard)
{
    const struct slice token = slice_of(LOCK_TOKEN_KEY, sizeof LOCK_TOKEN_KEY - 1);
    if (!view_find(shard, RESERVED_SPACE, token, false).exists) return 0;
    const struct item item = view_find(shard, RESERVED_SPACE, watermark_key(), false);
    return item.has_value && item.value.size == WATERMARK_SIZE ? get_u64(item.value.data)
                                                               : UINT64_MAX;
}

/* Unlike cluster_version_has(), this does not log the version: older releases can store the watermark. */
static bool all_members_pin(const struct shard *shard)
{
    return peers_level(shard->peers, cluster_version_assumed(shard), 0) >= WIRE_LEVEL_LARGE;
}

void pins_note_first_lock(struct eval *eval)
{
    static const uint8_t none[WATERMARK_SIZE] = {0};
    if (!all_members_pin(eval->shard)) return;
    const struct item item = eval_peek(eval, watermark_key());
    eval_put(eval, watermark_key(), slice_of(none, sizeof none), 0, &item);
}

void pins_tick(struct shard *shard)
{
    uint8_t value[WATERMARK_SIZE];
    if (!shard_ready(shard) || watermark(shard) != UINT64_MAX) return;
    if (!all_members_pin(shard) || shard_is_full(shard) || !shard_may_delete(shard)) return;
    /* A ready leader has applied all entries of earlier leaders. */
    put_u64(value, store_applied_index(shard->store));
    shard_put_own(shard, watermark_key(), slice_of(value, sizeof value));
}

static bool may_be_unpinned_lock(const struct shard *shard, const struct item *item)
{
    return item->entry != NULL && (item->expiry_ms & EXPIRY_WALL) == 0 &&
           keydir_info(item->entry).value_size <= LOCK_OWNER_SIZE_MAX &&
           revision_index(keydir_info(item->entry).revision) <= watermark(shard);
}

bool pins_has(const struct shard *shard, uint32_t database, struct slice key,
              const struct item *item)
{
    struct pin pin;
    if (may_be_unpinned_lock(shard, item)) return true;
    return view_find(shard, RESERVED_SPACE, name_of(shard, database, key, &pin), false).exists ||
           view_find(shard, RESERVED_SPACE, name_of(shard, database, slice_text(""), &pin), false)
               .exists;
}
