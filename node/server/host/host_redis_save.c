#include "node/server/host/host_redis_save.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "node/commands/multi/txn_inner.h"
#include "node/config/redis_parameters.h"
#include "node/engine/cluster_options.h"
#include "node/engine/shard.h"
#include "node/monitoring/save_status.h"
#include "node/runtime/context.h"
#include "node/server/commands/cmd_pause.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_files.h"
#include "node/session/session_route.h"
#include "node/session/sessions.h"

#define CHECK_MS 250u
#define RETRY_MS 30000u /* After a failure. Each attempt copies the data, unlike in Redis. */
#define DRAIN_MS 1000u  /* How long a stop waits for the commands in progress. */

static bool is_encrypted(const struct host_redis_save *save)
{
    return save->conf->config->encryption_key_file[0] != 0;
}

static uint64_t change_count(const struct host_redis_save *save)
{
    return save_status_get(save->net->core).change_count;
}

/* Gives pairs of seconds and changes, with a zero byte. CONFIG SET may have changed them. */
static struct buf save_points(const struct host_redis_save *save)
{
    struct buf points = {0};
    const struct core *core = save->net->core;
    if (!save->is_temporary)
        redis_parameters_get(core->config, &core->options->reported, slice_text("save"), &points);
    buf_u8(&points, 0);
    return points;
}

static bool has_save_points(const struct host_redis_save *save)
{
    struct buf points = save_points(save);
    const bool has_any = points.size > 1;
    buf_close(&points);
    return has_any;
}

/* ---- on the thread -------------------------------------------------------------------------------------- */

static void discard(void *context)
{
    char path[CONFIG_PATH_MAX];
    const struct host_redis_save *save = context;
    host_redis_files_temporary(save->conf, path);
    (void)unlink(path); /* The next start deletes what remains. */
}

static void publish(void *context)
{
    struct host_redis_save *save = context;
    if (host_redis_files_publish(save->conf, save->file_mode)) return;
    (void)err_say(ERR_IO, save->error, "cannot replace %s in dir: %s", save->conf->dbfilename,
                  strerror(errno));
    discard(save);
}

static void retire(void *context)
{
    const struct host_redis_save *save = context;
    if (host_redis_files_retire(save->conf)) return;
    host_log_printf(2, "rdb_failed", "%s is outdated, and cannot be renamed: %s",
                    save->conf->dbfilename, strerror(errno));
}

static void supersede_aof(void *context)
{
    const struct host_redis_save *save = context;
    if (host_redis_files_supersede_aof(save->conf, save->was_appendonly, save->file_mode)) return;
    host_log_printf(2, "rdb_failed", "the append-only file is outdated, and cannot be moved: %s",
                    strerror(errno));
}

/* ---- one save ------------------------------------------------------------------------------------------- */

static void on_finished(void *context)
{
    struct host_redis_save *save = context;
    save->stage = HOST_REDIS_SAVE_FINISHED;
}

static void finish(struct host_redis_save *save, void (*run)(void *context))
{
    save->stage = HOST_REDIS_SAVE_FINISHING;
    save->work = (struct host_work){
        .name = "RDB file", .run = run, .done = on_finished, .context = save};
    if (host_work_start(&save->work, save->net->loop)) return;
    run(save);
    on_finished(save);
}

/* A write that is not applied yet may miss the snapshot. */
static uint64_t applied_effect_count(const struct shard *shard)
{
    uint64_t count = shard->effect_count;
    LIST_EACH(const struct batch, batch, &shard->batches.in_flight, all)
        count -= batch->effect_count;
    return count;
}

/* Once a write is evaluated, the helper's KV.INDEX waits for it. An EXEC counts again in its internal form. */
static bool is_evaluating(const struct session *session, uint64_t command_count)
{
    if (txn_large_is_running(session)) return session->txn->id <= command_count;
    return session_completed_count(session) <= command_count + 1 &&
           (session->trusted_size > 0 || session_awaits_replies(session));
}

/* The file must include the writes before BGSAVE, and the rest of its transaction. */
static bool awaits_client(const struct host_redis_save *save)
{
    const struct session *session = sessions_find(save->net->core, save->saves.session);
    if (session == NULL ||
        (save->saves.is_muted ? !is_evaluating(session, save->saves.command_count)
                              : session->released > save->saves.position))
        return false;
    if (save->saves.is_stopping && save->net->core->now_ms >= save->drain_ms) return false;
    return !session->closing;
}

