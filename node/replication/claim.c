#include "node/replication/claim.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/listed.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/handshake.h"

#define ANSWER_MS 2000u  /* After that, a connection without a PONG may be half-open. */
#define ABSENT_MS 2000u  /* Longer than the host's pause between two dials. */
#define SILENT_MS 10000u /* Applies instead while the member's own connection is still open. */
#define RENEW_MS 500u    /* Well below ABSENT_MS. */
#define PROBE_MS 3000u
#define LOOK_MS_MAX 1000u /* A longer gap means that this node was paused, and did not dial. */
#define SETTLE_MS 1000u   /* The other members may notice the absence that much later. */
#define REPORT_MS 8000u   /* A report outlasts the reconnect of its process. */
#define HOLD_MS_MAX 30000u
#define HOLD_SIZE_MAX (4u * MIB)

static struct claims *claims_of(const struct core *core, const struct peer *peer)
{
    return &core->peering->claims[peer - core->peers->list];
}

static struct claim *record(struct core *core, const struct peer *peer, uint64_t process)
{
    struct claims *claims = claims_of(core, peer);
    for (uint32_t i = 0; i < CLAIMS_MAX; i++) {
        if (claims->list[i].process == process) return &claims->list[i];
    }
    struct claim *claim = &claims->list[claims->next++ % CLAIMS_MAX];
    *claim = (struct claim){.process = process, .link_count = peer->link_count};
    return claim;
}

void claim_welcomed(struct core *core, const struct peer *peer)
{
    struct claims *claims = claims_of(core, peer);
    const uint64_t process = peer_process(&peer->identity);
    claims->held_until_ms = 0;
    for (struct claim *claim = claims->list; claim < claims->list + CLAIMS_MAX; claim++) {
        if (claim->process == process) *claim = (struct claim){0};
        claim->is_duplicate |= claim->process != 0 && claim->link_count != peer->link_count;
    }
}

void claim_answered(struct core *core, const struct peer *peer, uint64_t number)
{
    struct claims *claims = claims_of(core, peer);
    for (struct claim *claim = claims->list; claim < claims->list + CLAIMS_MAX; claim++)
        claim->is_duplicate |= claim->process != 0 && claim->process == number;
}

/* The process at the listed address must resynchronize, so the other voters need a quorum of their own. */
bool claim_may_displace(const struct core *core, const struct peer *peer)
{
    const struct peers *peers = core->peers;
    if (!peer->is_unlisted) return false;
    const bool is_sound = !peers->self_quarantined && !peers->self_refused;
    if (peers_pair(peers) == peer->identity.node_id) return is_sound;

    /* A node that waits to rejoin must make offers too, or two such nodes would wait for each other. */
    uint32_t count = is_sound && peers->self_votes == PEER_VOTES_BOTH;
    for (const struct peer *other = peers->list; other < peers->list + peers->count; other++) {
        count += other != peer && other->votes == PEER_VOTES_BOTH &&
                 (peer_is_sound(other) || other->offer_received.term != 0);
    }
    return 2 * count > peers_voters(peers);
}

bool claim_is_probing(const struct core *core, const struct peer *peer)
{
    return peer->offer_made.term != 0 || core->now_ms < claims_of(core, peer)->probe_ms;
}

static bool announces_listed(const struct peer *peer, const struct peer_identity *identity)
{
    return strcmp(identity->peer_address, peer->listed_address) == 0;
}

static bool is_recorded(const struct peer *peer, const struct peer_identity *claimant)
{
    return claimant->incarnation == peer->identity.incarnation &&
           claimant->start_id == peer->identity.start_id;
}

static bool is_incumbent(const struct peer *peer, const struct peer_identity *claimant)
{
    if (peer->offer_made.term != 0 || peer->is_pending) return false;
    if (peer->is_known) return peer_process(claimant) == peer_process(&peer->identity);
    /* The file `peers` has no addresses. */
    return is_recorded(peer, claimant) && (peer->is_unlisted || announces_listed(peer, claimant));
}

