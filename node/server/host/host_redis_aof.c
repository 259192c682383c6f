#include "node/server/host/host_redis_aof.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "node/server/host/host_redis_data.h"
#include "node/server/host/host_tree.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define MANIFEST ".manifest"
#define GUARD_HEAD                                                                                 \
    "# This is no backup. FlashKV has writes that Redis' files lack: start it, and\n"              \
    "# stop it cleanly. To start Redis without them, delete this file.\n"                          \
    "file missing-start-and-stop-FlashKV-first seq 1 type b\n"                                     \
    "# dbfilename "
#define SMB_MAGIC 0xFF534D42u
#define SMB2_MAGIC 0xFE534D42u

static int held_guard = -1;

static const char *path_of(char path[CONFIG_PATH_MAX], const struct redis_conf *conf,
                           const char *name, const char *suffix)
{
    (void)snprintf(path, CONFIG_PATH_MAX, "%.255s/%.255s%.32s", conf->appenddirname, name, suffix);
    return path;
}

/* ---- the files ------------------------------------------------------------------------------------------ */

/* NAME, which was the single file, or NAME.NUMBER.KIND. */
static bool is_part(const struct redis_conf *conf, const char *name)
{
    const size_t size = strlen(conf->appendfilename);
    if (strncmp(name, conf->appendfilename, size) != 0) return false;
    const char *rest = name + size;
    if (rest[0] != '.' || !isdigit((unsigned char)rest[1])) return rest[0] == 0;
    rest += 1 + strspn(rest + 1, "0123456789");
    return strcmp(rest, ".base.rdb") == 0 || strcmp(rest, ".base.aof") == 0 ||
           strcmp(rest, ".incr.aof") == 0;
}

/* Returns the name, or NULL at the end, where it closes @dir. That may be NULL. */
static const char *next_part(const struct redis_conf *conf, DIR *dir)
{
    if (dir == NULL) return NULL;
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        if (is_part(conf, entry->d_name)) return entry->d_name;
    }
    (void)closedir(dir);
    return NULL;
}

static struct host_redis_file identify(const char *path)
{
    struct host_redis_file file;
    if (host_redis_record_identify(path, &file)) return file;
    return (struct host_redis_file){.size = errno != ENOTDIR};
}

static struct host_redis_file identify_manifest(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    if (host_redis_aof_find_guard(conf).dbfilename[0] != 0) return (struct host_redis_file){0};
    return identify(path_of(path, conf, conf->appendfilename, MANIFEST));
}

struct host_redis_file host_redis_aof_identify(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    struct host_redis_file whole = identify_manifest(conf);
    if (whole.size == 0) return identify(conf->appendfilename);
    DIR *dir = opendir(conf->appenddirname);
    for (const char *name; (name = next_part(conf, dir)) != NULL;) {
        const struct host_redis_file part = identify(path_of(path, conf, name, ""));
        whole.size += part.size;
        whole.hash += hash64_seeded(name, strlen(name), part.hash);
    }
    return whole;
}

static bool set_parts_aside(const struct redis_conf *conf, const char *reason)
{
    char folder[CONFIG_PATH_MAX], from[CONFIG_PATH_MAX], to[2 * CONFIG_PATH_MAX];
    path_of(folder, conf, conf->appendfilename, ".parts");
    /* A crash may have left it. */
    if (access(folder, F_OK) == 0 && !host_redis_data_set_aside(folder, reason)) return false;
    (void)snprintf(to, sizeof to, "%s/%s" MANIFEST, folder, conf->appendfilename);
    if (mkdir(folder, 0700) != 0 ||
        rename(path_of(from, conf, conf->appendfilename, MANIFEST), to) != 0)
        return false;
    bool ok = true;
    DIR *dir = opendir(conf->appenddirname);
    for (const char *name; (name = next_part(conf, dir)) != NULL;) {
        (void)snprintf(to, sizeof to, "%s/%.255s", folder, name);
        ok = ok && rename(path_of(from, conf, name, ""), to) == 0;
    }
    if (!ok || !host_tree_sync(folder) || !host_redis_data_set_aside(folder, reason)) return false;
    (void)rmdir(conf->appenddirname); /* Only if it is empty. */
    return true;
}

/* The single file goes first, because a manifest takes precedence over it. */
bool host_redis_aof_set_aside(const struct redis_conf *conf)
{
    static const char reason[] = "FlashKV does not update it";
    if (identify(conf->appendfilename).size > 0 &&
        !host_redis_data_set_aside(conf->appendfilename, reason))
        return false;
    return identify_manifest(conf).size == 0 || set_parts_aside(conf, reason);
}

/* ---- other processes ------------------------------------------------------------------------------------ */

/* The link to a descriptor has the permissions with which it was opened. */
static bool is_written_by(const char *pid, const struct stat *file)
{
    char path[64];
    bool is_found = false;
    (void)snprintf(path, sizeof path, "/proc/%.20s/fd", pid);
    DIR *dir = opendir(path);
    if (dir == NULL) return false;
    const int parent = dirfd(dir);
    CHECK(parent >= 0);
    for (const struct dirent *entry; !is_found && (entry = readdir(dir)) != NULL;) {
        struct stat status;
        is_found = fstatat(parent, entry->d_name, &status, AT_SYMLINK_NOFOLLOW) == 0 &&
                   (status.st_mode & S_IWUSR) != 0 &&
                   fstatat(parent, entry->d_name, &status, 0) == 0 &&
                   status.st_dev == file->st_dev && status.st_ino == file->st_ino;
    }
    (void)closedir(dir);
    return is_found;
}

