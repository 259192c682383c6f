/* index_estimate.h - what shards exchange for index_admission.h.
 *
 *   request   u8 sources[16]   sized key of the altered index, or empty   its new definition
 *   report    u64 free size   u64 replaced size   u64 pending size   u64 sizes[16]
 *
 * The arrays are indexed by the name of a database. */
#ifndef KV_COMMANDS_INDEX_ESTIMATE_H
#define KV_COMMANDS_INDEX_ESTIMATE_H

#include "storage/base/bytes.h"
#include "storage/format/space.h"

#define INDEX_ESTIMATE_COMMAND "\r\nft-estimate" /* Takes a request, and returns a report. */
#define INDEX_ESTIMATE_EMPTY 0xFFu
#define INDEX_ESTIMATE_SIZE_MAX (UINT64_C(1) << 48) /* No sum of such sizes overflows. */

struct index_estimate_request {
    /* For each database, the one whose keys its indexes will cover, or INDEX_ESTIMATE_EMPTY. */
    uint8_t sources[SPACE_DATABASES];
    struct slice key, definition;
};

struct index_estimate_report {
    uint64_t free_size;     /* What the indexes may grow by without eviction. */
    uint64_t replaced_size; /* Of the indexes that `sizes` count again from the start. */
    uint64_t pending_size;  /* What the backfills of other indexes have yet to take. */
    uint64_t
        sizes[SPACE_DATABASES]; /* What the indexes of each database need for this shard's keys. */
};

void index_estimate_encode_request(const struct index_estimate_request *request, struct buf *out);
void index_estimate_encode_report(const struct index_estimate_report *report, struct buf *out);
/* False if @bytes are malformed. A request borrows from them. */
bool index_estimate_decode_request(struct slice bytes, struct index_estimate_request *request);
bool index_estimate_decode_report(struct slice bytes, struct index_estimate_report *report);

#endif
