/* Inspects the source server: whether it can be imported, and what happened to it without a notification. */
#include "client/kvctl/copy/ctl_live.h"

#include "storage/base/hash.h"

#define NODE_FIELD_COUNT 8u /* of a line of CLUSTER NODES, before its slots */

struct slice ctl_live_field(struct slice info, const char *name)
{
    const uint8_t *at = info.size > 0 ? memmem(info.data, info.size, name, strlen(name)) : NULL;
    if (at == NULL) return slice_text("");
    at += strlen(name);
    const uint8_t *end = at;
    while (end < info.data + info.size && *end != '\r' && *end != '\n') end++;
    return slice_of(at, (uint64_t)(end - at));
}

uint64_t ctl_live_number(struct slice text)
{
    uint64_t number = 0;
    for (uint64_t i = 0; i < text.size && text.data[i] >= '0' && text.data[i] <= '9'; i++) {
        number = number * 10 + text.data[i] - '0';
    }
    return number;
}

struct slice ctl_live_next_database(struct slice *info)
{
    const struct slice line = ctl_live_field(*info, "\ndb");
    if (line.size > 0) *info = slice_of(line.data, (uint64_t)(info->data + info->size - line.data));
    return line;
}

static bool field_equals(struct slice info, const char *name, const char *value)
{
    return slice_equal_fold(ctl_live_field(info, name), value);
}

static uint64_t number_of(struct slice info, const char *name)
{
    return ctl_live_number(ctl_live_field(info, name));
}

static uint64_t hash_of(struct slice info, const char *name)
{
    const struct slice text = ctl_live_field(info, name);
    return hash64(text.data, text.size);
}

/* ---- preconditions --------------------------------------------------------------------------- */

static const char *check_replica(const struct ctl_live *live, struct slice info)
{
    if (live->listens && live->run_id != 0) {
        return "it has become a replica, which does not report all changes; promote it again, or "
               "stop all writers, let it catch up and give --no-follow";
    }
    if (live->listens) {
        return "it is a replica, which does not report all changes; name the primary, or give "
               "--no-follow";
    }
    if (field_equals(info, "master_sync_in_progress:", "1") ||
        field_equals(info, "master_link_down_since_seconds:", "-1")) {
        return "it is a replica that has not synchronized with its primary; wait for that, or "
               "promote it with REPLICAOF NO ONE";
    }
    return NULL;
}

/* Returns why the server with this @info cannot be imported, or NULL. */
static const char *check_source(const struct ctl_live *live, struct slice info)
{
    if (ctl_live_field(info, "flashkv_version:").size > 0) {
        return "it is a FlashKV node; use kvctl backup instead";
    }
    if (field_equals(info, "_mode:", "sentinel")) return "it is a Sentinel; name the primary";
    if (field_equals(info, "\nloading:", "1"))
        return "it is loading its data; retry when it has finished";
    if (live->run_id != 0 && live->run_id != hash_of(info, "run_id:")) {
        return "it has restarted, or another server has taken its address; make sure that it has "
               "its data, since resuming with --yes deletes what it has lost";
    }
    return field_equals(info, "\nrole:", "slave") ? check_replica(live, info) : NULL;
}

/* Returns the reply to INFO, valid until the next command. The connection fails if the server cannot be imported. */
static struct slice query_info(struct ctl_live *live)
{
    const struct slice info = ctl_redis_call(&live->data, "INFO", CTL_NO_WORD)->text;
    const char *error = check_source(live, info);
    if (error != NULL) ctl_redis_fail(&live->data, CTL_REDIS_REFUSED, "%s", error);
    return info;
}

/* ---- slots of a Redis Cluster ---------------------------------------------------------------- */

/* Sets @slots to the end of the server's own line in CLUSTER NODES: "0-5460 [77->-ID]". Returns false if the server
 * rejects the command. */
static bool query_slots(struct ctl_live *live, struct slice *slots)
{
    ctl_redis_put(&live->data, "CLUSTER NODES", CTL_NO_WORD);
    const struct resp_node *reply = ctl_redis_read(&live->data);
    *slots = ctl_live_field(reply->text, " myself,");
    /* The flag "myself" is in the third field. */
    for (uint32_t i = 2; i < NODE_FIELD_COUNT; i++) *slots = ctl_live_field(*slots, " ");
    return reply->kind == RESP_BULK;
}

static void check_slots(struct ctl_live *live)
{
    struct slice slots;
    if (!live->has_slots) return;
    if (!query_slots(live, &slots) || !slice_equal(slots, buf_slice(&live->slots)) ||
        ctl_live_field(slots, "[").size > 0) {
        ctl_redis_fail(&live->data, CTL_REDIS_REFUSED, CTL_LIVE_SLOTS_MOVE);
    }
}

static void record_slots(struct ctl_live *live)
{
    struct ctl_import *import = live->import;
    struct slice slots;
    live->has_slots = query_slots(live, &slots);
    buf_append(&live->slots, slots.data, slots.size);
    if (!ctl_live_is_healthy(live)) return;
    if (!live->has_slots) {
        ctl_note(import->ctl, &import->progress,
                 "%s refuses CLUSTER NODES, so a slot that moves may go unnoticed",
                 live->url.address);
    }
    ctl_note(import->ctl, &import->progress,
             "%s has a part of a cluster's keys%s%.*s: import each primary", live->url.address,
             slots.size > 0 ? ", those of the slots " : "", (int)slots.size,
             (const char *)slots.data);
}

