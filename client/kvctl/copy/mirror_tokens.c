/* Keeps a standby's fencing tokens above the primary's, so that they do not go back however it is promoted.
 *
 * The primary may grant locks that never reach the archive. The standby's counter therefore stays at least one step
 * ahead of the archived one. */
#include "client/kvctl/copy/mirror.h"

#include "client/kvctl/ctl_util.h"
#include "node/engine/pins.h"

#define STEP (UINT64_C(1) << 32)
#define RETRY_MS 10000 /* The standby's nodes may be upgraded meanwhile. */

static uint64_t highest_token(struct mirror *mirror)
{
    int64_t highest = 0;
    for (uint32_t id = 0; id < mirror->shard_end; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        struct dataset_item item;
        int64_t token = 0;
        if (shard != NULL &&
            dataset_find(&shard->dataset, RESERVED_SPACE, pins_token_key(), &item) &&
            slice_int64(dataset_value(&shard->dataset, &item), &token) && token > highest)
            highest = token;
    }
    return (uint64_t)highest;
}

void mirror_raise_tokens(struct mirror *mirror)
{
    static const char warning[] =
        "warning: the standby rejects KV.FENCE, so its fencing tokens would go back at a "
        "promotion; that command needs release 0.6, and +kv.backup with ~kvctl-import:*";
    struct ctl_import *import = mirror->import;
    if (!mirror->is_standby || import->is_dry_run || !mirror_is_ok(mirror)) return;
    const uint64_t floor = (highest_token(mirror) / STEP + 2) * STEP;
    if (floor <= mirror->token_floor || ctl_now_ms() < mirror->token_retry_ms) return;

    if (receipt_broadcast(&mirror->guard.receipt,
                          TARGET_COMMAND("KV.FENCE", TARGET_NUMBER(floor)))) {
        mirror->token_floor = floor;
        return;
    }
    mirror->token_retry_ms = ctl_now_ms() + RETRY_MS;
    if (mirror_is_ok(mirror) && ctl_import_is_first_report(import, warning))
        ctl_note(import->ctl, &import->progress, "%s", warning);
}
