#include "node/server/host/host_keys.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/config/config.h"
#include "node/server/host/host_audit_log.h"
#include "node/server/host/host_log.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/json.h"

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

/* The result of one poll. */
struct attempt {
    enum keyring_problem problem;
    uint64_t current_id; /* The master key before the poll. */
    uint64_t wanted_id;  /* The file's first key; current_id if that is unknown. */
    char message[ERR_MESSAGE_SIZE];
};

/* The core writes all other audit records, but a node that waits to join has no core. */
static void audit(const struct host_keys *keys, const struct attempt *attempt)
{
    static const char *const outcomes[] = {[KEYRING_NO_PROBLEM] = "ok",
                                           [KEYRING_BAD_FILE] = "BADFILE",
                                           [KEYRING_KEY_MISSING] = "MISSINGKEY",
                                           [KEYRING_KEY_WEAK] = "WEAKKEY",
                                           [KEYRING_WRITE_FAILED] = "IOERR"};
    if (keys->config->audit[0] == 0) return;

    char id[MASTER_KEY_ID_SIZE];
    struct buf out = {0};
    struct json json = {.out = &out, .style = JSON_STYLE_ASCII};
    json_map(&json, NULL);
    json_text(&json, "event", "key_rotation");
    json_text(&json, "node", keys->config->name);
    json_text(&json, "key_id_before", master_key_id_text(attempt->current_id, id));
    if (attempt->wanted_id != attempt->current_id)
        json_text(&json, "key_id", master_key_id_text(attempt->wanted_id, id));
    json_text(&json, "outcome", outcomes[attempt->problem]);

    buf_u8(&out, 0);
    host_audit_log_write((const char *)out.data + 1); /* The writer adds the braces. */
    buf_close(&out);
}

/* Judges @masters, which a read of the key file has given with the result @err. */
static void judge(const struct host_keys *keys, enum err err, const struct master_keys *masters,
                  struct attempt *attempt)
{
    attempt->problem = err == OK ? keyring_check_rotation(keys->keyring, masters)
                                 : KEYRING_BAD_FILE;
    attempt->wanted_id = err == OK ? masters->list[0].id : attempt->current_id;

    if (attempt->problem == KEYRING_KEY_MISSING)
        (void)snprintf(attempt->message, sizeof attempt->message,
                       "encryption-key-file no longer lists the current key, so the key %016" PRIx64
                       " is not used: add the current key as the first line to keep it, or as "
                       "the second line to rotate",
                       attempt->wanted_id);
    if (attempt->problem == KEYRING_KEY_WEAK)
        (void)snprintf(attempt->message, sizeof attempt->message,
                       "encryption-key-file: the first key, %016" PRIx64 ", is not random, so it "
                       "is not used: replace that line with the output of `openssl rand -hex 32`",
                       attempt->wanted_id);
}

static bool should_rotate(const struct attempt *attempt)
{
    return attempt->problem == KEYRING_NO_PROBLEM && attempt->wanted_id != attempt->current_id;
}

static bool should_write(const struct host_keys *keys, const struct attempt *attempt, bool scrubs)
{
    if (attempt->problem == KEYRING_BAD_FILE || attempt->problem == KEYRING_KEY_MISSING)
        return false;
    return should_rotate(attempt) || (scrubs && !keyring_is_intact(keys->keyring, keys->disk));
}

static void write_keyring(struct host_keys *keys, const struct master_keys *masters,
                          struct attempt *attempt)
{
    const bool rotates = should_rotate(attempt);
    const enum err err = rotates ? keyring_rotate(keys->keyring, keys->disk, masters)
                                 : keyring_rewrite(keys->keyring, keys->disk, masters);
    if (err != OK) {
        attempt->problem = KEYRING_WRITE_FAILED;
        (void)snprintf(attempt->message, sizeof attempt->message,
                       "file " KEYRING_FILE ": cannot be written: %s", err_name(err));
    } else if (rotates) {
        audit(keys, attempt);
        host_log_printf(1, "key_rotated",
                        "the master key is now %016" PRIx64
                        ", and this node no longer needs %016" PRIx64,
                        attempt->wanted_id, attempt->current_id);
    } else {
        host_log_line(2, "keyring_repaired",
                      "file " KEYRING_FILE " was corrupt or missing, and was written again");
    }
}

