/* string_form.h - chooses between the plain and the chunked form of a string (docs/reference/strings.md).
 *
 * Chunks make a partial change cheap, but take index memory, and are too short to compress well. So the choice depends
 * on the room under the limits (node/engine/memory/conversion.h). The form changes only with a client's write. */
#ifndef KV_TYPES_STRING_FORM_H
#define KV_TYPES_STRING_FORM_H

#include "node/engine/eval.h"
#include "storage/format/metadata.h"

/* A plain string that the command is about to change. */
struct string_form_plain {
    struct slice bytes;
    uint64_t stored_size; /* Of those, after compression. */
    uint64_t new_size;
    bool is_result; /* The command computes the bytes, instead of taking them from its arguments. */
};

/* True if @plain should become chunks. Their space is then reserved. */
bool string_form_admits_chunks(struct eval *eval, const struct string_form_plain *plain);
/* False if the chunked string with @metadata should become plain, as the command changes it to @new_size bytes. */
bool string_form_keeps_chunks(struct eval *eval, const struct metadata *metadata,
                              uint64_t new_size);
/* False if its copy in the stored @database should be plain. */
bool string_form_copies_chunks(struct eval *eval, const struct metadata *metadata,
                               uint32_t database);
/* Call when a chunk of a string that was chunked before gets @size stored bytes. */
void string_form_note_chunk(struct shard *shard, const struct item *before, uint64_t size);

/* True if @chunk is stored compressed. shard.packed then has those bytes. */
bool string_form_compress_chunk(struct shard *shard, struct slice chunk);
/* The size of the value of @item, as it is stored. */
uint64_t string_form_stored_size(const struct item *item);

#endif
