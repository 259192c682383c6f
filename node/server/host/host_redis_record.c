#include "node/server/host/host_redis_record.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/server/host/host_redis_data.h"
#include "node/server/host/host_tree.h"
#include "storage/base/hash.h"

#define CHUNK_SIZE (16u * KIB)
#define RESERVE_SIZE (256u * KIB)
#define CHECKSUM_SIZE 8u
#define CHECKSUM_MAGIC "REDIS0005" /* Earlier versions have no checksum. */
#define NS_PER_S 1000000000u
/* The stored form: the fields of the struct as u64, and their hash. */
#define FIELD_COUNT 52u
#define STORED_SIZE ((FIELD_COUNT + 1) * 8u)

STATIC_CHECK(offsetof(struct host_redis_record, exists) == FIELD_COUNT * 8, "all are u64");

static uint64_t modified_ns_of(const struct stat *status)
{
    return (uint64_t)status->st_mtim.tv_sec * NS_PER_S + (uint64_t)status->st_mtim.tv_nsec;
}

static uint64_t changed_ns_of(const struct stat *status)
{
    return (uint64_t)status->st_ctim.tv_sec * NS_PER_S + (uint64_t)status->st_ctim.tv_nsec;
}

/* 0: the file system does not record it. */
static uint64_t created_ns_of(int handle)
{
    struct statx status;
    if (statx(handle, "", AT_EMPTY_PATH, STATX_BTIME, &status) != 0 ||
        (status.stx_mask & STATX_BTIME) == 0)
        return 0;
    return (uint64_t)status.stx_btime.tv_sec * NS_PER_S + status.stx_btime.tv_nsec;
}

/* 0: it is missing. */
static uint64_t witness_of(const char *path)
{
    struct stat status;
    if (stat(path, &status) != 0) return 0;
    const uint64_t fields[] = {status.st_ino, changed_ns_of(&status)};
    return hash64(fields, sizeof fields) | 1;
}

/* It is new for each record, so that a tool that copies only changed files replaces both. */
static uint64_t renew_witness(const char *path)
{
    (void)unlink(path);
    const int handle = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (handle < 0) return 0;
    (void)close(handle);
    return witness_of(path);
}

/* The checksum at the end stands for the middle of a large file. A file without one is read in full. */
static bool hash_content(int handle, struct host_redis_file *file)
{
    uint8_t chunk[CHUNK_SIZE];
    uint8_t checksum[CHECKSUM_SIZE] = {0};
    if (file->size > CHUNK_SIZE &&
        pread(handle, checksum, sizeof checksum, (off_t)(file->size - sizeof checksum)) < 0)
        return false;
    file->hash = get_u64(checksum);
    for (uint64_t at = 0; at < file->size; at += CHUNK_SIZE) {
        const ssize_t size = pread(handle, chunk, sizeof chunk, (off_t)at);
        if (size < 0) return false;
        file->hash = hash64_seeded(chunk, (uint64_t)size, file->hash);
        if (at == 0 && get_u64(checksum) != 0 &&
            memcmp(chunk, CHECKSUM_MAGIC, strlen(CHECKSUM_MAGIC)) >= 0)
            break;
    }
    return true;
}

bool host_redis_record_identify(const char *path, struct host_redis_file *file)
{
    struct stat status;
    *file = (struct host_redis_file){0};
    const int handle = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (handle < 0) return errno == ENOENT;
    bool ok = fstat(handle, &status) == 0;
    if (ok && S_ISREG(status.st_mode)) {
        file->size = (uint64_t)status.st_size;
        file->modified_ns = modified_ns_of(&status);
        file->inode = status.st_ino ^ created_ns_of(handle);
        file->changed_ns = changed_ns_of(&status);
        const uint64_t attributes[] = {status.st_uid, status.st_gid, status.st_mode,
                                       status.st_nlink};
        file->attributes = hash64(attributes, sizeof attributes);
        file->has_reserve = (uint64_t)status.st_blocks * 512 >= file->size + RESERVE_SIZE / 2;
        ok = hash_content(handle, file);
    }
    (void)close(handle);
    return ok;
}

void host_redis_record_reserve(const char *path)
{
    const int handle = open(path, O_WRONLY | O_CLOEXEC);
    if (handle < 0) return;
    /* The fsync makes the new times durable before the record has them. */
    if (fallocate(handle, FALLOC_FL_KEEP_SIZE, lseek(handle, 0, SEEK_END), RESERVE_SIZE) == 0)
        (void)fsync(handle);
    (void)close(handle);
}

static const char *path_of(char path[CONFIG_PATH_MAX], const char *dbfilename, const char *name)
{
    (void)snprintf(path, CONFIG_PATH_MAX, HOST_REDIS_DATA_ROOT "/%s" HOST_REDIS_RECORD_SUFFIX "/%s",
                   dbfilename, name);
    return path;
}

