#include "node/server/host/host_keys.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "storage/base/check.h"

#define POLL_MS 1000u
#define POLLS_PER_SCRUB 60u
#define POLLS_PER_WARNING 600u
#define OPEN_FLAGS (O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)

/* ---- the key file ---------------------------------------------------------------------------- */

/* Returns NULL, or why @file cannot be read. *@size is the capacity of @bytes, and then the bytes read. */
static const char *read_bytes(int file, uint8_t *bytes, uint64_t *size)
{
    const uint64_t capacity = *size;
    struct stat status;
    if (file < 0 || fstat(file, &status) != 0) return strerror(errno);
    if (!S_ISREG(status.st_mode)) return "it is not a regular file";
    for (*size = 0; *size < capacity;) {
        const ssize_t count = TEMP_FAILURE_RETRY(read(file, bytes + *size, capacity - *size));
        if (count < 0) return strerror(errno);
        if (count == 0) break;
        *size += (uint64_t)count;
    }
    return NULL;
}

static enum err read_keys(const char *path, struct master_keys *masters, char *message)
{
    uint8_t bytes[MASTER_KEY_FILE_SIZE_MAX + 1];
    uint64_t size = sizeof bytes;
    const int file = open(path, OPEN_FLAGS);
    const char *wrong = read_bytes(file, bytes, &size);
    if (file >= 0) (void)close(file);
    const enum err err = wrong != NULL
                             ? master_key_unreadable(path, wrong, message)
                             : master_key_parse(slice_of(bytes, size), path, masters, message);
    explicit_bzero(bytes, sizeof bytes);
    return err;
}

static void sync_path(const char *path)
{
    const int file = open(path, OPEN_FLAGS);
    if (file < 0) return;
    (void)fsync(file); /* File systems for secrets may not support it. */
    (void)close(file);
}

enum err host_keys_read(const char *path, struct master_keys *masters, char *message)
{
    char resolved[PATH_MAX];
    master_key_wipe(masters);
    if (path[0] == 0) return OK;
    const enum err err = read_keys(path, masters, message);
    if (err != OK || realpath(path, resolved) == NULL) return err;
    sync_path(resolved);
    sync_path(dirname(resolved));
    return OK;
}

/* ---- rotation -------------------------------------------------------------------------------- */

static enum err rotate(struct host_keys *keys, const struct master_key *master, char *message)
{
    const uint64_t before = keys->keyring->master_id;
    const enum err err = keyring_rotate(keys->keyring, keys->disk, master);
    if (err != OK)
        return err_say(err, message, "file " KEYRING_FILE ": cannot be written: %s", err_name(err));
    if (master->id == before) {
        host_log_line(2, "keyring_repaired",
                      "file " KEYRING_FILE " was corrupt or missing, and was written again");
    } else {
        host_log_printf(1, "key_rotated",
                        "the master key is now %016" PRIx64
                        ", and this node no longer needs %016" PRIx64,
                        master->id, before);
    }
    return OK;
}

static enum err update(struct host_keys *keys, bool scrubs, char *message)
{
    struct master_keys masters = {0};
    enum err err = read_keys(keys->path, &masters, message);
    if (err == OK && (masters.list[0].id != keys->keyring->master_id ||
                      (scrubs && !keyring_is_intact(keys->keyring, keys->disk)))) {
        err = host_keys_read(keys->path, &masters, message);
        if (err == OK) err = rotate(keys, &masters.list[0], message);
    }
    master_key_wipe(&masters);
    return err;
}

static void poll_file(struct host_keys *keys, bool is_requested)
{
    char message[ERR_MESSAGE_SIZE];
    /* A write that failed may have replaced the keyring all the same. */
    const bool scrubs = keys->poll_count++ % POLLS_PER_SCRUB == 0 || is_requested ||
                        keys->failure_count > 0;
    if (update(keys, scrubs, message) == OK) {
        keys->failure_count = 0;
        keys->keyring->is_update_failing = false;
        return;
    }
    /* The first failure is not reported: a file that is being overwritten is empty for a moment. */
    if (keys->failure_count++ % POLLS_PER_WARNING != 1 && !is_requested) return;
    keys->keyring->is_update_failing = true;
    host_log_printf(2, "key_update_failed",
                    "%s; the node continues and retries, and a restart needs the key %016" PRIx64,
                    message, (uint64_t)keys->keyring->master_id);
}

void host_keys_init(struct host_keys *keys, const char *path, struct disk *disk,
                    struct keyring *keyring)
{
    *keys = (struct host_keys){.path = path, .disk = disk, .keyring = keyring};
}

void host_keys_poll(struct host_keys *keys)
{
    if (keys->path[0] != 0) poll_file(keys, false);
}

static void on_timer(uv_timer_t *timer)
{
    host_keys_poll(timer->data);
}

static void on_reload(uv_signal_t *handle, int number)
{
    (void)number;
    poll_file(handle->data, true);
}

void host_keys_start(struct host_keys *keys, uv_loop_t *loop, const char *path, struct disk *disk,
                     struct keyring *keyring)
{
    host_keys_init(keys, path, disk, keyring);
    CHECK(uv_timer_init(loop, &keys->timer) == 0);
    CHECK(uv_signal_init(loop, &keys->reload) == 0);
    keys->timer.data = keys->reload.data = keys;
    CHECK(uv_timer_start(&keys->timer, on_timer, POLL_MS, POLL_MS) == 0);
    CHECK(uv_signal_start(&keys->reload, on_reload, SIGHUP) == 0);
    host_log_printf(1, "encrypted",
                    "the data directory is encrypted with the master key %016" PRIx64,
                    (uint64_t)keyring->master_id);
    poll_file(keys, true);
}

void host_keys_stop(struct host_keys *keys)
{
    if (keys->path == NULL) return;
    poll_file(keys, true); /* The file may have been replaced just before a restart. */
    uv_close((uv_handle_t *)&keys->timer, NULL);
    uv_close((uv_handle_t *)&keys->reload, NULL);
    keys->path = NULL;
}
