#include "node/engine/batch/recent_keys.h"

#include "storage/base/hash.h"
#include "storage/base/mem.h"

struct recent_keys *recent_keys_create(void)
{
    struct recent_keys *recent = mem_zero(sizeof *recent);
    recent->keys = keydir_create(0);
    return recent;
}

void recent_keys_destroy(struct recent_keys *recent)
{
    if (recent == NULL) return;
    keydir_destroy(recent->keys);
    mem_free(recent);
}

static struct slice name_of(uint32_t database, struct slice key, uint8_t name[8])
{
    put_u64(name, hash64_seeded(key.data, key.size, database));
    return slice_of(name, 8);
}

void recent_keys_add(struct recent_keys *recent, uint32_t database, struct slice key,
                     uint64_t position)
{
    uint8_t name[8];
    if (keydir_count(recent->keys) == RECENT_KEYS_MAX) recent_keys_add_all(recent, position);
    keydir_put(recent->keys, name_of(database, key, name), (struct slice){0}, 0, position, 0,
               (struct place){0}, NULL);
    recent->databases[database] = position;
}

void recent_keys_add_all(struct recent_keys *recent, uint64_t position)
{
    recent->floor = position;
    if (keydir_count(recent->keys) == 0) return;
    keydir_destroy(recent->keys);
    recent->keys = keydir_create(0);
}

bool recent_keys_has(const struct recent_keys *recent, uint32_t database, struct slice key,
                     uint64_t position)
{
    uint8_t name[8];
    if (recent == NULL) return false;
    if (recent->floor > position) return true;
    const struct keydir_entry *entry = keydir_find(recent->keys, name_of(database, key, name));
    return entry != NULL && keydir_info(entry).revision > position;
}

bool recent_keys_has_any(const struct recent_keys *recent, uint32_t database, uint64_t position)
{
    return recent != NULL && (recent->floor > position || recent->databases[database] > position);
}
