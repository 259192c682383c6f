#include "client/kvctl/backup/fetch_log.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_util.h"
#include "storage/format/record.h"

#define FAILOVER_MS 700
#define REFRESH_MS 400
#define SWITCH_MS 30000
#define BIT_OF(err) (1u << (uint32_t)(err))

static enum err diverged(const struct fetch_log *log, char *message)
{
    return err_say(ERR_FOREIGN, message,
                   "the cluster does not have the entry %" PRIu64
                   " that was read from it earlier: it was restored or created again",
                   log->last_index);
}

static enum err refresh(struct fetch_log *log, int64_t timeout_ms, char *message)
{
    const uint64_t wall_ms = (uint64_t)ctl_wall_ms();
    uint64_t index = 0;
    const enum err err = fetch_node_leader_index(&log->node, timeout_ms, &index, message);
    log->is_leaderless = err != OK;
    if (err != OK) return err;
    if (index < log->leader_index) return diverged(log, message);
    log->leader_index = index;
    log->leader_wall_ms = wall_ms;
    return OK;
}

enum err fetch_log_refresh(struct fetch_log *log, char *message)
{
    return refresh(log, log->node.ctl->timeout_ms, message);
}

static enum err request(struct fetch_log *log, uint64_t index, uint64_t offset, struct slice *bytes,
                        const struct kv_reply **reply, char *message)
{
    struct fetch_node *node = &log->node;
    char texts[2][24];
    (void)snprintf(texts[0], sizeof texts[0], "%" PRIu64, index);
    (void)snprintf(texts[1], sizeof texts[1], "%" PRIu64, offset);
    struct kv_bytes args[6] = {kv_text("KV.BACKUP"), kv_text("LOG"), kv_text(texts[0]),
                               kv_text(texts[1])};
    const enum kv_err err = kv_command(node->kv, KV_READ, args, fetch_node_add_shard(node, args, 4),
                                       reply);
    if (err == KV_ERR_FAILED && strstr(kv_message(node->kv), "ERR syntax") != NULL)
        return err_say(ERR_NEWER, message,
                       "%s cannot stream its log: upgrade the nodes to version 0.3 or later",
                       fetch_node_name(node));
    if (err != KV_OK) return fetch_node_error(node, err, message);
    const struct kv_reply *records = ctl_field(*reply, "records");
    *bytes = slice_of(records->data, records->type == KV_STRING ? records->size : 0);
    log->applied_index = ctl_field_number(*reply, "applied");
    log->is_leader = ctl_field_number(*reply, "leader") != 0;
    /* The client library reconnects without notice. */
    const char *run_id = ctl_field_text(*reply, "run_id");
    const uint64_t run_hash = hash64(run_id, strlen(run_id));
    if (run_hash != log->run_hash) log->is_compared = false;
    log->run_hash = run_hash;
    return fetch_node_check_cluster(node, *reply, message);
}

/* ERR_MORE: the node has not applied the last record yet. */
static enum err connect_node(struct fetch_log *log, char *message)
{
    if (log->node.kv == NULL) log->is_compared = false;
    const struct kv_reply *reply = NULL;
    struct slice bytes = {0};
    enum err err = fetch_node_connect(
        &log->node, log->is_slow ? log->node.ctl->timeout_ms : FAILOVER_MS, message);
    if (err != OK || log->is_compared || log->last_index == 0) return err;
    err = request(log, log->last_index, 0, &bytes, &reply, message);
    if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
    if (bytes.size < RECORD_HEADER_SIZE) return ERR_MORE;
    log->is_compared = fetch_log_fingerprint(bytes.data) == log->last_fingerprint;
    return log->is_compared ? OK : diverged(log, message);
}

/* Verifies @bytes, and remembers the last record. ERR_MORE: the first one is incomplete. */
static enum err accept_records(struct fetch_log *log, uint64_t index, struct slice bytes)
{
    const uint8_t *last = bytes.data;
    for (uint64_t at = 0, size = 0; at < bytes.size; at += size, index++) {
        struct record record;
        const enum err err = record_decode(slice_of(bytes.data + at, bytes.size - at), &record,
                                           &size);
        if (err != OK) return err == ERR_MORE && at > 0 ? ERR_CORRUPT : err;
        if (record.index != index) return ERR_CORRUPT;
        last = bytes.data + at;
    }
    log->last_index = index - 1;
    log->last_fingerprint = fetch_log_fingerprint(last);
    log->is_compared = true;
    return OK;
}

