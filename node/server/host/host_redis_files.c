#include "node/server/host/host_redis_files.h"

#include <dirent.h>
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_redis_aof.h"
#include "node/server/host/host_redis_data.h"
#include "node/server/host/host_redis_record.h"
#include "node/server/host/host_tree.h"
#include "storage/base/check.h"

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

/* The append-only file, as the records see it. */
struct aof {
    struct host_redis_file file;
    struct host_redis_guard guard;
    bool is_own;   /* The last stop has left it. */
    bool is_known; /* That, or the data is known to be newer. */
    /* The other dbfilename whose server has left the file or the guard, or empty. */
    char writer[REDIS_CONF_NAME_SIZE];
};

static bool is_file(const struct host_redis_file *file, const struct host_redis_file *known)
{
    return file->size > 0 && host_redis_record_is_same(file, known);
}

static struct aof inspect_aof(const struct redis_conf *conf, const struct host_redis_record *record)
{
    struct aof aof = {.file = host_redis_aof_identify(conf),
                      .guard = host_redis_aof_find_guard(conf)};
    aof.is_own = is_file(&aof.file, &record->aof);
    aof.is_known = aof.is_own || is_file(&aof.file, &record->inherited_aof) ||
                   (record->ignores_aof && is_file(&aof.file, &record->last_aof));
    if (!aof.is_own) (void)host_redis_record_find_writer(&aof.file, aof.writer);
    if (aof.file.size == 0 && strcmp(aof.guard.dbfilename, conf->dbfilename) != 0)
        memcpy(aof.writer, aof.guard.dbfilename, sizeof aof.writer);
    return aof;
}

/* Whether the data of @writer began as what this record's last stop has handed over. */
static bool is_continued_by(const struct host_redis_record *record, const char *writer)
{
    struct host_redis_record other;
    host_redis_record_read(writer, &other);
    return is_file(&record->aof, &other.last_aof);
}

/* The record comes first, so that the file is not loaded again if it stays. */
static bool set_aof_aside(const struct redis_conf *conf, struct host_redis_record *record,
                          const struct aof *aof)
{
    record->last_aof = aof->file;
    record->ignores_aof = true;
    if (!host_redis_record_write(conf->dbfilename, record)) return false;
    if (host_redis_aof_is_in_use(conf)) return true;
    record->ignores_aof = !host_redis_aof_set_aside(conf);
    if (record->ignores_aof)
        host_log_printf(2, "redis_data",
                        "the append-only file is outdated, and cannot be moved: %s",
                        strerror(errno));
    return true;
}

static void guard(const struct redis_conf *conf, mode_t mode)
{
    if (host_redis_aof_is_in_use(conf) || host_redis_aof_guard(conf, mode)) return;
    host_log_printf(2, "redis_data",
                    "cannot write to %s: %s; after a crash, Redis would start empty",
                    conf->appenddirname, strerror(errno));
}

bool host_redis_files_supersede_aof(const struct redis_conf *conf, bool is_guarded, mode_t mode)
{
    struct host_redis_record record;
    const int lock = host_redis_data_lock();
    if (lock < 0) return false;
    host_redis_record_read(conf->dbfilename, &record);
    const struct aof aof = inspect_aof(conf, &record);
    /* Without a record, no later start loads the file. */
    if (record.exists && aof.file.size > 0 && aof.writer[0] == 0 &&
        (!set_aof_aside(conf, &record, &aof) ||
         !host_redis_record_write(conf->dbfilename, &record)))
        return unlock(lock, false);
    if (is_guarded) guard(conf, mode);
    return unlock(lock, true);
}

/* ---- starting ------------------------------------------------------------------------------------------- */

enum err host_redis_files_check_writers(const struct redis_conf *conf, char *message)
{
    if (!host_redis_aof_is_in_use(conf)) return OK;
    return err_say(ERR_LOCKED, message,
                   "another process is writing the append-only file %.100s: stop that server, or "
                   "choose another dir or appendfilename",
                   conf->appendfilename);
}

/* Redis selects its data by appendfilename, and FlashKV by dbfilename. */
static enum err refuse_other_name(const struct redis_conf *conf, const struct aof *aof,
                                  char *message)
{
    return err_say(ERR_FOREIGN, message,
                   "the latest writes for %.80s are in the data of dbfilename %.80s: start with "
                   "that dbfilename, which can change after a clean stop; or give "
                   "--ignore-redis-files yes once to start without them",
                   conf->appendfilename, aof->writer);
}

