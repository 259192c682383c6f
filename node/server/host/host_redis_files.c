#include "node/server/host/host_redis_files.h"

#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_data.h"
#include "node/server/host/host_redis_record.h"
#include "node/server/host/host_tree.h"

#define TEMPORARY_PREFIX "temp-flashkv-"
#define STALE_SUFFIX ".stale"

/* The RDB file, as the record sees it. */
struct dump {
    struct host_redis_record record;
    struct host_redis_file file;
};

static bool inspect(const struct redis_conf *conf, struct dump *dump)
{
    host_redis_record_read(conf->dbfilename, &dump->record);
    if (!host_redis_record_identify(conf->dbfilename, &dump->file)) return false;
    dump->file.origin = host_redis_record_origin(&dump->record, &dump->file);
    return true;
}

static bool is_foreign(const struct dump *dump)
{
    return dump->file.size > 0 && dump->file.origin == HOST_REDIS_FOREIGN;
}

static bool is_known(const struct dump *dump)
{
    return dump->file.size > 0 && dump->file.origin != HOST_REDIS_FOREIGN;
}

static bool sync_dir(void)
{
    return host_tree_sync(".") || errno == EACCES || errno == EINVAL;
}

static bool unlock(int lock, bool result)
{
    const int code = errno;
    if (lock >= 0) (void)close(lock);
    errno = code;
    return result;
}

/* ---- append-only files ---------------------------------------------------------------------------------- */

/* A file that cannot be examined counts, so that loading it reports the problem. */
static bool has_content(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 ? status.st_size > 0 : errno == EACCES;
}

static bool has_manifest(const struct redis_conf *conf)
{
    char manifest[CONFIG_PATH_MAX];
    (void)snprintf(manifest, sizeof manifest, "%s/%s.manifest", conf->appenddirname,
                   conf->appendfilename);
    return has_content(manifest);
}

static bool has_aof(const struct redis_conf *conf)
{
    return has_manifest(conf) || has_content(conf->appendfilename);
}

static bool has_own_aof(const struct redis_conf *conf, const struct host_redis_record *record)
{
    struct host_redis_file file;
    return record->aof.size > 0 && host_redis_record_identify(conf->appendfilename, &file) &&
           host_redis_record_is_same(&file, &record->aof);
}

/* Whether there is one that the data may lack. */
static bool has_foreign_aof(const struct redis_conf *conf, const struct host_redis_record *record)
{
    return !record->ignores_aof && (has_own_aof(conf, record) ? has_manifest(conf) : has_aof(conf));
}

/* Returns whether none is left. The single file of Redis 6 goes first, because a manifest takes precedence over it. */
static bool set_aof_aside(const struct redis_conf *conf)
{
    static const char reason[] = "FlashKV does not update it";
    if (has_content(conf->appendfilename) &&
        !host_redis_data_set_aside(conf->appendfilename, reason))
        return false;
    return !has_aof(conf) || host_redis_data_set_aside(conf->appenddirname, reason);
}

/* ---- starting ------------------------------------------------------------------------------------------- */

enum err host_redis_files_choose(const struct redis_conf *conf, bool has_data,
                                 enum host_redis_load *load, char *message)
{
    struct dump dump;
    const bool is_readable = inspect(conf, &dump);
    const int code = errno;
    *load = HOST_REDIS_LOAD_NOTHING;
    /* Release 0.5 has written that data, and the files are those from before. */
    if (conf->ignore_redis_files || (has_data && !dump.record.exists)) return OK;

    if (has_data ? has_foreign_aof(conf, &dump.record) : has_aof(conf)) {
        if (conf->appendonly) *load = HOST_REDIS_LOAD_AOF;
        if (conf->appendonly) return OK;
        host_log_printf(2, "redis_data",
                        "Redis' append-only file is not loaded without appendonly "
                        "yes; with it, the file would replace the data");
    }
    if (has_data && conf->appendonly) {
        if (is_foreign(&dump))
            host_log_printf(2, "redis_data",
                            "%s is not loaded, because appendonly is yes: to restore it, start "
                            "once with --appendonly no",
                            conf->dbfilename);
        return OK;
    }
    if (!is_readable) {
        return err_say(ERR_IO, message,
                       "cannot read %s in dir: %s; correct its permissions, or move it",
                       conf->dbfilename, strerror(code));
    }
    if (has_data ? is_foreign(&dump) : dump.file.size > 0) *load = HOST_REDIS_LOAD_RDB;
    return OK;
}

