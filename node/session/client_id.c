#include "node/session/client_id.h"

#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define TAG_COUNT 64u
#define START_COUNT 4u
#define IDS_PER_MS 8u
#define TIME_MS_MAX 4102444800000u /* The year 2100. A wrong clock must not exhaust the IDs. */

STATIC_CHECK(PEERS_MAX < TAG_COUNT, "every member gets a tag");
STATIC_CHECK(TIME_MS_MAX < (1ull << 53) / IDS_PER_MS / START_COUNT / TAG_COUNT, "IDs fit a double");

/* Returns the lowest node id above @previous, which is below this node's. */
static uint64_t next_member(const struct peers *peers, uint64_t previous)
{
    uint64_t next = peers->self.node_id;
    for (uint32_t i = 0; i < peers->count; i++) {
        const uint64_t id = peers->list[i].identity.node_id;
        if (id > previous && id < next) next = id;
    }
    return next;
}

/* Linear probing in the order of node ids: all members compute the same tags, and a new member rarely changes one. */
static uint64_t own_tag(const struct peers *peers)
{
    uint64_t taken = 0;
    uint64_t tag = 0;
    for (uint64_t member = 0; member != peers->self.node_id;) {
        member = next_member(peers, member);
        tag = member % TAG_COUNT;
        while ((taken >> tag & 1) != 0) tag = (tag + 1) % TAG_COUNT;
        taken |= 1ull << tag;
    }
    return tag;
}

uint64_t client_id_next(struct core *core)
{
    uint64_t *sequence = &core->sessions->client_sequence;
    const uint64_t least = core->wall_ms % TIME_MS_MAX * IDS_PER_MS;
    const uint64_t start = core->peers->self.incarnation % START_COUNT;
    *sequence = *sequence < least ? least : *sequence + 1;
    return (*sequence * START_COUNT + start) * TAG_COUNT + own_tag(core->peers);
}

void client_id_register(struct core *core, struct session *session, uint64_t id)
{
    CHECK(session->kind == SESSION_CLIENT);
    session->client.id = id;
    hashtable_insert(&core->sessions->clients, &session->client.link, hash64(&id, sizeof id));
}

void client_id_unregister(struct core *core, struct session *session)
{
    if (session->kind == SESSION_CLIENT)
        hashtable_remove(&core->sessions->clients, &session->client.link);
}

struct session *client_id_find(const struct core *core, uint64_t id)
{
    const uint64_t hash = hash64(&id, sizeof id);
    HASHTABLE_EACH(struct session, session, &core->sessions->clients, hash, client.link) {
        if (session->client.id == id) return session;
    }
    return NULL;
}
