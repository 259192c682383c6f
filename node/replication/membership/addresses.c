#include "node/replication/membership/addresses.h"

#include <string.h>

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/listed.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/replication/peering.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/guard.h"
#include "storage/base/hash.h"

#define ANTICIPATE_MS 10000u

static uint64_t hash_of(const char *address)
{
    return hash64(address, strlen(address)) | 1;
}

/* Returns "" for a node that is joining or being removed. */
static const char *logged_address(const struct core *core, uint64_t node_id)
{
    struct guard_configuration newest;
    struct guard_configuration committed;
    roster_members(core->roster, &newest, &committed);
    const struct guard_member *member = guard_find(&newest, node_id);
    return member != NULL ? member->address : "";
}

static bool is_initial(const struct identity *identity, uint64_t node_id, const char *address)
{
    for (uint32_t i = 0; i < identity->member_count; i++) {
        if (identity->members[i].id == node_id)
            return strcmp(identity->members[i].address, address) == 0;
    }
    return false;
}

static bool is_at_listed(const struct peer *peer)
{
    return peer->is_connected && peer->dialed == hash_of(peer->listed_address);
}

/* True if the option has another address for this node than the log, and the listener may be there. */
static bool may_have_moved(const struct core *core)
{
    const char *given = listed_find(core->config, core->identity->name);
    const char *logged = logged_address(core, core->identity->node_id);
    return given != NULL && logged[0] != 0 && !listed_elsewhere(core->config, given) &&
           strcmp(given, logged) != 0;
}

static bool has_moved(const struct core *core)
{
    const struct config *config = core->config;
    if (!may_have_moved(core)) return false;
    if (config->peer_advertised)
        return strcmp(config->advertise_peer, listed_find(config, core->identity->name)) == 0;
    return listed_elsewhere(config, logged_address(core, core->identity->node_id));
}

static void log_move(struct core *core, const char *name, const char *given, const char *logged)
{
    logger_write(core, CONFIG_INFO, "member_moved",
                 "%s is at %s now, according to option cluster; it was at %s", name, given, logged);
}

const char *addresses_choose(struct core *core, const struct identity_member *member,
                             uint64_t *overridden)
{
    const bool is_self = member->id == core->identity->node_id;
    const char *name = is_self ? core->identity->name : member->name;
    const char *given = listed_find(core->config, name);
    if (given == NULL || strcmp(given, member->address) == 0) return member->address;

    const uint64_t logged = hash_of(member->address);
    const bool is_first = core->shard->id == 0 &&
                          is_initial(core->identity, member->id, member->address);
    if (!core->started && *overridden != logged &&
        (is_first || core->shard->id != 0 || has_moved(core))) {
        *overridden = logged;
        log_move(core, name, given, member->address);
    }
    return is_first || *overridden == logged ? given : member->address;
}

bool addresses_have_moved(const struct core *core)
{
    const struct peers *peers = core->peers;
    if (core->shard->id != 0 || core->peering->overridden == 0) return false;

    uint32_t count = 1;
    for (const struct peer *peer = peers->list; peer < peers->list + peers->count; peer++)
        count += peer->votes != 0 && peer->overridden != 0 && is_at_listed(peer);
    return 2 * count > peers_voters(peers);
}

const char *addresses_current(const struct core *core, const struct guard_member *member)
{
    const struct peer *peer = peers_find(core->peers, member->id);
    const uint64_t overridden = peer != NULL ? peer->overridden : core->peering->overridden;
    if (!addresses_have_moved(core) || overridden != hash_of(member->address))
        return member->address;
    if (peer == NULL) return may_have_moved(core) ? core->peering->listed_address : member->address;

    /* Only an answer proves that the option is newer than an address that an operator has set. */
    const bool is_current = peer->is_connected
                                ? is_at_listed(peer)
                                : is_initial(core->identity, member->id, member->address);
    return is_current ? peer->listed_address : member->address;
}

const char *addresses_alternative(const struct core *core, const struct peer *peer)
{
    const char *announced = peer->is_known ? peer->identity.peer_address : NULL;
    const char *given = listed_find(core->config, peer->identity.name);
    if (announced != NULL && strcmp(announced, peer->listed_address) != 0) return announced;
    if (given != NULL && !peer->was_at_listed && strcmp(given, peer->listed_address) != 0)
        return given;
    return announced;
}

void addresses_dialed(struct core *core, uint64_t node_id, const char *address)
{
    struct peer *peer = peers_find(core->peers, node_id);
    if (peer == NULL) return;
    peer->dialed = hash_of(address);
    peer->is_detour = strcmp(address, peer->listed_address) != 0;
}

bool addresses_welcomed(struct core *core, struct peer *peer)
{
    const char *given = listed_find(core->config, peer->identity.name);
    const char *logged = logged_address(core, peer->identity.node_id);
    peer->was_at_listed |= !peer->is_detour;
    if (!peer->is_detour || given == NULL) return false;
    if (peer->dialed == peer->overridden) {
        peer->overridden = 0;
        return true;
    }
    if (peer->was_at_listed || peer->dialed != hash_of(given)) return false;

    peer->overridden = hash_of(logged);
    log_move(core, peer->identity.name, given, logged);
    /* The option has proved to be newer than the log. */
    if (may_have_moved(core))
        core->peering->overridden = hash_of(logged_address(core, core->identity->node_id));
    return true;
}

void addresses_correct(struct peer *peer)
{
    if (is_at_listed(peer) && hash_of(peer->identity.peer_address) == peer->overridden)
        memcpy(peer->identity.peer_address, peer->listed_address, sizeof peer->listed_address);
}

void addresses_follow_map(struct peer *peer, const char *address)
{
    if (peer->is_connected || hash_of(address) == peer->overridden) return;
    memcpy(peer->listed_address, address, strlen(address) + 1);
}

void addresses_anticipate(struct core *core, uint64_t node_id, struct slice address)
{
    struct peer *peer = peers_find(core->peers, node_id);
    struct config_member member;
    struct buf entry = {0};
    buf_text(&entry, "member=");
    buf_append(&entry, address.data, address.size);
    const bool is_valid = config_parse_member(buf_slice(&entry), &member) == NULL;
    buf_close(&entry);
    if (!is_valid || peer == NULL || !claim_is_unopposed(core, peer)) return;

    core->peering->anticipated_ms = core->now_ms + ANTICIPATE_MS;
    if (strcmp(peer->listed_address, member.address) == 0) return;
    logger_write(core, CONFIG_INFO, "member_moved",
                 "%s is at %s now, according to `kvctl member address`; it was at %s",
                 peer->identity.name, member.address, peer->listed_address);
    memcpy(peer->listed_address, member.address, strlen(member.address) + 1);
    core->more = true;
}

bool addresses_expire(struct core *core)
{
    struct peering *peering = core->peering;
    if (peering->anticipated_ms == 0 || core->now_ms < peering->anticipated_ms) return false;
    peering->anticipated_ms = 0;
    return true;
}