bool host_redis_files_adopt(const struct redis_conf *conf, enum host_redis_load load, bool had_data,
                            bool *is_current, bool *is_removed)
{
    struct dump dump;
    const int lock = host_redis_data_lock();
    if (lock < 0) return false;
    const bool is_readable = inspect(conf, &dump);
    struct host_redis_record *record = &dump.record;
    const bool is_inherited = had_data && !record->exists;
    const bool is_ignored = is_inherited || conf->ignore_redis_files;

    if (!has_own_aof(conf, record) || (unlink(conf->appendfilename) == 0 && sync_dir()))
        record->aof = (struct host_redis_file){0};
    if (is_ignored || load == HOST_REDIS_LOAD_AOF) record->ignores_aof = !set_aof_aside(conf);
    if (!has_aof(conf)) record->ignores_aof = false;
    if (is_inherited) record->inherited = dump.file;
    const bool is_old = is_readable ? had_data && dump.file.size > 0 &&
                                          dump.file.origin != HOST_REDIS_WRITTEN &&
                                          host_redis_record_is_same(&record->inherited, &dump.file)
                                    : is_inherited;
    *is_removed = is_old && !conf->ignore_redis_files &&
                  host_redis_data_set_aside(conf->dbfilename,
                                            "it is older than the data of release 0.5");
    if (*is_removed) dump.file = (struct host_redis_file){0};
    /* Without a record, no later start loads the file either. */
    if (is_inherited && !is_readable && !*is_removed) return unlock(lock, true);

    *is_current = load == HOST_REDIS_LOAD_RDB ||
                  (load == HOST_REDIS_LOAD_NOTHING &&
                   (had_data ? record->is_current && is_known(&dump) : dump.file.size == 0));
    if (is_foreign(&dump) && is_ignored) dump.file.origin = HOST_REDIS_IGNORED;
    if (is_foreign(&dump) && load != HOST_REDIS_LOAD_NOTHING) dump.file.origin = HOST_REDIS_LOADED;
    /* A file that a job has moved away is still known if it returns unchanged. */
    if (is_known(&dump)) {
        record->files[0] = dump.file;
        record->files[1] = (struct host_redis_file){0};
    }
    record->is_current = false;
    return unlock(lock, host_redis_record_write(conf->dbfilename, record));
}

/* ---- saving --------------------------------------------------------------------------------------------- */

void host_redis_files_temporary(const struct redis_conf *conf, char path[CONFIG_PATH_MAX])
{
    (void)snprintf(path, CONFIG_PATH_MAX, TEMPORARY_PREFIX "%d-%u.tmp", (int)getpid(),
                   (unsigned)conf->port);
}

void host_redis_files_clean(void)
{
    DIR *dir = opendir(".");
    if (dir == NULL) return;
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        int64_t pid = 0;
        if (strncmp(entry->d_name, TEMPORARY_PREFIX, strlen(TEMPORARY_PREFIX)) != 0) continue;
        const char *digits = entry->d_name + strlen(TEMPORARY_PREFIX);
        if (!slice_int64(slice_of(digits, strcspn(digits, "-")), &pid) || pid < 1 ||
            pid > INT32_MAX)
            continue;
        /* In a container, each run has the same process id. */
        if (pid == getpid() || (kill((pid_t)pid, 0) != 0 && errno == ESRCH))
            (void)unlink(entry->d_name);
    }
    (void)closedir(dir);
}

/* Redis' name always refers to a complete file, so the one that is set aside is a second link if possible. */
static bool preserve(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    (void)snprintf(path, sizeof path, "%s.original", conf->dbfilename);
    const char *name = link(conf->dbfilename, path) == 0 ? path : conf->dbfilename;
    if (host_redis_data_set_aside(name, "FlashKV did not write it, and a save replaces it"))
        return true;
    const int code = errno;
    if (name == path) (void)unlink(path);
    errno = code;
    return false;
}

