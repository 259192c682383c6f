#include "node/server/commands/cmd_member_parked.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/acl/audit_log.h"
#include "node/commands/audited.h"
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/metrics/status.h"
#include "node/replication/claim.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/membership/addresses.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/session_route.h"
#include "raft/guard.h"
#include "storage/base/hash.h"

#define ANNOUNCE_MS 200u
#define LIST_MS 500u /* Clients soon try another node. */

/* Returns 0 if no member has this name. Case is ignored unless it distinguishes two members. */
static uint64_t find_member(const struct peers *peers, struct slice name)
{
    uint64_t found = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i <= peers->count; i++) {
        const struct peer_identity *node = i < peers->count ? &peers->list[i].identity
                                                            : &peers->self;
        if (slice_equal(name, slice_text(node->name))) return node->node_id;
        if (!slice_equal_fold(name, node->name)) continue;
        found = node->node_id;
        count++;
    }
    return count == 1 ? found : 0;
}

/* Returns the member whose address the command changes, or 0. */
static uint64_t find_moved(const struct core *core, const struct slice *args, uint32_t count)
{
    const bool is_change = count == 4 || (count == 5 && slice_equal_fold(args[4], "confirm"));
    if (!is_change || !slice_equal_fold(args[1], "address") || args[3].size > ADDRESS_SIZE_MAX)
        return 0;
    return find_member(core->peers, args[2]);
}

static void announce_move(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count)
{
    const uint64_t node_id = find_moved(core, args, count);
    if (node_id == 0 || core->now_ms < core->peering->announce_ms) return;
    core->peering->announce_ms = core->now_ms + ANNOUNCE_MS;

    /* This has an effect even if the command fails, or its client leaves before the reply. */
    const uint64_t hash = hash64_seeded(args[3].data, args[3].size, session->id ^ node_id);
    if (!audited_is_repeated(core->audited_reads, hash, core->now_ms))
        audit_log_command(core, session, "members", args, count, slice_text("announced"));
    addresses_anticipate(core, node_id, args[3]);
    ping_announce_move(core, node_id, args[3]);
}

static void put_member(struct core *core, const struct guard_member *member, struct buf *out)
{
    const struct peer *peer = peers_find(core->peers, member->id);
    const bool is_self = member->id == core->peers->self.node_id;
    const char *client = peer != NULL ? status_client(&peer->identity, false) : "";
    char id[20];
    (void)snprintf(id, sizeof id, "%016" PRIx64, member->id);
    resp_put_array(out, 7);
    resp_put_text(out, peers_name(core->peers, member->id));
    resp_put_text(out, id);
    resp_put_text(out, member->address);
    resp_put_text(out, is_self ? status_client(&core->peers->self, false) : client);
    resp_put_text(out, member->role == GUARD_VOTER ? "voter" : "learner");
    resp_put_int(out, is_self || (peer != NULL && peer->is_connected));
    resp_put_text(out, is_self ? CMD_MEMBER_PARKED_NOTE : "");
}

static bool list_members(struct core *core, struct session *session)
{
    const uint64_t waited_ms = core->now_ms - session->parked_ms;
    if ((waited_ms < LIST_MS && waited_ms < core->config->park_ms) ||
        session_awaits_replies(session))
        return false;

    struct guard_configuration newest;
    struct guard_configuration committed;
    roster_members(core->roster, &newest, &committed);
    if (guard_find(&committed, core->peers->self.node_id) == NULL) return false;
    resp_put_array(&session->out, committed.count);
    for (uint32_t i = 0; i < committed.count; i++)
        put_member(core, &committed.members[i], &session->out);
    session_add_wait(session, (struct session_wait){0});
    session->parked_ms = 0; /* The next command gets its own time to wait. */
    return true;
}

bool cmd_member_parked_run(struct core *core, struct session *session, const struct slice *args,
                           uint32_t count)
{
    if (core->shard->id != 0 || core->peers->self_refused || !claim_is_stalled(core)) return false;
    announce_move(core, session, args, count);
    return slice_equal_fold(args[1], "list") && list_members(core, session);
}

const char *cmd_member_parked_error(const struct core *core, const struct session *session,
                                    const struct slice *args, uint32_t count)
{
    if (core->peering->announce_ms <= session->parked_ms || find_moved(core, args, count) == 0)
        return FORWARD_NO_LEADER_TEXT;
    /* Not UNCERTAIN: released versions of kvctl must retry until the election is over. */
    return "CLUSTERDOWN no leader is known: the member list is unchanged, but the members may "
           "have admitted the node at this address; repeat the command";
}
