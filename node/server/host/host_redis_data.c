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
#include <time.h>
#include <unistd.h>

#include "node/metadata/bootstrap/identity.h"
#include "node/server/host/host_disk.h"
#include "node/server/host/host_files.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_record.h"
#include "node/server/host/host_tree.h"
#include "storage/base/hash.h"

#define ROOT HOST_REDIS_DATA_ROOT
#define DATA "data"
#define TEMPORARY HOST_REDIS_DATA_TEMPORARY
#define KEEP "keep"
#define SAVED "saved"
#define GENERATION "generation"
#define REPLACED ROOT "/replaced"
#define NO_GENERATION (-1)
#define ASIDE_TRIES 1000u
/* The previous server may still be stopping. */
#define LOCK_TRIES 150u
#define LOCK_PAUSE_US 20000u

struct path {
    char text[CONFIG_PATH_MAX];
};

struct instance {
    char path[HOST_REDIS_DATA_INSTANCE_SIZE]; /* Empty: there is no such instance. */
    int64_t generation;
    int64_t saved_ns;
    bool has_data, is_running;
};

/* Of the other instances with the same dbfilename. */
struct others {
    struct instance main;   /* The highest generation above 0. */
    struct instance newest; /* Without a generation, and saved last. */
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

static enum err explain_owner(const char *path, const struct stat *status, char *message)
{
    return err_say(ERR_PERMISSION, message,
                   "dir: %.300s belongs to user %u: run as that user, chown -R it to user %u, or "
                   "choose another dir",
                   path, (unsigned)status->st_uid, (unsigned)geteuid());
}

/* ---- instance directories ------------------------------------------------------------------------------- */

/* Returns a descriptor that holds the lock, or -1 with errno. */
static int lock_path(const char *path, int operation)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (file < 0 || flock(file, operation) == 0) return file;
    const int error = errno;
    (void)close(file);
    errno = error;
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

static int64_t generation_of(const char *instance)
{
    char text[24];
    int64_t generation = 0;
    const int file = open(path_of(instance, GENERATION).text, O_RDONLY | O_CLOEXEC);
    if (file < 0) return NO_GENERATION;
    const ssize_t size = read(file, text, sizeof text);
    (void)close(file);
    const bool is_valid = size > 0 && slice_int64(slice_of(text, (uint64_t)size), &generation);
    return is_valid && generation >= 0 && generation < INT64_MAX ? generation : NO_GENERATION;
}

static bool set_generation(const char *instance, int64_t generation)
{
    const struct path next = path_of(instance, GENERATION ".next");
    const int file = open(next.text, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (file < 0) return false;
    const bool ok = dprintf(file, "%" PRId64, generation) > 0 && fsync(file) == 0;
    (void)close(file);
    return ok && rename(next.text, path_of(instance, GENERATION).text) == 0 &&
           host_tree_sync(instance);
}

/* Removes an instance without data/. What remains after a failure has no effect. */
static void remove_instance(const char *instance)
{
    static const char *const names[] = {GENERATION, GENERATION ".next", SAVED, "socket"};
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++)
        (void)unlink(path_of(instance, names[i]).text);
    (void)rmdir(instance);
}

static struct instance inspect(const char *path, bool is_running)
{
    struct instance instance = {.generation = generation_of(path),
                                .saved_ns = saved_ns_of(path),
                                .has_data = has_data(path),
                                .is_running = is_running};
    (void)snprintf(instance.path, sizeof instance.path, "%s", path);
    return instance;
}

/* Iterates over the other instances of @dbfilename, and cleans up all instances. */
static bool next_other(DIR *root, const struct host_redis_data *data, const char *dbfilename,
                       struct instance *instance)
{
    for (const struct dirent *entry = readdir(root); entry != NULL; entry = readdir(root)) {
        char path[HOST_REDIS_DATA_INSTANCE_SIZE];
        const char *end = strrchr(entry->d_name, '@');
        (void)snprintf(path, sizeof path, "%s/%s", data->root, entry->d_name);
        if (end == NULL || strcmp(end, HOST_REDIS_RECORD_SUFFIX) == 0 ||
            strcmp(path, data->instance) == 0)
            continue;
        const bool is_stopped = clean_up(path);
        const struct slice name = slice_of(entry->d_name, (uint64_t)(end - entry->d_name));
        if (!slice_equal(name, slice_text(dbfilename))) continue;
        *instance = inspect(path, !is_stopped);
        return true;
    }
    return false;
}

static bool scan(const struct host_redis_data *data, const char *dbfilename, struct others *others)
{
    DIR *root = opendir(data->root);
    if (root == NULL) return false;
    for (struct instance other; next_other(root, data, dbfilename, &other);) {
        /* A server that is starting may not have created its data yet. */
        if (other.generation > others->main.generation && (other.has_data || other.is_running))
            others->main = other;
        if (other.generation == NO_GENERATION && other.has_data &&
            other.saved_ns >= others->newest.saved_ns)
            others->newest = other;
    }
    (void)closedir(root);
    return true;
}

/* Returns 0 if the data cannot be read, as with the wrong encryption key. */
static uint64_t directory_id_of(const char *instance, const struct config *config)
{
    struct identity identity;
    const bool is_read = host_disk_peek_identity(path_of(instance, DATA).text,
                                                 config->encryption_key_file, &identity);
    return is_read ? identity.directory_id | 1 : 0;
}

/* Release 0.5 copied the data for each new port. Returning to such a port must not bring that copy back. */
static bool outdate_copies(const struct host_redis_data *data, const struct redis_conf *conf,
                           const struct instance *chosen)
{
    const uint64_t id = directory_id_of(chosen->path, conf->config);
    DIR *root = opendir(data->root);
    bool ok = root != NULL;
    for (struct instance other; ok && next_other(root, data, conf->dbfilename, &other);) {
        if (other.generation != NO_GENERATION || !other.has_data || other.is_running ||
            strcmp(other.path, chosen->path) == 0 ||
            directory_id_of(other.path, conf->config) != id)
            continue;
        host_log_printf(2, "redis_data", "%s is a copy from another port, and is no longer used%s",
                        other.path,
                        other.saved_ns > chosen->saved_ns ? ", although it was saved later" : "");
        ok = set_generation(other.path, 0);
    }
    if (root != NULL) (void)closedir(root);
    return ok;
}

/* ---- setting aside -------------------------------------------------------------------------------------- */

int host_redis_data_lock(void)
{
    for (uint32_t i = 0; i < LOCK_TRIES; i++) {
        struct stat locked, current;
        if (mkdir(ROOT, 0700) == 0) (void)host_tree_sync("."); /* `dir` may not be readable. */
        const int root = lock_path(ROOT, LOCK_EX);
        /* The last server to stop removes an empty root. */
        if (root < 0 || (fstat(root, &locked) == 0 && lstat(ROOT, &current) == 0 &&
                         current.st_ino == locked.st_ino))
            return root;
        (void)close(root);
    }
    errno = EAGAIN;
    return -1;
}

static bool sync_parent(const char *path)
{
    struct path copy;
    (void)snprintf(copy.text, sizeof copy.text, "%s", path);
    return host_tree_sync(dirname(copy.text));
}

/* Renames @path to @prefix, the time, and @name. */
static bool rename_with_time(const char *path, const char *prefix, const char *name,
                             struct path *target)
{
    char stamp[32] = "";
    struct tm parts;
    struct stat status;
    const time_t now = time(NULL);
    if (gmtime_r(&now, &parts) != NULL)
        (void)strftime(stamp, sizeof stamp, "%Y%m%dT%H%M%SZ", &parts);
    for (uint32_t i = 0; i < ASIDE_TRIES; i++) {
        (void)snprintf(target->text, sizeof target->text, "%s%s-%u-%s", prefix, stamp, i, name);
        if (lstat(target->text, &status) == 0) continue;
        return rename(path, target->text) == 0 && sync_parent(target->text) && sync_parent(path);
    }
    errno = EEXIST;
    return false;
}

bool host_redis_data_set_aside(const char *path, const char *reason)
{
    struct path target, prefix;
    const char *slash = strrchr(path, '/');
    const char *name = slash != NULL ? slash + 1 : path;
    const bool has_folder = mkdir(REPLACED, 0700) == 0 ? host_tree_sync(ROOT) : errno == EEXIST;
    if (!has_folder || !rename_with_time(path, REPLACED "/", name, &target)) {
        /* The option `data` may name another file system. */
        (void)snprintf(prefix.text, sizeof prefix.text, "%.800s.replaced-", path);
        if (errno != EXDEV || !rename_with_time(path, prefix.text, name, &target)) return false;
    }
    host_log_printf(2, "redis_data", "moved %s to %s, because %s; delete it if you do not need it",
                    path, target.text, reason);
    return true;
}

/* ---- data that this server does not load ---------------------------------------------------------------- */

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
        (void)snprintf(endpoint, sizeof endpoint, "unix-%016" PRIx64,
                       hash64(config->unix_socket, strlen(config->unix_socket)));
    }
    (void)snprintf(data->instance, sizeof data->instance, "%s/%s@%s", data->root, conf->dbfilename,
                   endpoint);
}

