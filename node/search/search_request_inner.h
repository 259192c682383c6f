/* search_request_inner.h - the parser of requests (search_request.h). */
#ifndef KV_SEARCH_SEARCH_REQUEST_INNER_H
#define KV_SEARCH_SEARCH_REQUEST_INNER_H

#include "node/search/search_request.h"

#define SEARCH_DEFAULT_COUNT 10u

/* The options, until the query is parsed. */
struct request_parser {
    const struct document_context *context;
    struct search_request *request;
    struct arguments arguments;
    struct search_query_options query;
    struct arguments returned;
    bool has_return;
};

/* search_request.c: finds the source of each input of the parsed pipeline, and plans it. */
bool search_request_resolve_aggregate(const struct request_parser *parser);
/* search_request_hybrid.c */
bool search_request_parse_hybrid(struct request_parser *parser);

#endif
