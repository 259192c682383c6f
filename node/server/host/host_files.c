#include "node/server/host/host_files.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_tsan.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"

#define READAHEAD_STEP (4u * KIB)
#define READAHEAD_SIZE_MAX (128u * KIB)

void host_files_init(struct host_files *files, int folder, uint32_t open_max)
{
    *files = (struct host_files){.folder = folder, .open_max = open_max};
    CHECK(pthread_mutex_init(&files->mutex, NULL) == 0);
}

void host_files_destroy(struct host_files *files)
{
    for (uint32_t i = 0; i < files->count; i++) {
        if (files->list[i].name == NULL) continue;
        if (files->list[i].handle >= 0) (void)close(files->list[i].handle);
        mem_free(files->list[i].name);
    }
    mem_free(files->list);
    files->list = NULL;
    files->count = 0;
    (void)pthread_mutex_destroy(&files->mutex);
}

/* ---- evicting idle descriptors ----------------------------------------------------------------------- */

/* The caller of these functions holds the mutex. */
static struct host_file *file_at(struct host_files *files, disk_file file)
{
    CHECK(file >= 0);
    CHECK((uint32_t)file < files->count);
    CHECK(files->list[file].name != NULL);
    return &files->list[file];
}

static void close_descriptor(struct host_files *files, struct host_file *file)
{
    CHECK(atomic_fetch_sub(&files->open_count, 1) > 0);
    /* Everything that matters is already synced, so an error from close() is irrelevant. */
    (void)close(file->handle);
    file->handle = -1;
    file->is_random = false;
}

static bool is_writable(int flags)
{
    return (flags & O_ACCMODE) != O_RDONLY;
}

/* Closes the descriptor of an idle file, of a writable file only if @may_be_writable. False: there is no candidate. */
static bool evict_one(struct host_files *files, bool may_be_writable)
{
    for (uint64_t i = 0; i < 2 * (uint64_t)files->count; i++) {
        files->hand = files->hand + 1 < files->count ? files->hand + 1 : 0;
        struct host_file *file = &files->list[files->hand];
        const bool is_idle = file->name != NULL && file->handle >= 0 && file->users == 0;
        if (!is_idle || file->is_unlinked || file->is_unsynced) continue;
        if (!may_be_writable && is_writable(file->flags)) continue;
        if (!file->is_recent) {
            close_descriptor(files, file);
            return true;
        }
        file->is_recent = false;
    }
    return false;
}

void host_files_limit(struct host_files *files, uint32_t open_max)
{
    (void)pthread_mutex_lock(&files->mutex);
    files->open_max = open_max;
    while (files->open_count > open_max && evict_one(files, false)) continue;
    (void)pthread_mutex_unlock(&files->mutex);
}

/* A descriptor released during a shortage may not be available again, and a failed write stops the node. A writable
 * file is therefore evicted only for an @is_urgent open: another writable file that the store has open. */
static int open_evicting(struct host_files *files, const char *name, int flags, bool is_urgent)
{
    for (;;) {
        const int handle = host_tsan_fresh(openat(files->folder, name, flags, 0600));
        /* An update of the access time could make a cached read wait for the journal. Only the owner may avoid it. */
        if (handle >= 0) (void)fcntl(handle, F_SETFL, flags | O_NOATIME);
        if (handle >= 0 || (errno != EMFILE && errno != ENFILE)) return handle;
        const int code = errno;
        (void)pthread_mutex_lock(&files->mutex);
        const bool is_freed = evict_one(files, is_urgent);
        (void)pthread_mutex_unlock(&files->mutex);
        errno = code;
        if (!is_freed) return -1;
    }
}

int host_files_openat(struct host_files *files, const char *name, int flags)
{
    return open_evicting(files, name, flags, false);
}

bool host_files_exists(const char *folder, const char *name)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/%s", folder, name);
    return access(path, F_OK) == 0;
}

/* ---- files of the store --------------------------------------------------------------------------------- */

static uint32_t allocate_slot(struct host_files *files)
{
    if (files->free_count > 0) {
        uint32_t at = 0;
        while (files->list[at].name != NULL) at++;
        files->free_count--;
        return at;
    }
    if (files->count == files->capacity) {
        files->capacity = 2 * files->capacity + 64;
        files->list = mem_resize(files->list, files->capacity * sizeof *files->list);
    }
    return files->count++;
}

enum err host_files_add(struct host_files *files, const char *name, int flags, int handle,
                        disk_file *file)
{
    struct stat status;
    if (fstat(handle, &status) != 0 || !S_ISREG(status.st_mode)) {
        (void)close(handle);
        return ERR_IO;
    }
    (void)pthread_mutex_lock(&files->mutex);
    const uint32_t at = allocate_slot(files);
    files->list[at] = (struct host_file){
        .name = mem_copy(name, strlen(name) + 1),
        .handle = handle,
        .flags = flags & ~(O_CREAT | O_EXCL),
        .device = status.st_dev,
        .inode = status.st_ino,
        .is_recent = true,
    };
    if (atomic_fetch_add(&files->open_count, 1) >= files->open_max) (void)evict_one(files, true);
    (void)pthread_mutex_unlock(&files->mutex);
    *file = (disk_file)at;
    return OK;
}

