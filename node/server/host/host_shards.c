#include "node/server/host/host_shards.h"

#include <stdio.h>
#include <sys/prctl.h>

#include "node/engine/shard.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_memory.h"
#include "node/server/host/host_shard_folder.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define DELETE_RETRY_MS 5000u
#define CLOSE_STEP_MS 2u
#define CLOSE_WAIT_MS 1000u /* For threads that serve nobody. */

static uint64_t bit_of(uint8_t id)
{
    CHECK(id < SHARDS_MAX);
    return UINT64_C(1) << id;
}

/* ---- on a shard's thread -------------------------------------------------------------------------------- */

static void delete_folder(struct host_shards_slot *slot)
{
    char message[ERR_MESSAGE_SIZE];
    slot->is_deleted = host_shard_folder_delete(slot->data, slot->id, message) == OK;
    if (slot->is_deleted) {
        host_log_line(1, "replica_deleted", "this node's replica was deleted");
        return;
    }
    host_log_printf(3, "replica_delete_failed", "%s; check the disk and the permissions", message);
    uv_sleep(DELETE_RETRY_MS);
}

static void thread_main(void *argument)
{
    struct host_shards_slot *slot = argument;
    char name[24];
    (void)snprintf(name, sizeof name, "kvnode-shard-%u", slot->id);
    (void)prctl(PR_SET_NAME, name); /* For top -H and debuggers. */
    host_log_set_shard(slot->id);
    if (slot->shard != NULL) {
        host_shard_run(slot->shard);
        host_memory_trim(); /* Other threads do not reuse what the core has freed in its malloc arena. */
    } else {
        host_watchdog_set(HOST_OPTIONAL);
        delete_folder(slot);
    }
    slot->is_done = true;
}

/* ---- on the main thread --------------------------------------------------------------------------------- */

/* False if there is no thread. Core 0 repeats its request. */
static bool launch(struct host_shards *shards, uint8_t id, struct host_shard *shard)
{
    struct host_shards_slot *slot = &shards->slots[id];
    *slot = (struct host_shards_slot){
        .id = id, .data = shards->first->config->data, .shard = shard};
    if (host_thread_create(&slot->thread, "shard", HOST_THREAD_CORE_STACK_SIZE, thread_main,
                           slot) != 0) {
        slot->shard = NULL;
        return false;
    }
    shards->threads |= bit_of(id);
    return true;
}

static void join(struct host_shards *shards, struct host_shards_slot *slot)
{
    CHECK(uv_thread_join(&slot->thread) == 0);
    shards->threads &= ~bit_of(slot->id);
    if (slot->is_deleted) shards->folders &= ~bit_of(slot->id);
    if (slot->shard == NULL) return;
    mem_free(slot->shard);
    slot->shard = NULL;
    shards->first->shared->other_count--;
    ceiling_release(&shards->first->shared->ceiling, slot->id);
    if (slot->is_delete_pending) (void)launch(shards, slot->id, NULL);
}

static void send_mail(const struct host_shards *shards, uint8_t id, enum host_mail kind,
                      void *about)
{
    /* A core that has ended meanwhile needs no message. */
    (void)host_mailbox_send(&shards->first->shared->mailboxes[id],
                            (struct host_io_message){.kind = kind, .about = about});
}

enum err host_shards_open(struct host_shards *shards, struct host_core *first, char *message)
{
    *shards = (struct host_shards){.first = first};
    return host_shard_folder_scan(first->config->data, &shards->folders, message);
}

