/* string_chunk.h - a chunked string (KEY_CHUNKED_STRING): a string that is stored as subkeys, so that a partial change
 * logs only the chunks that it touches. Clients see an ordinary string.
 *
 * The metadata (metadata.h) has the string's size and its chunk size. Chunk n covers the bytes from n * chunk size on,
 * and is the subkey of section POSITION with the number n (element.h). Its value omits trailing zeros. A chunk that is
 * not stored is a hole, and reads as zeros. Like any collection, the string has at least one subkey, which may be
 * empty. It never has a delta.
 *
 * A Bloom filter (KEY_BLOOM) has the same chunks. */
#ifndef KV_FORMAT_STRING_CHUNK_H
#define KV_FORMAT_STRING_CHUNK_H

#include "storage/base/limits.h"
#include "storage/format/metadata.h"

#define STRING_CHUNK_KEY_SIZE (ELEMENT_PREFIX_SIZE + 8u)
#define STRING_CHUNK_SIZE_MAX (16u * KIB)
#define STRING_SIZE_MAX (512u * MIB) /* As in Redis. */
#define STRING_OVERHANG_SIZE 8u      /* A bit field at the highest offset extends beyond that. */

/* Like metadata_decode(), but also validates the sizes. Rejects a filter, whose bytes are not a value. */
bool string_chunk_metadata(struct slice value, struct metadata *metadata);
/* The same for any @type with chunks. */
bool string_chunk_metadata_of(enum key_type type, struct slice value, struct metadata *metadata);
/* Builds the subkey of chunk @number in @key. */
struct slice string_chunk_key(uint8_t key[STRING_CHUNK_KEY_SIZE], const struct element_id *id,
                              uint64_t number);
/* Finds the @offset in the string of the subkey @key, whose value has @value_size bytes. False if that is not a valid
 * chunk of the string with @metadata. */
bool string_chunk_offset(const struct metadata *metadata, struct slice key, uint64_t value_size,
                         uint64_t *offset);

#endif
