/* string_key.h - reads and changes parts of a string, at a cost that depends on the part.
 *
 * A string is either plain, which is one value, or chunked (storage/format/string_chunk.h). This module hides the
 * difference, and alone creates chunked strings. It converts a plain one at the first change after which that is longer
 * than two chunks (the option string-chunk-size), if all members support chunks and string_form.h finds room.
 *
 * The caller is a task (node/engine/jobs/task.h), and any function may pause or end it. A task changes at most one
 * string: it calls string_key_grow() or string_key_create(), then writes, and calls string_key_commit() last. */
#ifndef KV_TYPES_STRING_KEY_H
#define KV_TYPES_STRING_KEY_H

#include "node/engine/jobs/task.h"

struct collection;
struct string_key;

/* Opens the string at @key, which is borrowed until the task ends. A missing key gives an empty string. Another type
 * ends the task with WRONGTYPE. */
struct string_key *string_key_open(struct eval *eval, struct slice key);
/* Creates a string of @size zeros that replaces @key. It is plain unless @prefers_chunks, or it exceeds max-value. */
struct string_key *string_key_create(struct eval *eval, struct slice key, uint64_t size,
                                     uint64_t expiry_ms, bool prefers_chunks);
/* Gives access to the chunks of a Bloom filter (bloom_key.h), which never become a plain string. An opened @filter
 * exists. A created one begins as @size zeros in chunks of @chunk_size. */
struct string_key *string_key_open_filter(struct collection *filter);
struct string_key *string_key_create_filter(struct collection *filter, uint64_t size,
                                            uint64_t chunk_size);
/* The key as it was opened. Its value and keydir entry are not valid. */
const struct item *string_key_item(const struct string_key *string);
uint64_t string_key_size(const struct string_key *string);
/* An upper bound on the bytes outside holes. */
uint64_t string_key_stored_size(const struct string_key *string);

/* Copies a few bytes, including the task's own changes. Bytes past the end are zeros. */
void string_key_read(struct string_key *string, uint64_t offset, void *out, uint64_t size);
/* These are for scattered reads within chunks. The first reads one byte, unless that needs the disk. Then call the
 * second with that offset and those that may follow, so that their chunks are read together. */
bool string_key_try_read(struct string_key *string, uint64_t offset, uint8_t *byte);
void string_key_fetch(struct string_key *string, const uint64_t *offsets, uint32_t count);

/* ---- scanning a string that the task has not changed ------------------------------------------ */

/* Skips holes: advances *@offset to the next stored @bytes before @end, which may contain zeros too. False if only
 * zeros are left. The caller adds their size to *@offset. They are borrowed until the task's next call that may pause,
 * or, if the string is chunked, until the next call of this function. */
bool string_key_next(struct string_key *string, uint64_t *offset, uint64_t end,
                     struct slice *bytes);
/* The same without a copy: @bytes are always borrowed only until the next call that may pause. */
bool string_key_peek(struct string_key *string, uint64_t *offset, uint64_t end,
                     struct slice *bytes);
/* Returns the end of the hole at @offset, which is @offset if there is none, and UINT64_MAX if only zeros follow. */
uint64_t string_key_skip_hole(struct string_key *string, uint64_t offset);
/* Appends the bytes in [@offset, @end) to @out. The range must be within the string. */
void string_key_append_to(struct string_key *string, uint64_t offset, uint64_t end,
                          struct buf *out);
/* Likewise, as a bulk reply. */
void string_key_reply(struct string_key *string, uint64_t offset, uint64_t end);
/* The number of bits that are 1, if that is known without a scan. */
bool string_key_bit_count(const struct string_key *string, uint64_t *count);

/* ---- changing ---------------------------------------------------------------------------------- */

/* Pads an opened string with zeros to at least @size bytes. Call at most once, before any write. A
 * filter may grow at any time, and its caller limits the size. */
void string_key_grow(struct string_key *string, uint64_t size);
/* Overwrites bytes within the string. @bytes must stay valid across a pause. Even an empty write is a change. */
void string_key_write(struct string_key *string, uint64_t offset, struct slice bytes);
/* Writes the string if it was created, has grown or was changed. Its keyspace notification is then @event, or `set`
 * for EVENT_NONE. */
void string_key_commit(struct string_key *string, enum metadata_event event);

/* collection.h renames, copies and deletes chunked strings. This fills the created collection @to for it. */
void string_key_copy_chunks(struct collection *to, struct collection *from);

#endif
