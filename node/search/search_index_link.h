/* search_index_link.h - connects a document with its terms, for search_index_put(). Both functions may pause. */
#ifndef KV_SEARCH_SEARCH_INDEX_LINK_H
#define KV_SEARCH_SEARCH_INDEX_LINK_H

#include "node/search/search_index.h"

/* The replacement of one document. */
struct search_link {
    const struct document_context *context;
    struct search_index *index;
    uint32_t slot;
    const struct search_document *removed; /* Either may be NULL. */
    struct search_document *added;
    uint64_t changed[(SCHEMA_FIELDS_MAX + 63) / 64]; /* A bit for each field whose terms differ. */
};

/* Completes the added document from its @draft, which may add terms without postings. Searches see no change. */
void search_link_prepare(struct search_link *link, const struct search_draft *draft);
/* Call once the history has the change. It costs nothing for unchanged fields. */
void search_link_update_postings(const struct search_link *link);

#endif
