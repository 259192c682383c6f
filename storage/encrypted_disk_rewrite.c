/* encrypted_disk_rewrite.c - re-encrypts the files that have a retired data key, one at a time.
 *
 * A file is copied to a temporary name, and the copy is renamed over it, so a crash leaves one of two equal files. If
 * anything opens or changes the file meanwhile, the copy is discarded, and a later pass tries again.
 *
 * Each step runs on the thread of the bulk lane, and owns the state until its completion. Only
 * encrypted_disk_rewrite_yield() runs beside it. */
#include <stdio.h>

#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"
#include "storage/encrypted_disk_inner.h"

#define TEMPORARY "rewrite.tmp"
#define PATH_SIZE 128u
#define PAUSE_MS_MIN 250u /* Between passes. It doubles while they achieve nothing. */
#define PAUSE_MS_MAX 30000u
#define STEP_COST (4u * KIB) /* What a step counts for, beside the bytes that it copies. */
/* Compaction makes many small requests in the same lane. If each waited for a step, it would fall behind the writes.
 * So while it runs, a step is followed by a delay of this many times its duration. */
#define DELAY_FACTOR 3u
#define DELAY_MS_MAX 5000u

enum step { STEP_IDLE, STEP_LIST, STEP_NEXT, STEP_OPEN, STEP_COPY, STEP_RENAME, STEP_CLOSE };

enum outcome {
    OUTCOME_NONE,    /* There is no copy, or it is canceled or in use. */
    OUTCOME_PENDING, /* The copy may replace the file. */
    OUTCOME_RENAMED, /* It has, and open handles still point at the original. */
};

struct rewrite {
    struct wrapper *wrapper;
    struct encrypted_disk_rewrite options; /* As of the start of the pass. */
    enum step step;
    struct disk_op op;
    bool is_busy, is_compacting;
    uint64_t step_size; /* The bytes that the last step has read. */
    int64_t credit;     /* The bytes that may be read before the next tick. */
    uint64_t tick_ms;
    uint64_t resume_ms; /* The end of the delay after the last step. */

    /* The pass. */
    const struct data_key *key; /* The newest one at its start. */
    uint64_t pause_ms, active_ms;
    struct buf names; /* Each ends with a zero byte. */
    uint64_t name_offset;

    /* The current file. */
    const char *name;
    uint64_t name_hash;
    char temporary[PATH_SIZE + sizeof TEMPORARY];
    struct data_key *pin;
    struct encrypted_file original, copy;
    uint64_t size, offset;
    pthread_mutex_t mutex; /* Guards @outcome, and is held during the rename. */
    enum outcome outcome;
};

/* ---- steps, in the lane ---------------------------------------------------------------------- */

/* Operators may keep files of their own here, with names that the disk does not accept. */
static void list_folder(struct rewrite *rewrite, const char *folder)
{
    const struct disk *disk = &rewrite->wrapper->inner;
    const char *slash = folder[0] != 0 ? "/" : "";
    char path[PATH_SIZE];
    struct buf names = {0};
    if (disk->list(disk->context, folder, &names) != OK) names.size = 0;

    for (uint64_t at = 0; at < names.size;) {
        const char *name = (const char *)names.data + at;
        at += strlen(name) + 1;
        const uint64_t size = (uint64_t)snprintf(path, sizeof path, "%s%s%s", folder, slash, name);
        if (size < sizeof path && strstr(name, "..") == NULL && strstr(name, ".tmp") == NULL &&
            !encrypted_disk_is_exempt(name))
            buf_append(&rewrite->names, path, size + 1);
    }
    buf_close(&names);
}

static enum step list_files(struct rewrite *rewrite)
{
    char incoming[PATH_SIZE];
    (void)snprintf(incoming, sizeof incoming, "%s/incoming", rewrite->options.folder);
    rewrite->names.size = rewrite->name_offset = 0;
    list_folder(rewrite, "");
    list_folder(rewrite, rewrite->options.folder);
    list_folder(rewrite, incoming);
    return STEP_NEXT;
}

static enum step open_files(struct rewrite *rewrite)
{
    const struct disk *disk = &rewrite->wrapper->inner;
    const struct keyring *keyring = rewrite->wrapper->keyring;
    struct encrypted_file *original = &rewrite->original;
    uint64_t available = 0;
    if (disk->open(disk->context, rewrite->name, false, &original->handle) != OK ||
        encrypted_file_load(original, keyring) != OK || original->key == keyring->newest ||
        encrypted_file_size(original, &rewrite->size) != OK ||
        disk->space(disk->context, &available) != OK ||
        available < rewrite->size + rewrite->options.free_size_min)
        return STEP_CLOSE;

