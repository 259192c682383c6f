#include "node/replication/repair/reopen.h"

#include "node/engine/memory/ceiling.h"
#include "node/engine/run/shard_run.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/fiber.h"
#include "raft/replica_suspend.h"
#include "storage/base/check.h"
#include "storage/store_changes.h"
#include "storage/store_disk.h"
#include "storage/store_reopen.h"
#include "storage/store_snapshot.h"

#define FOLDER "shard-0000"

/* ---- the fiber ------------------------------------------------------------------------------- */

static void run(void *argument)
{
    struct shard *shard = argument;
    struct reopen *reopen = &shard->integrity->reopen;
    reopen->result = reopen->steps(shard, reopen->message);
}

void reopen_begin(struct shard *shard, enum err (*steps)(struct shard *shard, char *message))
{
    struct reopen *reopen = &shard->integrity->reopen;
    CHECK(!reopen_is_active(reopen));
    reopen->steps = steps;
    reopen->message[0] = 0;
    reopen->fiber = fiber_reuse(NULL, run, shard);
}

enum err reopen_turn(struct shard *shard, char *message)
{
    struct reopen *reopen = &shard->integrity->reopen;
    if (reopen->call.is_pending || !fiber_resume(reopen->fiber)) return ERR_AGAIN;
    CHECK(reopen->result != ERR_AGAIN);
    fiber_destroy(reopen->fiber);
    reopen->fiber = NULL;
    memcpy(message, reopen->message, sizeof reopen->message);
    return reopen->result;
}

void reopen_cancel(struct shard *shard)
{
    struct reopen *reopen = &shard->integrity->reopen;
    char unheard[ERR_MESSAGE_SIZE];
    if (!reopen_is_active(reopen)) return;
    reopen->is_canceled = true;
    disk_call_wait(&reopen->call);
    CHECK(reopen_turn(shard, unheard) != ERR_AGAIN);
}

enum err reopen_call(struct shard *shard, enum err (*function)(void *argument), void *argument)
{
    struct reopen *reopen = &shard->integrity->reopen;
    if (!reopen_is_active(reopen) || reopen->is_canceled) return function(argument);
    disk_call_begin(&reopen->call, shard->disk, FOLDER, function, argument);
    fiber_pause(reopen->fiber);
    return reopen->call.op.result;
}

/* ---- the steps ------------------------------------------------------------------------------- */

struct closing {
    struct store *store;
    bool has_snapshot;
};

static enum err close_store(void *argument)
{
    const struct closing *closing = argument;
    const enum err err = closing->has_snapshot ? store_install_finish(closing->store) : OK;
    store_close(closing->store);
    return err;
}

void reopen_close_store(struct shard *shard)
{
    struct reopen *reopen = &shard->integrity->reopen;
    struct closing closing = {.has_snapshot = replica_has_snapshot(shard->replica)};
    closing.store = shard_suspend(shard);
    /* The placeholder has no reserve, and a full disk must not prevent the note of a quarantine. */
    if (shard->integrity->loss.is_unsaved) (void)store_spend_reserve(closing.store);
    while (!store_drain(closing.store, shard->store, reopen->is_canceled))
        fiber_pause(reopen->fiber);

    const enum err err = reopen_call(shard, close_store, &closing);
    if (closing.has_snapshot) replica_count_install(shard->replica, err);
}

struct loading {
    struct shard_load load;
    char *message;
};

static enum err load_store(void *argument)
{
    struct loading *loading = argument;
    struct shard_load *load = &loading->load;
    const enum err err = store_open(&load->config, &load->store, loading->message,
                                    ERR_MESSAGE_SIZE);
    if (err == OK) store_changes_prepare(load->store);
    return err;
}

/* The other replicas start after shard 0, so only a reopen can have stopped one. */
static void await_memory(const struct shard *shard)
{
    const struct reopen *reopen = &shard->integrity->reopen;
    while (ceiling_is_stopping(shard->core) && !reopen->is_canceled) {
        CHECK(reopen_is_active(reopen));
        fiber_pause(reopen->fiber);
    }
}

enum err reopen_load_store(struct shard *shard, struct damage_fault *fault, char *message)
{
    const struct reopen *reopen = &shard->integrity->reopen;
    enum err err = ERR_AGAIN;
    while (err == ERR_AGAIN && !reopen->is_canceled) {
        struct loading loading = {.message = message};
        shard_begin_load(shard, &loading.load);
        loading.load.startup.is_canceled = &reopen->is_canceled;
        err = reopen_call(shard, load_store, &loading);
        if (err != OK && reopen->is_canceled) err = ERR_CLOSED;
        err = shard_end_load(shard, &loading.load, err, message);
        *fault = loading.load.fault;
        if (err == ERR_AGAIN) await_memory(shard);
    }
    return reopen->is_canceled ? ERR_CLOSED : err;
}