/* A copy with a wildcard listener announces the listed address too, so only a dial shows who is there. */
static void probe_listed(struct core *core, struct peer *peer, const struct handshake_hello *hello,
                         struct claim *claim)
{
    if (claim->has_probed || !hello->can_rejoin || !announces_listed(peer, &hello->identity) ||
        !peer->is_connected || !claim_may_displace(core, peer))
        return;
    claim->has_probed = true;
    claims_of(core, peer)->probe_ms = core->now_ms + PROBE_MS;
    peering_redial(core, peer->identity.node_id);
}

/* Returns why a claimant cannot be taken for the member at a new address, or NULL. */
static const char *objection_to_move(const struct core *core, const struct peer *peer,
                                     const struct peer_identity *claimant)
{
    const struct peers *peers = core->peers;
    if (peer->identity.incarnation == 0) return NULL;
    /* The host dials the source of a connection only in place of a host name, which may be cached. */
    if (announces_listed(peer, claimant))
        return listed_is_numeric(peer->listed_address) ? "it announces no other address" : NULL;
    /* It cannot tell whom the others have admitted, and would refuse an original that they need. */
    if (peers->self_refused) return "this node is refused itself";

    /* If these are copies, the remaining voters must suffice to resynchronize the originals. */
    uint32_t count = 1;
    for (const struct peer *other = peers->list; other < peers->list + peers->count; other++) {
        const bool has_moved = other->is_unlisted &&
                               (!other->is_known || !announces_listed(other, &other->identity));
        count += other != peer && other->votes != 0 && (has_moved || other->is_outdated);
    }
    const bool is_minority = count == 1 || peer->votes == 0 || 2 * count < peers_voters(peers);
    return is_minority ? NULL : "another member is refused or not at its address";
}

static void advance(const struct core *core, struct claim_hold *hold, const struct peer *peer)
{
    uint64_t passed_ms = hold->is_held ? core->now_ms - hold->look_ms : 0;
    if (passed_ms > LOOK_MS_MAX) passed_ms = 0;
    const bool is_present = peer->is_connected || peer->received_count != hold->received_count;
    hold->is_held = true;
    hold->node_id = peer->identity.node_id;
    hold->look_ms = core->now_ms;
    hold->held_ms += passed_ms;
    hold->absent_ms = is_present ? 0 : hold->absent_ms + passed_ms;
    hold->received_count = peer->received_count;
}

bool claim_is_unopposed(const struct core *core, const struct peer *peer)
{
    LIST_EACH(const struct core_link, link, &core->peering->links, all) {
        const struct claim_hold *hold = &link->hold;
        if (hold->is_held && !hold->was_refused && hold->node_id == peer->identity.node_id)
            return !peer->is_connected;
    }
    return false;
}

/* A member welcomes a process that it holds, but does not dial it. */
static bool is_held_by(const struct core *core, const struct peer *peer)
{
    return peer->is_connected && !peering_linked(core, peer->identity.node_id);
}

static bool is_self_held(const struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (is_held_by(core, &core->peers->list[i])) return true;
    }
    return false;
}

static bool is_undecided(const struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        if (claim_is_unopposed(core, &core->peers->list[i])) return true;
    }
    return is_self_held(core);
}

/* An original and its copy reuse the same start if no peer had accepted it. Recording that would exclude neither. */
static void replace_reused_start(struct core *core)
{
    struct peering *peering = core->peering;
    if (!core->identity->is_reused) return;
    if (core->peers->self_refused || peering->link_count > 0 || !is_self_held(core)) {
        peering->held_ms = 0;
    } else if (peering->held_ms == 0) {
        peering->held_ms = core->now_ms;
    } else if (core->now_ms - peering->held_ms >= RENEW_MS) {
        peering_reincarnate(core);
    }
}

/* A member that holds this node can learn its newly listed address only from a HELLO. */
static void repeat_outdated_hellos(struct core *core)
{
    if (!claim_is_stalled(core)) return;
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (peer->hello_change_index < core->peers->self_change.index && is_held_by(core, peer))
            peering_redial(core, peer->identity.node_id);
    }
}

void claim_tick(struct core *core)
{
    uint64_t *since_ms = &core->peering->undecided_ms;
    if (*since_ms == 0) *since_ms = core->now_ms;
    if (!is_undecided(core)) *since_ms = 0;
    replace_reused_start(core);
    repeat_outdated_hellos(core);
}

