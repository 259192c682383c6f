/* extract.h - turns the values of a key into the draft of a document (search_index.h). */
#ifndef KV_SEARCH_EXTRACT_H
#define KV_SEARCH_EXTRACT_H

#include "node/search/search_index.h"

struct extract {
    const struct document_context *context;
    const struct schema *schema;
    struct search_draft *draft;
    /* The document that the draft will replace, or NULL. Its unchanged fields are copied. */
    const struct search_document *previous;
    uint32_t omitted_count; /* The last declared fields, which the caller leaves out. */
    /* Why the key does not fit the schema, and in which field. As in Redis, such a key is not indexed at all. */
    const char *failure;
    uint32_t field;
    uint32_t stop_position; /* Of the last stop word in that field. */
};

/* Empties the draft. */
void extract_begin(struct extract *extract, uint64_t expiry_ms);
static inline bool extract_omits(const struct extract *extract, uint32_t number)
{
    return number >= extract->draft->head->field_count && !extract->schema->fields[number].is_score;
}
/* Adds @value, of a hash, as the field @number. Call in the order of the schema. */
void extract_hash_field(struct extract *extract, uint32_t number, struct slice value,
                        uint64_t expiry_ms);
/* Likewise, for a field that is known to be as in extract.previous. */
void extract_unchanged_field(struct extract *extract, uint32_t number);
/* Likewise, from the JSON @text of the whole document. The draft borrows nothing from the arena. */
void extract_json_field(struct extract *extract, uint32_t number, struct slice text);

/* Appends the form of @text by which @field sorts. */
void extract_sort_text(const struct document_context *context, const struct schema_field *field,
                       struct slice text, struct buf *out);

#endif