/* Returns the instance that the server continues, or NULL. @own is not running. */
static const struct instance *choose_source(const struct instance *own, const struct others *others)
{
    const struct instance *main = &others->main;
    const bool has_main = main->path[0] != 0;
    const bool is_outdated = own->generation != NO_GENERATION && own->generation < main->generation;
    if (own->has_data && (!is_outdated || main->is_running)) return own;
    const struct instance *source = has_main ? main : &others->newest;
    return source->path[0] != 0 && !source->is_running ? source : NULL;
}

/* Returns the generation that the server's data gets, or NO_GENERATION if it is not the main data. */
static int64_t next_generation(const struct instance *own, const struct others *others,
                               const struct instance *source)
{
    const struct instance *main = &others->main;
    if (source == own && own->generation > main->generation) return own->generation;
    if (main->path[0] != 0) return source == main ? main->generation + 1 : NO_GENERATION;
    return source != NULL || !others->newest.is_running ? 1 : NO_GENERATION;
}

/* After a crash at any point, the next server finds the main data in one of the two places. */
static bool take_over(const struct instance *own, const struct instance *source, int64_t generation)
{
    const struct path target = path_of(own->path, DATA);
    if (source != NULL && source != own && own->has_data &&
        !host_redis_data_set_aside(target.text, "later writes were made on another port"))
        return false;
    if (generation == NO_GENERATION) {
        const bool is_removed = unlink(path_of(own->path, GENERATION).text) == 0;
        return is_removed ? host_tree_sync(own->path) : errno == ENOENT;
    }
    if (generation != own->generation && !set_generation(own->path, generation)) return false;
    if (source == NULL || source == own) return true;

    if (rename(path_of(source->path, DATA).text, target.text) != 0 || !host_tree_sync(own->path) ||
        !host_tree_sync(source->path))
        return false;
    remove_instance(source->path);
    return true;
}

