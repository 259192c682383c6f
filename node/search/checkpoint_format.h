/* checkpoint_format.h - the contents of an index checkpoint (checkpoint.h): a series of documents, in chunks.
 *
 *   chunk        u64 checksum of the rest, seeded with that of the previous chunk   u32 size   documents
 *   document     sized key   the head, values and data as in memory, sized   an occurrence...   counts
 *   occurrence   u32: 0 for a gap, the number of a term from 1 on, or CHECKPOINT_NEW_TERM + its size, and its bytes
 *   counts       for each new term: u32 1 + its first occurrence, u32 the number of its documents; and then u32 0
 *
 * New terms get their numbers at the end of their document. Every prefix of the chunks is valid. The first checksum
 * is seeded with CHECKPOINT_VERSION and the version of Unicode, so a build accepts only files of its own format. */
#ifndef KV_SEARCH_CHECKPOINT_FORMAT_H
#define KV_SEARCH_CHECKPOINT_FORMAT_H

#include "node/search/search_index.h"

/* Raise it with any change of the layout, or of what is extracted from a key. A golden file enforces this. */
#define CHECKPOINT_VERSION 4u
#define CHECKPOINT_HEADER_SIZE 12u
#define CHECKPOINT_NEW_TERM 0x80000000u
#define CHECKPOINT_DOCUMENT_SIZE_MAX (2u * 1024u * 1024u)

/* Zero-initialized, apart from the checksum. */
struct checkpoint_stream {
    uint64_t checksum; /* Of the last chunk. */
    struct buf terms;  /* Pointers, by number. */
};

uint64_t checkpoint_first_checksum(uint64_t index_id);
/* Fills in the header, with which @chunk begins. */
void checkpoint_seal(struct checkpoint_stream *stream, struct buf *chunk);
static inline uint32_t checkpoint_chunk_size(const uint8_t header[CHECKPOINT_HEADER_SIZE])
{
    return get_u32(header + 8);
}
bool checkpoint_verify(struct checkpoint_stream *stream, struct slice chunk);

/* Appends @document, unless it is too large to be encoded without a pause. */
void checkpoint_encode(struct checkpoint_stream *stream, const struct search_index *index,
                       const struct search_document *document, struct buf *out);
/* Consumes one document, up to its counts. False if it is malformed. No numbered term may have left the index. */
bool checkpoint_decode(const struct checkpoint_stream *stream, const struct schema *schema,
                       struct reader *reader, struct slice *key, struct search_draft *draft);
/* Consumes the counts of the @document that a decoded draft has become. Allocates about @room bytes of postings. */
void checkpoint_decode_counts(struct checkpoint_stream *stream, struct search_index *index,
                              const struct search_document *document, struct reader *reader,
                              uint64_t room);

#endif
