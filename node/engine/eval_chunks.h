/* eval_chunks.h - reads the chunks of a string (storage/format/string_chunk.h).
 *
 * Nothing here pauses. eval_value() assembles a whole string with these functions, and node/types/string_key.h reads
 * parts of one. They return false as eval_value() does.
 *
 * Looking up and verifying a chunk takes ten times as long as copying it. Long reads therefore keep aligned runs of
 * chunks in the value cache. A change of the string affects only its own run. A string with blocks uses the block
 * cache instead. */
#ifndef KV_ENGINE_EVAL_CHUNKS_H
#define KV_ENGINE_EVAL_CHUNKS_H

#include "node/engine/eval.h"
#include "storage/format/string_chunk.h"

#define EVAL_CHUNKS_RUN_COUNT 64u

/* Valid until the command pauses or adds an effect. */
struct eval_chunks {
    struct eval *eval;
    const struct metadata *metadata;
    uint16_t space;
    bool is_applied; /* No change of the string is in flight, or the command ignores those. */
};

/* Decodes the metadata of the chunked string @item. */
bool eval_chunks_metadata(struct eval *eval, struct item *item, struct metadata *metadata);
/* Advances *@number to the first stored chunk before @end, or to @end if there is none. */
bool eval_chunks_seek(const struct eval_chunks *chunks, uint64_t *number, uint64_t end);
/* Reads the @bytes in [@offset, @end), which is within one run. The result is shorter if only zeros follow. It is in
 * @room, or borrowed from the cache until the next eval_*. */
bool eval_chunks_read_run(const struct eval_chunks *chunks, uint64_t offset, uint64_t end,
                          uint8_t *room, struct slice *bytes);
/* Copies any range to @out, and fetches its missing chunks together. */
bool eval_chunks_copy(const struct eval_chunks *chunks, uint64_t offset, uint64_t end,
                      uint8_t *out);
/* Checks that a command may read @size bytes of a string into memory or into its reply. */
bool eval_chunks_admit(struct eval *eval, uint64_t size);
/* eval_value_prefix() for a chunked string. */
bool eval_chunks_assemble(struct eval *eval, struct item *item, uint64_t size, struct slice *value);

#endif