int host_files_detach(struct host_files *files, disk_file file, bool *is_unlinked)
{
    (void)pthread_mutex_lock(&files->mutex);
    struct host_file *one = file_at(files, file);
    const int handle = one->handle;
    CHECK(one->users == 0);
    if (handle >= 0) CHECK(atomic_fetch_sub(&files->open_count, 1) > 0);
    *is_unlinked = one->is_unlinked;
    mem_free(one->name);
    *one = (struct host_file){.handle = -1};
    files->free_count++;
    (void)pthread_mutex_unlock(&files->mutex);
    return handle;
}

/* Reopens @file. The mutex is released meanwhile, so other threads do not wait. */
static enum err reopen(struct host_files *files, disk_file file)
{
    struct stat status;
    struct host_file *one = file_at(files, file);
    char *name = mem_copy(one->name, strlen(one->name) + 1);
    const int flags = one->flags;
    (void)pthread_mutex_unlock(&files->mutex);
    const int handle = open_evicting(files, name, flags, is_writable(flags));
    enum err err = handle >= 0 ? OK : err_of_errno(errno);
    mem_free(name);
    if (err == OK) CHECK(handle >= 0);
    if (err == OK && fstat(handle, &status) != 0) err = ERR_IO;
    (void)pthread_mutex_lock(&files->mutex);
    one = file_at(files, file);
    if (err == OK && (status.st_dev != one->device || status.st_ino != one->inode)) err = ERR_IO;
    if (err == ERR_NOT_FOUND) err = ERR_IO; /* the file was removed externally */
    if (err == OK && one->handle < 0) {
        one->handle = handle;
        if (atomic_fetch_add(&files->open_count, 1) >= files->open_max)
            (void)evict_one(files, true);
    } else if (handle >= 0) {
        (void)close(handle);
    }
    /* Another thread may have reopened the file, and then replaced or removed it. */
    return one->handle >= 0 ? OK : err;
}

int host_files_acquire(struct host_files *files, disk_file file, bool is_nonblocking, enum err *err)
{
    (void)pthread_mutex_lock(&files->mutex);
    file_at(files, file)->users++; /* prevents eviction */
    *err = OK;
    if (files->list[file].handle < 0) *err = is_nonblocking ? ERR_AGAIN : reopen(files, file);
    struct host_file *one = &files->list[file];
    one->is_recent = true;
    if (*err != OK) one->users--;
    const int handle = *err == OK ? one->handle : -1;
    (void)pthread_mutex_unlock(&files->mutex);
    return handle;
}

void host_files_release(struct host_files *files, disk_file file)
{
    (void)pthread_mutex_lock(&files->mutex);
    struct host_file *one = file_at(files, file);
    CHECK(one->users > 0);
    one->users--;
    (void)pthread_mutex_unlock(&files->mutex);
}

void host_files_synced(struct host_files *files, disk_file file, bool is_synced)
{
    (void)pthread_mutex_lock(&files->mutex);
    file_at(files, file)->is_unsynced = !is_synced;
    (void)pthread_mutex_unlock(&files->mutex);
}

uint64_t host_files_inode(struct host_files *files, disk_file file)
{
    (void)pthread_mutex_lock(&files->mutex);
    const uint64_t inode = file_at(files, file)->inode;
    (void)pthread_mutex_unlock(&files->mutex);
    return inode;
}

uint64_t host_files_plan_read(struct host_files *files, disk_file file, uint64_t offset,
                              uint64_t size)
{
    (void)pthread_mutex_lock(&files->mutex);
    struct host_file *one = file_at(files, file);
    CHECK(one->users > 0);
    if (!one->is_random)
        (void)posix_fadvise(one->handle, 0, 0, POSIX_FADV_RANDOM); /* Best effort. */
    one->is_random = true;

    const bool follows = offset >= one->readahead_begin &&
                         offset < one->readahead_end + READAHEAD_STEP;
    if (!follows || offset + size > one->readahead_end) {
        const uint64_t twice = follows ? 2 * (one->readahead_end - one->readahead_begin) : 0;
        const uint64_t ahead = twice < READAHEAD_SIZE_MAX ? twice : READAHEAD_SIZE_MAX;
        if (size < ahead) size = ahead;
        one->readahead_begin = offset - offset % READAHEAD_STEP;
        one->readahead_end = align_up(offset + size, READAHEAD_STEP);
    }
    (void)pthread_mutex_unlock(&files->mutex);
    return size;
}

void host_files_before_unlink(struct host_files *files, const char *name)
{
    (void)pthread_mutex_lock(&files->mutex);
    for (uint32_t i = 0; i < files->count; i++) {
        const struct host_file *one = &files->list[i];
        if (one->name == NULL || one->is_unlinked || strcmp(one->name, name) != 0) continue;
        files->list[i].users++;
        /* If reopening fails, later reads of the file fail too. */
        if (one->handle < 0) (void)reopen(files, (disk_file)i);
        files->list[i].users--;
        files->list[i].is_unlinked = true;
    }
    (void)pthread_mutex_unlock(&files->mutex);
}