    const char *slash = strrchr(rewrite->name, '/');
    (void)snprintf(rewrite->temporary, sizeof rewrite->temporary, "%.*s" TEMPORARY,
                   slash != NULL ? (int)(slash + 1 - rewrite->name) : 0, rewrite->name);
    (void)disk->remove(disk->context, rewrite->temporary); /* A crash may have left it. */

    struct buf header = {0};
    encrypted_file_encode(&rewrite->copy, keyring, rewrite->size, slice_text(""), &header);
    const enum err err = disk->create(disk->context, rewrite->temporary,
                                      encrypted_file_stored_size(rewrite->size), buf_slice(&header),
                                      &rewrite->copy.handle);
    buf_close(&header);
    if (err != OK) return STEP_CLOSE;
    return rewrite->size > 0 ? STEP_COPY : STEP_RENAME;
}

/* Zeros at the end stay unwritten, as the unused part of a segment is. */
static enum err write_chunk(const struct encrypted_file *file, uint64_t offset, struct slice data)
{
    static const uint8_t zeros[CIPHER_BLOCK_SIZE];
    CHECK(data.size % sizeof zeros == 0);
    while (data.size > 0 && memcmp(data.data + data.size - sizeof zeros, zeros, sizeof zeros) == 0)
        data.size -= sizeof zeros;
    if (data.size == 0) return OK;

    struct buf stored = {0};
    enum err err = encrypted_file_prepare_write(file, &offset, data, &stored);
    if (err == OK)
        err = file->disk->write_sync(file->disk->context, file->handle, offset, buf_slice(&stored));
    buf_close(&stored);
    return err;
}

static enum step copy_chunk(struct rewrite *rewrite)
{
    const struct encrypted_file *original = &rewrite->original;
    const uint64_t left = align_up(rewrite->size, CIPHER_BLOCK_SIZE) - rewrite->offset;
    const uint64_t size = left < DISK_UNSYNCED_MAX ? left : DISK_UNSYNCED_MAX;
    uint8_t *data = mem_alloc(size);
    struct sector_cipher cipher;

    sector_cipher_init(&cipher, original->key->secret, CIPHER_DECRYPT);
    enum err err = encrypted_file_read(original, &cipher, original->disk->read, rewrite->offset,
                                       data, size);
    sector_cipher_close(&cipher);
    if (err == OK) err = write_chunk(&rewrite->copy, rewrite->offset, slice_of(data, size));
    mem_free(data);

    rewrite->offset += size;
    rewrite->step_size = size;
    if (err != OK) return STEP_CLOSE;
    return size < left ? STEP_COPY : STEP_RENAME;
}

static void close_file(struct encrypted_file *file)
{
    if (file->handle >= 0) file->disk->close(file->disk->context, file->handle);
    file->handle = -1;
}

/* Makes rewrite->copy describe the file that has the name now. Its key is NULL if that fails. */
static void reload_header(struct rewrite *rewrite)
{
    struct encrypted_file *file = &rewrite->copy;
    file->key = NULL;
    if (file->disk->open(file->disk->context, rewrite->name, false, &file->handle) != OK) return;
    (void)encrypted_file_load(file, rewrite->wrapper->keyring); /* It sets the key. */
    close_file(file);
}

static enum step rename_copy(struct rewrite *rewrite)
{
    const struct disk *disk = &rewrite->wrapper->inner;
    close_file(&rewrite->copy);
    (void)pthread_mutex_lock(&rewrite->mutex);
    if (rewrite->outcome == OUTCOME_PENDING) {
        const enum err err = disk->rename(disk->context, rewrite->temporary, rewrite->name);
        if (err == ERR_IO)
            fatal(EXIT_DISK, "%s: cannot be re-encrypted: %s", rewrite->name, err_name(err));
        /* After another error the name leads to either file, and reopening is right for both. */
        if (err != OK) reload_header(rewrite);
        rewrite->outcome = OUTCOME_RENAMED;
        if (err == OK) rewrite->pause_ms = PAUSE_MS_MIN;
    }
    (void)pthread_mutex_unlock(&rewrite->mutex);
    return STEP_CLOSE;
}