static enum err choose_aof_without_data(const struct redis_conf *conf, const struct dump *dump,
                                        enum host_redis_load *load, char *message)
{
    const struct aof aof = inspect_aof(conf, &dump->record);
    if (aof.file.size > 0) *load = HOST_REDIS_LOAD_AOF;
    if (aof.file.size > 0 || aof.guard.dbfilename[0] == 0 || aof.guard.is_held) return OK;
    struct host_redis_record other = {0};
    if (aof.writer[0] != 0) host_redis_record_read(aof.writer, &other);
    if (other.exists) return refuse_other_name(conf, &aof, message);
    if (dump->record.exists || dump->file.size > 0) return OK;
    return err_say(ERR_NOT_FOUND, message,
                   "%.80s/%.80s.manifest is FlashKV's placeholder, and has no data: "
                   "restore " HOST_REDIS_DATA_ROOT
                   " or the RDB file, or delete the manifest to start empty",
                   conf->appenddirname, conf->appendfilename);
}

static enum err choose_aof(const struct redis_conf *conf, const struct host_redis_record *record,
                           const char *data, enum host_redis_load *load, char *message)
{
    const struct aof aof = inspect_aof(conf, record);
    if (aof.writer[0] != 0 && !is_continued_by(record, aof.writer)) {
        host_log_printf(2, "redis_data",
                        "%s belongs to the data of dbfilename %s, and is not loaded: give each "
                        "server its own appendfilename",
                        conf->appendfilename, aof.writer);
        return OK;
    }
    if (aof.file.size == 0) return aof.writer[0] != 0 ? refuse_other_name(conf, &aof, message) : OK;
    if (aof.is_known) {
        if (!aof.is_own)
            host_log_line(2, "redis_data",
                          "the append-only file is older than the data, and is not loaded");
        return OK;
    }
    if (record->aof.size == 0) {
        return err_say(ERR_FOREIGN, message,
                       "the append-only file may lack writes that FlashKV's data has: to keep the "
                       "data, start once with --ignore-redis-files yes; to load the file instead, "
                       "move %.200s out of dir",
                       data);
    }
    *load = HOST_REDIS_LOAD_AOF;
    return OK;
}

/* The time of the last change to the log of the directory @data. */
static uint64_t last_write_ns(const char *data)
{
    char path[CONFIG_PATH_MAX + 16];
    uint64_t last_ns = 0;
    (void)snprintf(path, sizeof path, "%s/shard-0000", data);
    DIR *dir = opendir(path);
    if (dir == NULL) return UINT64_MAX;
    const int parent = dirfd(dir);
    CHECK(parent >= 0);
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        struct stat status;
        if (strstr(entry->d_name, ".log") == NULL ||
            fstatat(parent, entry->d_name, &status, 0) != 0)
            continue;
        const uint64_t ns = (uint64_t)status.st_mtim.tv_sec * 1000000000u +
                            (uint64_t)status.st_mtim.tv_nsec;
        if (ns > last_ns) last_ns = ns;
    }
    (void)closedir(dir);
    return last_ns;
}

static bool is_empty_file(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISREG(status.st_mode) && status.st_size == 0;
}

static void explain_unloaded(const struct redis_conf *conf, const struct dump *dump)
{
    if (is_foreign(dump) && conf->appendonly) {
        host_log_printf(2, "redis_data",
                        "%s is not loaded, because appendonly is yes: to restore it, start "
                        "once with --appendonly no",
                        conf->dbfilename);
    } else if (dump->file.size > 0 && !dump->record.is_current &&
               dump->file.origin != HOST_REDIS_IGNORED) {
        host_log_printf(2, "redis_data",
                        "%s is not loaded, because the data may have later writes: to return to "
                        "that file, stop with SHUTDOWN NOSAVE, touch it, and start%s",
                        conf->dbfilename,
                        conf->appendonly ? " once with --appendonly no" : " again");
    }
}

enum err host_redis_files_choose(const struct redis_conf *conf, const char *data,
                                 enum host_redis_load *load, char *message)
{
    struct dump dump;
    const bool is_readable = inspect(conf, &dump);
    const int code = errno;
    *load = HOST_REDIS_LOAD_NOTHING;
    /* Release 0.5 has written that data, and the files are those from before. */
    if (conf->ignore_redis_files || (data != NULL && !dump.record.exists)) return OK;

    if (conf->appendonly) {
        enum err err = host_redis_files_check_writers(conf, message);
        if (err == OK)
            err = data != NULL ? choose_aof(conf, &dump.record, data, load, message)
                               : choose_aof_without_data(conf, &dump, load, message);
        if (err != OK || *load == HOST_REDIS_LOAD_AOF) return err;
        if (data != NULL) explain_unloaded(conf, &dump);
        if (data != NULL) return OK;
    } else {
        const struct aof aof = inspect_aof(conf, &dump.record);
        if (aof.file.size > 0 && (data == NULL || !aof.is_known))
            host_log_line(2, "redis_data",
                          "the append-only file is not loaded without appendonly yes");
    }
    if (!is_readable) {
        return err_say(ERR_IO, message,
                       "cannot read %s in dir: %s; correct its permissions, or move it",
                       conf->dbfilename, strerror(code));
    }
    if (!conf->appendonly && is_empty_file(conf->dbfilename)) {
        return err_say(
            ERR_CORRUPT, message,
            "cannot load %s, and no data was changed: it is empty; restore it, or delete it",
            conf->dbfilename);
    }
    if (data == NULL ? dump.file.size > 0
                     : host_redis_record_is_restore(&dump.record, &dump.file, last_write_ns(data)))
        *load = HOST_REDIS_LOAD_RDB;
    if (*load == HOST_REDIS_LOAD_NOTHING) explain_unloaded(conf, &dump);
    return OK;
}

