#include "node/replication/forwarding/poison.h"

#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/replication/bus/bus.h"
#include "node/replication/ping.h"
#include "node/runtime/context.h"
#include "node/runtime/exit_history.h"
#include "node/runtime/logger.h"
#include "raft/peer.h"
#include "storage/base/check.h"

enum { AT_SIZE = 8, AT_NODE = 16, AT_LEFT = 24, AT_KIND = 28, AT_NAME = 32 };
STATIC_CHECK(AT_NAME + FINGERPRINT_NAME_SIZE == POISON_ENTRY_SIZE, "the name ends the entry");
STATIC_CHECK(POISON_ENTRY_SIZE <= EXIT_POISON_SIZE, "an exit record holds an entry");

#define SPREAD_MS 60000u  /* An entry is passed on again once it has been extended by this much. */
#define SENDER UINT64_MAX /* In place of a node's id. */
/* The length of a lease. A restarted replica also has this long to catch up, and to report a crash. */
#define LEASE_MS 5000u
#define LEASE_SPREAD_MS 1000u /* Like SPREAD_MS. */
#define LEASE_HOP_MS 250u /* Each hop shortens a lease, or slow links would renew it in a circle. */

/* ---- the encoding ----------------------------------------------------------------------------- */

void poison_encode(const struct fingerprint *fingerprint, bool is_suspect,
                   uint8_t bytes[POISON_ENTRY_SIZE])
{
    put_u64(bytes, fingerprint->hash);
    put_u64(bytes + AT_SIZE, fingerprint->size);
    put_u64(bytes + AT_NODE, SENDER);
    put_u32(bytes + AT_LEFT, POISON_MS);
    put_u32(bytes + AT_KIND, is_suspect ? POISON_SUSPECT : POISON_CONFIRMED);
    memcpy(bytes + AT_NAME, fingerprint->name, FINGERPRINT_NAME_SIZE);
}

static bool decode(const uint8_t *bytes, uint64_t now_ms, struct poison_entry *entry)
{
    if (bytes[AT_KIND] > POISON_LEASE) return false;

    const uint32_t left_ms = get_u32(bytes + AT_LEFT);
    *entry = (struct poison_entry){
        .fingerprint = {.hash = get_u64(bytes), .size = get_u64(bytes + AT_SIZE)},
        .node = get_u64(bytes + AT_NODE),
        .until_ms = now_ms + (left_ms < POISON_MS ? left_ms : POISON_MS),
        .kind = (enum poison_kind)bytes[AT_KIND]};
    for (uint32_t i = 0; i < FINGERPRINT_NAME_SIZE - 1 && bytes[AT_NAME + i] != 0; i++) {
        const uint8_t byte = bytes[AT_NAME + i];
        entry->fingerprint.name[i] = (char)(byte > ' ' && byte <= '~' ? byte : '?');
    }
    return entry->fingerprint.size > 0 && (entry->kind != POISON_SUSPECT || entry->node == SENDER);
}

/* Encodes @entry, which is no suspect, as one about @node. */
static struct slice encode_known(const struct core *core, const struct poison_entry *entry,
                                 uint64_t node, uint8_t bytes[POISON_ENTRY_SIZE])
{
    poison_encode(&entry->fingerprint, false, bytes);
    put_u64(bytes + AT_NODE, node);
    const uint32_t hop_ms = entry->kind == POISON_LEASE ? LEASE_HOP_MS : 0;
    put_u32(bytes + AT_LEFT, (uint32_t)(entry->until_ms - core->now_ms - hop_ms));
    put_u32(bytes + AT_KIND, entry->kind);
    return slice_of(bytes, POISON_ENTRY_SIZE);
}

/* ---- sending ---------------------------------------------------------------------------------- */

static void send_to(struct core *core, struct peer *peer, struct slice body)
{
    /* A full queue has other frames that clear a suspect, and that of a new connection is empty. */
    if (peer->is_connected && peer->level >= WIRE_LEVEL_FINALIZE)
        (void)peer_send(core->peers, peer, WIRE_POISON, body);
}

