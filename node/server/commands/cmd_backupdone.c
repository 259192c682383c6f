/* cmd_backupdone.c - KV.BACKUPDONE: records or clears the time of the last backup (node/monitoring/backup_status.h). */
#include <inttypes.h>

#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/monitoring/backup_status.h"

/* A recorded report is a log entry, which the archiver ships and reports in turn. This interval slows that loop. */
#define STREAM_INTERVAL_MS 60000u

static bool parse_kind(struct eval *eval, uint32_t at, enum backup_kind *kind)
{
    const bool is_save = slice_equal_fold(eval->args[at], "save");
    *kind = is_save ? BACKUP_KIND_SAVE : BACKUP_KIND_STREAM;
    return is_save || slice_equal_fold(eval->args[at], "stream") || eval_syntax_error(eval);
}

static void clear_status(struct eval *eval, enum backup_kind kind)
{
    const struct item item = eval_reserved_find(eval, backup_status_key(kind));
    if (item.exists) eval_delete(eval, backup_status_key(kind), &item);
    eval_ok(eval);
}

static void record_status(struct eval *eval, enum backup_kind kind, uint64_t index)
{
    const struct slice key = backup_status_key(kind);
    struct item item = eval_reserved_find(eval, key);
    struct slice value = {0};
    uint8_t bytes[BACKUP_STATUS_SIZE];
    if (item.exists && !eval_value(eval, &item, &value)) return;
    if (kind == BACKUP_KIND_STREAM &&
        backup_status_decode(eval->core, value).age_ms < STREAM_INTERVAL_MS) {
        eval_ok(eval);
    } else if (!shard_may_delete_elements(eval->shard)) {
        eval_error(eval, "NOSPACE the backup was not recorded, because the remaining disk space is "
                         "reserved for deletes: free disk space");
    } else {
        eval_put(eval, key, backup_status_encode(eval->core, index, bytes), 0, &item);
        eval_ok(eval);
    }
}

void cmd_kv_backupdone(struct eval *eval)
{
    enum backup_kind kind = BACKUP_KIND_SAVE;
    uint64_t index = 0;
    if (slice_equal_fold(eval->args[1], "clear")) {
        if (parse_kind(eval, 2, &kind)) clear_status(eval, kind);
        return;
    }
    if (!parse_kind(eval, 1, &kind) || !eval_uint(eval, 2, &index)) return;
    if (index > store_last_index(eval->shard->store)) {
        eval_errorf(eval, "ERR index %" PRIu64 " is beyond the end of this cluster's log", index);
        return;
    }
    record_status(eval, kind, index);
}
