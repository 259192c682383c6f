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

#include "node/config/config.h"
#include "node/server/host/host_audit_log.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_key_scan.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_thread.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/json.h"
#include "storage/base/mem.h"
#include "storage/encrypted_disk.h"

#define POLL_MS 1000u
#define POLLS_PER_SCRUB 60u
#define POLLS_PER_WARNING 600u
#define HUNG_POLLS 10u               /* until a read that does not return is reported */
#define STALLED_SCANS 60u            /* without progress, after which scans become rare */
#define SCAN_PAUSE_FACTOR 20u        /* as a multiple of a scan's duration */
#define STOP_NS UINT64_C(2000000000) /* that a shutdown waits for the key file */
#define FREE_SEGMENTS 2u             /* that a rotation needs */
#define GRACE_FACTOR 8u              /* as a multiple of the time that the keyring took to write */
#define GRACE_NS_MIN UINT64_C(100000000)
#define GRACE_NS_MAX UINT64_C(10000000000)
#define OPEN_FLAGS (O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)

/* Whoever polls holds the mutex, except while it reads the key file. A shutdown abandons a thread that hangs there. */
struct key_poller {
    char path[PATH_MAX];
    char data[PATH_MAX]; /* Without symbolic links. */
    uv_sem_t wakeup;
    _Atomic bool is_requested; /* By SIGHUP. */
    _Atomic bool is_stopping;
    _Atomic uint32_t
        read_polls; /* 0: no read is in progress; else 1 plus the polls that it has delayed. */

    uv_mutex_t mutex; /* Guards the rest. */
    uv_cond_t ended;
    bool has_thread, has_ended;
    bool is_abandoned; /* The pointers below are invalid. */
    const struct config *config;
    struct disk *disk;
    struct keyring *keyring;
    int folder; /* The descriptor of the data directory. */
    uint64_t poll_count;
    uint64_t failure_count; /* Consecutive ones. */
    uint64_t failure_hash;  /* Identifies the failure that was last reported; 0: none. */
    uint64_t scan_poll;     /* The poll_count at which the next scan is due. */
    uint32_t stalled_count; /* Consecutive scans without progress. */
    bool has_dropped;       /* KEYRING_FILE still has keys that are dropped. */
};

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

/* A group may read the file, because Kubernetes and systemd grant access that way. */
static enum keyring_exposure find_exposure(const char *path, const char *data)
{
    char resolved[PATH_MAX];
    struct stat status;
    const size_t size = strlen(data);
    if (realpath(path, resolved) == NULL || stat(resolved, &status) != 0)
        return KEYRING_NOT_EXPOSED;
    if (strncmp(resolved, data, size) == 0 && resolved[size] == '/') return KEYRING_BESIDE_DATA;
    return (status.st_mode & (S_IWGRP | S_IROTH | S_IWOTH)) != 0 ? KEYRING_LOOSE_MODE
                                                                 : KEYRING_NOT_EXPOSED;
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
static void audit(const struct key_poller *poller, const struct attempt *attempt)
{
    static const char *const outcomes[] = {[KEYRING_NO_PROBLEM] = "ok",
                                           [KEYRING_BAD_FILE] = "BADFILE",
                                           [KEYRING_KEY_MISSING] = "MISSINGKEY",
                                           [KEYRING_KEY_WEAK] = "WEAKKEY",
                                           [KEYRING_WRITE_FAILED] = "IOERR"};
    if (poller->config->audit[0] == 0) return;

    char id[MASTER_KEY_ID_SIZE];
    struct buf out = {0};
    struct json json = {.out = &out, .style = JSON_STYLE_ASCII};
    json_map(&json, NULL);
    json_text(&json, "event", "key_rotation");
    json_text(&json, "node", poller->config->name);
    json_text(&json, "key_id_before", master_key_id_text(attempt->current_id, id));
    if (attempt->wanted_id != attempt->current_id)
        json_text(&json, "key_id", master_key_id_text(attempt->wanted_id, id));
    json_text(&json, "outcome", outcomes[attempt->problem]);

    buf_u8(&out, 0);
    /* The writer adds the braces. The call waits for the write. */
    (void)host_audit_log_write((const char *)out.data + 1, NULL);
    buf_close(&out);
}

/* Judges @masters, which a read of the key file has given with the result @err. */
static void judge(const struct key_poller *poller, enum err err, const struct master_keys *masters,
                  struct attempt *attempt)
{
    attempt->problem = err == OK ? keyring_check_rotation(poller->keyring, masters)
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

static bool should_write(const struct key_poller *poller, const struct attempt *attempt,
                         bool scrubs)
{
    if (attempt->problem == KEYRING_BAD_FILE || attempt->problem == KEYRING_KEY_MISSING)
        return false;
    return should_rotate(attempt) || poller->has_dropped ||
           (scrubs && !keyring_is_intact(poller->keyring, poller->disk));
}

/* Each log then needs a new segment. On a full disk, it would lose the space that is kept for deletes and elections. */
static enum err rotate(struct key_poller *poller, const struct master_keys *masters)
{
    struct disk *disk = poller->disk;
    uint64_t available = 0;
    if (disk->space(disk->context, &available) == OK &&
        available < FREE_SEGMENTS * poller->config->segment_size)
        return ERR_NOSPACE;