static void update(struct host_keys *keys, bool scrubs, struct attempt *attempt)
{
    const char *path = keys->config->encryption_key_file;
    struct master_keys masters = {0};
    judge(keys, read_keys(path, &masters, attempt->message), &masters, attempt);

    /* Only a write needs the key file to be durable. The file may change between the two reads. */
    if (should_write(keys, attempt, scrubs)) {
        judge(keys, host_keys_read(path, &masters, attempt->message), &masters, attempt);
        if (should_write(keys, attempt, scrubs)) write_keyring(keys, &masters, attempt);
    }
    master_key_wipe(&masters);
}

static void report_failure(struct host_keys *keys, const struct attempt *attempt, bool is_requested)
{
    /* The first failure is not reported: a file that is being overwritten is incomplete for a moment. */
    if (keys->failure_count++ == 0 && !is_requested) return;

    const uint64_t hash = hash64(attempt->message, strlen(attempt->message)) ^ attempt->wanted_id;
    const bool is_new = hash != keys->failure_hash;
    keys->failure_hash = hash;
    if (is_new) audit(keys, attempt);
    if (is_new || is_requested || keys->failure_count % POLLS_PER_WARNING == 0)
        host_log_printf(
            2, "key_update_failed",
            "%s; the node continues and retries, and a restart needs the key %016" PRIx64,
            attempt->message, attempt->current_id);
    keys->keyring->problem = attempt->problem;
}

static void poll_file(struct host_keys *keys, bool is_requested)
{
    /* A write that failed may have replaced the keyring all the same. */
    const bool scrubs = keys->poll_count++ % POLLS_PER_SCRUB == 0 || is_requested ||
                        keys->failure_count > 0;
    struct attempt attempt = {.current_id = keys->keyring->master_id};
    update(keys, scrubs, &attempt);

    if (attempt.problem != KEYRING_NO_PROBLEM) {
        CHECK(keys->keyring->master_id == attempt.current_id);
        report_failure(keys, &attempt, is_requested);
        return;
    }
    keys->failure_count = keys->failure_hash = 0;
    keys->keyring->problem = KEYRING_NO_PROBLEM;
}

/* A weak key still creates and opens a directory, because test fixtures and existing data have such keys. */
static void warn_of_weak_key(const struct host_keys *keys)
{
    char ignored[ERR_MESSAGE_SIZE];
    struct master_keys masters = {0};
    if (read_keys(keys->config->encryption_key_file, &masters, ignored) != OK) return;

    const struct master_key *current = master_key_find(&masters, keys->keyring->master_id);
    if (current != NULL && master_key_is_weak(current))
        host_log_line(2, "key_weak",
                      "the master key is not random, and can be guessed: rotate it as "
                      "docs/operating/encryption.md describes");
    master_key_wipe(&masters);
}

void host_keys_init(struct host_keys *keys, const struct config *config, struct disk *disk,
                    struct keyring *keyring)
{
    *keys = (struct host_keys){.config = config, .disk = disk, .keyring = keyring};
}

void host_keys_poll(struct host_keys *keys)
{
    if (keys->config->encryption_key_file[0] != 0) poll_file(keys, false);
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

void host_keys_start(struct host_keys *keys, uv_loop_t *loop, const struct config *config,
                     struct disk *disk, struct keyring *keyring)
{
    host_keys_init(keys, config, disk, keyring);
    CHECK(uv_timer_init(loop, &keys->timer) == 0);
    CHECK(uv_signal_init(loop, &keys->reload) == 0);
    keys->timer.data = keys->reload.data = keys;
    CHECK(uv_timer_start(&keys->timer, on_timer, POLL_MS, POLL_MS) == 0);
    CHECK(uv_signal_start(&keys->reload, on_reload, SIGHUP) == 0);
    host_log_printf(1, "encrypted",
                    "the data directory is encrypted with the master key %016" PRIx64,
                    (uint64_t)keyring->master_id);
    poll_file(keys, true);
    warn_of_weak_key(keys);
}

void host_keys_stop(struct host_keys *keys)
{
    if (keys->config == NULL) return;
    poll_file(keys, true); /* The file may have been replaced just before a restart. */
    uv_close((uv_handle_t *)&keys->timer, NULL);
    uv_close((uv_handle_t *)&keys->reload, NULL);
    keys->config = NULL;
}
