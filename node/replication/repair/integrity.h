/* integrity.h - detects corruption in a shard's state and repairs it from other nodes.
 *
 * The store opens even if its files are corrupt. Either peers supply the missing log records (repair_records.h), or
 * the node enters quarantine (loss.h). At run time the nodes compare their states (audit.h), and a node fetches
 * unreadable values from its peers (repair_values.h). */
#ifndef KV_REPLICATION_REPAIR_INTEGRITY_H
#define KV_REPLICATION_REPAIR_INTEGRITY_H

#include "node/replication/repair/audit.h"
#include "node/replication/repair/loss.h"
#include "node/replication/repair/reopen.h"
#include "node/replication/repair/repair_records.h"
#include "node/replication/repair/repair_values.h"

struct replica_member;

struct integrity {
    struct loss loss;
    struct repair_records records;
    struct audit audit;
    struct repair_values values;
    struct reopen reopen;
};

/* Opens the store, bootstraps it if it is empty, and starts the replica. With @is_begun an empty store is
 * ERR_CORRUPT, because the node would forget its votes and acknowledgements. ERR_AGAIN: the log is being repaired
 * (repair_records.h) and there is no store yet. */
enum err integrity_open(struct shard *shard, const struct replica_member *members, uint32_t count,
                        bool is_begun, char *message);
void integrity_close(struct shard *shard);
/* Runs one replica step: I/O completions, timers and applying entries. Reopens the store (reopen.h) after a
 * snapshot transfer, or if the log cannot be read. */
enum err integrity_advance(struct shard *shard, uint64_t now_ms, char *message);
/* Advances local repairs and repairs for peers. Call at the end of an event loop iteration. */
void integrity_turn(struct shard *shard, uint64_t now_ms);
uint64_t integrity_deadline(const struct shard *shard);

#endif
