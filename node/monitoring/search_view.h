/* search_view.h - the search indexes of the whole cluster, for the overview (docs/reference/http-api.md).
 *
 * Core 0 has all definitions, and the numbers of its own replica. The leader of each other shard sends its numbers to
 * every member, in a REPORT_SEARCH (shard_reports.h). Release 0.4 neither sends nor reads it.
 *
 *   u8 count of numbers   then for each index, by ascending id: u64 id, and the numbers as u64 */
#ifndef KV_MONITORING_SEARCH_VIEW_H
#define KV_MONITORING_SEARCH_VIEW_H

#include "storage/base/bytes.h"

/* Indexes that are reported and listed. Those with the lowest ids are chosen, so all shards choose the same. */
#define SEARCH_VIEW_MAX 256u

struct core;
struct json;

/* Appends the report of this replica. Returns false, and appends nothing, if it has no index. */
bool search_view_encode(const struct core *core, struct buf *out);
/* Core 0: keeps the @report of the leader of @shard. A malformed one is dropped. */
void search_view_receive(struct core *core, uint32_t shard, struct slice report);
/* Core 0: adds the fields "search_index_count" and "search_indexes" to a map. An index has a name only if the mask
 * @named_databases has its database. */
void search_view_json(const struct core *core, uint32_t named_databases, struct json *json);

#endif