static void send_to_peers(struct core *core, struct slice body)
{
    for (uint32_t i = 0; i < core->peers->count; i++) send_to(core, &core->peers->list[i], body);
    core->more = true;
}

static void send_to_local_cores(struct core *core, struct slice body)
{
    if (!core->shard->is_sharded) return;
    struct bus_address to = bus_self(core);
    for (to.shard = 0; to.shard < SHARDS_MAX; to.shard++) {
        if (to.shard != core->shard->id) bus_send(core, to, BUS_POISON, body);
    }
    core->more = true;
}

/* Floods all cores of the cluster, because other shards may execute the request too, as they do a search. */
static void spread(struct core *core, struct poison_entry *entry)
{
    uint8_t bytes[POISON_ENTRY_SIZE];
    const uint32_t step_ms = entry->kind == POISON_LEASE ? LEASE_SPREAD_MS : SPREAD_MS;
    if (entry->until_ms < entry->spread_until_ms + step_ms ||
        entry->until_ms < core->now_ms + step_ms)
        return;
    entry->spread_until_ms = entry->until_ms;
    send_to_peers(core, encode_known(core, entry, entry->node, bytes));
    send_to_local_cores(core,
                        encode_known(core, entry, 0, bytes)); /* Each shard has its own ids. */
}

/* Only a core that has received @suspect can tell when its block ends. */
static void renew_lease(struct core *core, struct poison_entry *suspect)
{
    struct poison_entry lease = {.kind = POISON_LEASE,
                                 .fingerprint = suspect->fingerprint,
                                 .until_ms = suspect->missing_until_ms,
                                 .spread_until_ms = suspect->spread_until_ms};
    spread(core, &lease);
    suspect->spread_until_ms = lease.spread_until_ms;
}

/* ---- the list --------------------------------------------------------------------------------- */

static void remove_at(struct core *core, uint32_t at)
{
    struct poison *poison = core->poison;
    poison->count--;
    memmove(poison->list + at, poison->list + at + 1, (poison->count - at) * sizeof *poison->list);
    if (poison->count == 0) core->filters &= (uint8_t)~FILTER_POISON;
}

static void add(struct core *core, const struct poison_entry *entry)
{
    struct poison *poison = core->poison;
    bool is_logged = false;
    for (uint32_t i = 0; i < poison->count; i++) {
        struct poison_entry *known = &poison->list[i];
        if (known->fingerprint.hash != entry->fingerprint.hash) continue;
        if (known->kind == POISON_CONFIRMED && entry->kind != POISON_CONFIRMED) return;
        is_logged |= known->is_logged && entry->kind == POISON_LEASE;
        if (known->kind != entry->kind || entry->kind == POISON_SUSPECT) continue;
        if (entry->until_ms > known->until_ms) known->until_ms = entry->until_ms;
        if (entry->node != 0) known->node = entry->node;
        return;
    }

    const bool is_full = poison->count == POISON_MAX;
    if (is_full) remove_at(core, 0);
    struct poison_entry *added = &poison->list[poison->count++];
    *added = *entry;
    added->is_logged = is_logged;
    /* Entries that displace each other would be new forever, and flood without end. */
    if (is_full) added->spread_until_ms = added->until_ms;
    core->filters |= FILTER_POISON;
}

static void clear(struct core *core)
{
    while (core->poison->count > 0) remove_at(core, core->poison->count - 1);
}

void poison_clear(struct core *core)
{
    const struct exit_history *exits = core->net->exits;
    if (exits != NULL && exits->is_unblocked != NULL) *exits->is_unblocked = true;
    clear(core);
    send_to_local_cores(core, slice_text(""));
}

static const struct peer *victim_of(struct core *core, const struct poison_entry *entry)
{
    return entry->node != 0 ? peers_find(core->peers, entry->node) : NULL;
}

