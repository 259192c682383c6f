/* shard_log.c - log messages about a shard: leader changes, disk health, free space and limits. */
#include <stdio.h>

#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"

#define NO_ROOM_REPEAT_MS 60000u
/* A shorter hang is logged as a stall once it is over (node/monitoring/stalls.h). */
#define HANGS_MS 3000u

void shard_log_leader(struct shard *shard)
{
    const uint64_t leader = replica_leader(shard->replica);
    const bool is_own = leader == shard->core->identity->node_id;
    if (leader == 0 || (is_own && !shard->was_ready)) return;
    if (leader == shard->logged_leader && shard->term == shard->logged_term) return;
    shard->logged_leader = leader;
    shard->logged_term = shard->term;
    const char *name = peers_name(shard->core->peers, leader);
    const struct net_field fields[] = {
        {.name = "leader", .text = name}, {.name = "term", .number = shard->term}, {0}};
    logger_metrics(shard->core, CONFIG_INFO, "leader", fields, "%s leads (term %llu)",
                   is_own ? "this node" : name, (unsigned long long)shard->term);
}

/* Logs once that the disk hangs, and once that it has recovered. */
static void watch_disk(struct shard *shard)
{
    const uint64_t stalled_ms = replica_stalled_ms(shard->replica);
    if (stalled_ms > REPLICA_STALL_SILENT_MS) {
        if (shard->stalled_ms == 0) shard->stall_count++;
        if (stalled_ms > HANGS_MS && shard->stalled_ms <= HANGS_MS) {
            logger_write(
                shard->core, CONFIG_WARN, "disk_hangs",
                "the disk has not completed a write of the log for %u ms: this node cannot lead "
                "or vote until it does, and exits after %u seconds; check the disk",
                HANGS_MS, REPLICA_STALL_FATAL_MS / 1000);
        }
        shard->stalled_ms = stalled_ms;
    } else if (shard->stalled_ms > 0) {
        if (shard->stalled_ms > HANGS_MS)
            logger_write(shard->core, CONFIG_WARN, "disk_works",
                         "the disk works again after %llu ms",
                         (unsigned long long)shard->stalled_ms);
        shard->stalled_ms = 0;
    }
}

/* Logs, at most once a minute, that the leader's snapshot cannot be stored. */
static void watch_snapshot_space(struct shard *shard, uint64_t now_ms)
{
    const uint64_t count = replica_stats(shard->replica).snapshots_refused;
    if (count == shard->no_room_count) return;
    shard->no_room_count = count;
    if (shard->no_room_ms != 0 && now_ms < shard->no_room_ms + NO_ROOM_REPEAT_MS) return;
    shard->no_room_ms = now_ms;
    if (replica_stats(shard->replica).install_refusal == ERR_EXISTS) {
        logger_write(shard->core, CONFIG_ERROR, "snapshot_blocked",
                     "shard-0000/incoming is a file, but must be a directory: this node needs a "
                     "snapshot from the leader and cannot store it; move the file away, and "
                     "replication resumes automatically");
        return;
    }
    logger_write(
        shard->core, CONFIG_WARN, "snapshot_no_room",
        "this node needs a snapshot from the leader, but has no disk space for it in addition to "
        "its current data: free or add space, and replication resumes automatically");
}

/* Logs once that writes are rejected for lack of space, and once that they are accepted again. */
static void watch_limits(struct shard *shard)
{
    const bool is_full = store_nospace(shard->store);
    if (is_full != shard->logged_disk_full) {
        logger_write(
            shard->core, is_full ? CONFIG_WARN : CONFIG_INFO, "disk_space", "%s",
            is_full
                ? "the disk is full: free or add space, but remove no file of the data "
                  "directory; while this node is the leader, writes other than deletes are refused "
                  "with NOSPACE"
                : "the disk has space again");
    }
    shard->logged_disk_full = is_full;
}

void shard_log_index(struct shard *shard)
{
    const bool is_index_full = shard_rejects_growth(shard);
    if (is_index_full && !shard->logged_index_full) {
        logger_write(
            shard->core, CONFIG_WARN, "index_memory", "%s",
            memory_is_full(shard)
                ? "the index has reached its share of memory-limit: writes that add data are "
                  "rejected with OOM until keys are deleted or every voter has more memory"
                : "the index has reached max-index-memory: writes that may add keys are refused "
                  "with OOM until keys are deleted or the option is raised");
    } else if (!is_index_full && shard->logged_index_full) {
        logger_write(shard->core, CONFIG_INFO, "index_memory",
                     "the index is below its memory limit again: writes are accepted");
    }
    shard->logged_index_full = is_index_full;
}

void shard_log(struct shard *shard, uint64_t now_ms)
{
    watch_disk(shard);
    watch_snapshot_space(shard, now_ms);
    watch_limits(shard);
}

void shard_explain(const struct shard *shard, enum err err, char *message)
{
    if (replica_stalled_ms(shard->replica) <= REPLICA_STALL_FATAL_MS) {
        (void)snprintf(message, 512, "the log cannot be read back from the disk: %s",
                       err_name(err));
        return;
    }
    (void)snprintf(message, 512,
                   "the disk has not completed a write of the log, or of term and vote, for %u "
                   "seconds: it counts as "
                   "lost; check the disk, then restart this node",
                   REPLICA_STALL_FATAL_MS / 1000);
}
