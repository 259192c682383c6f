#include "node/replication/repair/integrity.h"

#include <stdio.h>

#include "node/engine/run/shard_run.h"
#include "node/engine/shard.h"
#include "node/replication/membership/follow.h"
#include "node/replication/peering.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"

#define REREAD_MS 60000u /* minimum interval between reopens for an unreadable log */

/* The node adopts the membership in its log before it sends anything. */
static enum err start(struct shard *shard, uint64_t now_ms, char *message)
{
    const enum err err = shard_start(shard, loss_quarantined(shard), now_ms, message);
    if (err == OK) follow_turn(shard->core);
    return err;
}

enum err integrity_open(struct shard *shard, const struct replica_member *members, uint32_t count,
                        bool is_begun, char *message)
{
    struct integrity *integrity = shard->integrity;
    enum err err = loss_load(shard, message);
    if (err == OK) err = loss_open_store(shard, is_begun, message);
    if (err != OK) return err;
    integrity->records.is_active = false;
    const uint64_t now_ms = shard->core->now_ms;
    const bool is_quarantined = loss_quarantined(shard);
    if (is_begun && (is_quarantined ? store_term(shard->store) == 0 : store_blank(shard->store))) {
        (void)snprintf(message, 512,
                       "folder shard-0000: the log and the vote of this node are gone; nothing was "
                       "changed: restore the folder, or replace this node");
        return ERR_CORRUPT;
    }
    if (message[0] != 0) logger_write(shard->core, CONFIG_WARN, "recovery", "%s", message);
    message[0] = 0;
    if (store_blank(shard->store) && count > 0 && !is_quarantined) {
        err = shard_bootstrap(shard, members, count, message);
        if (err != OK) return err;
    }
    batches_init(&shard->batches);
    fetches_init(&shard->fetches);
    repair_records_clean(shard);
    shard->leaderless_ms = now_ms;
    integrity->audit.counted_ms = now_ms;
    integrity->loss.is_running = true;
    return start(shard, now_ms, message);
}

void integrity_close(struct shard *shard)
{
    reopen_cancel(shard);
    loss_close(shard);
    shard_close(shard);
    repair_values_close(&shard->integrity->values);
    repair_records_close(&shard->integrity->records);
}

/* Runs on the fiber of reopen.h. */
static enum err replace_store(struct shard *shard, char *message)
{
    audit_void(&shard->integrity->audit);
    reopen_close_store(shard);
    repair_values_void(&shard->integrity->values);
    if (replica_stats(shard->replica).snapshots_abandoned > 0) {
        logger_write(shard->core, CONFIG_WARN, "snapshot_aborted",
                     "the transfer of a snapshot to this node was aborted, and will be retried: if "
                     "this repeats, check the network, and the disk space here and on the leader");
    }
    return loss_open_store(shard, true, message);
}

static enum err advance_reopen(struct shard *shard, uint64_t now_ms, char *message)
{
    enum err err = reopen_turn(shard, message);
    if (err != OK) return err == ERR_AGAIN ? OK : err;
    message[0] = 0;
    err = start(shard, now_ms, message);
    if (err != OK) return err;
    logger_write(shard->core, CONFIG_INFO, "state_reopened",
                 "state reopened from the disk at index %llu",
                 (unsigned long long)store_applied_index(shard->store));
    return OK;
}

/* Handles a replica that has failed with @err, or is suspended. */
static COLD enum err recover(struct shard *shard, enum err err, uint64_t now_ms, char *message)
{
    struct loss *loss = &shard->integrity->loss;
    const bool is_unreadable = (err == ERR_CORRUPT || err == ERR_IO) &&
                               replica_stalled_ms(shard->replica) <= REPLICA_STALL_FATAL_MS;
    if (is_unreadable && peers_other_voters(shard->peers) > 0 && now_ms >= loss->reread_ms) {
        /* Reopening from disk determines what is lost and how to repair it. */
        loss->reread_ms = now_ms + REREAD_MS;
        logger_write(shard->core, CONFIG_ERROR, "log_unreadable",
                     "the log cannot be read back from the disk (%s): reopening the state",
                     err_name(err));
        err = ERR_AGAIN;
    }
    if (err == ERR_AGAIN && !reopen_is_active(&shard->integrity->reopen)) {
        logger_write(shard->core, CONFIG_INFO, "state_reopening",
                     "reloading the state from the disk; this replica is not ready until then");
        peering_prepare_handshake(shard->core); /* The placeholder has no log to speak for. */
        reopen_begin(shard, replace_store);
    }
    if (err == ERR_AGAIN) err = advance_reopen(shard, now_ms, message);
    if (err != OK && message[0] == 0) shard_explain(shard, err, message);
    return err;
}

enum err integrity_advance(struct shard *shard, uint64_t now_ms, char *message)
{
    follow_turn(shard->core);
    const enum err err = replica_turn(shard->replica, now_ms);
    return err == OK ? OK : recover(shard, err, now_ms, message);
}

void integrity_turn(struct shard *shard, uint64_t now_ms)
{
    if (reopen_is_active(&shard->integrity->reopen)) return;
    shard_log(shard, now_ms);
    loss_turn(shard, now_ms);
    audit_turn(shard, now_ms);
    if (repair_values_is_busy(&shard->integrity->values, shard->store))
        repair_values_turn(shard, now_ms);
}

uint64_t integrity_deadline(const struct shard *shard)
{
    if (reopen_is_active(&shard->integrity->reopen)) return UINT64_MAX;
    uint64_t deadline = loss_deadline(shard);
    const uint64_t audit = audit_deadline(shard);
    if (audit < deadline) deadline = audit;
    if (shard->integrity->values.ask_count == 0) return deadline;
    const uint64_t repair = repair_values_deadline(shard);
    return repair < deadline ? repair : deadline;
}
