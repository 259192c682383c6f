#include "tests/sim/check_member.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/roster.h"
#include "raft/guard.h"
#include "raft/message.h"
#include "raft/replica.h"
#include "raft/wire.h"
#include "storage/base/hash.h"
#include "storage/format/record.h"
#include "tests/sim/sim.h"

void check_member_close(struct check_member *member)
{
    buf_close(&member->payload);
    buf_close(&member->seen);
}

/* Nobody had an entry in between only in a base, where it may have been a change. */
static bool all_seen(const struct sim_shard *shard, uint64_t first, uint64_t last)
{
    for (uint64_t index = first; index <= last; index++) {
        if (shard->log.entries[index].checksum == 0) return false;
    }
    return true;
}

void check_member_entry(struct sim *sim, struct sim_shard *shard, const struct record *record)
{
    struct check_member *newest = &shard->member;
    struct guard_configuration before;
    struct guard_configuration after;
    if (guard_decode_configuration(record->payload, &after) != OK) {
        sim_fail(sim, "entry %llu holds no members", (unsigned long long)record->index);
        return;
    }
    buf_u64(&newest->seen, record->index);
    buf_u64(&newest->seen, hash64(record->payload.data, record->payload.size));
    if (record->index < newest->index) return; /* A node that lagged was the only one to show it. */
    if (newest->index > 0 && all_seen(shard, newest->index, record->index)) {
        if (guard_decode_configuration(buf_slice(&newest->payload), &before) != OK ||
            !guard_one_change(&before, &after)) {
            sim_fail(sim, "the members of entry %llu are more than a step from those of %llu",
                     (unsigned long long)record->index, (unsigned long long)newest->index);
        }
    }
    newest->index = record->index;
    newest->payload.size = 0;
    buf_append(&newest->payload, record->payload.data, record->payload.size);
}

void check_member_turn(struct sim *sim, const struct sim_node *node)
{
    struct replica_change newest;
    struct replica_change committed;
    const struct replica *replica = core_replica(node->core);
    const struct buf *seen = &node->shard->member.seen;
    if (!sim_node_is_dynamic(node) || replica == NULL) return;
    if (!replica_changes(replica, &newest, &committed)) return;
    for (uint64_t at = 0; at < seen->size; at += 16) {
        if (get_u64(seen->data + at) != committed.index) continue;
        if (get_u64(seen->data + at + 8) == hash64(committed.payload.data, committed.payload.size))
            continue;
        sim_fail(sim, "n%u has other members for entry %llu than were committed", node->number + 1,
                 (unsigned long long)committed.index);
    }
}

/* The index of the newest change that the file `members` has, from the log or from another node. */
static uint64_t noted_index(const struct sim_node *node)
{
    struct buf room = {0};
    const struct slice file = sim_disk_plaintext(&node->disk, ROSTER_FILE, &room);
    struct roster roster = {0};
    uint64_t cluster_id = 0;
    const bool is_valid = file.size > 0 && roster_decode(file, &cluster_id, &roster) == OK;
    buf_close(&room);
    if (!is_valid) return 0;
    const uint64_t index = roster.heard.index > roster.newest.index ? roster.heard.index
                                                                    : roster.newest.index;
    roster_close(&roster);
    return index;
}

void check_member_frame(struct sim *sim, const struct sim_node *node, struct slice frame)
{
    struct message message = {0};
    struct replica_change newest;
    struct replica_change committed;
    if (!sim_node_is_dynamic(node) || frame.data[6] != WIRE_APPEND_RESULT) return;
    const struct slice body = slice_of(frame.data + WIRE_HEADER_SIZE,
                                       frame.size - WIRE_HEADER_SIZE);
    if (message_decode(WIRE_APPEND_RESULT, body, &message) != OK || message.rejected != 0) return;
    const struct replica *replica = core_replica(node->core);
    /* What was said in an earlier term may have been cut off since. */
    if (replica == NULL || message.term != replica_term(replica)) return;
    if (!replica_changes(replica, &newest, &committed)) return;
    /* The first members stand in `identity`. */
    if (newest.index <= 1 || newest.index > message.last_index) return;
    if (noted_index(node) < newest.index) {
        sim_fail(sim, "n%u acknowledges entry %llu, and has not noted the members of entry %llu",
                 node->number + 1, (unsigned long long)message.last_index,
                 (unsigned long long)newest.index);
    }
}