/* This is usually the original's last handle, so the event loop does not wait for its blocks to be freed. */
static enum step close_files(struct rewrite *rewrite)
{
    const struct disk *disk = &rewrite->wrapper->inner;
    close_file(&rewrite->original);
    close_file(&rewrite->copy);
    if (rewrite->temporary[0] != 0)
        (void)disk->remove(disk->context, rewrite->temporary); /* It may have been renamed. */
    rewrite->temporary[0] = 0;
    keyring_unpin(rewrite->pin);
    rewrite->pin = NULL;
    return STEP_NEXT;
}

static bool run_step(struct disk_op *op)
{
    struct rewrite *rewrite = op->owner;
    rewrite->step_size = 0;
    switch (rewrite->step) {
    case STEP_LIST: rewrite->step = list_files(rewrite); break;
    case STEP_OPEN: rewrite->step = open_files(rewrite); break;
    case STEP_COPY: rewrite->step = copy_chunk(rewrite); break;
    case STEP_RENAME: rewrite->step = rename_copy(rewrite); break;
    case STEP_CLOSE: rewrite->step = close_files(rewrite); break;
    default: UNREACHABLE();
    }
    op->result = OK;
    return false;
}

/* ---- scheduling, on the event loop ----------------------------------------------------------- */

void encrypted_disk_rewrite_yield(struct wrapper *wrapper, uint64_t name_hash)
{
    struct rewrite *rewrite = wrapper->rewrite;
    if (rewrite == NULL || rewrite->name_hash != name_hash) return;
    (void)pthread_mutex_lock(&rewrite->mutex);
    const bool is_renamed = rewrite->outcome == OUTCOME_RENAMED;
    rewrite->outcome = OUTCOME_NONE;
    (void)pthread_mutex_unlock(&rewrite->mutex);
    if (is_renamed)
        encrypted_disk_reopen(wrapper, rewrite->name, &rewrite->original, &rewrite->copy);
}

static enum step choose_file(struct rewrite *rewrite)
{
    struct wrapper *wrapper = rewrite->wrapper;
    CHECK(rewrite->outcome == OUTCOME_NONE);
    while (rewrite->name_offset < rewrite->names.size) {
        rewrite->name = (const char *)rewrite->names.data + rewrite->name_offset;
        rewrite->name_offset += strlen(rewrite->name) + 1;
        rewrite->name_hash = encrypted_disk_hash(rewrite->name);
        if (encrypted_disk_is_changing(wrapper, rewrite->name_hash)) continue;

        rewrite->original = rewrite->copy = (struct encrypted_file){.disk = &wrapper->inner,
                                                                    .handle = -1};
        rewrite->pin = keyring_pin(wrapper->keyring, KEYRING_PIN_NEWEST);
        rewrite->offset = 0;
        rewrite->outcome = OUTCOME_PENDING;
        return STEP_OPEN;
    }
    return STEP_IDLE;
}

static void step_done(struct disk_op *op);

static void advance(struct rewrite *rewrite)
{
    const struct disk *disk = &rewrite->wrapper->inner;
    if (rewrite->step == STEP_COPY && rewrite->outcome == OUTCOME_NONE) rewrite->step = STEP_CLOSE;
    if (rewrite->credit <= 0) return;
    if (rewrite->is_compacting && rewrite->tick_ms < rewrite->resume_ms) return;
    if (rewrite->step == STEP_NEXT) rewrite->step = choose_file(rewrite);
    if (rewrite->step == STEP_IDLE) return;

    /* The disk only calls run_step(). */
    rewrite->op = (struct disk_op){.kind = DISK_READ,
                                   .lane = DISK_LANE_BULK,
                                   .file = -1,
                                   .name = TEMPORARY,
                                   .prepare = run_step,
                                   .done = step_done,
                                   .owner = rewrite};
    rewrite->is_busy = true;
    rewrite->active_ms = rewrite->tick_ms;
    disk->submit(disk->context, &rewrite->op);
}

static void step_done(struct disk_op *op)
{
    struct rewrite *rewrite = op->owner;
    rewrite->is_busy = false;
    rewrite->credit -= (int64_t)(STEP_COST + rewrite->step_size);
    const uint64_t delay_ms = DELAY_FACTOR * (rewrite->tick_ms - rewrite->active_ms);
    rewrite->resume_ms = rewrite->tick_ms + (delay_ms < DELAY_MS_MAX ? delay_ms : DELAY_MS_MAX);
    if (rewrite->step == STEP_CLOSE)
        encrypted_disk_rewrite_yield(rewrite->wrapper, rewrite->name_hash);
    advance(rewrite);
}