bool claim_is_stalled(const struct core *core)
{
    const uint64_t since_ms = core->peering->undecided_ms;
    return since_ms != 0 && core->now_ms - since_ms >= ABSENT_MS;
}

bool claim_is_held(const struct core *core, const struct peer *peer)
{
    return !peer->is_connected && core->now_ms < claims_of(core, peer)->held_until_ms;
}

void claim_explain(const struct core *core, const struct peer *peer, char cause[CLAIM_TEXT_SIZE],
                   char remedy[CLAIM_TEXT_SIZE])
{
    const struct claims *claims = claims_of(core, peer);
    const bool is_known = strcmp(claims->held_address, peer->listed_address) != 0;
    const bool is_name = !is_known && !listed_is_numeric(peer->listed_address);
    CHECK(claim_is_held(core, peer));
    (void)snprintf(cause, CLAIM_TEXT_SIZE,
                   "%s runs, but does not answer at its listed address %.160s. It may be a copy, "
                   "and %s does not admit it: %s.",
                   peer->identity.name, peer->listed_address, core->peers->self.name,
                   claims->held_why);
    (void)snprintf(
        remedy, CLAIM_TEXT_SIZE,
        "%sIf it has moved, run `kvctl member address %s %.160s`. If it is a copy, stop it.",
        is_name ? "If its name has a new IP address, wait for DNS. " : "", peer->identity.name,
        is_known ? claims->held_address : "PEER-ADDRESS");
}

static void report_held(struct core *core, const struct peer *peer,
                        const struct peer_identity *claimant, const char *why)
{
    struct claims *claims = claims_of(core, peer);
    const bool is_new = !claim_is_held(core, peer);
    claims->held_until_ms = core->now_ms + REPORT_MS;
    claims->held_why = why;
    memcpy(claims->held_address, claimant->peer_address, sizeof claims->held_address);
    if (!is_new) return;

    char cause[CLAIM_TEXT_SIZE];
    char remedy[CLAIM_TEXT_SIZE];
    claim_explain(core, peer, cause, remedy);
    logger_write(core, CONFIG_WARN, "peer_held", "%s %s", cause, remedy);
}

const struct peer_identity *claim_shown(const struct core *core, const struct peer *peer)
{
    const struct claims *claims = claims_of(core, peer);
    const bool is_running = core->now_ms < claims->original_until_ms &&
                            claims->original.node_id == peer->identity.node_id;
    return is_running && !peer->is_connected ? &claims->original : &peer->identity;
}

static void preview_frames(struct core *core, struct core_link *link)
{
    struct claim_hold *hold = &link->hold;
    const struct buf *in = &link->link.in;
    struct wire_frame frame;
    uint64_t size = 0;
    while (wire_decode(slice_of(in->data + hold->previewed_size, in->size - hold->previewed_size),
                       &frame, &size) == OK) {
        /* An older release cannot report who has welcomed it. */
        if (frame.flags >> WIRE_LEVEL_SHIFT < WIRE_LEVEL_FINALIZE) hold->welcomed_by = UINT32_MAX;
        ping_preview(core, &frame, hold);
        hold->previewed_size += size;
    }
}

/* From now on, the claimant's predecessor is outdated. The peer stays unknown, so its new address is not dialed. */
static enum err record_move(struct core *core, struct peer *peer,
                            const struct peer_identity *claimant)
{
    const uint64_t before = peering_known(core);
    CHECK(!peer->is_connected);
    peer->identity = *claimant;
    peer->is_known = false;
    peer->is_unlisted = peer->is_pending = true;
    return peering_remember(core, before);
}