void host_shards_start(struct host_shards *shards, const struct net_shard *replica)
{
    struct host_core *first = shards->first;
    const uint8_t id = replica->id;
    struct host_shared *shared = first->shared;
    if (host_shards_state(shards, id) == NET_SHARD_RUNNING || shards->is_stopping) return;
    const bool has_mailbox = first->mailbox != NULL || host_core_open_mailbox(first) == 0;
    shards->is_starting = true;
    host_loads_expect(&shared->loads, 0, true);
    host_loads_expect(&shared->loads, id, true);
    shared->other_count++;
    shards->folders |= bit_of(id);
    struct host_shard *shard = has_mailbox ? host_shard_create(first, replica) : NULL;
    if (shard != NULL && launch(shards, id, shard)) return;
    if (shard != NULL) host_shard_close(shard);
    mem_free(shard);
    shared->other_count--;
    host_loads_expect(&shared->loads, id, false);
    ceiling_release(&shared->ceiling, id);
    shared->ceiling.replicas[id].stop = CEILING_NO_RESOURCES;
}

void host_shards_stop_one(struct host_shards *shards, uint8_t id)
{
    const struct host_shards_slot *slot = &shards->slots[id];
    if (slot->shard == NULL) return;
    slot->shard->is_cancelled = true;
    send_mail(shards, id, HOST_MAIL_STOP, NULL);
}

void host_shards_delete(struct host_shards *shards, uint8_t id)
{
    CHECK(id != 0);
    if (host_shards_state(shards, id) == NET_SHARD_STOPPED) (void)launch(shards, id, NULL);
    struct host_shards_slot *slot = &shards->slots[id];
    if (slot->shard == NULL || slot->is_delete_pending) return;
    slot->is_delete_pending = true;
    slot->shard->is_cancelled = true;
    send_mail(shards, id, HOST_MAIL_ABORT, NULL);
}

enum net_shard_state host_shards_state(const struct host_shards *shards, uint8_t id)
{
    if (id == 0 || (shards->threads & bit_of(id)) != 0) return NET_SHARD_RUNNING;
    return (shards->folders & bit_of(id)) != 0 ? NET_SHARD_STOPPED : NET_SHARD_ABSENT;
}

void host_shards_tick(struct host_shards *shards)
{
    const struct host_certs *certs = &shards->first->certs;
    if (shards->is_starting) host_loads_expect(&shards->first->shared->loads, 0, false);
    shards->is_starting = false;
    for (uint64_t left = shards->threads; left != 0; left &= left - 1) {
        struct host_shards_slot *slot = &shards->slots[__builtin_ctzll(left)];
        if (slot->is_done) join(shards, slot);
        if (slot->shard != NULL && certs->taken_count != shards->certs_count)
            send_mail(shards, slot->id, HOST_MAIL_TRUST, host_certs_share(certs));
    }
    shards->certs_count = certs->taken_count;
}

static void stop_all(struct host_shards *shards, enum host_mail kind)
{
    shards->is_stopping = true;
    for (uint8_t id = 1; id < SHARDS_MAX; id++) {
        struct host_shard *shard = shards->slots[id].shard;
        if (shard == NULL || shard->is_cancelled) continue;
        if (kind == HOST_MAIL_STOP) shard->is_cancelled = true;
        send_mail(shards, id, kind, NULL);
    }
}

void host_shards_hand_over(struct host_shards *shards)
{
    stop_all(shards, HOST_MAIL_HAND_OVER);
}

void host_shards_stop(struct host_shards *shards)
{
    stop_all(shards, HOST_MAIL_STOP);
}

static bool is_any_serving(const struct host_shards *shards)
{
    for (uint32_t id = 1; id < SHARDS_MAX; id++) {
        if (shards->slots[id].shard != NULL && shards->slots[id].shard->is_serving) return true;
    }
    return false;
}

bool host_shards_close(struct host_shards *shards)
{
    host_shards_stop(shards);
    /* The core bounds each stage of its stop, and the watchdog bounds its disk operations. */
    for (uint32_t waited_ms = 0; shards->threads != 0 && waited_ms < CLOSE_WAIT_MS;) {
        uv_sleep(CLOSE_STEP_MS);
        host_shards_tick(shards);
        if (!is_any_serving(shards)) waited_ms += CLOSE_STEP_MS;
    }
    return shards->threads == 0;
}
