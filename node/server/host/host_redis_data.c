#include "node/server/host/host_redis_data.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_tree.h"
#include "storage/base/hash.h"

#define ROOT HOST_REDIS_DATA_ROOT
#define DATA "data"
#define TEMPORARY "temporary"
#define KEEP "keep"
#define SAVED "saved"
#define SOCKET "socket"
/* The previous server may still be stopping. */
#define LOCK_TRIES 150u
#define LOCK_PAUSE_US 20000u

struct path {
    char text[CONFIG_PATH_MAX];
};

/* The other instances with the same dbfilename that have permanent data. */
struct others {
    char any[HOST_REDIS_DATA_INSTANCE_SIZE]; /* Empty: none. */
    char newest
        [HOST_REDIS_DATA_INSTANCE_SIZE]; /* The one saved last; empty: none, or it is running. */
    int64_t saved_ns;
};

static struct path path_of(const char *instance, const char *name)
{
    struct path path;
    (void)snprintf(path.text, sizeof path.text, "%.800s/%.200s", instance, name);
    return path;
}

static enum err explain(const char *path, char *message)
{
    return err_say(ERR_IO, message, "dir: cannot use %.300s: %s; set dir to a writable directory",
                   path, strerror(errno));
}

/* ---- instance directories ------------------------------------------------------------------------------- */

/* Returns a descriptor that holds the lock, or -1 with errno. */
static int lock_path(const char *path, int operation)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (file < 0 || flock(file, operation) == 0) return file;
    (void)close(file);
    return -1;
}

static int lock_instance(const char *instance)
{
    /* A kvnode that was given data/ directly locks only that. */
    const int node = lock_path(path_of(instance, DATA "/LOCK").text, LOCK_SH | LOCK_NB);
    if (node < 0 && errno != ENOENT) return -1;
    if (node >= 0) (void)close(node);
    return lock_path(instance, LOCK_EX | LOCK_NB);
}

static bool has_data(const char *instance)
{
    return host_files_exists(instance, DATA);
}

static bool touch(const char *instance, const char *name)
{
    const int file = open(path_of(instance, name).text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (file < 0) return false;
    const bool ok = futimens(file, NULL) == 0 && fsync(file) == 0;
    (void)close(file);
    return ok && host_tree_sync(instance);
}

/* Deletes temporary/, or makes it data/. After a crash at any point, another call completes the work. */
static bool resolve_temporary(const char *instance)
{
    const struct path temporary = path_of(instance, TEMPORARY), data = path_of(instance, DATA);
    const struct path keep = path_of(instance, KEEP);
    if (access(keep.text, F_OK) != 0) return errno == ENOENT && host_tree_remove(temporary.text);
    if (access(temporary.text, F_OK) == 0) {
        if (!host_tree_remove(data.text) || rename(temporary.text, data.text) != 0) return false;
    } else if (errno != ENOENT) {
        return false;
    }
    return host_tree_sync(instance) && unlink(keep.text) == 0 && host_tree_sync(instance);
}

/* Cleans up after a server that was killed. Returns false if it still runs, or on an error. */
static bool clean_up(const char *instance)
{
    const int lock = lock_instance(instance);
    if (lock < 0) return false;
    const bool ok = resolve_temporary(instance);
    (void)rmdir(instance); /* Only if it is empty. */
    (void)close(lock);
    return ok;
}

/* 0: never. */
static int64_t saved_ns_of(const char *instance)
{
    struct stat saved;
    if (stat(path_of(instance, SAVED).text, &saved) != 0) return 0;
    return saved.st_mtim.tv_sec * 1000000000 + saved.st_mtim.tv_nsec;
}

static void note_other(struct others *others, const char *instance, bool is_stopped)
{
    (void)snprintf(others->any, sizeof others->any, "%s", instance);
    const int64_t saved_ns = saved_ns_of(instance);
    if (saved_ns == 0 || saved_ns < others->saved_ns) return;
    others->saved_ns = saved_ns;
    (void)snprintf(others->newest, sizeof others->newest, "%s", is_stopped ? instance : "");
}

static bool scan(const struct host_redis_data *data, const char *dbfilename, struct others *others)
{
    DIR *root = opendir(data->root);
    if (root == NULL) return false;
    for (const struct dirent *entry = readdir(root); entry != NULL; entry = readdir(root)) {
        char instance[HOST_REDIS_DATA_INSTANCE_SIZE];
        const char *end = strrchr(entry->d_name, '@');
        (void)snprintf(instance, sizeof instance, "%s/%s", data->root, entry->d_name);
        if (end == NULL || strcmp(instance, data->instance) == 0) continue;
        const bool is_stopped = clean_up(instance);
        const struct slice name = slice_of(entry->d_name, (uint64_t)(end - entry->d_name));
        if (slice_equal(name, slice_text(dbfilename)) && has_data(instance))
            note_other(others, instance, is_stopped);
    }
    (void)closedir(root);
    return true;
}

/* ---- sockets in temporary directories ------------------------------------------------------------------- */

/* If this fails, the next server copies the data instead of moving it. */
static void record_socket(const struct host_redis_data *data)
{
    FILE *file = fopen(path_of(data->instance, SOCKET).text, "we");
    if (file == NULL) return;
    (void)fputs(data->socket, file);
    (void)fclose(file);
}

static bool is_abandoned(const char *instance)
{
    struct path socket = {0};
    FILE *file = fopen(path_of(instance, SOCKET).text, "re");
    if (file == NULL) return false;
    const size_t size = fread(socket.text, 1, sizeof socket.text - 1, file);
    (void)fclose(file);
    return size > 0 && access(dirname(socket.text), F_OK) != 0 && errno == ENOENT;
}

/* A start with the wrong encryption key must change nothing. */
static bool can_open(const char *instance, const struct config *config)
{
    struct identity identity;
    return host_disk_peek_identity(path_of(instance, DATA).text, config->encryption_key_file,
                                   &identity);
}

/* Saves first, so that after a crash or a failed start, the next server finds the data in either place. */
static enum err take_over(const struct host_redis_data *data, const char *source, char *message)
{
    host_log_printf(1, "redis_data", "taking over %s/" DATA ": the directory of its socket is gone",
                    source);
    if (host_redis_data_save(data, message) != OK) return ERR_IO;
    if (rename(path_of(source, DATA).text, path_of(data->instance, DATA).text) != 0 ||
        !host_tree_sync(data->instance) || !host_tree_sync(source))
        return explain(source, message);
    /* Without data/, what remains has no effect. */
    (void)unlink(path_of(source, SAVED).text);
    (void)unlink(path_of(source, SOCKET).text);
    (void)rmdir(source);
    return OK;
}

/* ---- data that this server does not load ---------------------------------------------------------------- */

static const char *find_redis_file(const struct redis_conf *conf, char *manifest)
{
    (void)snprintf(manifest, CONFIG_PATH_MAX, "%s/%s.manifest", conf->appenddirname,
                   conf->appendfilename);
    const char *const names[] = {conf->dbfilename, conf->appendfilename, manifest};
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        struct stat status;
        if (stat(names[i], &status) == 0 && status.st_size > 0) return names[i];
    }
    return access(conf->appenddirname, X_OK) != 0 && errno == EACCES ? conf->appenddirname : NULL;
}