/* Returns true if the claimant is the member at a new address. Otherwise updates the objection of the hold. */
static bool confirm_move(struct core *core, struct core_link *link, struct peer *peer,
                         const struct peer_identity *claimant, uint64_t wait_ms)
{
    struct claim_hold *hold = &link->hold;
    /* A paused process still accepts connections. */
    const bool is_absent = !peer->is_dialed && hold->absent_ms >= wait_ms;
    if (hold->absent_ms >= ABSENT_MS) preview_frames(core, link);
    if (!is_absent || hold->was_refused) {
        hold->objection = is_absent ? "it has been refused before" : NULL;
        hold->poll = (struct claim_poll){0};
        return false;
    }

    /* This node admitted that start before its own restart, perhaps under an older release. */
    if (!peer->is_known && !peer->is_pending && is_recorded(peer, claimant)) return true;

    /* This node may have been down while `kvctl member address` listed the claimant's address. */
    handshake_note_change(core->peers, buf_slice(&link->link.in));

    const char *own = objection_to_move(core, peer, claimant);
    if (own != NULL) {
        hold->objection = own;
        hold->poll = (struct claim_poll){0};
    } else if (!claim_poll_decide(core, &hold->poll, peer, peer_process(claimant),
                                  &hold->objection)) {
        return false;
    }
    if (hold->objection == NULL)
        return record_move(core, peer, claimant) == OK &&
               claim_poll_is_recorded(core, &hold->poll, peer);
    if (hold->absent_ms >= wait_ms + SETTLE_MS) report_held(core, peer, claimant, hold->objection);
    return false;
}

static enum claim_verdict await_member(struct core *core, struct core_link *link, struct peer *peer,
                                       const struct peer_identity *claimant, char *message)
{
    struct claim_hold *hold = &link->hold;
    const bool is_linked = peering_linked(core, claimant->node_id);
    advance(core, hold, peer);
    if (peer->is_connected && (!is_linked || hold->held_ms >= ANSWER_MS))
        peering_redial(core, claimant->node_id);
    /* Two nodes that have both restarted would otherwise wait for each other's WELCOME. */
    if (!peer->is_connected && !link->link.is_welcomed) {
        link_welcome(core->peers, &link->link, claimant->node_id);
        link->welcomed = core->peers->self.start_id;
    }

    if (confirm_move(core, link, peer, claimant, is_linked ? SILENT_MS : ABSENT_MS))
        return CLAIM_PROCEED;
    if (hold->held_ms < HOLD_MS_MAX && link->link.in.size < HOLD_SIZE_MAX) return CLAIM_HOLD;
    (void)snprintf(message, 256,
                   "%.40s does not answer at %.70s, and %.50s; if it has moved, run `kvctl member "
                   "address`",
                   claimant->name, peer->listed_address,
                   hold->objection != NULL ? hold->objection : "another process may be there");
    return CLAIM_CLOSE;
}

enum claim_verdict claim_judge(struct core *core, struct core_link *link, uint64_t *claimed,
                               char *message)
{
    struct handshake_hello hello;
    CHECK(link->link.from == 0);
    struct peer *peer = handshake_inspect(core->peers, buf_slice(&link->link.in),
                                          link->link.certified, &hello);
    if (peer == NULL) return CLAIM_PROCEED;
    if (peer->is_unlisted && hello.is_outdated && announces_listed(peer, &hello.identity)) {
        claims_of(core, peer)->original = hello.identity;
        claims_of(core, peer)->original_until_ms = core->now_ms + REPORT_MS;
    }
    if (hello.has_offer || is_incumbent(peer, &hello.identity)) return CLAIM_PROCEED;
    *claimed = hello.identity.node_id;

    struct claim *claim = record(core, peer, peer_process(&hello.identity));
    probe_listed(core, peer, &hello, claim);
    if (claim->is_duplicate || peer->offer_made.term != 0) {
        (void)snprintf(message, 256, "%s refuses %s (%016" PRIx64 "): " HANDSHAKE_DUPLICATE_TEXT,
                       core->peers->self.name, hello.identity.name, *claimed);
        handshake_refuse(core->peers, *claimed, message, HANDSHAKE_OUTDATED, &link->link.out);
        return CLAIM_CLOSE;
    }
    if (!link->hold.has_pinged) link->hold.has_pinged = ping_send(core, peer, claim->process);
    /* It must stop voting at once. Its next attempt learns whether the original runs. */
    if (hello.is_outdated) return CLAIM_PROCEED;

    const enum claim_verdict verdict = await_member(core, link, peer, &hello.identity, message);
    if (verdict == CLAIM_PROCEED) {
        CHECK(!peer->is_connected);
        peer->is_unlisted = true;
        *claim = (struct claim){0};
    }
    return verdict;
}
