/* search_nearest.h - finds the candidates of KNN and VECTOR_RANGE by scanning quantized vectors (vector_table.h).
 *
 * The exact scan skips a vector only if it cannot be in the result. The approximate one considers only the vectors with
 * the nearest binary codes. Rows may move or be dropped at any pause. */
#ifndef KV_SEARCH_SEARCH_NEAREST_H
#define KV_SEARCH_SEARCH_NEAREST_H

#include "node/search/search_match.h"

/* Appends the @candidates, apart from those in search_match.replaced. False if the query has no such clause, if testing
 * the @estimate candidates of its filter is cheaper, or if the tables were dropped meanwhile. */
bool search_nearest_collect(struct search_match *match, uint64_t estimate, struct buf *candidates);

#endif