static bool has_visible_writer(const char *path)
{
    struct stat file;
    bool is_found = false;
    DIR *dir = stat(path, &file) == 0 ? opendir("/proc") : NULL;
    if (dir == NULL) return false;
    for (const struct dirent *entry; !is_found && (entry = readdir(dir)) != NULL;)
        is_found = isdigit((unsigned char)entry->d_name[0]) && is_written_by(entry->d_name, &file);
    (void)closedir(dir);
    return is_found;
}

/* Network file systems also deny a lease when their server has not delegated the file. */
static bool has_local_leases(int file)
{
    struct statfs system;
    if (fstatfs(file, &system) != 0) return false;
    const uint32_t type = (uint32_t)system.f_type;
    return type != NFS_SUPER_MAGIC && type != SMB_MAGIC && type != SMB2_MAGIC;
}

/* A read lease is denied while there is a writer, even in another container. Only the file's owner may ask. */
static bool has_writer(const char *path)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0) return false;
    /* A writer that comes during the lease causes a signal. This one is ignored. */
    const bool can_ask = has_local_leases(file) && fcntl(file, F_SETSIG, SIGURG) == 0;
    const bool is_granted = can_ask && fcntl(file, F_SETLEASE, F_RDLCK) == 0;
    const bool is_denied = can_ask && !is_granted && errno == EAGAIN;
    (void)close(file);
    return is_denied || (!is_granted && has_visible_writer(path));
}

bool host_redis_aof_is_in_use(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    bool is_found = has_writer(conf->appendfilename);
    DIR *dir = opendir(conf->appenddirname);
    for (const char *name; (name = next_part(conf, dir)) != NULL;)
        is_found = is_found || has_writer(path_of(path, conf, name, ""));
    return is_found;
}

/* ---- the guard ------------------------------------------------------------------------------------------ */

static int open_manifest(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    return open(path_of(path, conf, conf->appendfilename, MANIFEST),
                O_RDONLY | O_CLOEXEC | O_NONBLOCK);
}

struct host_redis_guard host_redis_aof_find_guard(const struct redis_conf *conf)
{
    struct host_redis_guard guard = {0};
    char text[sizeof GUARD_HEAD + REDIS_CONF_NAME_SIZE];
    const size_t head_size = strlen(GUARD_HEAD);
    const int file = open_manifest(conf);
    if (file < 0) return guard;
    const ssize_t size = read(file, text, sizeof text - 1);
    if (size > (ssize_t)head_size + 1 && memcmp(text, GUARD_HEAD, head_size) == 0) {
        memcpy(guard.dbfilename, text + head_size, (size_t)size - head_size - 1);
        guard.is_held = flock(file, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
    }
    (void)close(file);
    return guard;
}

static bool write_guard(const struct redis_conf *conf, mode_t mode)
{
    char next[CONFIG_PATH_MAX], path[CONFIG_PATH_MAX];
    /* Some file systems have no permissions. */
    if (mkdir(conf->appenddirname, 0700) == 0)
        (void)chmod(conf->appenddirname, 0700 | (mode & 044) | (mode & 044) >> 2);
    const int file = open(path_of(next, conf, conf->appendfilename, MANIFEST ".next"),
                          O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (file < 0) return false;
    (void)fchmod(file, mode);
    const bool ok = dprintf(file, GUARD_HEAD "%s\n", conf->dbfilename) > 0 && fsync(file) == 0 &&
                    rename(next, path_of(path, conf, conf->appendfilename, MANIFEST)) == 0;
    const int code = errno;
    (void)close(file);
    if (!ok) (void)unlink(next);
    errno = code;
    return ok && host_tree_sync(conf->appenddirname) && (host_tree_sync(".") || errno == EACCES);
}

bool host_redis_aof_guard(const struct redis_conf *conf, mode_t mode)
{
    char path[CONFIG_PATH_MAX];
    host_redis_aof_release_guard();
    if (identify(path_of(path, conf, conf->appendfilename, MANIFEST)).size == 0 &&
        !write_guard(conf, mode))
        return false;
    if (strcmp(host_redis_aof_find_guard(conf).dbfilename, conf->dbfilename) != 0) return true;
    held_guard = open_manifest(conf);
    /* Without the lock, this server counts as stopped. */
    if (held_guard >= 0) (void)flock(held_guard, LOCK_SH);
    return true;
}

void host_redis_aof_release_guard(void)
{
    if (held_guard >= 0) (void)close(held_guard);
    held_guard = -1;
}

bool host_redis_aof_remove_guard(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    if (host_redis_aof_find_guard(conf).dbfilename[0] == 0) return true;
    if (unlink(path_of(path, conf, conf->appendfilename, MANIFEST)) != 0 ||
        !host_tree_sync(conf->appenddirname))
        return false;
    (void)rmdir(conf->appenddirname); /* Only if it is empty. */
    return true;
}
