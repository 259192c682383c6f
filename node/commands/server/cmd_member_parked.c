#include "node/commands/server/cmd_member_parked.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/monitoring/metrics/status.h"
#include "node/replication/bootstrap/roster.h"
#include "node/replication/claim.h"
#include "node/replication/membership/addresses.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/server/session/session.h"
#include "node/server/session/session_route.h"
#include "node/server/util/context.h"
#include "raft/guard.h"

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

static void announce_move(struct core *core, const struct slice *args, uint32_t count)
{
    const bool is_change = count == 4 || (count == 5 && slice_equal_fold(args[4], "confirm"));
    if (!is_change || args[3].size > ADDRESS_SIZE_MAX || core->now_ms < core->peering->announce_ms)
        return;
    core->peering->announce_ms = core->now_ms + ANNOUNCE_MS;
    const uint64_t node_id = find_member(core->peers, args[2]);
    if (node_id == 0) return;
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
    if (slice_equal_fold(args[1], "address")) announce_move(core, args, count);
    return slice_equal_fold(args[1], "list") && list_members(core, session);
}
