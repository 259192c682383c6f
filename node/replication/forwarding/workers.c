#include "node/replication/forwarding/workers.h"

#include "node/config/config.h"
#include "node/engine/shard.h"
#include "node/replication/fanout.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define ANNOUNCE_MS 2000u

/* Cluster clients and libkvclient retry or report CLUSTERDOWN and UNCERTAIN by themselves. */
static bool handles_errors(const struct session *session)
{
    if (session->client.is_routed) return true; /* Its router decides. */
    if (session_is_proxy(session) || session->mode == CLIENT_MODE_CLUSTER) return true;
    return session->library != NULL && strcmp(session->library, "kvclient") == 0;
}

struct slice workers_host(const struct session *session)
{
    const char *colon = strrchr(session->address, ':');
    return slice_of(session->address, colon != NULL ? (uint64_t)(colon - session->address) : 0);
}

static uint64_t key_of(const struct session *session)
{
    const struct slice host = workers_host(session);
    const uint64_t library = hash64(session->library, strlen(session->library));
    return hash64_seeded(host.data, host.size, library) | UINT64_C(1) << 63;
}

/* Returns whether @key is new. */
static bool remember(struct workers *workers, uint64_t key)
{
    uint64_t *set = workers->sets[key % WORKERS_SET_COUNT];
    uint32_t at = 0;
    while (at < WORKERS_SET_SIZE - 1 && set[at] != key) at++;
    const bool is_new = set[at] != key;
    workers->version += is_new;
    memmove(set + 1, set, at * sizeof *set);
    set[0] = key;
    return is_new;
}

void workers_add(struct workers *workers, struct session *session)
{
    if (handles_errors(session)) return;
    session->client.is_worker = session->client.may_be_worker = true;
    if (session->library != NULL && remember(workers, key_of(session))) workers->announce_ms = 0;
}

void workers_note_names(struct workers *workers, struct session *session)
{
    if (session->library != NULL) session->client.may_be_worker = true;
    /* A BullMQ worker that starts with a backlog does not block until the queue is empty. */
    if (session->name != NULL && strncmp(session->name, "bull:", 5) == 0)
        workers_add(workers, session);
}

bool workers_include(const struct workers *workers, struct session *session)
{
    if (session->client.is_worker) return true;
    if (session->library == NULL || session->client.workers_version == workers->version)
        return false;
    session->client.workers_version = workers->version;
    if (handles_errors(session)) return false;
    const uint64_t key = key_of(session);
    const uint64_t *set = workers->sets[key % WORKERS_SET_COUNT];
    for (uint32_t i = 0; i < WORKERS_SET_SIZE; i++) session->client.is_worker |= set[i] == key;
    return session->client.is_worker;
}

uint64_t workers_park_ms(const struct core *core, const struct workers *workers,
                         struct session *session)
{
    const uint64_t factor = workers_include(workers, session) ? PENDING_WORKER_FACTOR : 1;
    return factor * core->config->park_ms;
}

void workers_tick(struct core *core, struct workers *workers)
{
    if (workers->version == 0 || core->shard->id != 0 || core->now_ms < workers->announce_ms)
        return;
    struct workers *listed = mem_zero(sizeof *listed);
    struct buf body = {0};
    workers->announce_ms = core->now_ms + ANNOUNCE_MS;
    LIST_EACH(const struct session, session, &core->sessions->all, all) {
        if (!session->client.is_worker || session->library == NULL || handles_errors(session))
            continue;
        const uint64_t key = key_of(session);
        if (body.size < sizeof listed->sets && remember(listed, key)) buf_u64(&body, key);
    }
    if (body.size > 0) fanout_send(core, FANOUT_WORKERS, buf_slice(&body));
    buf_close(&body);
    mem_free(listed);
}

void workers_receive(struct workers *workers, struct reader *body)
{
    for (uint64_t key = reader_u64(body); !body->bad; key = reader_u64(body))
        (void)remember(workers, key);
}