/* The root and the instance are locked. */
static enum err prepare(struct host_redis_data *data, const struct redis_conf *conf, char *message)
{
    struct others others = {0};
    if (!resolve_temporary(data->instance) || !scan(data, conf->dbfilename, &others) ||
        !host_tree_sync(data->root))
        return explain(data->instance, message);
    const struct instance own = inspect(data->instance, false);
    const struct instance *source = choose_source(&own, &others);
    const int64_t generation = next_generation(&own, &others, source);
    if (source == NULL && !data->is_temporary && check_node_data(message) != OK) return ERR_FOREIGN;
    if (generation == NO_GENERATION && !data->is_temporary)
        host_log_printf(2, "redis_data",
                        "this port has data of its own, because servers have used this dir and "
                        "dbfilename at the same time");

    if (data->is_temporary) {
        data->generation = generation == NO_GENERATION ? 0 : (uint64_t)generation;
        data->is_copy = source == &own;
        if (source == NULL) return OK;
        (void)snprintf(data->source, sizeof data->source, "%s/" DATA, source->path);
        return OK;
    }
    /* A start with the wrong encryption key must change nothing. It fails when the node opens the data. */
    if (source != NULL && host_files_exists(path_of(source->path, DATA).text, IDENTITY_FILE) &&
        directory_id_of(source->path, conf->config) == 0) {
        (void)snprintf(conf->config->data, sizeof conf->config->data, "%s/" DATA, source->path);
        return OK;
    }
    data->is_unused = source == NULL;
    const bool is_first = source != NULL && source->generation == NO_GENERATION && generation > 0;
    if (is_first && !outdate_copies(data, conf, source)) return explain(data->root, message);
    return take_over(&own, source, generation) ? OK : explain(data->instance, message);
}

