/* cmd_upgrade.c - KV.FINALIZE, which ends an upgrade (node/engine/cluster_version.h). */
#include "node/commands/command.h"
#include "node/engine/cluster_options.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"

/* A member that is down may have been rolled back, so its last report does not count. False after an error reply. */
static bool are_members_upgraded(struct eval *eval, bool is_forced)
{
    const struct peers *peers = eval->shard->peers;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        if (!peer_exists(peer)) continue;
        if (peer->is_connected && peer->level < WIRE_LEVEL)
            return eval_errorf(eval, "REFUSED too_old %s runs release %s: upgrade it first",
                               peer->identity.name, wire_level_release(peer->level));
        if (!peer->is_connected && !is_forced)
            return eval_errorf(eval,
                               "REFUSED member_down %s is down and may run an older release: start "
                               "it or remove it first",
                               peer->identity.name);
    }
    return true;
}

void cmd_kv_finalize(struct eval *eval)
{
    uint64_t version = 0;
    bool is_dry_run = false;
    bool is_forced = false;
    if (!eval_uint(eval, 1, &version)) return;
    for (uint32_t at = 2; at < eval->count; at++) {
        if (slice_equal_fold(eval->args[at], "dryrun")) {
            is_dry_run = true;
        } else if (slice_equal_fold(eval->args[at], "force")) {
            is_forced = true;
        } else {
            eval_syntax_error(eval);
            return;
        }
    }
    if (eval->shard->id != 0) {
        eval_error(eval, "ERR KV.FINALIZE applies to the whole cluster: send it without KV.ROUTE");
        return;
    }
    if (version != eval->shard->peers->self_level) {
        eval_errorf(eval, "ERR the leader can finalize only version %u: use kvctl upgrade finalize",
                    eval->shard->peers->self_level);
        return;
    }

    const bool is_needed = cluster_version_can_roll_back(eval->shard);
    if (is_needed && !are_members_upgraded(eval, is_forced)) return;
    if (is_needed && !is_dry_run) {
        if (!cluster_version_prefers_8(eval->shard)) cluster_options_set_layout_compact(eval);
        cluster_version_finalize(eval->shard);
        eval->batch = eval->shard->batches.open->number;
        eval->wrote = true;
    }
    resp_put_int(eval->out, is_needed);
}