static struct rewrite *rewrite_create(struct wrapper *wrapper, uint64_t now_ms)
{
    struct rewrite *rewrite = mem_alloc(sizeof *rewrite);
    *rewrite = (struct rewrite){
        .wrapper = wrapper, .tick_ms = now_ms, .original.handle = -1, .copy.handle = -1};
    CHECK(pthread_mutex_init(&rewrite->mutex, NULL) == 0);
    return rewrite;
}

static void begin_pass_if_due(struct rewrite *rewrite, const struct encrypted_disk_rewrite *options)
{
    const struct data_key *newest = rewrite->wrapper->keyring->newest;
    if (rewrite->key == newest && rewrite->tick_ms < rewrite->active_ms + rewrite->pause_ms) return;
    rewrite->pause_ms = rewrite->key == newest ? 2 * rewrite->pause_ms : PAUSE_MS_MIN;
    if (rewrite->pause_ms > PAUSE_MS_MAX) rewrite->pause_ms = PAUSE_MS_MAX;
    rewrite->key = newest;
    rewrite->options = *options;
    rewrite->step = STEP_LIST;
}

void encrypted_disk_rewrite_cancel(struct disk *disk)
{
    const struct wrapper *wrapper = disk->context;
    if (!encrypted_disk_is_wrapper(disk) || wrapper->rewrite == NULL) return;

    struct rewrite *rewrite = wrapper->rewrite;
    rewrite->credit = 0;
    if (rewrite->is_busy) return;
    if (rewrite->temporary[0] == 0) {
        encrypted_disk_rewrite_stop(disk);
        return;
    }
    encrypted_disk_rewrite_yield(rewrite->wrapper, rewrite->name_hash);
    rewrite->step = STEP_CLOSE;
    rewrite->credit = 1;
    rewrite->resume_ms = 0;
    advance(rewrite);
}

void encrypted_disk_rewrite_tick(struct disk *disk, const struct encrypted_disk_rewrite *options,
                                 uint64_t now_ms)
{
    struct wrapper *wrapper = disk->context;
    CHECK(encrypted_disk_is_wrapper(disk));
    if (keyring_count(disk->keyring) == 1 || options->rate == 0) {
        encrypted_disk_rewrite_cancel(disk);
        return;
    }
    if (wrapper->rewrite == NULL) wrapper->rewrite = rewrite_create(wrapper, now_ms);

    /* Unused credit expires, so that there are no bursts. */
    struct rewrite *rewrite = wrapper->rewrite;
    const uint64_t elapsed_ms = now_ms - rewrite->tick_ms < 1000 ? now_ms - rewrite->tick_ms : 1000;
    if (rewrite->credit > 0) rewrite->credit = 0;
    rewrite->credit += (int64_t)((options->rate / 1000 + 1) * elapsed_ms);
    rewrite->tick_ms = now_ms;
    rewrite->is_compacting = options->is_compacting;

    if (rewrite->is_busy) return;
    if (rewrite->step == STEP_IDLE) begin_pass_if_due(rewrite, options);
    advance(rewrite);
}

void encrypted_disk_rewrite_stop(struct disk *disk)
{
    struct wrapper *wrapper = disk->context;
    if (!encrypted_disk_is_wrapper(disk) || wrapper->rewrite == NULL) return;

    struct rewrite *rewrite = wrapper->rewrite;
    rewrite->credit = 0;
    if (rewrite->is_busy) wrapper->inner.wait(wrapper->inner.context, &rewrite->op);
    CHECK(!rewrite->is_busy);
    CHECK(rewrite->outcome != OUTCOME_RENAMED);
    rewrite->step = close_files(rewrite);
    encrypted_disk_rewrite_destroy(wrapper);
}

void encrypted_disk_rewrite_destroy(struct wrapper *wrapper)
{
    struct rewrite *rewrite = wrapper->rewrite;
    if (rewrite == NULL) return;
    keyring_unpin(rewrite->pin);
    (void)pthread_mutex_destroy(&rewrite->mutex);
    buf_close(&rewrite->names);
    mem_free(rewrite);
    wrapper->rewrite = NULL;
}