static bool leads(const struct core *core, uint64_t node)
{
    return core->shard->replica != NULL && replica_leader(core->shard->replica) == node;
}

static bool has_ended_a_process(const struct poison *poison, uint64_t hash)
{
    for (uint32_t i = 0; i < poison->count; i++) {
        if (poison->list[i].has_ended && poison->list[i].fingerprint.hash == hash) return true;
    }
    return false;
}

/* Returns false if @entry has ended. */
static bool update(struct core *core, struct poison_entry *entry)
{
    const struct peer *peer = victim_of(core, entry);
    bool is_missing = peer != NULL && !peer->is_connected;
    if (entry->kind == POISON_SUSPECT && !entry->has_ended) {
        if (peer == NULL || peer_process(&peer->identity) != entry->process) {
            if (entry->is_repeated || has_ended_a_process(core->poison, entry->fingerprint.hash))
                entry->kind = POISON_CONFIRMED;
            entry->has_ended = true;
        } else if (peer->received_count != entry->received_count) {
            return false;
        }
        is_missing = true;
    } else if (entry->kind == POISON_SUSPECT) {
        /* Once the replica has been back, a later outage has nothing to do with the request. */
        is_missing = peer != NULL && !peer_is_sound(peer) && entry->missing_until_ms != 0;
    }

    /* While that replica is missing, another crash could cost the quorum. */
    if (is_missing) entry->until_ms = core->now_ms + POISON_MS;
    if (is_missing || peer == NULL) entry->missing_until_ms = core->now_ms + LEASE_MS;
    if (core->now_ms >= entry->missing_until_ms) entry->missing_until_ms = 0;
    return core->now_ms < entry->until_ms;
}

static bool is_available(const struct core *core, const struct peer *peer)
{
    const struct poison *poison = core->poison;
    for (uint32_t i = 0; i < poison->count; i++) {
        const struct poison_entry *entry = &poison->list[i];
        if (entry->node == peer->identity.node_id && entry->missing_until_ms != 0) return false;
    }
    return peer_is_sound(peer) && !ping_is_overdue(core, peer);
}

static bool can_lose_a_voter(const struct core *core)
{
    const struct peers *peers = core->peers;
    /* A node takes its replicas of other shards with it, and this core does not know their quorums. */
    if (core->shard->is_sharded) return false;

    uint32_t voter_count = peers->self_votes != 0;
    uint32_t available_count = peers->self_votes == PEER_VOTES_BOTH && !peers->self_quarantined &&
                               !peers->self_refused;
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        voter_count += peer->votes != 0;
        available_count += peer->votes == PEER_VOTES_BOTH && is_available(core, peer);
    }
    return available_count > voter_count / 2 + 1;
}

static bool is_gone(struct core *core, const struct poison_entry *suspect)
{
    const struct peer *peer = victim_of(core, suspect);
    return suspect->has_ended || peer == NULL || !peer->is_connected;
}

bool poison_is_active(struct core *core, const struct poison_entry *entry)
{
    if (entry->kind != POISON_SUSPECT) return true;
    if (entry->missing_until_ms == 0 || can_lose_a_voter(core)) return false;
    if (is_gone(core, entry)) return true;

    /* A request that is merely slow must not fail, so a suspect counts only once its replica is given up. */
    if (leads(core, entry->node)) return false;
    return entry->was_leader ||
           core->now_ms >= entry->received_ms + core->config->election_timeout_ms;
}

COLD void poison_tick(struct core *core)
{
    for (uint32_t i = core->poison->count; i-- > 0;) {
        struct poison_entry *entry = &core->poison->list[i];
        if (!update(core, entry)) {
            remove_at(core, i);
            continue;
        }

        if (!poison_is_active(core, entry)) continue;
        if (entry->kind != POISON_SUSPECT) {
            spread(core, entry);
        } else if (is_gone(core, entry)) {
            renew_lease(core, entry);
        }
        if (!entry->is_logged) {
            const struct peer *peer = victim_of(core, entry);
            entry->is_logged = true;
            logger_write(core, CONFIG_WARN, "request_blocked",
                         "the command '%s' has crashed or hung %s: identical requests are blocked",
                         entry->fingerprint.name, peer != NULL ? peer->identity.name : "a node");
        }
    }
}

