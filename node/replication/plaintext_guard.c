#include "node/replication/plaintext_guard.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/replication/repair/loss.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/peer.h"
#include "storage/base/check.h"
#include "storage/store_reopen.h"

#define NOTE_MS 2000u               /* A node repeats KV.JOIN every second. */
#define NOTE_PREFIX "unencrypted: " /* kvctl recognizes this. */

void plaintext_guard_announce(struct core *core, struct peer *peer)
{
    if (core->disk->keyring == NULL || core->shard->id != 0 || peer->level < WIRE_LEVEL_FINALIZE)
        return;
    CHECK(peer_send(core->peers, peer, WIRE_ENCRYPTED, slice_text(""))); /* The queue is empty. */
}

/* True if the log has nothing from a leader of this cluster. A node that repairs or has lost its log had data. */
static bool is_new(const struct core *core)
{
    const struct store *store = core->shard->store;
    if (store == NULL || store_is_placeholder(store) || loss_quarantined(core->shard)) return false;
    const uint64_t last = store_last_index(store);
    if (last <= 1) return true;

    /* A restore ends the log with the first members, in a term that has no leader. */
    uint64_t change_index = 0;
    struct slice change;
    return !core->identity->has_changed && store_change_at(store, last, &change_index, &change) &&
           last - change_index <= 1 &&
           store_term_at(store, change_index) == store_term_at(store, last);
}

/* First members without a key can elect a leader before they meet the first member @id. Until a client has written,
 * the order of their starts makes no difference. */
static bool is_bootstrapping_with(const struct core *core, uint64_t id)
{
    const struct identity *identity = core->identity;
    const struct shard *shard = core->shard;
    if (!identity->is_new || shard->is_sharded || shard->store == NULL ||
        store_is_placeholder(shard->store) ||
        spaces_key_count(store_spaces(shard->store), shard->now) > 0)
        return false;
    for (uint32_t i = 0; i < identity->member_count; i++) {
        if (identity->members[i].id == id) return true;
    }
    return false;
}

enum err plaintext_guard_receive(struct core *core, const struct wire_frame *frame)
{
    const struct peer *peer = peers_find(core->peers, frame->from);
    if (peer == NULL || core->shard->id != 0 || frame->body.size != 0) return ERR_CORRUPT;
    uint64_t *known_id = &core->plaintext_guard->encrypted_ids[peer - core->peers->list];
    const bool is_first = *known_id != frame->from;
    *known_id = frame->from;
    if (core->disk->keyring != NULL || core->config->allow_plaintext) return OK;

    if (!is_new(core) && !(is_first && is_bootstrapping_with(core, frame->from))) {
        if (is_first)
            logger_write(core, CONFIG_WARN, "partly_encrypted",
                         "%s is encrypted, but this node has no key and stores plaintext: convert "
                         "it as docs/operating/encryption.md describes, or set allow-plaintext",
                         peer->identity.name);
        return OK;
    }

    logger_write(
        core, CONFIG_ERROR, "failed",
        "%s is encrypted, and this node has no key, so it accepts no data: start it on an empty "
        "directory with encryption-key-file and join, and run `kvctl member replace %s` "
        "(without a quorum, create the cluster again); or "
        "set allow-plaintext to let it store the data unencrypted",
        peer->identity.name, core->config->name);
    core->failed = EXIT_BAD_CONFIG;
    return ERR_PERMISSION;
}

static bool has_encrypted_member(const struct core *core)
{
    for (uint32_t i = 0; i < core->peers->count; i++) {
        const struct peer *peer = &core->peers->list[i];
        if (peer_exists(peer) && peer->identity.node_id == core->plaintext_guard->encrypted_ids[i])
            return true;
    }
    return core->disk->keyring != NULL;
}

/* Older releases do not report whether they have a key. While one is a member, it would admit them as the leader, and
 * operators must be able to replace it. */
static bool is_unverifiable(const struct core *core, uint8_t level)
{
    return level < WIRE_LEVEL_FINALIZE && !core->config->allow_plaintext &&
           peers_level(core->peers, WIRE_LEVEL, 0) >= WIRE_LEVEL_FINALIZE;
}

const char *plaintext_guard_check_join(struct core *core, uint64_t id, uint8_t level,
                                       bool lacks_key)
{
    struct plaintext_guard *guard = core->plaintext_guard;
    if (!has_encrypted_member(core) || (!lacks_key && !is_unverifiable(core, level))) return NULL;
    const char *note = NOTE_PREFIX PLAINTEXT_GUARD_REASON;
    if (!lacks_key)
        note = NOTE_PREFIX "the cluster is encrypted, and this node's release does not report "
                           "whether it has a key: join with release 0.6 or later";

    uint32_t oldest = 0;
    for (uint32_t i = 1; i < PEERS_MAX; i++) {
        if (guard->rejected[i].until_ms < guard->rejected[oldest].until_ms) oldest = i;
    }
    guard->rejected[oldest].id = id;
    guard->rejected[oldest].until_ms = core->now_ms + NOTE_MS;
    guard->rejected[oldest].note = note;
    return note + strlen(NOTE_PREFIX);
}

const char *plaintext_guard_note(const struct core *core, uint64_t id)
{
    const struct plaintext_guard *guard = core->plaintext_guard;
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        if (guard->rejected[i].id == id && core->now_ms < guard->rejected[i].until_ms)
            return guard->rejected[i].note;
    }
    return "";
}
