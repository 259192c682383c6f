/* search_request.h - a parsed FT.SEARCH or FT.AGGREGATE. */
#ifndef KV_SEARCH_SEARCH_REQUEST_H
#define KV_SEARCH_SEARCH_REQUEST_H

#include "node/search/aggregate.h"
#include "node/search/search_query.h"

#define SEARCH_DEFAULT_TIMEOUT UINT64_MAX

enum search_source {
    SEARCH_FROM_VALUE, /* A field of the hash, or a path. */
    SEARCH_FROM_KEY,
    SEARCH_FROM_SCORE,
    SEARCH_FROM_DISTANCE,
};

/* Something that each row returns, or is sorted by. */
struct search_column {
    struct slice name;
    enum search_source source;
    struct slice identifier;
    const struct jsonpath *path; /* NULL in an index of hashes, or if the identifier is no path. */
    bool is_first_scalar;        /* An array yields its first element, as in the index. */
    uint32_t field;              /* In the schema, or SCHEMA_NO_FIELD. */
};

struct search_request {
    const struct document_context *context;
    struct schema schema;
    struct search_query query;
    struct aggregate *aggregate; /* NULL for FT.SEARCH. */
    struct search_column *columns;
    uint32_t column_count;
    bool loads_all;   /* The whole value follows the columns. */
    bool has_content; /* The reply has fields. */
    bool with_scores;
    bool needs_scores; /* They are shown or decide the order, and the query has text. */
    bool is_sorted, is_descending;
    struct search_column sort;
    uint64_t offset, count;
    uint64_t timeout_ms; /* 0: none. */
};

/* Parses the @count arguments from the query on, for the index with the stored @definition. @request borrows from both,
 * from the arena and from @context. False: @error has the reply. */
bool search_request_parse(const struct document_context *context, struct slice definition,
                          bool is_aggregate, const struct slice *args, uint32_t count,
                          struct search_request *request, char error[ARGUMENTS_ERROR_SIZE]);

#endif
