#include "storage/intent.h"

#include "storage/intent_parse.h"
#include "storage/store.h"

#define FORMAT 1u
#define LOCAL_SLOT 16384u
#define FIXED_NUMBER 1u /* All other ids have a log index in their number. */

struct intent_id intent_id_make(uint8_t shard, uint64_t map_version, uint64_t term, uint64_t number)
{
    struct intent_id id = {.bytes = {shard}};
    put_u64(id.bytes + 1, map_version);
    put_u64(id.bytes + 9, term);
    put_u64(id.bytes + 17, number);
    return id;
}

void intent_encode(const struct intent *intent, struct buf *out)
{
    buf_u8(out, FORMAT);
    buf_u16(out, intent->wide_databases);
    buf_u16(out, intent->flushed_databases);
    buf_append(out, intent->prewrite.id.bytes, ELEMENT_ID_SIZE);
    buf_u8(out, intent->prewrite.database);
    buf_u16(out, intent->prewrite.databases);
    buf_u64(out, intent->prewrite.size);
    buf_sized(out, intent->locks);
    buf_append(out, intent->effects.data, intent->effects.size);
}

static bool are_valid_locks(struct slice locks)
{
    struct reader reader = reader_of(locks);
    while (reader.at != reader.end && !reader.bad) {
        if (reader_u8(&reader) >= SPACE_DATABASES || reader_sized(&reader).size == 0) return false;
    }
    return !reader.bad;
}

static bool are_valid_effects(struct slice bytes)
{
    struct effect effect;
    for (uint64_t at = 0, size = 0; at < bytes.size; at += size) {
        if (effect_decode_trusted(slice_of(bytes.data + at, bytes.size - at), &effect, &size) !=
                OK ||
            effect.kind > EFFECT_EXPIRE_AT)
            return false;
    }
    return true;
}

bool intent_decode(struct slice value, struct intent *intent)
{
    struct reader reader = reader_of(value);
    *intent = (struct intent){0};
    if (reader_u8(&reader) != FORMAT) return false;
    intent->wide_databases = reader_u16(&reader);
    intent->flushed_databases = reader_u16(&reader);
    const struct slice id = reader_bytes(&reader, ELEMENT_ID_SIZE);
    intent->prewrite.database = reader_u8(&reader);
    intent->prewrite.databases = reader_u16(&reader);
    intent->prewrite.size = reader_u64(&reader);
    intent->locks = reader_sized(&reader);
    if (reader.bad || intent->prewrite.database >= SPACE_DATABASES) return false;
    intent->prewrite.id = element_id_at(id.data);
    intent->effects = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return are_valid_locks(intent->locks) && are_valid_effects(intent->effects);
}

struct prewrite intent_key_locks(uint32_t database)
{
    return (struct prewrite){.id = element_id_make(LOCAL_SLOT, FIXED_NUMBER),
                             .database = (uint8_t)database,
                             .databases = (uint16_t)(1u << database)};
}

struct slice intent_key(struct buf *out, uint8_t section, const struct intent_id *id)
{
    const struct element_id fixed = element_id_make(LOCAL_SLOT, FIXED_NUMBER);
    (void)element_prefix(out, &fixed, section);
    buf_append(out, id->bytes, INTENT_ID_SIZE);
    return buf_slice(out);
}

struct slice intent_decision_key(struct buf *out, const struct intent_id *id)
{
    out->size = 0;
    buf_append(out, INTENT_DECISION_PREFIX, sizeof INTENT_DECISION_PREFIX - 1);
    buf_append(out, id->bytes, INTENT_ID_SIZE);
    return buf_slice(out);
}

static bool read_id(struct slice key, const void *prefix, uint64_t size, struct intent_id *id)
{
    if (key.size != size + INTENT_ID_SIZE || memcmp(key.data, prefix, size) != 0) return false;
    memcpy(id->bytes, key.data + size, INTENT_ID_SIZE);
    return true;
}

bool intent_is_record(uint16_t space, struct slice key, struct intent_id *id)
{
    const struct element_id fixed = element_id_make(LOCAL_SLOT, FIXED_NUMBER);
    uint8_t prefix[ELEMENT_PREFIX_SIZE] = {[ELEMENT_ID_SIZE] = ELEMENT_INTENT};
    memcpy(prefix, fixed.bytes, ELEMENT_ID_SIZE);
    return space_has_elements(space) && read_id(key, prefix, sizeof prefix, id);
}

bool intent_is_decision(uint16_t space, struct slice key, struct intent_id *id)
{
    return space == RESERVED_SPACE &&
           read_id(key, INTENT_DECISION_PREFIX, sizeof INTENT_DECISION_PREFIX - 1, id);
}

bool intent_is_lock(struct slice subkey, struct slice *key)
{
    const struct element_id fixed = element_id_make(LOCAL_SLOT, FIXED_NUMBER);
    const uint64_t header_size = ELEMENT_PREFIX_SIZE + 1;
    if (subkey.size <= header_size || subkey.data[ELEMENT_ID_SIZE] != ELEMENT_LOCK ||
        memcmp(subkey.data, fixed.bytes, ELEMENT_ID_SIZE) != 0)
        return false;
    *key = slice_of(subkey.data + header_size, subkey.size - header_size);
    return true;
}

struct intent_walk intent_walk(struct store *store, uint32_t database, uint8_t section)
{
    const struct element_id fixed = element_id_make(LOCAL_SLOT, FIXED_NUMBER);
    struct intent_walk walk = {.keys = store_spaces(store)->keydirs[space_of_elements(database)],
                               .prefix_size = section != 0 ? ELEMENT_PREFIX_SIZE : ELEMENT_ID_SIZE};
    memcpy(walk.prefix, fixed.bytes, ELEMENT_ID_SIZE);
    walk.prefix[ELEMENT_ID_SIZE] = section;
    if (section == ELEMENT_LOCK) walk.prefix[walk.prefix_size++] = (uint8_t)database;
    return walk;
}

struct intent_walk intent_walk_decisions(struct store *store)
{
    return (struct intent_walk){.keys = store_keys(store),
                                .prefix = INTENT_DECISION_PREFIX,
                                .prefix_size = sizeof INTENT_DECISION_PREFIX - 1};
}

static bool move_to(struct intent_walk *walk, const struct keydir_entry *entry)
{
    const struct slice prefix = slice_of(walk->prefix, walk->prefix_size);
    walk->entry = entry;
    if (walk->entry == NULL) return false;
    const struct slice key = keydir_entry_key(walk->entry);
    if (key.size < prefix.size || memcmp(key.data, prefix.data, prefix.size) != 0) return false;
    walk->name = slice_of(key.data + prefix.size, key.size - prefix.size);
    return true;
}

bool intent_seek(struct intent_walk *walk, struct slice subkey)
{
    return walk->keys != NULL && move_to(walk, keydir_seek(walk->keys, subkey, &walk->cursor));
}

bool intent_next(struct intent_walk *walk)
{
    if (walk->entry == NULL) return intent_seek(walk, slice_of(walk->prefix, walk->prefix_size));
    return move_to(walk, keydir_next(&walk->cursor));
}

bool intent_next_id(struct intent_walk *walk, struct intent_id *id)
{
    while (intent_next(walk)) {
        if (walk->name.size != INTENT_ID_SIZE) continue;
        memcpy(id->bytes, walk->name.data, INTENT_ID_SIZE);
        return true;
    }
    return false;
}
