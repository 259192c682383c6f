#include "node/replication/state_files.h"

#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/replication/peering.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/store_disk.h"

#define RETRY_MS 100u

static const char *const names[STATE_FILE_COUNT] = {
    [STATE_FILE_IDENTITY] = IDENTITY_FILE,
    [STATE_FILE_PEERS] = IDENTITY_PEERS_FILE,
    [STATE_FILE_MEMBERS] = ROSTER_FILE,
};

enum err state_files_status(const struct state_files *files, enum state_file_kind kind)
{
    if (state_files_is_saved(files, kind)) return OK;
    return files->list[kind].retry_ms != 0 ? ERR_NOSPACE : ERR_AGAIN;
}

static void submit(struct core *core, enum state_file_kind kind)
{
    struct state_file *file = &core->peering->files.list[kind];
    struct buf bytes = {0};
    if (kind == STATE_FILE_IDENTITY) {
        identity_encode(core->identity, &bytes);
    } else if (kind == STATE_FILE_PEERS) {
        identity_encode_peers(core->peers, &bytes);
    } else {
        roster_encode(core->identity->cluster_id, core->roster, &bytes);
    }

    /* Only handshakes wait for `peers`. Reserved space is released in the background lane. */
    file->saver.is_urgent = kind != STATE_FILE_PEERS && !file->uses_reserve;
    file->saver.wakeup_ms = &core->tick_ms;
    file->saver_version = file->version;
    file_saver_save(&file->saver, core->disk, names[kind], buf_slice(&bytes));
    buf_close(&bytes);
}

static void collect(struct core *core, enum state_file_kind kind)
{
    struct state_file *file = &core->peering->files.list[kind];
    struct store *store = core->shard->store;
    const enum err err = file_saver_take_error(&file->saver);
    if (err == ERR_IO || err == ERR_READ_ONLY)
        fatal(EXIT_DISK, "file %s: %s", names[kind], err_name(err));
    if (err == OK) file->saved_version = file->saver_version;
    file->saver_version = 0;
    file->uses_reserve = err == ERR_NOSPACE && !file->uses_reserve && store != NULL &&
                         store_spend_reserve(store);
    file->retry_ms = err == OK || file->uses_reserve ? 0 : core->now_ms + RETRY_MS;
}

void state_files_poll(struct core *core)
{
    struct state_files *files = &core->peering->files;
    for (enum state_file_kind kind = 0; kind < STATE_FILE_COUNT; kind++) {
        const struct state_file *file = &files->list[kind];
        if (file->saver.is_busy) continue;
        if (file->saver_version != 0) collect(core, kind);
        if (state_files_is_saved(files, kind) || core->now_ms < file->retry_ms) continue;
        if (kind != STATE_FILE_MEMBERS || state_files_is_saved(files, STATE_FILE_IDENTITY))
            submit(core, kind);
    }

    files->holds_output = files->list[STATE_FILE_IDENTITY].saved_version <
                              files->promised_version ||
                          (state_files_status(files, STATE_FILE_MEMBERS) == ERR_AGAIN &&
                           state_files_status(files, STATE_FILE_IDENTITY) != ERR_NOSPACE);
}

void state_files_wait(struct core *core)
{
    struct state_files *files = &core->peering->files;
    for (uint32_t i = 0; i < STATE_FILE_COUNT; i++) files->list[i].retry_ms = 0;
    for (bool has_waited = true; has_waited;) {
        state_files_poll(core);
        has_waited = false;
        for (uint32_t i = 0; i < STATE_FILE_COUNT; i++) {
            has_waited |= files->list[i].saver.is_busy;
            file_saver_wait(&files->list[i].saver);
        }
    }
}
