/* overview.h - this node's view of the whole cluster, for /overview and KV.OVERVIEW (docs/reference/http-api.md).
 * The format is a public API: fields may be added but not changed or removed. */
#ifndef KV_MONITORING_OVERVIEW_H
#define KV_MONITORING_OVERVIEW_H

#include "storage/base/json.h"

#include "node/engine/memory/budget.h"

struct core;
struct session;
struct shard;
struct user;

/* Who asks for an overview, and what that user may see (node/commands/access.h). */
struct overview_viewer {
    const struct user *user;  /* May be NULL. */
    uint32_t index_databases; /* access_index_databases() */
    bool sees_clients;        /* access_sees_clients() */
};

/* Both functions append to @out and need neither a leader nor a store. The overview lists the addresses that the
 * requesting @session can use, or the advertised addresses if @session is NULL. */
void overview_put(struct core *core, const struct session *session, struct overview_viewer viewer,
                  enum json_form form, struct buf *out);
void overview_put_history(struct core *core, enum json_form form, struct buf *out);
/* Adds the fields "databases" and "maxmemory" to a map, from the applied state. */
void overview_put_databases(const struct shard *shard, struct json *json);
/* Like budget_usage(), but in core 0 for all shards together. */
struct budget_usage overview_usage(const struct shard *shard, uint32_t name);
/* Writes the fields "shards" and "migration" in a sharded cluster. */
void overview_put_shards(const struct core *core, struct json *json);
/* Adds the cluster version, and whether a rollback is possible. */
void overview_put_version(const struct core *core, struct json *json);

#endif