bool host_redis_files_publish(const struct redis_conf *conf, mode_t mode)
{
    char path[CONFIG_PATH_MAX];
    struct dump dump;
    struct host_redis_file next;
    host_redis_files_temporary(conf, path);
    (void)chmod(path, mode); /* Some file systems have no permissions. */
    if (!host_redis_record_identify(path, &next)) return false;
    if (next.size == 0) errno = ENOENT;
    const int lock = next.size > 0 ? host_redis_data_lock() : -1;
    if (lock < 0) return false;
    const bool is_other = !inspect(conf, &dump) ||
                          (dump.file.size > 0 && dump.file.origin != HOST_REDIS_WRITTEN);
    if (is_other && !preserve(conf)) return unlock(lock, false);

    next.origin = HOST_REDIS_WRITTEN;
    if (!dump.record.exists) dump.record.inherited = dump.file;
    /* Whatever a crash leaves in place is older than the data. That matters if the start could write no record. */
    if (is_foreign(&dump)) dump.file.origin = HOST_REDIS_IGNORED;
    if (dump.file.size > 0) dump.record.files[0] = dump.file;
    if (!dump.record.exists) dump.record.ignores_aof = has_aof(conf);
    dump.record.files[1] = next;
    dump.record.is_current = false;
    if (!host_redis_record_write(conf->dbfilename, &dump.record) ||
        rename(path, conf->dbfilename) != 0 || !sync_dir())
        return unlock(lock, false);
    dump.record.files[0] = next;
    dump.record.files[1] = (struct host_redis_file){0};
    return unlock(lock, host_redis_record_write(conf->dbfilename, &dump.record));
}

enum host_redis_dump host_redis_files_find(const struct redis_conf *conf)
{
    struct dump dump;
    if (!inspect(conf, &dump) || is_foreign(&dump)) return HOST_REDIS_DUMP_FOREIGN;
    return dump.file.size > 0 ? HOST_REDIS_DUMP_KNOWN : HOST_REDIS_DUMP_MISSING;
}

bool host_redis_files_retire(const struct redis_conf *conf)
{
    char path[CONFIG_PATH_MAX];
    struct dump dump;
    const int lock = host_redis_data_lock();
    if (lock < 0 || !inspect(conf, &dump)) return unlock(lock, false);
    if (!is_known(&dump)) return unlock(lock, true);
    if (dump.file.origin != HOST_REDIS_WRITTEN)
        return unlock(lock, host_redis_data_set_aside(conf->dbfilename, "it is outdated"));

    (void)snprintf(path, sizeof path, "%s" STALE_SUFFIX, conf->dbfilename);
    if (rename(conf->dbfilename, path) != 0 || !sync_dir()) return unlock(lock, false);
    host_log_printf(2, "redis_data", "renamed %s to %s, because it is outdated", conf->dbfilename,
                    path);
    /* Whoever renames it back wants it to be loaded. */
    memset(dump.record.files, 0, sizeof dump.record.files);
    return unlock(lock, host_redis_record_write(conf->dbfilename, &dump.record));
}

/* Redis loads an append-only file that has only its RDB preamble. This is no link, because a restore may overwrite the
 * RDB file in place. */
static bool leave_aof(const struct redis_conf *conf, struct host_redis_record *record, mode_t mode)
{
    char path[CONFIG_PATH_MAX];
    host_redis_files_temporary(conf, path);
    record->aof = record->files[0];
    const bool ok = host_tree_copy(conf->dbfilename, path) &&
                    host_redis_record_write(conf->dbfilename, record);
    if (ok) (void)chmod(path, mode); /* Some file systems have no permissions. */
    if (ok && rename(path, conf->appendfilename) == 0) return sync_dir();
    const int code = errno;
    (void)unlink(path);
    errno = code;
    return false;
}

bool host_redis_files_finish(const struct redis_conf *conf, mode_t mode)
{
    struct dump dump;
    const int lock = host_redis_data_lock();
    if (lock < 0 || !inspect(conf, &dump)) return unlock(lock, false);
    if (!is_known(&dump)) return unlock(lock, true);
    dump.record.files[0] = dump.file;
    dump.record.is_current = true;
    if (conf->appendonly && conf->config->encryption_key_file[0] == 0 && !has_aof(conf))
        return unlock(lock, leave_aof(conf, &dump.record, mode));
    return unlock(lock, host_redis_record_write(conf->dbfilename, &dump.record));
}