COLD bool poison_blocks(struct core *core, const struct command *command, const struct slice *args,
                        uint32_t count)
{
    const struct fingerprint_request request = {command, args, count};
    for (uint32_t i = 0; i < core->poison->count; i++) {
        struct poison_entry *entry = &core->poison->list[i];
        if (fingerprint_matches(&entry->fingerprint, request) && update(core, entry) &&
            poison_is_active(core, entry))
            return true;
    }
    return false;
}

void poison_check(const struct core *core)
{
    CHECK(core->poison->count <= POISON_MAX);
    CHECK((core->poison->count > 0) == ((core->filters & FILTER_POISON) != 0));
    /* Otherwise a signal handler would blame a request that has ended. */
    CHECK(core->serving == NULL);
    CHECK(core->serving_part == NULL);
}

/* ---- restarts and peers ----------------------------------------------------------------------- */

void poison_start(struct core *core, uint64_t now_ms, uint64_t wall_ms)
{
    const struct exit_history *exits = core->net->exits;
    if (exits == NULL || exit_history_is_unblocked(exits)) return;
    for (uint32_t i = 0; i < exits->count; i++) {
        struct poison_entry entry;
        const uint64_t age_ms = exit_history_age_ms(&exits->list[i], wall_ms);
        if (age_ms >= POISON_MS || !decode(exits->list[i].poison, now_ms, &entry)) continue;
        add(core, &(struct poison_entry){.fingerprint = entry.fingerprint,
                                         .until_ms = now_ms + POISON_MS - age_ms});
    }
}

void poison_retract(struct core *core)
{
    send_to_peers(core, slice_text(""));
}

void poison_share(struct core *core, struct peer *peer)
{
    /* The tick then renews the leases at once. */
    for (uint32_t i = 0; i < core->poison->count; i++) {
        struct poison_entry *entry = &core->poison->list[i];
        if (entry->kind == POISON_SUSPECT) entry->spread_until_ms = 0;
    }
    poison_tick(core);
    for (uint32_t i = 0; i < core->poison->count; i++) {
        uint8_t bytes[POISON_ENTRY_SIZE];
        const struct poison_entry *entry = &core->poison->list[i];
        if (entry->kind == POISON_CONFIRMED)
            send_to(core, peer, encode_known(core, entry, entry->node, bytes));
    }
}

COLD enum err poison_receive(struct core *core, const struct wire_frame *frame)
{
    struct poison_entry entry;
    const struct peer *peer = peers_find(core->peers, frame->from);
    poison_tick(core); /* The frame clears the sender's previous suspect. */
    if (frame->body.size == 0) return OK;
    if (peer == NULL || frame->body.size != POISON_ENTRY_SIZE ||
        !decode(frame->body.data, core->now_ms, &entry))
        return ERR_CORRUPT;

    if (entry.node == SENDER) entry.node = frame->from;
    entry.is_repeated = has_ended_a_process(core->poison, entry.fingerprint.hash);
    entry.was_leader = leads(core, frame->from);
    entry.received_ms = core->now_ms;
    entry.received_count = peer->received_count;
    entry.process = peer_process(&peer->identity);
    add(core, &entry);
    poison_tick(core); /* The client may retry at once. */
    return OK;
}

COLD void poison_receive_local(struct core *core, struct slice body)
{
    struct poison_entry entry;
    if (body.size == 0) clear(core);
    if (body.size != POISON_ENTRY_SIZE || !decode(body.data, core->now_ms, &entry)) return;
    add(core, &entry);
    poison_tick(core);
}