static enum err open_instance(struct host_redis_data *data, const struct redis_conf *conf, int root,
                              char *message)
{
    struct stat status, current;
    if (fstat(root, &status) != 0) return explain(data->root, message);
    /* The last server to stop removes an empty root. */
    if (lstat(data->root, &current) != 0 || current.st_ino != status.st_ino) return ERR_AGAIN;
    if (status.st_uid != geteuid()) return explain_owner(data->root, &status, message);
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
    struct stat status;
    if (lstat(data->root, &status) == 0 && status.st_uid != geteuid())
        return explain_owner(data->root, &status, message);
    const int root = lock_path(data->root, LOCK_EX);
    if (root < 0) return errno == ENOENT ? ERR_AGAIN : explain(data->root, message);
    const enum err err = open_instance(data, conf, root, message);
    /* No other server may start on the source before it is copied. */
    if (data->source[0] != 0) data->root_lock = root;
    if (data->source[0] == 0) (void)close(root);
    return err;
}

enum err host_redis_data_open(struct host_redis_data *data, const struct redis_conf *conf,
                              char *message)
{
    struct config *config = conf->config;
    *data = (struct host_redis_data){0};
    if (config->data[0] != 0) return OK;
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

const char *host_redis_data_existing(const struct host_redis_data *data,
                                     const struct config *config)
{
    const char *path = data->is_temporary ? data->source : config->data;
    return path[0] != 0 && host_files_exists(path, IDENTITY_FILE) ? path : NULL;
}

static void release_source(struct host_redis_data *data)
{
    if (data->source[0] != 0) (void)close(data->root_lock);
    data->source[0] = 0;
}

enum err host_redis_data_copy(struct host_redis_data *data, bool is_wanted, char *message)
{
    enum err err = OK;
    if (is_wanted && data->source[0] != 0) {
        host_log_printf(2, "redis_data", "starting from a copy of %s", data->source);
        if (!host_tree_copy(data->source, path_of(data->instance, TEMPORARY).text))
            err = explain(data->instance, message);
    }
    data->is_copy = data->is_copy && is_wanted;
    release_source(data);
    return err;
}

static bool keep_temporary(const struct host_redis_data *data)
{
    const char *instance = data->instance;
    if (!data->is_copy && has_data(instance) &&
        !host_redis_data_set_aside(path_of(instance, DATA).text, "a client has saved other data"))
        return false;
    if (data->generation > 0 && !set_generation(instance, (int64_t)data->generation)) return false;
    return touch(instance, KEEP);
}

enum err host_redis_data_keep(struct host_redis_data *data, char *message)
{
    if (!data->is_open) return OK;
    if (data->is_outside) return err_say(ERR_READ_ONLY, message, "dir is not writable");
    if ((data->is_temporary && !data->is_kept && !keep_temporary(data)) ||
        !touch(data->instance, SAVED))
        return explain(data->instance, message);
    data->is_kept = true;
    return OK;
}

void host_redis_data_close(struct host_redis_data *data)
{
    if (!data->is_open) return;
    data->is_open = false;
    release_source(data);
    /* Errors are harmless here, because the next start repeats the cleanup. */
    if (data->is_unused)
        (void)rename(path_of(data->instance, DATA).text, path_of(data->instance, TEMPORARY).text);
    (void)resolve_temporary(data->instance);
    const int root = lock_path(data->root, LOCK_EX);
    if (root >= 0 && !has_data(data->instance)) {
        remove_instance(data->instance);
        (void)rmdir(data->root);
    }
    (void)close(data->lock);
    if (root >= 0) (void)close(root);
}
