#include "storage/prewrite.h"

#include "storage/store.h"

#define LOCK_HEADER_SIZE (ELEMENT_PREFIX_SIZE + 1u)

STATIC_CHECK(PREWRITE_RECORD_SIZE <= VALUE_INLINE_MAX, "the commit record is in the keydir");
STATIC_CHECK(LOCK_HEADER_SIZE + ELEMENT_NAME_SIZE_MAX <= KEY_SIZE_MAX, "a lock is a valid key");
STATIC_CHECK(SPACE_DATABASES <= 16, "the commit record has one bit per database");

struct slice prewrite_encode(const struct prewrite *prewrite, uint8_t bytes[PREWRITE_RECORD_SIZE])
{
    CHECK(prewrite->offset < prewrite->size);
    memcpy(bytes, prewrite->id.bytes, ELEMENT_ID_SIZE);
    bytes[10] = prewrite->database;
    put_u16(bytes + 11, prewrite->databases);
    put_u64(bytes + 13, prewrite->size);
    put_u64(bytes + 21, prewrite->offset);
    return slice_of(bytes, PREWRITE_RECORD_SIZE);
}

bool prewrite_decode(struct slice value, struct prewrite *prewrite)
{
    if (value.size != PREWRITE_RECORD_SIZE) return false;
    *prewrite = (struct prewrite){.id = element_id_at(value.data),
                                  .database = value.data[10],
                                  .databases = get_u16(value.data + 11),
                                  .size = get_u64(value.data + 13),
                                  .offset = get_u64(value.data + 21)};
    return prewrite->database < SPACE_DATABASES && prewrite->offset < prewrite->size;
}

bool prewrite_applied(struct store *store, struct prewrite *prewrite)
{
    if (!store_has_commit_record(store)) return false;
    const struct keydir_entry *entry = keydir_find(store_keys(store), prewrite_key());
    return entry != NULL && prewrite_decode(keydir_info(entry).inline_value, prewrite);
}

struct slice prewrite_chunk_key(struct buf *out, const struct element_id *id, uint64_t number)
{
    return element_key(out, id, ELEMENT_CHUNK, number, (struct slice){0});
}

struct slice prewrite_lock_key(struct buf *out, const struct element_id *id, uint32_t database,
                               struct slice key)
{
    (void)element_prefix(out, id, ELEMENT_LOCK);
    buf_u8(out, (uint8_t)database);
    buf_append(out, key.data, key.size < ELEMENT_NAME_SIZE_MAX ? key.size : ELEMENT_NAME_SIZE_MAX);
    return buf_slice(out);
}

static const struct keydir *subkeys(struct store *store, const struct prewrite *prewrite)
{
    return store_keydir(store, space_of_elements(prewrite->database));
}

bool prewrite_locks(struct store *store, const struct prewrite *prewrite, uint32_t database,
                    struct slice key)
{
    struct buf lock = {0};
    if ((prewrite->databases & 1u << database) == 0) return false;
    const bool is_locked = keydir_find(subkeys(store, prewrite),
                                       prewrite_lock_key(&lock, &prewrite->id, database, key)) !=
                           NULL;
    buf_close(&lock);
    return is_locked;
}

bool prewrite_locks_range(struct store *store, const struct prewrite *prewrite, uint32_t database,
                          struct slice from, struct slice to)
{
    struct buf first = {0};
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = keydir_seek(
        subkeys(store, prewrite), prewrite_lock_key(&first, &prewrite->id, database, from),
        &cursor);
    const struct slice lock = entry != NULL ? keydir_info(entry).key : (struct slice){0};
    const bool is_found = lock.size > LOCK_HEADER_SIZE &&
                          memcmp(lock.data, first.data, LOCK_HEADER_SIZE) == 0;
    buf_close(&first);
    if (!is_found || to.size == 0) return is_found;
    return slice_compare(slice_of(lock.data + LOCK_HEADER_SIZE, lock.size - LOCK_HEADER_SIZE), to) <
           0;
}
