#include "node/search/search_alias.h"

#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/search/indexer.h"
#include "storage/base/hash.h"
#include "storage/format/reserved.h"

#define PREFIX_SIZE (sizeof RESERVED_ALIAS - 1)

struct slice search_alias_key(struct buf *key, uint8_t database, struct slice name)
{
    key->size = 0;
    buf_append(key, RESERVED_ALIAS, PREFIX_SIZE);
    buf_u8(key, database);
    buf_append(key, name.data, name.size);
    return buf_slice(key);
}

struct slice search_alias_name(struct slice key)
{
    return slice_of(key.data + PREFIX_SIZE + 1, key.size - PREFIX_SIZE - 1);
}

struct slice search_alias_value(struct slice name, struct slice definition,
                                uint8_t room[SEARCH_ALIAS_VALUE_SIZE])
{
    struct reader reader = reader_of(definition);
    (void)reader_u8(&reader); /* The version. */
    put_u64(room, reader_u64(&reader));
    put_u64(room + sizeof(uint64_t), hash64(name.data, name.size));
    return slice_of(room, SEARCH_ALIAS_VALUE_SIZE);
}

const struct indexer_index *search_alias_target(struct eval *eval, struct slice key)
{
    uint8_t room[SEARCH_ALIAS_VALUE_SIZE];
    (void)indexer_find(eval->core, key); /* This brings the list of indexes up to date. */
    const struct item item = eval_reserved_find(eval, key);
    if (!item.exists || !item.has_value || item.value.size != sizeof room) return NULL;

    const struct indexer_index *index = NULL;
    while ((index = indexer_next(eval->core, index)) != NULL) {
        if (index->contents.schema.created_index == get_u64(item.value.data) &&
            schema_key_database(index->key) == key.data[PREFIX_SIZE] &&
            slice_equal(item.value,
                        search_alias_value(schema_key_name(index->key), index->definition, room)))
            break;
    }
    return index;
}

void search_alias_list(struct eval *eval, uint8_t database, struct buf *keys)
{
    struct buf room = {0};
    struct keydir_cursor cursor;
    const struct slice prefix = search_alias_key(&room, database, slice_text(""));
    for (const struct keydir_entry *entry =
             keydir_seek(store_keys(eval->shard->store), prefix, &cursor);
         entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix);
         entry = keydir_next(&cursor))
        buf_sized(keys, keydir_entry_key(entry));
    buf_close(&room);
}
