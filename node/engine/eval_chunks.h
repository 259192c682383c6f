/* eval_chunks.h - reads the chunks of a string (storage/format/string_chunk.h) in the command's database.
 *
 * Nothing here pauses. eval_value() assembles a whole string with these functions, and node/types/string_key.h reads
 * parts of one. They return false as eval_value() does. */
#ifndef KV_ENGINE_EVAL_CHUNKS_H
#define KV_ENGINE_EVAL_CHUNKS_H

#include "node/engine/eval.h"
#include "storage/format/string_chunk.h"

/* Decodes the metadata of the chunked string @item. */
bool eval_chunks_metadata(struct eval *eval, struct item *item, struct metadata *metadata);
/* Returns the number of the first stored chunk in [@number, @end) and its @item, or @end if there is none. */
uint64_t eval_chunks_seek(struct eval *eval, const struct metadata *metadata, uint64_t number,
                          uint64_t end, struct item *item);
/* Reads the bytes in [@offset, @end) into @out, and fetches all missing chunks together. Only the first *@filled_size
 * bytes are written; the rest of the range consists of zeros. */
bool eval_chunks_read(struct eval *eval, const struct metadata *metadata, uint64_t offset,
                      uint64_t end, uint8_t *out, uint64_t *filled_size);
/* Checks that a command may read @size bytes of a string into memory or into its reply. */
bool eval_chunks_admit(struct eval *eval, uint64_t size);
/* eval_value() for a chunked string. */
bool eval_chunks_assemble(struct eval *eval, struct item *item, struct slice *value);

#endif