static enum err nothing_yet(const struct fetch_log *log, uint64_t index, char *message)
{
    if (index > log->due_index) return OK;
    return err_say(ERR_AGAIN, message, "%s lags behind the leader", fetch_node_name(&log->node));
}

static enum err read_node(struct fetch_log *log, uint64_t index, struct buf *records, char *message)
{
    const char *name = fetch_node_name(&log->node);
    const uint64_t start = records->size;
    const struct kv_reply *reply = NULL;
    enum err err = connect_node(log, message);
    if (err == ERR_MORE) return nothing_yet(log, index, message);
    if (err != OK) return err;
    const bool was_compared = log->is_compared;
    do {
        struct slice bytes = {0};
        err = request(log, index, records->size - start, &bytes, &reply, message);
        if (err != OK) return err;
        if (bytes.size == 0) {
            records->size = start;
            return nothing_yet(log, index, message);
        }
        if (was_compared && !log->is_compared)
            return err_say(ERR_AGAIN, message, "%s restarted", name);
        /* Without the record before them, these could belong to another history. */
        if (!log->is_compared && log->last_index > 0 && index == log->last_index + 1)
            return ERR_NOT_FOUND;
        buf_append(records, bytes.data, bytes.size);
        err = accept_records(log, index, slice_of(records->data + start, records->size - start));
        if (err == ERR_MORE && log->defers_large && bytes.size >= RECORD_HEADER_SIZE) {
            log->deferred_size = get_u32(bytes.data + 8);
            records->size = start;
            return OK;
        }
    } while (err == ERR_MORE && records->size - start < RECORD_SIZE_MAX);
    if (err != OK)
        return err_say(err, message, "%s: cannot decode its log from index %" PRIu64 ": %s", name,
                       index, err_name(err));
    log->clock_offset_ms = ctl_field(reply, "clock_offset")->integer;
    if (!fetch_node_hex_field(reply, "state_hash", &log->state_hash)) log->state_hash = 0;
    return OK;
}

/* Tries each candidate once. */
static enum err read_any(struct fetch_log *log, uint64_t index, struct buf *records, char *message)
{
    const uint64_t start = records->size;
    uint32_t errors = 0;
    enum err err = ERR_AGAIN;
    for (uint32_t i = 0; i < log->node.count; i++) {
        err = read_node(log, index, records, message);
        if (err == OK) return OK;
        records->size = start;
        if (err == FETCH_NODE_SHARDED) return err;
        errors |= BIT_OF(err);
        fetch_node_next(&log->node);
    }
    if ((errors & BIT_OF(ERR_NOT_FOUND)) != 0)
        return err_say(ERR_NOT_FOUND, message,
                       "no reachable node retains the log entry %" PRIu64
                       ": raise the node option retention",
                       index);
    const bool is_permanent = err == ERR_FOREIGN || err == ERR_NEWER || err == ERR_PERMISSION;
    return is_permanent && errors == BIT_OF(err) ? err : ERR_AGAIN;
}

enum err fetch_log_read(struct fetch_log *log, uint64_t index, struct buf *records, char *message)
{
    const uint64_t start = records->size;
    const int64_t now_ms = ctl_now_ms();
    if (now_ms >= log->refresh_ms) {
        const bool is_stale = log->applied_index < log->due_index || log->is_leaderless;
        if (is_stale || (log->is_leader && log->node.count > 1 && now_ms >= log->switch_ms)) {
            fetch_node_next(&log->node);
            log->switch_ms = now_ms + SWITCH_MS;
        }
        log->due_index = log->leader_index;
        const enum err err = refresh(
            log, log->is_leaderless ? log->node.ctl->timeout_ms : FAILOVER_MS, message);
        if (err == ERR_FOREIGN || err == ERR_PERMISSION) return err;
        log->refresh_ms = ctl_now_ms() + REFRESH_MS;
    }
    enum err err = read_any(log, index, records, message);
    if (err != OK) {
        /* The members may have changed. */
        log->is_slow = true;
        err = fetch_node_list(&log->node, message);
        if (err != OK) return err == ERR_PERMISSION ? err : ERR_AGAIN;
        err = read_any(log, index, records, message);
    }
    if (err != OK) return err;
    if (log->last_index >= log->applied_index || records->size == start) log->is_slow = false;
    if (records->size > start || !log->is_leaderless) return OK;
    return err_say(ERR_AGAIN, message, "the cluster has no reachable leader");
}