static enum err check_redis_files(const struct redis_conf *conf, bool is_empty, char *message)
{
    char manifest[CONFIG_PATH_MAX];
    const char *name = find_redis_file(conf, manifest);
    if (name == NULL) return OK;
    if (is_empty && !conf->ignore_redis_files) {
        return err_say(
            ERR_FOREIGN, message,
            "dir contains Redis' %.200s, which FlashKV does not load: choose another dir, "
            "or start empty with --ignore-redis-files yes and then run kvctl import "
            "(docs/using/development.md)",
            name);
    }
    host_log_always("redis_data", "Redis' %s is neither loaded nor updated; see kvctl import",
                    name);
    return OK;
}

/* Such as the volume of a container that ran kvnode. */
static enum err check_node_data(char *message)
{
    static const char *const folders[] = {".", "./data"};
    for (uint32_t i = 0; i < sizeof folders / sizeof folders[0]; i++) {
        if (!host_files_exists(folders[i], IDENTITY_FILE) || !host_files_exists(folders[i], "LOCK"))
            continue;
        return err_say(
            ERR_FOREIGN, message,
            "dir contains the data of a kvnode: open it with --data %s, or choose another dir",
            folders[i]);
    }
    return OK;
}

/* ---- opening -------------------------------------------------------------------------------------------- */

static void choose_paths(struct host_redis_data *data, const struct redis_conf *conf)
{
    const struct config *config = conf->config;
    const char *tmpdir = getenv("TMPDIR");
    char endpoint[32];
    data->is_outside = data->is_temporary && access(".", W_OK) != 0 && access(ROOT, F_OK) != 0;
    (void)snprintf(data->root, sizeof data->root, ROOT);
    if (data->is_outside) {
        (void)snprintf(data->root, sizeof data->root, "%s/" ROOT "-%u",
                       tmpdir != NULL && tmpdir[0] != 0 ? tmpdir : P_tmpdir, (unsigned)geteuid());
    }
    const unsigned port = config->client.port != 0 ? config->client.port : config->tls_client.port;
    (void)snprintf(endpoint, sizeof endpoint, "%u", port);
    if (port == 0) {
        if (!data->is_temporary) data->socket = config->unix_socket;
        (void)snprintf(endpoint, sizeof endpoint, "unix-%016" PRIx64,
                       hash64(config->unix_socket, strlen(config->unix_socket)));
    }
    (void)snprintf(data->instance, sizeof data->instance, "%s/%s@%s", data->root, conf->dbfilename,
                   endpoint);
}