    const uint64_t begin_ns = uv_hrtime();
    const enum err err = keyring_begin_rotation(poller->keyring, disk, masters);
    if (err != OK) return err;

    /* The logs create their segments meanwhile. One that takes longer delays its writes, which is safe. */
    const uint64_t grace_ns = GRACE_NS_MIN + GRACE_FACTOR * (uv_hrtime() - begin_ns);
    const uint64_t end_ns = uv_hrtime() + (grace_ns < GRACE_NS_MAX ? grace_ns : GRACE_NS_MAX);
    while (poller->has_thread && !poller->is_stopping && uv_hrtime() < end_ns) uv_sleep(10);
    keyring_end_rotation(poller->keyring, masters);
    return OK;
}

static void write_keyring(struct key_poller *poller, const struct master_keys *masters,
                          struct attempt *attempt)
{
    const bool rotates = should_rotate(attempt);
    const enum err err = rotates ? rotate(poller, masters)
                                 : keyring_save(poller->keyring, poller->disk, masters);
    if (err != OK) {
        attempt->problem = KEYRING_WRITE_FAILED;
        (void)snprintf(attempt->message, sizeof attempt->message,
                       "file " KEYRING_FILE ": cannot be written: %s%s", err_name(err),
                       rotates && err == ERR_NOSPACE ? " (a rotation needs twice segment-size)"
                                                     : "");
    } else if (rotates) {
        poller->scan_poll = poller->stalled_count = 0;
        audit(poller, attempt);
        host_log_printf(1, "key_rotated",
                        "the master key is now %016" PRIx64
                        ", and this node no longer needs %016" PRIx64,
                        attempt->wanted_id, attempt->current_id);
    } else if (poller->has_dropped) {
        if (keyring_count(poller->keyring) == 1)
            host_log_line(1, "reencrypted",
                          "no file of this node depends on a retired key any more");
    } else {
        host_log_line(2, "keyring_repaired",
                      "file " KEYRING_FILE " was corrupt or missing, and was written again");
    }
    if (err == OK) poller->has_dropped = false;
}

static void report_exposure(struct key_poller *poller, enum keyring_exposure exposure)
{
    if (exposure != KEYRING_NOT_EXPOSED && exposure != poller->keyring->exposure)
        host_log_printf(2, "key_file_exposed",
                        "encryption-key-file %s: keep it on another device, with mode 600",
                        keyring_exposure_text(exposure));
    poller->keyring->exposure = exposure;
}

/* Reads and judges the key file. Returns false if the poller has been abandoned meanwhile. */
static bool load(struct key_poller *poller, bool syncs, struct master_keys *masters,
                 struct attempt *attempt)
{
    poller->read_polls = 1;
    uv_mutex_unlock(&poller->mutex);
    const enum err err = (syncs ? host_keys_read : read_keys)(poller->path, masters,
                                                              attempt->message);
    const enum keyring_exposure exposure = find_exposure(poller->path, poller->data);
    uv_mutex_lock(&poller->mutex);
    poller->read_polls = 0;
    if (poller->is_abandoned) return false;

