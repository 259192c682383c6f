#include "client/kvctl/backup/fetch_snapshot.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/ctl_util.h"
#include "storage/format/moment.h"

#define ATTEMPTS_MAX 10u
#define ATTEMPTS_PER_NODE 4u
#define PAUSE_MS 300
#define BEGIN_TIMEOUT_MS 30000
#define END_TIMEOUT_MS 1000
#define REQUEST_SIZE (1u * MIB)
#define REQUESTS_MAX (FETCH_SNAPSHOT_CHUNK_SIZE / REQUEST_SIZE)

static enum err reject(const struct fetch_snapshot *snapshot, const char *reason, char *message)
{
    return err_say(ERR_CORRUPT, message, "%s: %s", fetch_node_name(&snapshot->node), reason);
}

static enum kv_err call(struct fetch_node *node, const char *subcommand, uint64_t number,
                        const struct kv_reply **reply)
{
    char text[24];
    (void)snprintf(text, sizeof text, "%" PRIu64, number);
    struct kv_bytes args[5] = {kv_text("KV.BACKUP"), kv_text(subcommand), kv_text(text)};
    return kv_command(node->kv, KV_WRITE, args, fetch_node_add_shard(node, args, 3), reply);
}

static void release(struct fetch_snapshot *snapshot)
{
    if (snapshot->backup_id != 0 && snapshot->node.kv != NULL) {
        kv_set_timeout(snapshot->node.kv, END_TIMEOUT_MS);
        (void)call(&snapshot->node, "END", snapshot->backup_id, NULL); /* It also expires. */
    }
    snapshot->backup_id = 0;
    fetch_node_disconnect(&snapshot->node);
}

void fetch_snapshot_rewind(struct fetch_snapshot *snapshot)
{
    if (snapshot->verified_size > 0) hint_build_close(&snapshot->verifier);
    snapshot->verified_size = 0;
}

static enum err begin_once(struct fetch_snapshot *snapshot, char *message)
{
    struct fetch_node *node = &snapshot->node;
    struct manifest *manifest = &snapshot->manifest;
    const int64_t timeout_ms = node->ctl->timeout_ms;
    const struct kv_reply *reply = NULL;
    const char *wrong = NULL;
    uint64_t index = 0;
    uint64_t node_id = 0;
    snapshot->requested_ms = (uint64_t)ctl_wall_ms();
    enum err err = fetch_node_leader_index(node, timeout_ms, &index, message);
    if (err == OK) err = fetch_node_connect(node, timeout_ms, message);
    if (err != OK) return err;
    kv_set_timeout(node->kv, timeout_ms > BEGIN_TIMEOUT_MS ? timeout_ms : BEGIN_TIMEOUT_MS);
    const enum kv_err result = call(node, "BEGIN", index, &reply);
    if (result != KV_OK) return fetch_node_error(node, result, message);
    snapshot->backup_id = ctl_field_number(reply, "id");
    err = fetch_node_check_cluster(node, reply, message);
    if (err != OK) return err;
    const struct kv_reply *bytes = ctl_field(reply, "manifest");
    if (bytes->type != KV_STRING || !fetch_node_hex_field(reply, "node_id", &node_id))
        return reject(snapshot, "unexpected reply to KV.BACKUP BEGIN", message);
    manifest_close(manifest);
    if (manifest_decode(slice_of(bytes->data, bytes->size), manifest, &wrong) != OK)
        return reject(snapshot, "its manifest is corrupt", message);
    if (!manifest->has_state_hash)
        return reject(snapshot, "its manifest has an old format version", message);
    if (manifest->base_index < index)
        return reject(snapshot, "its snapshot is older than requested", message);
    if (node_id != snapshot->node_id) fetch_snapshot_rewind(snapshot);
    snapshot->node_id = node_id;
    /* Nodes of release 0.2 do not report the offset, and a new cluster's first entries have no time. */
    const struct kv_reply *offset = ctl_field(reply, "clock_offset");
    snapshot->wall_ms = offset->type == KV_INTEGER && manifest->stamp_ms > 0
                            ? moment_of(manifest->stamp_ms, offset->integer).wall_ms
                            : snapshot->requested_ms;
    return OK;
}

enum err fetch_snapshot_begin(struct fetch_snapshot *snapshot, char *message)
{
    const enum err err = fetch_node_list(&snapshot->node, message);
    if (err != OK) return err;
    return fetch_snapshot_retry(snapshot, begin_once(snapshot, message), message);
}

