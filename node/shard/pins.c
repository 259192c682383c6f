#include "node/shard/pins.h"

#include "node/shard/eval_reserved.h"
#include "node/shard/view.h"
#include "storage/base/hash.h"

#define PREFIX RESERVED_PREFIX "pin:"
#define PREFIX_END RESERVED_PREFIX "pin;"
#define PREFIX_SIZE (sizeof PREFIX - 1)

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
    return eval->shard->eviction.policies[eval->database] > QUOTA_NOEVICTION;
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

void pins_remove(struct eval *eval, struct slice key)
{
    struct pin pin;
    const struct slice name = name_of(eval->shard, eval->database, key, &pin);
    const struct item item = eval_peek(eval, name);
    if (item.exists) eval_delete(eval, name, &item);
}

bool pins_has(const struct shard *shard, uint32_t database, struct slice key)
{
    struct pin pin;
    return view_find(shard, RESERVED_SPACE, name_of(shard, database, key, &pin), false).exists ||
           view_find(shard, RESERVED_SPACE, name_of(shard, database, slice_text(""), &pin), false)
               .exists;
}
