#include "node/replication/plaintext_guard.h"

#include "node/engine/shard.h"
#include "node/replication/bootstrap/identity.h"
#include "node/replication/repair/loss.h"
#include "node/server/util/context.h"
#include "node/server/util/logger.h"
#include "raft/peer.h"
#include "storage/base/check.h"

#define NOTE_MS 2000u /* A node repeats KV.JOIN every second. */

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
    if (store == NULL || loss_quarantined(core->shard)) return false;
    const uint64_t last = store_last_index(store);
    if (last <= 1) return true;

    /* A restore ends the log with the first members, in a term that has no leader. */
    uint64_t change_index = 0;
    struct slice change;
    return !core->identity->has_changed && store_change_at(store, last, &change_index, &change) &&
           last - change_index <= 1 &&
           store_term_at(store, change_index) == store_term_at(store, last);
}

enum err plaintext_guard_receive(struct core *core, const struct wire_frame *frame)
{
    const struct peer *peer = peers_find(core->peers, frame->from);
    if (peer == NULL || core->shard->id != 0 || frame->body.size != 0) return ERR_CORRUPT;
    core->plaintext_guard->encrypted_ids[peer - core->peers->list] = frame->from;
    if (core->disk->keyring != NULL || core->config->allow_plaintext || !is_new(core)) return OK;

    logger_write(
        core, CONFIG_ERROR, "failed",
        "%s is encrypted, and this node has no key, so it accepts no data: start it on an empty "
        "directory with encryption-key-file and join, and run `kvctl member replace %s`; or "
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

bool plaintext_guard_admit(struct core *core, uint64_t id)
{
    struct plaintext_guard *guard = core->plaintext_guard;
    if (!has_encrypted_member(core)) return true;

    uint32_t oldest = 0;
    for (uint32_t i = 1; i < PEERS_MAX; i++) {
        if (guard->rejected[i].until_ms < guard->rejected[oldest].until_ms) oldest = i;
    }
    guard->rejected[oldest].id = id;
    guard->rejected[oldest].until_ms = core->now_ms + NOTE_MS;
    return false;
}

const char *plaintext_guard_note(const struct core *core, uint64_t id)
{
    const struct plaintext_guard *guard = core->plaintext_guard;
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        /* kvctl recognizes this by the first word. */
        if (guard->rejected[i].id == id && core->now_ms < guard->rejected[i].until_ms)
            return "unencrypted: " PLAINTEXT_GUARD_REASON;
    }
    return "";
}