enum err fetch_snapshot_retry(struct fetch_snapshot *snapshot, enum err err, char *message)
{
    struct fetch_node *node = &snapshot->node;
    while (err != OK) {
        release(snapshot);
        if (snapshot->is_cancelled != NULL && *snapshot->is_cancelled) return err;
        if (err == FETCH_NODE_SHARDED) return err;
        if (++snapshot->failure_count >= ATTEMPTS_MAX || err == ERR_PERMISSION) return err;
        if (err != ERR_AGAIN || snapshot->failure_count % ATTEMPTS_PER_NODE == 0) {
            if (node->current + 1 == node->count) return err;
            fetch_node_next(node);
        }
        if (snapshot->progress != NULL && !node->ctl->json)
            ctl_note(node->ctl, snapshot->progress, "%s (retrying the save)", message);
        if (err == ERR_AGAIN) ctl_sleep_ms(PAUSE_MS);
        err = begin_once(snapshot, message);
    }
    return OK;
}

enum err fetch_snapshot_read(struct fetch_snapshot *snapshot, const struct log_file *file,
                             uint64_t offset, char *message)
{
    struct fetch_node *node = &snapshot->node;
    struct kv_pipeline *pipeline = NULL;
    char texts[REQUESTS_MAX][4][24];
    uint32_t count = 0;
    uint64_t end = offset;
    snapshot->chunk.size = 0;
    snapshot->chunk_offset = offset;
    enum err err = fetch_node_connect(node, node->ctl->timeout_ms, message);
    if (err != OK) return err;
    enum kv_err result = kv_pipeline_create(node->kv, &pipeline);
    if (result != KV_OK) return fetch_node_error(node, result, message);
    for (; count < REQUESTS_MAX && end < file->used && result == KV_OK; count++) {
        const uint64_t size = file->used - end < REQUEST_SIZE ? file->used - end : REQUEST_SIZE;
        (void)snprintf(texts[count][0], 24, "%" PRIu64, snapshot->backup_id);
        (void)snprintf(texts[count][1], 24, "%016" PRIx64, file->file_id);
        (void)snprintf(texts[count][2], 24, "%" PRIu64, end);
        (void)snprintf(texts[count][3], 24, "%" PRIu64, size);
        struct kv_bytes args[8] = {kv_text("KV.BACKUP"),     kv_text("READ"),
                                   kv_text(texts[count][0]), kv_text(texts[count][1]),
                                   kv_text(texts[count][2]), kv_text(texts[count][3])};
        result = kv_pipeline_add(pipeline, KV_READ, args, fetch_node_add_shard(node, args, 6));
        end += size;
    }
    if (result == KV_OK) result = kv_pipeline_execute(pipeline);
    for (uint32_t i = 0; i < count && result == KV_OK; i++) {
        const struct kv_reply *reply = NULL;
        result = kv_pipeline_result(pipeline, i, &reply);
        if (result == KV_OK && reply->type == KV_STRING)
            buf_append(&snapshot->chunk, reply->data, reply->size);
    }
    if (result != KV_OK) err = fetch_node_error(node, result, message);
    kv_pipeline_destroy(pipeline);
    if (err == OK && (end == offset || snapshot->chunk.size != end - offset))
        err = reject(snapshot, "unexpected reply to KV.BACKUP READ", message);
    if (err != OK) snapshot->chunk.size = 0;
    return err;
}

enum err fetch_snapshot_next(struct fetch_snapshot *snapshot, const struct log_file *file,
                             bool *is_last, char *message)
{
    struct hint_build *verifier = &snapshot->verifier;
    if (verifier->file.file_id != file->file_id || verifier->file.used != file->used)
        fetch_snapshot_rewind(snapshot);
    enum err err = fetch_snapshot_read(snapshot, file, snapshot->verified_size, message);
    if (err != OK) return err;
    if (snapshot->verified_size == 0) {
        const struct hint_source source = {.cluster_id = snapshot->manifest.cluster_id,
                                           .shard = snapshot->manifest.shard,
                                           .file = file};
        hint_build_open(verifier, &source);
    }
    snapshot->verified_size += snapshot->chunk.size;
    *is_last = snapshot->verified_size == file->used;
    err = hint_build_feed(verifier, buf_slice(&snapshot->chunk));
    if (err == OK && *is_last) err = hint_build_finish(verifier);
    if (err != OK) {
        err = err_say(
            ERR_CORRUPT, message, "%s: its file %016" PRIx64 " is corrupt: offset %" PRIu64 ": %s",
            fetch_node_name(&snapshot->node), file->file_id, verifier->offset, verifier->wrong);
    }
    if (err != OK || *is_last) fetch_snapshot_rewind(snapshot);
    return err;
}

void fetch_snapshot_close(struct fetch_snapshot *snapshot)
{
    release(snapshot);
    fetch_snapshot_rewind(snapshot);
    manifest_close(&snapshot->manifest);
    buf_close(&snapshot->chunk);
}