/* ---- connecting ------------------------------------------------------------------------------ */

void ctl_live_connect(struct ctl_live *live)
{
    const bool is_first = live->run_id == 0;
    ctl_redis_close(&live->events);
    ctl_redis_open(&live->data, &live->url);
    live->selected = 0;
    live->gap = NULL;
    const struct slice info = query_info(live);
    if (!ctl_live_is_healthy(live)) return;
    const bool is_clustered = field_equals(info, "cluster_enabled:", "1");
    const bool is_replica = field_equals(info, "\nrole:", "slave");
    live->run_id = hash_of(info, "run_id:");
    if (is_first && is_clustered) record_slots(live);
    check_slots(live);
    if (is_clustered && is_replica) (void)ctl_redis_call(&live->data, "READONLY", CTL_NO_WORD);
    ctl_redis_put(&live->data, "PEXPIRETIME " CTL_IMPORT_PREFIX, CTL_NO_WORD);
    /* A node of a cluster that knows the command may redirect it. */
    const struct resp_node *reply = ctl_redis_read(&live->data);
    live->has_expiry_time = reply->kind == RESP_INT || ctl_live_is_redirect(reply);
}

bool ctl_live_is_redirect(const struct resp_node *reply)
{
    const struct slice text = reply->text;
    if (reply->kind != RESP_ERROR || text.size < 6) return false;
    return memcmp(text.data, "MOVED ", 6) == 0 || memcmp(text.data, "ASK ", 4) == 0;
}

/* ---- changes without notifications ----------------------------------------------------------- */

bool ctl_live_includes(struct ctl_live *live, uint64_t database, struct slice key)
{
    /* Amazon ElastiCache keeps writing the time to this key. */
    const bool is_heartbeat = slice_equal(key, slice_text("ElastiCacheMasterReplicationTimestamp"));
    if (is_heartbeat || !ctl_import_selects(live->import, database)) live->has_other_keys = true;
    return !is_heartbeat && ctl_import_includes(live->import, database, key);
}

struct ctl_live_counters ctl_live_read_counters(struct ctl_live *live)
{
    struct slice info = query_info(live);
    struct ctl_live_counters counters = {
        .history = hash_of(info, "master_replid:"),
        .change_count = number_of(info, "rdb_changes_since_last_save:"),
        .evicted_count = number_of(info, "\nevicted_keys:"),
        .memory_size = number_of(info, "\nused_memory:"),
        .is_primary = !field_equals(info, "\nrole:", "slave")};
    for (struct slice line; (line = ctl_live_next_database(&info)).size > 0;)
        (void)ctl_live_includes(live, ctl_live_number(line), CTL_NO_WORD); /* for has_other_keys */
    /* If the server rejects this command, the verification finds the missed changes. */
    ctl_redis_put(&live->data, "INFO commandstats", CTL_NO_WORD);
    info = ctl_redis_read(&live->data)->text;
    counters.flush_count = number_of(info, "cmdstat_flushall:calls=") +
                           number_of(info, "cmdstat_flushdb:calls=") +
                           number_of(info, "cmdstat_swapdb:calls=");
    counters.debug_count = number_of(info, "cmdstat_debug:calls=");
    counters.function_count = number_of(info, "cmdstat_function|load:calls=") +
                              number_of(info, "cmdstat_function|delete:calls=") +
                              number_of(info, "cmdstat_function|restore:calls=") +
                              number_of(info, "cmdstat_function|flush:calls=");
    return counters;
}

void ctl_live_note_write(struct ctl_live *live)
{
    live->write_count++;
    live->written_ms = ctl_now_ms();
}

bool ctl_live_inspect(struct ctl_live *live)
{
    const struct ctl_live_counters before = live->counters;
    const struct ctl_live_counters now = ctl_live_read_counters(live);
    check_slots(live);
    if (!ctl_live_is_healthy(live)) return false;
    live->counters = now;
    if (now.evicted_count > before.evicted_count && !live->has_evicted) {
        live->has_evicted = true;
        ctl_note(live->import->ctl, &live->import->progress,
                 "%s evicts keys, and the copy loses them too; the import's buffers count toward "
                 "its maxmemory, so raise that to keep all keys",
                 live->url.address);
    }
    if (now.debug_count != before.debug_count) live->gap = "DEBUG may have reloaded its data";
    if (now.flush_count != before.flush_count) live->gap = "a database was flushed or swapped";
    if (now.history != before.history) live->gap = "its replication ID has changed";
    if (now.function_count != before.function_count) live->has_changed_libraries = true;
    /* A save resets the count, which can hide changes but never invents any. Expirations are not counted. */
    const bool has_changed = now.change_count > before.change_count;
    if (has_changed && before.is_primary && now.is_primary && !live->has_other_keys)
        ctl_live_note_write(live);
    return has_changed;
}