static void begin(struct host_redis_save *save)
{
    char path[CONFIG_PATH_MAX];
    struct saves *saves = &save->saves;
    saves->running = saves->requested;
    saves->requested = SAVES_NONE;
    saves->begun_count++;
    saves->begun_ms = save->net->core->now_ms;
    saves->session = 0;
    saves->is_flushed = false;
    save->effect_count = applied_effect_count(save->net->core->shard);
    save->error[0] = 0;
    save->stage = HOST_REDIS_SAVE_WRITING;
    host_redis_files_temporary(save->conf, path);
    const char *const arguments[] = {"save", path, save->format, NULL};
    (void)host_helper_start(&save->helper, save->net, arguments, -1); /* See has_succeeded. */
}

static void report(struct host_redis_save *save)
{
    struct saves *saves = &save->saves;
    const struct core *core = save->net->core;
    memcpy(saves->error, save->error, sizeof saves->error);
    saves->ended_number = saves->begun_count;
    saves->duration_ms = core->now_ms - saves->begun_ms;
    if (save->error[0] != 0) {
        host_log_printf(3, "rdb_failed", "cannot save %s: %s", save->conf->dbfilename, save->error);
        return;
    }
    saves->success_count++;
    saves->saved_s = core->wall_ms / 1000;
    saves->saved_effect_count = save->effect_count;
    saves->lacks_earlier_writes = false;
    host_log_printf(1, "rdb_saved", "DB saved on disk: %s", save->conf->dbfilename);
}

static void end(struct host_redis_save *save)
{
    struct saves *saves = &save->saves;
    struct core *core = save->net->core;
    /* Clients learn the end of BGSAVE from a change of LASTSAVE. A superseded save must not cause one. */
    if (saves->running == SAVES_BACKGROUND && core->wall_ms / 1000 == saves->saved_s) return;
    if (saves->running != SAVES_NONE && saves->requested <= saves->running) report(save);
    saves->running = SAVES_NONE;
    save->stage = HOST_REDIS_SAVE_IDLE;
    save->attempt_ms = core->now_ms;
    core->more = true;
}

static bool is_due(const struct host_redis_save *save)
{
    const uint64_t elapsed_ms = save->net->core->now_ms - save->attempt_ms;
    const uint64_t count = change_count(save);
    if (count == 0 || (save->saves.error[0] != 0 && elapsed_ms < RETRY_MS)) return false;

    struct buf points = save_points(save);
    bool is_reached = false;
    for (const char *at = (const char *)points.data; *at != 0 && !is_reached;) {
        char *rest = NULL;
        const uint64_t seconds = strtoull(at, &rest, 10);
        const uint64_t changes = strtoull(rest, &rest, 10);
        if (rest == at) break;
        is_reached = save->saves.is_flushed || (elapsed_ms / 1000 >= seconds && count >= changes);
        at = rest;
    }
    buf_close(&points);
    return is_reached;
}

static void check_save_points(struct host_redis_save *save)
{
    const struct core *core = save->net->core;
    if (core->now_ms < save->check_ms || core->stage != CORE_RUNNING) return;
    save->check_ms = core->now_ms + CHECK_MS;
    if (!is_due(save)) return;
    if (is_encrypted(save)) {
        finish(save, retire);
    } else {
        (void)saves_request(&save->saves, SAVES_AUTOMATIC); /* Nobody waits for it. */
    }
}

/* Redis rewrites its append-only file on request, and when appendonly is turned on. */
static void check_rewrite(struct host_redis_save *save)
{
    const bool is_turned_on = save->conf->appendonly && !save->was_appendonly;
    save->was_appendonly = save->conf->appendonly;
    if (save->saves.is_rewrite_requested)
        host_log_printf(2, "redis_data",
                        "BGREWRITEAOF compacts the data, and writes no append-only file: for a "
                        "backup, run BGSAVE and copy %s",
                        save->conf->dbfilename);
    if (is_turned_on || save->saves.is_rewrite_requested) finish(save, supersede_aof);
    save->saves.is_rewrite_requested = false;
}