void host_redis_record_read(const char *dbfilename, struct host_redis_record *record)
{
    char path[CONFIG_PATH_MAX];
    uint8_t bytes[STORED_SIZE];
    uint64_t fields[FIELD_COUNT];
    struct stat status;
    *record = (struct host_redis_record){0};
    const int handle = open(path_of(path, dbfilename, "temporary"), O_RDONLY | O_CLOEXEC);
    if (handle < 0) return;
    record->exists = read(handle, bytes, sizeof bytes) == sizeof bytes &&
                     fstat(handle, &status) == 0 &&
                     get_u64(bytes + sizeof fields) == hash64(bytes, sizeof fields);
    (void)close(handle);
    if (!record->exists) return;

    for (size_t i = 0; i < FIELD_COUNT; i++) fields[i] = get_u64(bytes + 8 * i);
    memcpy(record, fields, sizeof fields);
    record->is_copied = modified_ns_of(&status) != record->files[0].modified_ns;
    record->is_untouched = record->witness != 0 &&
                           record->witness == witness_of(path_of(path, dbfilename, "witness"));
}

bool host_redis_record_find_writer(const struct host_redis_file *aof,
                                   char dbfilename[REDIS_CONF_NAME_SIZE])
{
    bool is_found = false;
    DIR *root = aof->size > 0 ? opendir(HOST_REDIS_DATA_ROOT) : NULL;
    if (root == NULL) return false;
    for (const struct dirent *entry; !is_found && (entry = readdir(root)) != NULL;) {
        struct host_redis_record record;
        const char *end = strrchr(entry->d_name, '@');
        if (end == NULL || strcmp(end, HOST_REDIS_RECORD_SUFFIX) != 0 ||
            end - entry->d_name >= (ptrdiff_t)REDIS_CONF_NAME_SIZE)
            continue;
        char name[REDIS_CONF_NAME_SIZE] = "";
        memcpy(name, entry->d_name, (size_t)(end - entry->d_name));
        host_redis_record_read(name, &record);
        is_found = host_redis_record_is_same(&record.aof, aof);
        if (is_found) memcpy(dbfilename, name, sizeof name);
    }
    (void)closedir(root);
    return is_found;
}

enum host_redis_origin host_redis_record_origin(const struct host_redis_record *record,
                                                const struct host_redis_file *file)
{
    /* The second comes first, because a save may replace a file by one with the same content. */
    for (uint32_t i = 2; i-- > 0;) {
        const struct host_redis_file *known = &record->files[i];
        if (!host_redis_record_is_same(known, file)) continue;
        const bool is_touched = !record->is_copied && known->modified_ns != file->modified_ns;
        const bool is_replaced = record->is_untouched && !record->is_current &&
                                 known->inode != file->inode;
        const bool is_put_back = i == 0 && (is_touched || is_replaced);
        if (!is_put_back || known->origin == HOST_REDIS_IGNORED)
            return (enum host_redis_origin)known->origin;
    }
    return host_redis_record_is_same(&record->inherited, file) ? HOST_REDIS_IGNORED
                                                               : HOST_REDIS_FOREIGN;
}

bool host_redis_record_is_restore(const struct host_redis_record *record,
                                  const struct host_redis_file *file, uint64_t last_write_ns)
{
    const struct host_redis_file *known = &record->files[0];
    const bool is_foreign = file->origin == HOST_REDIS_FOREIGN;
    if (file->size == 0) return false;
    if (!host_redis_record_is_same(file, known)) return is_foreign;

    if (is_foreign) { /* Touched or replaced. */
        return record->is_current || record->is_discarded ||
               (record->is_untouched ? file->changed_ns : file->modified_ns) >= last_write_ns;
    }

    if (record->is_current || !record->is_untouched || file->origin == HOST_REDIS_IGNORED ||
        record->files[1].size != 0 || known->changed_ns == file->changed_ns)
        return false;
    const bool is_late = file->changed_ns >= last_write_ns;
    if (known->has_reserve) return !file->has_reserve && (record->is_discarded || is_late);
    return record->is_discarded && is_late && known->attributes == file->attributes;
}

bool host_redis_record_write(const char *dbfilename, const struct host_redis_record *record)
{
    char folder[CONFIG_PATH_MAX], next[CONFIG_PATH_MAX], path[CONFIG_PATH_MAX];
    uint8_t bytes[STORED_SIZE];
    uint64_t fields[FIELD_COUNT];
    const struct timespec modified = {.tv_sec = (time_t)(record->files[0].modified_ns / NS_PER_S),
                                      .tv_nsec = (long)(record->files[0].modified_ns % NS_PER_S)};

    if (mkdir(path_of(folder, dbfilename, ""), 0700) == 0 ? !host_tree_sync(HOST_REDIS_DATA_ROOT)
                                                          : errno != EEXIST)
        return false;
    struct host_redis_record stored = *record;
    stored.witness = renew_witness(path_of(path, dbfilename, "witness"));
    memcpy(fields, &stored, sizeof fields);
    for (size_t i = 0; i < FIELD_COUNT; i++) put_u64(bytes + 8 * i, fields[i]);
    put_u64(bytes + sizeof fields, hash64(bytes, sizeof fields));
    const int handle = open(path_of(next, dbfilename, "next"),
                            O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    if (handle < 0) return false;
    errno = ENOSPC; /* For a short write. */
    const bool is_written = write(handle, bytes, sizeof bytes) == sizeof bytes;
    /* Without this time, the volume counts as copied, which is safe. */
    if (is_written && record->files[0].size > 0)
        (void)futimens(handle, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, modified});
    const bool ok = is_written && fsync(handle) == 0;
    (void)close(handle);
    return ok && rename(next, path_of(path, dbfilename, "temporary")) == 0 &&
           host_tree_sync(folder);
}
