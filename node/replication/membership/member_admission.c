#include "node/replication/membership/member_admission.h"

#include "node/engine/eval.h"
#include "node/metadata/bootstrap/admission.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/runtime/context.h"
#include "raft/peer.h"

static void add_to_roster(struct roster *roster, const struct peer_identity *identity)
{
    if (identity->node_id == 0) return;
    (void)roster_record_node(roster, identity->node_id, identity->directory_id, identity->name);
}

void member_admission_reply(struct eval *eval, uint64_t id)
{
    const struct core *core = eval->core;
    const struct roster_change *change = roster_committed(core->roster);
    struct roster roster = {.is_kept = true};
    struct buf members = {0};
    struct buf bytes = {0};
    (void)roster_record_reported(&roster, change->index, buf_slice(&change->payload));
    add_to_roster(&roster, &core->peers->self);
    for (uint32_t i = 0; i < core->peers->count; i++) {
        add_to_roster(&roster, &core->peers->list[i].identity);
    }
    roster_encode(core->identity->cluster_id, &roster, &members);
    admission_encode(&(struct admission){.cluster_id = core->identity->cluster_id,
                                         .storage_id = core->identity->storage_id,
                                         .node_id = id,
                                         .members = buf_slice(&members)},
                     &bytes);
    resp_put_bulk(eval->out, buf_slice(&bytes));
    buf_close(&members);
    buf_close(&bytes);
    roster_close(&roster);
}