void host_redis_save_turn(struct host_redis_save *save)
{
    const struct saves *saves = &save->saves;
    save->saves.is_appendonly = save->conf->appendonly;
    /* CONFIG SET may have asked for persistence, and made the data permanent. */
    if (!redis_conf_is_temporary(save->conf)) save->is_temporary = false;
    if (save->stage == HOST_REDIS_SAVE_FINISHED) end(save);
    if (save->stage == HOST_REDIS_SAVE_IDLE && save->net->core->stage == CORE_RUNNING)
        check_rewrite(save);
    if (save->stage == HOST_REDIS_SAVE_IDLE && saves->requested == SAVES_NONE)
        check_save_points(save);
    if (save->stage == HOST_REDIS_SAVE_IDLE && saves->requested != SAVES_NONE &&
        save->net->core->stage == CORE_RUNNING && !save->helper.is_running && !awaits_client(save))
        begin(save);
    save->saves.key_count = save->helper.key_count;
    if (save->stage == HOST_REDIS_SAVE_WRITING && saves->requested > saves->running) {
        host_helper_cancel(&save->helper);
        save->stage = HOST_REDIS_SAVE_CANCELLED;
    }
    if ((save->stage != HOST_REDIS_SAVE_WRITING && save->stage != HOST_REDIS_SAVE_CANCELLED) ||
        save->helper.pid != 0)
        return;
    const bool is_written = save->stage == HOST_REDIS_SAVE_WRITING && save->helper.has_succeeded;
    if (!is_written) memcpy(save->error, save->helper.message, sizeof save->error);
    finish(save, is_written ? publish : discard);
}

/* ---- stopping ------------------------------------------------------------------------------------------- */

bool host_redis_save_has_stop_failed(const struct host_redis_save *save)
{
    return save->has_last_save && save->saves.error[0] != 0;
}

static bool needs_last_save(const struct host_redis_save *save, enum net_shutdown how)
{
    const enum host_redis_dump dump = host_redis_files_find(save->conf);
    if (dump == HOST_REDIS_DUMP_KNOWN) return change_count(save) > 0;
    if (how == NET_SHUTDOWN_SAVE || has_save_points(save)) return true;
    /* Redis would leave a file that is about to be restored, but would have all data in its append-only file. */
    return save->conf->appendonly && dump == HOST_REDIS_DUMP_MISSING;
}

/* The last save would replace it at once. A client's SAVE still gets its reply. */
static void cancel_outdated(struct host_redis_save *save, enum net_shutdown how)
{
    if (save->stage != HOST_REDIS_SAVE_WRITING || save->saves.running == SAVES_FOREGROUND ||
        save->net->core->shard->effect_count == save->effect_count || !needs_last_save(save, how))
        return;
    host_helper_cancel(&save->helper);
    save->stage = HOST_REDIS_SAVE_CANCELLED;
    save->saves.running = SAVES_NONE; /* It has not failed. */
}

bool host_redis_save_before_stop(struct host_redis_save *save, enum net_shutdown how)
{
    struct core *core = save->net->core;
    /* A thread must not publish a file after the node has released its locks. */
    if (save->stage == HOST_REDIS_SAVE_FINISHING) return false;
    if (how == NET_SHUTDOWN_NOSAVE || core->stage != CORE_RUNNING) return true;
    const bool may_save = how == NET_SHUTDOWN_SAVE || !(save->is_temporary || is_encrypted(save));
    if (!save->saves.is_stopping) {
        save->drain_ms = core->now_ms + DRAIN_MS;
        if (may_save) cancel_outdated(save, how);
    }
    save->saves.is_stopping = true;
    cmd_pause_writes(core);
    if (save->stage != HOST_REDIS_SAVE_IDLE || save->saves.requested != SAVES_NONE) return false;
    if (may_save && !save->has_last_save && !cmd_pause_drain(core, core->now_ms >= save->drain_ms))
        return false;
    if (may_save && !save->has_last_save && needs_last_save(save, how)) {
        save->has_last_save = true;
        host_log_printf(1, "rdb_saved", "saving %s before the stop; writes are paused",
                        save->conf->dbfilename);
        (void)saves_request(&save->saves, SAVES_AUTOMATIC); /* The stage shows its end. */
        host_redis_save_turn(save);
        return false;
    }
    /* Expiry and other background work go on, but no write has been acknowledged since the drain. */
    save->is_complete = save->has_last_save ? save->saves.error[0] == 0
                                            : may_save && change_count(save) == 0;
    if (!save->is_temporary && !save->is_complete && change_count(save) > 0) retire(save);
    cmd_pause_close_clients(core);
    return true;
}

bool host_redis_save_close(struct host_redis_save *save)
{
    host_helper_close(&save->helper);
    if (save->stage == HOST_REDIS_SAVE_WRITING || save->stage == HOST_REDIS_SAVE_CANCELLED)
        discard(save);
    return save->is_complete || change_count(save) == 0;
}
