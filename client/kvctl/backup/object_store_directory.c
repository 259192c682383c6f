#include "client/kvctl/backup/object_store_directory.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/small_file.h"
#include "client/kvctl/ctl.h"
#include "storage/base/check.h"

#define TEMPORARY_PREFIX ".flashkv-upload-" /* Not a valid object name, so never listed. */
#define STALE_MS 600000
#define PUT_ATTEMPTS 3

static enum err fail(int code, const char *action, const char *path, char *message)
{
    const enum err err = err_of_errno(code);
    const char *advice = "check the path and the disk";
    if (err == ERR_NOSPACE) advice = "free some space, or lower --keep and add --yes";
    if (err == ERR_PERMISSION) advice = "run kvctl as the user who owns the directory";
    if (err == ERR_READ_ONLY) advice = "use a writable directory";
    return err_say(err == ERR_NOT_FOUND ? ERR_IO : err, message, "cannot %s %s: %s; %s", action,
                   path, strerror(code), advice);
}

static void join(const struct object_directory *directory, const char *name, char path[PATH_MAX])
{
    (void)snprintf(path, PATH_MAX, "%s/%.*s", directory->root, (int)OBJECT_NAME_SIZE, name);
}

enum err object_directory_init(struct object_directory *directory, const char *path, char *message)
{
    struct stat status;
    size_t size = strlen(path);
    if (size >= sizeof directory->root)
        return err_say(ERR_INVALID, message, "the path of the archive is too long");
    if (stat(path, &status) == 0 ? !S_ISDIR(status.st_mode) : errno == ENOTDIR) {
        return err_say(ERR_INVALID, message,
                       "%s is not a directory; file:// names the directory of an archive, and a "
                       "plain path names a backup file",
                       path);
    }
    while (size > 1 && path[size - 1] == '/') size--;
    *directory = (struct object_directory){0};
    memcpy(directory->root, path, size);
    return OK;
}

/* Removes what killed writers left. A writer that was only paused fails to rename its file, and starts again. */
static void remove_stale_files(struct object_directory *directory)
{
    if (ctl_now_ms() < directory->cleanup_ms) return;
    directory->cleanup_ms = ctl_now_ms() + STALE_MS;
    DIR *stream = opendir(directory->root);
    if (stream == NULL) return;
    const int root = dirfd(stream);
    CHECK(root >= 0);
    for (const struct dirent *entry; (entry = readdir(stream)) != NULL;) {
        struct stat status;
        if (strncmp(entry->d_name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) != 0) continue;
        if (fstatat(root, entry->d_name, &status, AT_SYMLINK_NOFOLLOW) != 0) continue;
        if (status.st_mtime > (ctl_wall_ms() - STALE_MS) / 1000) continue;
        (void)unlinkat(root, entry->d_name, 0); /* The next cleanup tries again. */
    }
    (void)closedir(stream);
}

