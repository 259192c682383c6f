/* undo_log.h - the shards of an undo, and their logs. */
#ifndef KV_KVCTL_UNDO_UNDO_LOG_H
#define KV_KVCTL_UNDO_UNDO_LOG_H

#include "client/kvctl/undo/undo.h"

/* Sets undo.start. */
enum err undo_log_mark_start(struct undo *undo);
/* With `reads = local`: waits until the node whose keys kvctl reads has applied all acknowledged writes. */
enum err undo_log_await_replicas(struct undo *undo);
/* Loads the newest snapshot of each shard of the cluster and of undo.set. */
enum err undo_log_open(struct undo *undo);
void undo_log_close(struct undo *undo);
/* Frees what @shard owns. */
void undo_log_unload(struct undo_shard *shard);
/* Adds the shards that an archive had at @wall_ms. */
void undo_log_discover(struct undo *undo, uint64_t wall_ms);
/* Loads an earlier snapshot of @shard. ERR_NOT_FOUND: there is none. */
enum err undo_log_rewind(struct undo *undo, struct undo_shard *shard);
uint64_t undo_log_snapshot_ms(const struct undo_shard *shard);
/* Moves the shard's reader to its snapshot. */
void undo_log_restart(const struct undo *undo, struct undo_shard *shard);
/* Like txn_reader_next(), but waits for entries. ERR_MORE: it has read @last_index. ERR_NOT_FOUND: the log has a
 * gap. */
enum err undo_log_next(struct undo *undo, struct undo_shard *shard, uint64_t last_index,
                       struct txn_part *part);
/* Makes each source's last_index cover all acknowledged writes. */
enum err undo_log_refresh(struct undo *undo);
/* UNDO_SINCE: moves the snapshots to before its time if possible, and reads all that is left of the logs from there.
 * The readers then return to the snapshots. */
enum err undo_log_scan(struct undo *undo, undo_visitor *visit);
/* Raises undo.gap_end_ms. */
void undo_log_extend_gap(struct undo *undo, uint64_t wall_ms);
/* If undo_compares_states(): reads the logs up to undo.start, and frees the snapshots. */
enum err undo_log_reach_start(struct undo *undo);
/* Reads all logs to the present, and passes each part to undo_plan_note(). */
enum err undo_log_catch_up(struct undo *undo);
struct undo_cutover undo_log_cutover(const struct keydir_entry *entry);

#endif
