#include "node/server/host/host_shard_folder.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/map/shard_map.h"
#include "node/server/host/host_reclaim.h"
#include "storage/base/check.h"

#define FOLDER "%s/shards"
#define DELETED FOLDER "/%u.deleted"
#define PATH_SIZE (CONFIG_PATH_MAX + 32u)
#define OPEN_FOLDERS_MAX 4

STATIC_CHECK(SHARDS_MAX <= 64, "a set of shards fits in 64 bits");

static enum err explain(const char *action, const char *path, char *message)
{
    const int code = errno;
    return err_say(err_of_errno(code), message, "data: cannot %s %.400s: %s", action, path,
                   strerror(code));
}

static enum err sync_folder(const char *path, char *message)
{
    const int folder = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return explain("open", path, message);
    const enum err err = TEMP_FAILURE_RETRY(fsync(folder)) == 0 ? OK
                                                                : explain("fsync", path, message);
    (void)close(folder);
    return err;
}

static int remove_at_once(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static bool is_never_urgent(void *context)
{
    (void)context;
    return false;
}

static int remove_paced(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    const int file = type == FTW_F ? open(path, O_WRONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
                                   : -1;
    const int result = remove_at_once(path, status, type, walk);
    if (file < 0) return result;
    if (result == 0) host_reclaim(file, is_never_urgent, NULL);
    (void)close(file);
    return result;
}

static enum err remove_tree(const char *path, bool is_paced, char *message)
{
    const int result = nftw(path, is_paced ? remove_paced : remove_at_once, OPEN_FOLDERS_MAX,
                            FTW_DEPTH | FTW_PHYS);
    return result == 0 || errno == ENOENT ? OK : explain("delete", path, message);
}

bool host_shard_folder_path(const char *data, uint8_t id, char *path)
{
    return snprintf(path, CONFIG_PATH_MAX, FOLDER "/%u", data, id) < (int)CONFIG_PATH_MAX;
}

enum err host_shard_folder_scan(const char *data, uint64_t *ids, char *message)
{
    char path[PATH_SIZE];
    struct stat status;
    enum err err = OK;
    *ids = 0;
    (void)snprintf(path, sizeof path, FOLDER, data);
    if (lstat(path, &status) != 0) return errno == ENOENT ? OK : explain("read", path, message);
    for (uint32_t id = 1; id < SHARDS_MAX && err == OK; id++) {
        (void)snprintf(path, sizeof path, FOLDER "/%u", data, id);
        if (lstat(path, &status) == 0) {
            *ids |= UINT64_C(1) << id;
        } else if (errno != ENOENT) {
            return explain("read", path, message);
        }
        (void)snprintf(path, sizeof path, DELETED, data, id);
        err = remove_tree(path, false, message);
    }
    return err;
}

enum err host_shard_folder_prepare(const char *data, char *message)
{
    char path[PATH_SIZE];
    (void)snprintf(path, sizeof path, FOLDER, data);
    if (mkdir(path, 0700) != 0 && errno != EEXIST) return explain("create", path, message);
    /* Even if it exists: another shard's thread may have created it and not synced it yet. */
    return sync_folder(data, message);
}

enum err host_shard_folder_delete(const char *data, uint8_t id, char *message)
{
    char path[PATH_SIZE];
    char deleted[PATH_SIZE];
    (void)snprintf(path, sizeof path, FOLDER "/%u", data, id);
    (void)snprintf(deleted, sizeof deleted, DELETED, data, id);
    enum err err = remove_tree(deleted, true, message);
    if (err != OK) return err;
    if (rename(path, deleted) != 0) return errno == ENOENT ? OK : explain("rename", path, message);
    (void)snprintf(path, sizeof path, FOLDER, data);
    err = sync_folder(path, message);
    return err == OK ? remove_tree(deleted, true, message) : err;
}