bool host_redis_files_announce(const struct redis_conf *conf)
{
    struct host_redis_record record;
    const int lock = host_redis_data_lock();
    if (lock < 0) return false;
    host_redis_record_read(conf->dbfilename, &record);
    if (record.exists) return unlock(lock, true);
    record.aof.size = 1; /* As after a hand-over, but no file matches it. */
    return unlock(lock, host_redis_record_write(conf->dbfilename, &record));
}

bool host_redis_files_adopt(const struct redis_conf *conf, enum host_redis_load load, bool had_data,
                            mode_t mode, bool *is_current, bool *is_removed)
{
    struct dump dump;
    const int lock = host_redis_data_lock();
    if (lock < 0) return false;
    const bool is_readable = inspect(conf, &dump);
    struct host_redis_record *record = &dump.record;
    const bool is_inherited = had_data && !record->exists;
    const bool is_ignored = is_inherited || conf->ignore_redis_files;
    const struct aof aof = inspect_aof(conf, record);

    /* The guard comes first, so that Redis cannot start empty in between. A full disk gets a second try below. */
    if (aof.is_own) (void)host_redis_aof_guard(conf, mode);
    const bool is_deleted = aof.is_own && unlink(conf->appendfilename) == 0 && sync_dir();
    const bool is_aof_outdated = aof.file.size > 0 && !is_deleted &&
                                 (load == HOST_REDIS_LOAD_AOF ||
                                  (aof.writer[0] == 0 &&
                                   (is_ignored || (had_data && aof.is_known))));
    record->aof = (struct host_redis_file){0};
    record->ignores_aof = false;
    if (is_inherited) record->inherited_aof = aof.file;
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
    record->is_current = record->is_discarded = false;
    if (is_aof_outdated && !set_aof_aside(conf, record, &aof)) return unlock(lock, false);
    if (conf->appendonly || aof.is_own) guard(conf, mode);
    /* If the first write has succeeded, the record is safe, and the start must not fail any more. */
    return unlock(lock, host_redis_record_write(conf->dbfilename, record) || is_aof_outdated);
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
    host_redis_record_reserve(path);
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
    if (!dump.record.exists) dump.record.inherited_aof = host_redis_aof_identify(conf);
    dump.record.files[1] = next;
    dump.record.is_current = false;
    if (!host_redis_record_write(conf->dbfilename, &dump.record) ||
        rename(path, conf->dbfilename) != 0 || !sync_dir())
        return unlock(lock, false);
    /* The rename has changed its ctime. */
    if (host_redis_record_identify(conf->dbfilename, &dump.file) && is_file(&dump.file, &next))
        next.changed_ns = dump.file.changed_ns;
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
    if (ok && rename(path, conf->appendfilename) == 0)
        return sync_dir() && host_redis_aof_remove_guard(conf);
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
    host_redis_aof_release_guard();
    const struct aof aof = inspect_aof(conf, &dump.record);
    const bool is_free = (aof.file.size == 0 || aof.is_own) && aof.writer[0] == 0 &&
                         !aof.guard.is_held && !host_redis_aof_is_in_use(conf);
    /* Redis may return with `appendonly yes` even if this run had `no`. */
    const bool needs_aof = (conf->appendonly || aof.guard.dbfilename[0] != 0) &&
                           conf->config->encryption_key_file[0] == 0;
    if (needs_aof && dump.record.ignores_aof && aof.is_known && !host_redis_aof_is_in_use(conf)) {
        errno = EACCES; /* The outdated file could not be moved, and Redis would load it. */
        return unlock(lock, false);
    }
    if (is_free && needs_aof) return unlock(lock, leave_aof(conf, &dump.record, mode));
    if (is_free && !conf->appendonly && !host_redis_aof_remove_guard(conf))
        return unlock(lock, false);
    return unlock(lock, host_redis_record_write(conf->dbfilename, &dump.record));
}

bool host_redis_files_note_discarded(const struct redis_conf *conf)
{
    struct host_redis_record record;
    const int lock = host_redis_data_lock();
    if (lock < 0) return false;
    host_redis_record_read(conf->dbfilename, &record);
    /* Writing the record would hide a copy of the volume, or a change of its attributes. */
    if (!record.is_untouched || record.is_copied) return unlock(lock, true);
    record.is_discarded = true;
    return unlock(lock, host_redis_record_write(conf->dbfilename, &record));
}
