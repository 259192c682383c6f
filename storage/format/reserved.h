/* reserved.h - keys that are the server's own: replicated, kept and hashed like any, but no client can name or see
 * them. They outlive a FLUSH, since the leader puts them again behind it (node/engine/eval_reserved.h).
 * They live in one space. In a space of elements their prefix means nothing. */
#ifndef KV_FORMAT_RESERVED_H
#define KV_FORMAT_RESERVED_H

#include "storage/base/bytes.h"
#include "storage/format/space.h"

#define RESERVED_SPACE 0u
#define RESERVED_PREFIX "\0kv\0"
#define RESERVED_PREFIX_SIZE 4u

/* One FLUSH must be able to keep all of them: whoever adds one looks at these first. */
#define RESERVED_COUNT_MAX 20000u
#define RESERVED_SIZE_MAX (6u * 1024u * 1024u) /* of their values as stored */

static inline bool reserved_key(struct slice key)
{
    return key.size >= RESERVED_PREFIX_SIZE && key.data[0] == 0 &&
           memcmp(key.data, RESERVED_PREFIX, RESERVED_PREFIX_SIZE) == 0;
}

static inline bool reserved_in(uint16_t space, struct slice key)
{
    return reserved_key(key) && space == RESERVED_SPACE;
}

/* The table of SWAPDB: a byte for each database as clients name it, which is its stored number (space.h). */
#define RESERVED_DATABASES RESERVED_PREFIX "databases"
static inline struct slice reserved_databases(void)
{
    return slice_of(RESERVED_DATABASES, sizeof RESERVED_DATABASES - 1);
}

/* The definition of a search index. A byte with the database as clients name it and the index's name follow. The value
 * is a u8 version, the u64 log index of its creation, the arguments of FT.CREATE after the name, and the fields of
 * FT.ALTER. Each argument has its u32 size. */
#define RESERVED_INDEX RESERVED_PREFIX "index:"
static inline bool reserved_is_index(struct slice key)
{
    const uint64_t size = sizeof RESERVED_INDEX - 1;
    return key.size > size && memcmp(key.data, RESERVED_INDEX, size) == 0;
}

/* An alias of a search index, named in the same way. The value is the u64 log index of the creation of that index, and
 * the u64 hash64() of its name. Requires WIRE_LEVEL_CHUNKS. */
#define RESERVED_ALIAS RESERVED_PREFIX "alias:"
static inline bool reserved_is_alias(struct slice key)
{
    const uint64_t size = sizeof RESERVED_ALIAS - 1;
    return key.size > size && memcmp(key.data, RESERVED_ALIAS, size) == 0;
}

/* Marks a key as a lock (node/engine/pins.h). */
#define RESERVED_PIN RESERVED_PREFIX "pin:"
static inline bool reserved_is_pin(struct slice key)
{
    return slice_has_prefix(key, slice_of(RESERVED_PIN, sizeof RESERVED_PIN - 1));
}

/* kvctl keeps the state of a copy in ordinary keys with this prefix. They are neither evicted nor indexed. */
#define RESERVED_IMPORT_PREFIX "kvctl-import:"

/* Keys of users (node/acl/users.h) hold the hashes of passwords: no tool shows them. */
#define RESERVED_USER RESERVED_PREFIX "user:"
static inline bool reserved_is_user(struct slice key)
{
    const uint64_t size = sizeof RESERVED_USER - 1;
    return key.size >= size && memcmp(key.data, RESERVED_USER, size) == 0;
}

#endif