    if (err == OK) report_exposure(poller, exposure);
    judge(poller, err, masters, attempt);
    return true;
}

static void update(struct key_poller *poller, bool scrubs, struct attempt *attempt)
{
    struct master_keys masters = {0};
    /* Only a write needs the key file to be durable. The file may change between the two reads. */
    const bool is_due = load(poller, false, &masters, attempt) &&
                        should_write(poller, attempt, scrubs);
    if (is_due && load(poller, true, &masters, attempt) && should_write(poller, attempt, scrubs))
        write_keyring(poller, &masters, attempt);
    master_key_wipe(&masters);
}

static void report_failure(struct key_poller *poller, const struct attempt *attempt,
                           bool is_requested)
{
    /* The first failure is not reported: a file that is being overwritten is incomplete for a moment. */
    if (poller->failure_count++ == 0 && !is_requested) return;

    const uint64_t hash = hash64(attempt->message, strlen(attempt->message)) ^ attempt->wanted_id;
    const bool is_new = hash != poller->failure_hash;
    poller->failure_hash = hash;
    if (is_new) audit(poller, attempt);
    if (is_new || is_requested || poller->failure_count % POLLS_PER_WARNING == 0)
        host_log_printf(
            2, "key_update_failed",
            "%s; the node continues and retries, and a restart needs the key %016" PRIx64,
            attempt->message, attempt->current_id);
    poller->keyring->problem = attempt->problem;
}

static void poll_file(struct key_poller *poller, bool is_requested)
{
    /* A write that failed may have replaced the keyring all the same. */
    const bool scrubs = poller->poll_count++ % POLLS_PER_SCRUB == 0 || is_requested ||
                        poller->failure_count > 0;
    struct attempt attempt = {.current_id = poller->keyring->master_id};
    update(poller, scrubs, &attempt);
    if (poller->is_abandoned) return;

    if (attempt.problem != KEYRING_NO_PROBLEM) {
        CHECK(poller->keyring->master_id == attempt.current_id);
        report_failure(poller, &attempt, is_requested);
        return;
    }
    poller->failure_count = poller->failure_hash = 0;
    poller->keyring->problem = KEYRING_NO_PROBLEM;
}

/* A weak key still creates and opens a directory, because test fixtures and existing data have such keys. */
static void warn_of_weak_key(const struct key_poller *poller)
{
    char ignored[ERR_MESSAGE_SIZE];
    struct master_keys masters = {0};
    if (read_keys(poller->config->encryption_key_file, &masters, ignored) != OK) return;

    const struct master_key *current = master_key_find(&masters, poller->keyring->master_id);
    if (current != NULL && master_key_is_weak(current))
        host_log_line(2, "key_weak",
                      "the master key is not random, and can be guessed: rotate it as "
                      "docs/operating/encryption.md describes");
    master_key_wipe(&masters);
}

/* The next poll writes the keyring without the keys that no file uses. */
static void scan_if_due(struct key_poller *poller, bool is_requested)
{
    char blocker[HOST_KEY_SCAN_PATH_SIZE];
    struct keyring *keyring = poller->keyring;
    if (keyring_count(keyring) == 1 || (poller->poll_count < poller->scan_poll && !is_requested))
        return;

    const uint64_t size_before = keyring->retired_size;
    const uint64_t begin_ns = uv_hrtime();
    poller->has_dropped |= host_key_scan(keyring, poller->data, poller->folder, blocker);
    poller->scan_poll = poller->poll_count +
                        SCAN_PAUSE_FACTOR * (uv_hrtime() - begin_ns) / 1000000 / POLL_MS;

    poller->stalled_count = keyring->retired_size == size_before ? poller->stalled_count + 1 : 0;
    if (poller->stalled_count < STALLED_SCANS) return;
    poller->scan_poll += POLLS_PER_SCRUB;
    if (poller->stalled_count % STALLED_SCANS == 0 && blocker[0] != 0)
        host_log_printf(2, "reencryption_stalled",
                        "%s still has a retired key, or is unreadable: see \"Re-encryption\" in "
                        "docs/operating/encryption.md",
                        blocker);
}

/* ---- without an event loop ------------------------------------------------------------------- */

void host_keys_init(struct host_keys *keys, const struct config *config, struct host_disk *disk)
{
    *keys = (struct host_keys){0};
    if (disk->disk.keyring == NULL) return;

    struct key_poller *poller = keys->poller = mem_zero(sizeof *poller);
    poller->config = config;
    poller->disk = encrypted_disk_inner(&disk->disk);
    poller->keyring = &disk->keyring;
    poller->folder = disk->folder;
    (void)snprintf(poller->path, sizeof poller->path, "%s", config->encryption_key_file);
    if (realpath(disk->path, poller->data) == NULL)
        (void)snprintf(poller->data, sizeof poller->data, "%s", disk->path);
    CHECK(uv_sem_init(&poller->wakeup, 0) == 0);
    CHECK(uv_mutex_init(&poller->mutex) == 0);
    CHECK(uv_cond_init(&poller->ended) == 0);
}

void host_keys_poll(struct host_keys *keys)
{
    struct key_poller *poller = keys->poller;
    if (poller == NULL) return;
    uv_mutex_lock(&poller->mutex);
    poll_file(poller, atomic_exchange(&poller->is_requested, false));
    uv_mutex_unlock(&poller->mutex);
}

static void poller_destroy(struct key_poller *poller)
{
    uv_sem_destroy(&poller->wakeup);
    uv_mutex_destroy(&poller->mutex);
    uv_cond_destroy(&poller->ended);
    mem_free(poller);
}

void host_keys_close(struct host_keys *keys)
{
    if (keys->poller != NULL) poller_destroy(keys->poller);
    keys->poller = NULL;
}

/* ---- the thread ------------------------------------------------------------------------------ */

static void run_thread(void *argument)
{
    struct key_poller *poller = argument;
    bool is_abandoned = false;
    for (bool is_last = false; !is_last;) {
        host_watchdog_set(HOST_IDLE);
        uv_sem_wait(&poller->wakeup);
        host_watchdog_set(HOST_OPTIONAL);
        while (uv_sem_trywait(&poller->wakeup) == 0) continue;
        is_last = poller->is_stopping;
        const bool is_requested = atomic_exchange(&poller->is_requested, false) || is_last;

        uv_mutex_lock(&poller->mutex);
        if (!poller->is_stopping) scan_if_due(poller, is_requested);
        if (!poller->is_abandoned) poll_file(poller, is_requested);
        is_abandoned = poller->is_abandoned;
        poller->has_ended = is_last;
        if (is_last) uv_cond_signal(&poller->ended);
        uv_mutex_unlock(&poller->mutex);
    }
    if (is_abandoned) poller_destroy(poller);
}

static void on_timer(uv_timer_t *timer)
{
    struct key_poller *poller = timer->data;
    uint32_t polls = poller->read_polls;
    if (polls > 0 && atomic_compare_exchange_strong(&poller->read_polls, &polls, polls + 1) &&
        polls % POLLS_PER_WARNING == HUNG_POLLS) {
        host_log_printf(2, "key_update_failed",
                        "encryption-key-file: a read has not returned for %u s: check its device; "
                        "the node continues, but cannot rotate its key or restart",
                        polls);
        poller->keyring->problem = KEYRING_BAD_FILE;
    }
    uv_sem_post(&poller->wakeup);
}

static void on_reload(uv_signal_t *handle, int number)
{
    struct key_poller *poller = handle->data;
    (void)number;
    poller->is_requested = true;
    uv_sem_post(&poller->wakeup);
}

void host_keys_start(struct host_keys *keys, uv_loop_t *loop, const struct config *config,
                     struct host_disk *disk)
{
    host_keys_init(keys, config, disk);
    struct key_poller *poller = keys->poller;
    CHECK(poller != NULL);
    CHECK(uv_timer_init(loop, &keys->timer) == 0);
    CHECK(uv_signal_init(loop, &keys->reload) == 0);
    keys->timer.data = keys->reload.data = poller;
    CHECK(uv_timer_start(&keys->timer, on_timer, POLL_MS, POLL_MS) == 0);
    CHECK(uv_signal_start(&keys->reload, on_reload, SIGHUP) == 0);
    host_log_printf(1, "encrypted",
                    "the data directory is encrypted with the master key %016" PRIx64,
                    (uint64_t)poller->keyring->master_id);