/* The root and the instance are locked. */
static enum err prepare(struct host_redis_data *data, const struct redis_conf *conf, char *message)
{
    const char *instance = data->instance;
    struct others others = {0};
    if (!resolve_temporary(instance) || !scan(data, conf->dbfilename, &others) ||
        !host_tree_sync(data->root))
        return explain(instance, message);
    const bool has_own = has_data(instance);
    const char *source = has_own ? instance : others.newest;
    enum err err = check_redis_files(conf, source[0] == 0, message);
    if (err == OK && source[0] == 0 && !data->is_temporary) err = check_node_data(message);
    if (has_own && others.newest[0] != 0 && others.saved_ns > saved_ns_of(instance))
        host_log_printf(2, "redis_data", "using this port's own data, although %s was saved later",
                        others.newest);
    if (err != OK || (has_own && !data->is_temporary)) return err;
    if (data->socket != NULL && source[0] != 0 && is_abandoned(source) &&
        can_open(source, conf->config))
        return take_over(data, source, message);

    data->is_unused = !has_own;
    if (source[0] == 0) {
        if (others.any[0] != 0)
            host_log_printf(2, "redis_data", "starting empty: %s belongs to another port",
                            others.any);
        return OK;
    }
    host_log_printf(2, "redis_data", "starting from a copy of %s/" DATA, source);
    bool ok = host_tree_copy(path_of(source, DATA).text, path_of(instance, TEMPORARY).text);
    if (ok && !data->is_temporary)
        ok = host_tree_sync(instance) && touch(instance, KEEP) && resolve_temporary(instance);
    return ok ? OK : explain(instance, message);
}

static enum err open_instance(struct host_redis_data *data, const struct redis_conf *conf, int root,
                              char *message)
{
    struct stat status, current;
    if (fstat(root, &status) != 0) return explain(data->root, message);
    /* The last server to stop removes an empty root. */
    if (lstat(data->root, &current) != 0 || current.st_ino != status.st_ino) return ERR_AGAIN;
    if (status.st_uid != geteuid()) {
        return err_say(ERR_PERMISSION, message,
                       "dir: %.300s belongs to user %u: run as that user, or choose another dir",
                       data->root, (unsigned)status.st_uid);
    }
    if (mkdir(data->instance, 0700) != 0 && errno != EEXIST)
        return explain(data->instance, message);
    data->lock = lock_instance(data->instance);
    if (data->lock < 0) return errno == EWOULDBLOCK ? ERR_AGAIN : explain(data->instance, message);
    data->is_open = true;
    return prepare(data, conf, message);
}

/* ERR_AGAIN: another server is in the way. */
static enum err try_open(struct host_redis_data *data, const struct redis_conf *conf, char *message)
{
    if (mkdir(data->root, 0700) != 0 && errno != EEXIST) return explain(data->root, message);
    if (!data->is_outside && !host_tree_sync(".") && errno != EACCES && errno != EINVAL)
        return explain(data->root, message);
    const int root = lock_path(data->root, LOCK_EX);
    if (root < 0) return errno == ENOENT ? ERR_AGAIN : explain(data->root, message);
    const enum err err = open_instance(data, conf, root, message);
    (void)close(root);
    return err;
}

enum err host_redis_data_open(struct host_redis_data *data, const struct redis_conf *conf,
                              char *message)
{
    struct config *config = conf->config;
    *data = (struct host_redis_data){0};
    if (config->data[0] != 0)
        return check_redis_files(conf, !host_files_exists(config->data, IDENTITY_FILE), message);
    data->is_temporary = redis_conf_is_temporary(conf);
    choose_paths(data, conf);
    (void)snprintf(config->data, sizeof config->data, "%s/%s", data->instance,
                   data->is_temporary ? TEMPORARY : DATA);
    for (uint32_t i = 0; i < LOCK_TRIES; i++) {
        const enum err err = try_open(data, conf, message);
        if (err != ERR_AGAIN) return err;
        (void)usleep(LOCK_PAUSE_US);
    }
    return err_say(ERR_LOCKED, message,
                   "Address already in use: another server has this port and %.300s; stop it, or "
                   "choose another port, dir or dbfilename",
                   data->instance);
}

enum err host_redis_data_save(const struct host_redis_data *data, char *message)
{
    if (!data->is_open) return OK;
    if (data->is_outside) return err_say(ERR_READ_ONLY, message, "dir is not writable");
    const bool ok = (!data->is_temporary || touch(data->instance, KEEP)) &&
                    touch(data->instance, SAVED);
    if (ok && data->socket != NULL) record_socket(data);
    return ok ? OK : explain(data->instance, message);
}

void host_redis_data_close(struct host_redis_data *data)
{
    if (!data->is_open) return;
    data->is_open = false;
    /* Errors are harmless here, because the next start repeats the cleanup. */
    if (data->is_unused) {
        (void)rename(path_of(data->instance, DATA).text, path_of(data->instance, TEMPORARY).text);
        (void)unlink(path_of(data->instance, SAVED).text);
    }
    (void)resolve_temporary(data->instance);
    const int root = lock_path(data->root, LOCK_EX);
    if (root >= 0 && rmdir(data->instance) == 0) (void)rmdir(data->root);
    (void)close(data->lock);
    if (root >= 0) (void)close(root);
}
