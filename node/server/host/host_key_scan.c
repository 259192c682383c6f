#include "node/server/host/host_key_scan.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_read.h"
#include "node/server/host/host_tsan.h"
#include "storage/base/limits.h"
#include "storage/key_usage.h"

#define OPEN_FLAGS (O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY)
#define FOLDERS_SIZE_MAX (4u * MIB) /* Ends a cycle of symbolic links. */

struct scan {
    struct key_usage usage;
    struct buf folders; /* All that were found so far. Each path ends with a zero byte. */
    char blocker[HOST_KEY_SCAN_PATH_SIZE];
};

static void note_blocker(struct scan *scan, const char *path)
{
    (void)snprintf(scan->blocker, sizeof scan->blocker, "%.*s", (int)sizeof scan->blocker - 1,
                   path);
}

/* A path that has been deleted meanwhile needs no key. A dangling link may lead to a volume that is not mounted. */
static void note_failure(struct scan *scan, const char *path, int code)
{
    struct stat status;
    if (code == ENOENT && lstat(path, &status) != 0) return;
    scan->usage.is_incomplete = true;
    note_blocker(scan, path);
}

static enum err read_descriptor(void *context, disk_file file, uint64_t offset, void *data,
                                uint64_t size)
{
    (void)context;
    return host_read(file, offset, data, size);
}

static void scan_file(struct scan *scan, const char *path, uint64_t size)
{
    const int file = host_tsan_fresh(open(path, OPEN_FLAGS));
    if (file < 0) {
        note_failure(scan, path, errno);
        return;
    }
    if (key_usage_add(&scan->usage, &(struct disk){.read = read_descriptor}, file, size))
        note_blocker(scan, path);
    (void)close(file);
}

static void scan_entry(struct scan *scan, const char *folder, const char *name)
{
    char path[PATH_MAX];
    struct stat status;
    if (strcmp(name, ".") == 0 || strcmp(name, "..") == 0 || strcmp(name, "lost+found") == 0)
        return;

    if (snprintf(path, sizeof path, "%s/%s", folder, name) >= (int)sizeof path ||
        scan->folders.size > FOLDERS_SIZE_MAX) {
        note_failure(scan, folder, ELOOP);
    } else if (stat(path, &status) != 0) {
        note_failure(scan, path, errno);
    } else if (S_ISDIR(status.st_mode)) {
        buf_append(&scan->folders, path, strlen(path) + 1);
    } else if (S_ISREG(status.st_mode)) {
        scan_file(scan, path, (uint64_t)status.st_size);
    }
}

static void scan_folder(struct scan *scan, const char *folder)
{
    DIR *listing = opendir(folder);
    if (listing == NULL) {
        note_failure(scan, folder, errno);
        return;
    }
    errno = 0;
    for (const struct dirent *entry; (entry = readdir(listing)) != NULL; errno = 0)
        scan_entry(scan, folder, entry->d_name);
    if (errno != 0) note_failure(scan, folder, errno);
    (void)closedir(listing);
}

/* Also fails if a directory has been moved, so that the scan has missed its files. */
static bool sync_folders(const struct buf *folders)
{
    bool is_synced = true;
    for (uint64_t at = 0; is_synced && at < folders->size;) {
        const char *path = (const char *)folders->data + at;
        at += strlen(path) + 1;
        const int folder = host_tsan_fresh(open(path, OPEN_FLAGS));
        is_synced = folder >= 0 && fsync(folder) == 0;
        if (folder >= 0) (void)close(folder);
    }
    return is_synced;
}

/* The data directory of a running node may have been moved, and another one may have its path. */
static bool is_at(int descriptor, const char *path)
{
    struct stat opened, named;
    return fstat(descriptor, &opened) == 0 && stat(path, &named) == 0 &&
           opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

bool host_key_scan(struct keyring *keyring, const char *directory, int descriptor,
                   char blocker[HOST_KEY_SCAN_PATH_SIZE])
{
    char folder[PATH_MAX];
    struct scan scan = {.usage = key_usage_begin(keyring)};
    buf_append(&scan.folders, directory, strlen(directory) + 1);
    for (uint64_t at = 0; at < scan.folders.size; at += strlen(folder) + 1) {
        (void)snprintf(folder, sizeof folder, "%s", (const char *)scan.folders.data + at);
        scan_folder(&scan, folder);
    }
    if (!is_at(descriptor, directory)) note_failure(&scan, directory, ESTALE);

    const bool drops = key_usage_end(&scan.usage) && sync_folders(&scan.folders);
    if (drops) key_usage_drop(&scan.usage);
    memcpy(blocker, scan.blocker, sizeof scan.blocker);
    buf_close(&scan.folders);
    return drops;
}