    /* A node that was down during a rotation catches up before it accepts a write. */
    poller->is_requested = true;
    host_keys_poll(keys);
    warn_of_weak_key(poller);

    poller->has_thread = true;
    const int code = host_thread_create(&keys->thread, "key file", HOST_THREAD_DISK_STACK_SIZE,
                                        run_thread, poller);
    if (code != 0)
        fatal(EXIT_BAD_CONFIG, "cannot start the thread that reads encryption-key-file: %s",
              uv_strerror(code));
}

void host_keys_stop(struct host_keys *keys)
{
    struct key_poller *poller = keys->poller;
    if (poller == NULL) return;
    uv_close((uv_handle_t *)&keys->timer, NULL);
    uv_close((uv_handle_t *)&keys->reload, NULL);

    /* The thread polls once more: the file may have been replaced just before a restart. */
    poller->is_stopping = true;
    uv_sem_post(&poller->wakeup);
    uv_mutex_lock(&poller->mutex);
    while (!poller->has_ended && uv_cond_timedwait(&poller->ended, &poller->mutex, STOP_NS) == 0)
        continue;
    const bool has_ended = poller->has_ended;
    poller->is_abandoned = !has_ended;
    uv_mutex_unlock(&poller->mutex);

    CHECK((has_ended ? uv_thread_join(&keys->thread) : pthread_detach(keys->thread)) == 0);
    if (has_ended) poller_destroy(poller);
    keys->poller = NULL;
}
