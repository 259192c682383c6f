#include "node/replication/claim_poll.h"

#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"

#define ROUND_MS_MIN 100u
#define ROUND_MS_MAX 2000u
#define STALE_MS 3000u /* This node was paused during the round. */

static void begin_round(struct core *core, struct claim_poll *poll, const struct peer *peer,
                        uint64_t process)
{
    *poll = (struct claim_poll){
        .process = process, .number = ++core->pings->count, .sent_ms = core->now_ms};
    for (uint32_t i = 0; i < core->peers->count; i++) {
        struct peer *other = &core->peers->list[i];
        if (other != peer && ping_poll(core, other, poll->number, peer->identity.node_id, process))
            poll->awaited |= 1u << i;
    }
}

/* @which selects the configuration. */
static bool all_agree(const struct peers *peers, const struct peer *peer, uint32_t agreed,
                      enum peer_votes which)
{
    if ((peer->votes & which) == 0) return true;
    uint32_t voters = (peers->self_votes & which) != 0;
    uint32_t sound = peers->self_quarantined || peers->self_refused ? 0 : voters;
    for (uint32_t i = 0; i < peers->count; i++) {
        if ((peers->list[i].votes & which) == 0) continue;
        voters++;
        if (&peers->list[i] == peer) continue;
        if ((agreed & 1u << i) == 0) return false;
        sound += peer_is_sound(&peers->list[i]);
    }
    /* Otherwise each voter of a pair could admit a copy of the other. */
    return 2 * sound > voters;
}

static bool is_unanimous(const struct peers *peers, const struct peer *peer, uint32_t agreed)
{
    return all_agree(peers, peer, agreed, PEER_VOTES_NEWEST) &&
           all_agree(peers, peer, agreed, PEER_VOTES_COMMITTED);
}

bool claim_poll_decide(struct core *core, struct claim_poll *poll, const struct peer *peer,
                       uint64_t process, const char **objection)
{
    if (poll->number == 0 ||
        core->now_ms - poll->sent_ms >= (poll->is_decided ? ROUND_MS_MIN : STALE_MS))
        begin_round(core, poll, peer, process);
    const uint64_t age_ms = core->now_ms - poll->sent_ms;
    if (poll->awaited != 0 && age_ms < ROUND_MS_MAX) return false;

    *objection = NULL;
    if (poll->has_veto) {
        *objection = "another member still talks to the original";
    } else if (!is_unanimous(core->peers, peer, poll->agreed)) {
        *objection = "too few other voters confirm the move";
    }
    poll->is_decided = true;
    return true;
}

bool claim_poll_is_recorded(const struct core *core, const struct claim_poll *poll,
                            const struct peer *peer)
{
    return is_unanimous(core->peers, peer, poll->recorded);
}

enum claim_opinion claim_poll_opinion(const struct core *core, uint64_t node_id, uint64_t process)
{
    const struct peer *peer = peers_find(core->peers, node_id);
    if (peer == NULL || process == 0 || peer->offer_made.term != 0) return CLAIM_ABSTAIN;
    if (peer_process(&peer->identity) == process)
        return peering_is_saved(core->peering) ? CLAIM_RECORDED : CLAIM_AGREE;
    if (peer->is_connected) return ping_is_overdue(core, peer) ? CLAIM_ABSTAIN : CLAIM_VETO;
    LIST_EACH(const struct core_link, link, &core->peering->links, all) {
        if (link->hold.is_held && link->hold.poll.process == process) return CLAIM_AGREE;
    }
    return CLAIM_ABSTAIN;
}

void claim_poll_answered(struct core *core, const struct peer *from, uint64_t number,
                         enum claim_opinion opinion)
{
    const uint32_t bit = 1u << (from - core->peers->list);
    LIST_EACH(struct core_link, link, &core->peering->links, all) {
        struct claim_poll *poll = &link->hold.poll;
        if (poll->number != number || (poll->awaited & bit) == 0) continue;
        poll->awaited &= ~bit;
        /* An older release has no opinion, but records a process before it welcomes it. */
        if (from->level < WIRE_LEVEL_FINALIZE)
            opinion = (link->hold.welcomed_by & bit) != 0 ? CLAIM_RECORDED : CLAIM_ABSTAIN;
        if (opinion == CLAIM_RECORDED) poll->recorded |= bit;
        if (opinion == CLAIM_RECORDED || opinion == CLAIM_AGREE) poll->agreed |= bit;
        poll->has_veto |= opinion == CLAIM_VETO;
    }
}
