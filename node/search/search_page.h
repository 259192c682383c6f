/* search_page.h - fetches the fields that the finished rows of a split database lack (search_result.h).
 *
 *   page      u64 total, and for each row: u8 shard   the row (search_rows.h)
 *   request   a page with the rows of one shard that lack their fields
 *   reply     the sized fields of each of these
 *
 * The functions that read bytes borrow from them, and end the task if they are malformed. */
#ifndef KV_SEARCH_SEARCH_PAGE_H
#define KV_SEARCH_SEARCH_PAGE_H

#include "node/search/search.h"

/* Returns a bit for each shard from which fields must be fetched. */
uint64_t search_page_missing(const struct search_rows *rows);
/* The rows borrow from the replies of the shards, so they are saved until the next ones have arrived. */
void search_page_save(const struct search_rows *rows, struct buf *out);
void search_page_put_request(const struct search_rows *rows, uint64_t shard, struct buf *out);

/* Replaces @rows with those of a page or a request. */
void search_page_restore(struct search_rows *rows, struct slice bytes);
/* In a shard: appends the reply for the @rows of a request, whose keys must not have changed since their selection. */
void search_page_put_fields(struct search *search, struct search_rows *rows, struct buf *out);
void search_page_fill(struct search_rows *rows, uint64_t shard, struct slice reply);

#endif