/* The functions that return int return 0 or an errno. */
static int fsync_parent(const char *path)
{
    char parent[PATH_MAX] = ".";
    const char *slash = strrchr(path, '/');
    if (slash != NULL) (void)snprintf(parent, sizeof parent, "%.*s", (int)(slash - path) + 1, path);
    const int fd = open(parent, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return errno;
    /* EINVAL: some network file systems have no fsync for directories. */
    const int code = fsync(fd) == 0 || errno == EINVAL ? 0 : errno;
    (void)close(fd);
    return code;
}

/* Below the root, existing directories are made durable too: their creator may have been killed before its fsync. */
static int create_parents(char *path, size_t root_size)
{
    int code = 0;
    for (char *end = strchr(path + 1, '/'); end != NULL && code == 0; end = strchr(end + 1, '/')) {
        *end = 0;
        const bool is_missing = access(path, F_OK) != 0;
        if (is_missing && mkdir(path, 0700) != 0 && errno != EEXIST) code = errno;
        if (code == 0 && (is_missing || end > path + root_size)) code = fsync_parent(path);
        *end = '/';
    }
    return code;
}

static int write_durably(int fd, struct slice data)
{
    for (uint64_t done = 0; done < data.size;) {
        const ssize_t size = TEMP_FAILURE_RETRY(write(fd, data.data + done, data.size - done));
        if (size <= 0) return size < 0 ? errno : EIO;
        done += (uint64_t)size;
    }
    return fsync(fd) == 0 ? 0 : errno;
}

static int replace_file(const struct object_directory *directory, const char *path,
                        struct slice data)
{
    char temporary[PATH_MAX];
    join(directory, TEMPORARY_PREFIX "XXXXXX", temporary);
    const int fd = mkostemp(temporary, O_CLOEXEC);
    if (fd < 0) return errno;
    int code = write_durably(fd, data);
    if (close(fd) != 0 && code == 0) code = errno;
    if (code == 0 && rename(temporary, path) != 0) code = errno;
    if (code == 0) return fsync_parent(path);
    (void)unlink(temporary);
    return code;
}

enum err object_directory_put(struct object_directory *directory, const char *name,
                              struct slice data, char *message)
{
    char path[PATH_MAX];
    join(directory, name, path);
    remove_stale_files(directory);
    /* Another process may remove the parent directory while it is empty. */
    int code = ENOENT;
    for (int attempt = 0; attempt < PUT_ATTEMPTS && code == ENOENT; attempt++) {
        code = create_parents(path, strlen(directory->root));
        if (code == 0) code = replace_file(directory, path, data);
    }
    return code == 0 ? OK : fail(code, "write", path, message);
}

enum err object_directory_get(const struct object_directory *directory, const char *name,
                              struct buf *data, char *message)
{
    char path[PATH_MAX];
    join(directory, name, path);
    const int code = small_file_read(path, OBJECT_SIZE_MAX, data);
    if (code == ENOENT || code == ENOTDIR || code == EISDIR) {
        return err_say(ERR_NOT_FOUND, message, "%s does not exist", path);
    }
    if (code == EFBIG)
        return err_say(ERR_TOO_BIG, message, "%s is too large to belong to an archive", path);
    return code == 0 ? OK : fail(code, "read", path, message);
}

struct listing {
    const char *prefix;
    const char *after;
    struct buf *infos;
    struct buf
        pending; /* A stack of directories to read: char[OBJECT_NAME_SIZE], each ending in "/". */
};

static int list_entry(struct listing *listing, int fd, const char *parent, const char *entry)
{
    struct object_info info = {0};
    struct stat status;
    const size_t size = (size_t)snprintf(info.name, sizeof info.name, "%s%s", parent, entry);
    const size_t prefix_size = strlen(listing->prefix);
    if (size >= sizeof info.name || !object_store_is_name(info.name)) return 0;
    if (strncmp(info.name, listing->prefix, size < prefix_size ? size : prefix_size) != 0) return 0;
    if (strncmp(info.name, listing->after, size) < 0) return 0;
    CHECK(fd >= 0);
    if (fstatat(fd, entry, &status, 0) != 0) return errno == ENOENT ? 0 : errno;
    if (S_ISDIR(status.st_mode) && size + 1 < sizeof info.name) {
        info.name[size] = '/';
        buf_append(&listing->pending, info.name, sizeof info.name);
    } else if (S_ISREG(status.st_mode) && size >= prefix_size &&
               strcmp(info.name, listing->after) > 0) {
        info.size = (uint64_t)status.st_size;
        info.modified_ms = status.st_mtim.tv_sec * 1000 + status.st_mtim.tv_nsec / 1000000;
        buf_append(listing->infos, &info, sizeof info);
    }
    return 0;
}

static int list_directory(struct listing *listing, const char *path, const char *name)
{
    DIR *stream = opendir(path);
    if (stream == NULL) return errno == ENOENT ? 0 : errno;
    int code = 0;
    while (code == 0) {
        errno = 0;
        const struct dirent *entry = readdir(stream);
        code = errno;
        if (entry == NULL) break;
        code = list_entry(listing, dirfd(stream), name, entry->d_name);
    }
    (void)closedir(stream);
    return code;
}

enum err object_directory_list(const struct object_directory *directory, const char *prefix,
                               const char *after, struct buf *infos, char *message)
{
    struct listing listing = {.prefix = prefix, .after = after, .infos = infos};
    char name[OBJECT_NAME_SIZE] = "";
    char path[PATH_MAX];
    int code = 0;
    buf_append(&listing.pending, name, sizeof name);
    while (code == 0 && listing.pending.size > 0) {
        listing.pending.size -= sizeof name;
        memcpy(name, listing.pending.data + listing.pending.size, sizeof name);
        join(directory, name, path);
        code = list_directory(&listing, path, name);
    }
    buf_close(&listing.pending);
    return code == 0 ? OK : fail(code, "list", path, message);
}

enum err object_directory_delete(const struct object_directory *directory, const char *name,
                                 char *message)
{
    char path[PATH_MAX];
    join(directory, name, path);
    /* The fsync keeps deletions in order across a power failure. */
    const int code = unlink(path) == 0 ? fsync_parent(path) : errno;
    if (code != 0 && code != ENOENT) return fail(code, "delete", path, message);
    char *relative = path + strlen(directory->root) + 1;
    for (char *slash; (slash = strrchr(relative, '/')) != NULL;) {
        *slash = 0;
        if (rmdir(path) != 0) break;
    }
    return OK;
}
