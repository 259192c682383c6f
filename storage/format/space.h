/* space.h - key spaces and key types.
 *
 * A space is one keydir. Each database has two: one for its keys and one for the elements of its collections
 * (element.h). Effects and hints store the space as a u16. It contains the stored database number, which SWAPDB does
 * not change. */
#ifndef KV_FORMAT_SPACE_H
#define KV_FORMAT_SPACE_H

#include <stdbool.h>
#include <stdint.h>

#define SPACE_DATABASES 16u
#define SPACE_COUNT (2u * SPACE_DATABASES)

static inline uint16_t space_of_keys(uint32_t database)
{
    return (uint16_t)(2u * database);
}
static inline uint16_t space_of_elements(uint32_t database)
{
    return (uint16_t)(2u * database + 1u);
}
static inline uint32_t space_database(uint16_t space)
{
    return space / 2u;
}
static inline bool space_has_elements(uint16_t space)
{
    return space % 2u == 1;
}

/* Stored in three bits of an effect's flags. */
enum key_type {
    KEY_STRING,
    KEY_LIST,
    KEY_SET,
    KEY_ZSET,
    KEY_HASH,
    KEY_STREAM,
    KEY_JSON,
    KEY_CHUNKED_STRING, /* Stored like a collection (string_chunk.h). */
    KEY_TYPES,
};
static inline bool key_type_is_string(uint32_t type)
{
    return type == KEY_STRING || type == KEY_CHUNKED_STRING;
}
/* The type that clients see. */
static inline enum key_type key_type_visible(uint32_t type)
{
    return type == KEY_CHUNKED_STRING ? KEY_STRING : (enum key_type)type;
}
/* The value of a collection is its metadata (metadata.h). That of any other key is the data itself. */
static inline bool key_type_is_collection(uint32_t type)
{
    return type != KEY_STRING && type != KEY_JSON;
}
/* The type of a subkey that release 0.2 would misread. That release rejects a file with this type as too new. The
 * number is also that of KEY_JSON, so it means a document only in a space of keys. Release 0.3 rejects it there. */
#define KEY_NEWER_SUBKEY 6u

#endif
