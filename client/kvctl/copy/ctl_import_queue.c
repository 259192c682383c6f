/* The import's command queue: one handle and one pipeline per database. */
#include "client/kvctl/copy/ctl_import.h"

#include "client/kvctl/backup/dataset.h"
#include "client/kvctl/copy/target.h"
#include "client/kvctl/ctl_access.h"

#define QUEUE_SIZE_MAX (4u * MIB)
/* KV.ONCE would execute a larger command within one event loop iteration. */
#define ONCE_SIZE_MAX (1u * MIB)

bool ctl_import_includes(const struct ctl_import *import, uint64_t database, struct slice key)
{
    if (dataset_has_prefix(key, slice_text(CTL_IMPORT_PREFIX)) ||
        !dataset_has_prefix(key, import->prefix))
        return false;
    return import->only_database < 0 || (uint64_t)import->only_database == database;
}

uint64_t ctl_import_target(const struct ctl_import *import, uint64_t database)
{
    const bool is_moved = import->only_database >= 0 && import->target_database >= 0;
    return is_moved ? (uint64_t)import->target_database : database;
}

bool ctl_import_check(struct ctl_import *import, enum kv_err err)
{
    if (err == KV_OK) return true;
    ctl_import_fail(import, ctl_exit_of(err), kv_err_name(err), "the cluster: %s",
                    kv_message(import->place->kv));
    return false;
}

static enum kv_err open_target(struct ctl_import *import, uint64_t target)
{
    struct ctl_import_connection *place = import->place;
    struct kv_cluster cluster;
    struct buf nodes = {0};
    /* The node that was reached first may be gone by now. */
    const bool has_members = kv_members(import->ctl->kv, &cluster) == KV_OK;
    buf_text(&nodes, kv_address(import->ctl->kv));
    for (size_t i = 0; has_members && i < cluster.node_count; i++) {
        if (cluster.nodes[i].client[0] != 0) buf_printf(&nodes, ",%s", cluster.nodes[i].client);
    }
    buf_u8(&nodes, 0);
    struct kv_options options = ctl_access_options(import->ctl, (const char *)nodes.data);
    options.database = (int)target;
    options.timeout_ms = import->timeout_ms;
    options.once = 1;
    const enum kv_err err = kv_connect(&options, &place->kv);
    buf_close(&nodes);
    return err == KV_OK ? kv_pipeline_create(place->kv, &place->pipeline) : err;
}

bool ctl_import_use(struct ctl_import *import, uint64_t target)
{
    if (import->exit != CTL_DONE) return false;
    if (import->place == &import->places[target]) return true;
    if (!ctl_import_flush(import)) return false;
    import->place = &import->places[target];
    return import->place->kv != NULL || ctl_import_check(import, open_target(import, target));
}

bool ctl_import_enter(struct ctl_import *import, uint64_t target)
{
    const uint64_t bit = UINT64_C(1) << target;
    if ((import->bookmark.databases & bit) == 0) {
        import->bookmark.databases |= bit;
        ctl_import_save(import);
    }
    return ctl_import_use(import, target);
}

void ctl_import_queue_write(struct ctl_import *import, const struct kv_bytes *args, size_t count,
                            bool is_long)
{
    uint64_t size = 0;
    if (import->exit != CTL_DONE) return;
    if (import->target != NULL) {
        struct buf *out = target_begin_command(import->target, count);
        for (size_t i = 0; i < count; i++) resp_put_bulk(out, slice_of(args[i].data, args[i].size));
        return;
    }
    for (size_t i = 0; i < count; i++) size += args[i].size;
    const unsigned flags = is_long || size > ONCE_SIZE_MAX ? KV_NOT_ONCE : KV_WRITE;
    if (!ctl_import_check(import, kv_pipeline_add(import->place->pipeline, flags, args, count)))
        return;
    const size_t at = count > 2 && slice_equal_fold(slice_of(args[0].data, args[0].size), "xgroup")
                          ? 2
                          : 1;
    buf_sized(&import->queued_keys, slice_of(args[at].data, args[at].size));
    import->queued_size += size;
    if (++import->queued_count == CTL_IMPORT_BATCH_COUNT || import->queued_size > QUEUE_SIZE_MAX) {
        (void)ctl_import_flush(import); /* A failure is sticky. */
    }
}

void ctl_import_queue(struct ctl_import *import, const struct kv_bytes *args, size_t count)
{
    ctl_import_queue_write(import, args, count, false);
}

void ctl_import_delete(struct ctl_import *import, struct kv_bytes key)
{
    const struct kv_bytes args[] = {kv_text("DEL"), key};
    ctl_import_queue(import, args, 2);
}

static void report_queue_error(struct ctl_import *import, enum kv_err err)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    struct reader keys = reader_of(buf_slice(&import->queued_keys));
    struct slice key = reader_sized(&keys);
    for (size_t i = 0; kv_pipeline_result(import->place->pipeline, i, NULL) == KV_OK; i++) {
        key = reader_sized(&keys);
    }
    ctl_import_fail(import, ctl_exit_of(err), kv_err_name(err),
                    "the cluster, at the key \"%s\": %s", ctl_import_key_text(key, text),
                    kv_message(import->place->kv));
}

bool ctl_import_flush(struct ctl_import *import)
{
    if (import->exit != CTL_DONE || import->queued_count == 0) return import->exit == CTL_DONE;
    const enum kv_err err = kv_pipeline_execute(import->place->pipeline);
    if (err != KV_OK) report_queue_error(import, err);
    import->queued_count = 0;
    import->queued_size = 0;
    import->queued_keys.size = 0;
    if (import->flushed != NULL) import->flushed(import->context);
    return err == KV_OK;
}

const struct kv_reply *ctl_import_call(struct ctl_import *import, unsigned flags,
                                       const struct kv_bytes *args, size_t count)
{
    static const struct kv_reply nil = {.type = KV_NIL};
    const struct kv_reply *reply = NULL;
    if (!ctl_import_flush(import)) return &nil;
    return ctl_import_check(import, kv_command(import->place->kv, flags, args, count, &reply))
               ? reply
               : &nil;
}
