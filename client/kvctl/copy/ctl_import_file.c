/* kvctl import of an RDB file. The file is memory-mapped and fully verified before anything is written. Input from a
 * pipe is first stored in a temporary file. */
#include "client/kvctl/copy/ctl_import.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/age.h"
#include "client/kvctl/backup/temporary.h"
#include "client/kvctl/copy/index_aux.h"
#include "client/kvctl/copy/spill.h"
#include "client/kvctl/copy/target_index.h"
#include "client/kvctl/copy/mirror.h"
#include "node/types/rdb_function.h"
#include "storage/backup.h"
#include "storage/base/list.h"

#define RESIDENT_SIZE (8u * MIB) /* bytes read before the pages are released */
#define CHUNK_SIZE (64u * KIB)
#define POLL_MS 100

struct input {
    struct ctl_import *import;
    const struct ctl_args *args;
    const char *path;
    struct spill spill;       /* The copy of a pipe. */
    struct rdb_source *spool; /* Reads that copy; NULL for a regular file. */
    uint8_t *bytes;           /* The start of the range. */
    uint64_t size;
    uint64_t read_size; /* bytes read so far, including rereads */
    bool is_verified;
    bool is_aof_base; /* Commands may follow the RDB data, whose size is then rdb_size. */
    uint64_t rdb_size;
    struct rdb_scratch room; /* for keys */
    struct buf functions;    /* as in rdb_file.functions */
    struct buf module_data;  /* likewise */
    struct target target;
    struct guard guard;
    struct copy copy;
    struct rdb_file file;   /* The state of the walk. */
    struct rdb_entry entry; /* Its last key. */
    uint64_t entry_offset;  /* Where the reading of that key began. */
    struct keydir
        *names[SPACE_DATABASES]; /* With --prune: the selected keys, by target database. */
    bool has_names;
};

static void on_read(void *context, uint64_t size)
{
    struct input *source = context;
    const uint64_t before = source->read_size;
    source->read_size += size;
    if (source->read_size / RESIDENT_SIZE == before / RESIDENT_SIZE) return;
    if (source->spool == NULL)
        (void)madvise(source->bytes, source->size, MADV_DONTNEED); /* A failure is harmless. */
    if (source->is_verified) return;
    ctl_progress_show(&source->import->progress, source->read_size / 2, source->size);
}

/* ---- rejected input -------------------------------------------------------------------------- */

static void reject_aof(struct input *source, const char *what)
{
    ctl_import_fail(source->import, CTL_REFUSED, "file",
                    "%s: %s; kvctl does not replay append-only files, so nothing was imported. "
                    "Import the running server with redis://HOST:PORT, or the dump.rdb that SAVE "
                    "writes. If the server is gone, start redis-server --appendonly yes on a copy "
                    "of its directory first",
                    source->path, what);
}

static void reject_content(struct input *source, const struct rdb_file *file, uint64_t valid_size)
{
    if (file->is_aof) reject_aof(source, file->wrong);
    ctl_import_fail(source->import, CTL_REFUSED, "file",
                    "%s: %s (read up to byte %" PRIu64 "); nothing was imported", source->path,
                    file->wrong, valid_size);
}

static void reject_path(struct input *source, const char *wrong)
{
    ctl_import_fail(source->import, CTL_USAGE, "file",
                    "%s: %s; give an RDB file, a backup, an archive or redis://HOST:PORT",
                    source->path, wrong);
}

/* Recognizes a part of an append-only file by its name, because the content is not conclusive: an incremental file may
 * be empty, and a replica may use the RDB file of a full synchronization as its base. */
static const char *aof_part_of(const char *path)
{
    if (fnmatch("*.[0-9]*.base.rdb", basename(path), 0) == 0 ||
        fnmatch("*.[0-9]*.base.aof", basename(path), 0) == 0) {
        return "it is the base of an append-only file, and lacks the later writes";
    }
    if (fnmatch("*.[0-9]*.incr.aof", basename(path), 0) == 0)
        return "it is an incremental part of an append-only file";
    if (fnmatch("*.manifest", basename(path), 0) == 0)
        return "it is the manifest of an append-only file";
    return NULL;
}

static void open_directory(struct input *source)
{
    DIR *directory = opendir(source->path);
    bool has_subdirectory = false;
    for (struct dirent *entry; directory != NULL && (entry = readdir(directory)) != NULL;) {
        const char *name = entry->d_name;
        has_subdirectory |= name[0] != '.' && entry->d_type != DT_REG;
        if (aof_part_of(name) != NULL || fnmatch("*.aof", name, 0) == 0 ||
            strcmp(name, "appendonlydir") == 0) {
            reject_aof(source, "it is a directory with an append-only file");
        }
    }
    if (directory != NULL) (void)closedir(directory);
    if (!has_subdirectory) reject_path(source, "it is a directory without an archive");
    mirror_import(source->import, source->args, source->path, (struct slice){0});
}

/* ---- opening --------------------------------------------------------------------------------- */

static bool is_backup(struct slice start)
{
    return backup_has_magic(start) || age_is_encrypted(start);
}

static bool is_backup_file(int fd)
{
    uint8_t start[64];
    const ssize_t size = pread(fd, start, sizeof start, 0);
    return size > 0 && is_backup(slice_of(start, (uint64_t)size));
}

/* Presents the pipe as standard input, because a named one cannot be opened again once its writer has finished. */
static void import_piped_backup(struct input *source, int fd, struct slice consumed)
{
    const int saved = dup(STDIN_FILENO);
    if (saved < 0 || fcntl(fd, F_SETFL, 0) != 0 || dup2(fd, STDIN_FILENO) < 0)
        reject_path(source, strerror(errno));
    mirror_import(source->import, source->args, "-", consumed);
    if (saved < 0) return;
    (void)dup2(saved, STDIN_FILENO); /* Both descriptors are open. */
    (void)close(saved);
}

static void map(struct input *source, int fd)
{
    if (!ctl_import_accepts(source->import, source->args, CTL_IMPORT_RDB)) return;
    if (source->size == 0) {
        reject_path(source, "it is empty");
        return;
    }
    source->bytes = source->spool != NULL ? spill_finish(&source->spill)
                                          : mmap(NULL, source->size, PROT_READ, MAP_PRIVATE, fd, 0);
    if (source->bytes != NULL && source->bytes != MAP_FAILED) return;
    source->bytes = NULL;
    reject_path(source, strerror(errno));
}

/* Fills @chunk, unless the input ends or a signal arrives first. Returns the number of bytes read. */
static uint64_t read_chunk(struct input *source, int fd, uint8_t chunk[CHUNK_SIZE])
{
    uint64_t size = 0;
    while (size < CHUNK_SIZE && ctl_import_is_running(source->import)) {
        /* read() would report the end of a named pipe that no writer has opened yet. */
        if (poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, POLL_MS) <= 0) continue;
        const ssize_t count = read(fd, chunk + size, CHUNK_SIZE - size);
        if (count == 0) break;
        if (count > 0) size += (uint64_t)count;
        if (count < 0 && errno != EAGAIN && errno != EINTR) reject_path(source, strerror(errno));
    }
    return size;
}

/* Copies the @size bytes in @chunk, then the rest of @fd, to the spool. False: see errno. */
static bool spool(struct input *source, int fd, uint8_t chunk[CHUNK_SIZE], uint64_t size)
{
    for (; size > 0; size = read_chunk(source, fd, chunk)) {
        source->size += size;
        if (!spill_append(&source->spill, slice_of(chunk, size))) return false;
    }
    return true;
}

static void map_pipe(struct input *source, int fd)
{
    uint8_t chunk[CHUNK_SIZE];
    struct rdb_file file;
    STATIC_CHECK(CHUNK_SIZE >= RDB_FILE_HEAD_SIZE, "the first chunk shows what it is");
    const struct slice start = slice_of(chunk, read_chunk(source, fd, chunk));
    if (is_backup(start)) {
        import_piped_backup(source, fd, start);
        return;
    }
    rdb_file_begin(&file, start);
    if (start.size > 0 && file.wrong != NULL) reject_content(source, &file, 0);
    source->spool = &source->spill.source;
    if (!spool(source, fd, chunk, start.size)) {
        ctl_import_fail(source->import, CTL_REFUSED, "file",
                        "%s: cannot store it in %s: %s; set TMPDIR to a writable directory with "
                        "space for the whole file",
                        source->path, temporary_root(), strerror(errno));
    } else {
        map(source, -1);
    }
    if (source->bytes == NULL) spill_close(&source->spill);
}

/* Sets source.bytes for an RDB file. Imports a backup or an archive at once. */
static void open_source(struct input *source, const char *path)
{
    struct stat status;
    const bool is_stdin = strcmp(path, "-") == 0;
    const int fd = is_stdin ? STDIN_FILENO : open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    source->path = is_stdin ? "standard input" : path;
    if (fd < 0 || fstat(fd, &status) != 0) {
        reject_path(source, strerror(errno));
    } else if (source->import->ctl->is_helper && S_ISREG(status.st_mode)) {
        source->size = (uint64_t)status.st_size;
        map(source, fd);
    } else if (S_ISREG(status.st_mode) && is_backup_file(fd)) {
        mirror_import(source->import, source->args, path, (struct slice){0});
    } else if (S_ISDIR(status.st_mode)) {
        open_directory(source);
    } else if (aof_part_of(path) != NULL) {
        reject_aof(source, aof_part_of(path));
    } else if (S_ISREG(status.st_mode)) {
        source->size = (uint64_t)status.st_size;
        map(source, fd);
    } else if (S_ISFIFO(status.st_mode) || S_ISSOCK(status.st_mode)) {
        map_pipe(source, fd);
    } else {
        reject_path(source, "it is neither a regular file nor a pipe");
    }
    if (fd >= 0 && !is_stdin) (void)close(fd);
}

/* ---- importing ------------------------------------------------------------------------------- */

static uint64_t offset_of(const struct input *source, const struct rdb_file *file)
{
    return (uint64_t)(file->in.at - source->bytes);
}

/* Returns the checksum, which identifies the file. */
static uint64_t verify(struct input *source)
{
    struct ctl_import *import = source->import;
    struct rdb_file file;
    struct rdb_entry entry;
    uint64_t valid_size = 0;
    uint64_t sum = 0;
    rdb_file_begin_range(&file, source->spool, slice_of(source->bytes, source->size));
    file.is_aof_base = source->is_aof_base;
    file.functions = &source->functions;
    file.module_data = &source->module_data;
    while (rdb_file_next(&file, &source->room, &entry)) {
        if (!ctl_import_is_running(import)) return 0;
        on_read(source, entry.key.size);
        valid_size = offset_of(source, &file);
    }
    if (file.wrong == NULL) {
        source->rdb_size = offset_of(source, &file);
        const uint64_t size = source->rdb_size - sizeof sum;
        sum = rdb_checksum_range(source->spool, slice_of(source->bytes, size), &source->room);
        if (file.checksum != 0 && file.checksum != sum) file.wrong = "its checksum is wrong";
    }
    if (file.wrong != NULL) {
        reject_content(source, &file, valid_size);
        return 0;
    }
    if (file.checksum == 0) {
        ctl_note(import->ctl, &import->progress,
                 "%s has no checksum, so a corrupt value would go unnoticed", source->path);
    }
    return sum;
}

static void copy_libraries(struct input *source)
{
    struct ctl_import *import = source->import;
    struct rdb_functions functions = {.in = rdb_input_of(NULL, buf_slice(&source->functions))};
    struct buf libraries = {0};
    for (struct slice code; rdb_function_next(&functions, &import->room, &code);)
        ctl_import_add_library(&libraries, rdb_function_name(code), code);
    ctl_import_libraries(import, buf_slice(&libraries));
    if (functions.error != NULL) {
        ctl_import_skip_libraries(import, 1, "an unreadable function library and those after it",
                                  functions.error);
    }
    buf_close(&libraries);
}

static void read_module_data(struct ctl_import *import, struct slice data, struct buf *indexes)
{
    char why[CTL_IMPORT_WHY_SIZE];
    struct rdb_module module;
    rdb_module_init(&module, data);
    if (strcmp(module.name, INDEX_LIST_MODULE) != 0) {
        if (ctl_import_is_first_report(import, module.name))
            ctl_note(import->ctl, &import->progress,
                     "ignoring the auxiliary data of the module type %s", module.name);
    } else if (!index_list_read_rdb(&module, indexes) && ctl_import_includes_indexes(import)) {
        (void)snprintf(why, sizeof why,
                       "kvctl cannot read their definitions, which have encoding version %u; "
                       "import the running server, or create them with FT.CREATE",
                       module.version);
        ctl_import_skip_index(import, "search indexes", why);
    }
    rdb_module_close(&module);
}

static void copy_indexes(struct input *source)
{
    struct buf indexes = {0};
    const struct slice *data = (const void *)source->module_data.data;
    for (uint64_t i = 0; i < source->module_data.size / sizeof *data; i++)
        read_module_data(source->import, rdb_view(source->spool, data[i]), &indexes);
    /* No RDB file has the setting. */
    if (indexes.size > 0 && ctl_import_includes_indexes(source->import))
        ctl_import_compare_dialect(source->import, 0);
    if (!index_aux_read(rdb_input_of(source->spool, slice_of(source->bytes, source->size)),
                        &indexes))
        ctl_import_skip_index(source->import, "search indexes", "their definitions are corrupt");
    ctl_import_indexes(source->import, &indexes);
    buf_close(&indexes);
}

static void remember_name(struct input *source, const struct verifier_key *key)
{
    if (target_key_error(key->database, key->key) != NULL) return;
    struct keydir **names = &source->names[key->database];
    if (*names == NULL) *names = keydir_create(source->target.run);
    keydir_put(*names, key->key, slice_text(""), 0, 1, 0, (struct place){0}, NULL);
}

static bool has_key(struct copy *copy, uint64_t database, struct slice key)
{
    const struct keydir *names = LIST_ITEM(copy, struct input, copy)->names[database];
    return names != NULL && keydir_find(names, key) != NULL;
}

/* A key's tag is its offset. */
static void walk(struct copy *copy, const char *activity)
{
    struct input *source = LIST_ITEM(copy, struct input, copy);
    struct ctl_import *import = source->import;
    struct rdb_file *file = &source->file;
    ctl_progress_end(&import->progress);
    ctl_progress_begin(&import->progress, import->ctl, activity);
    rdb_file_begin_range(file, source->spool, slice_of(source->bytes, source->size));
    file->is_aof_base = source->is_aof_base;
    for (uint64_t count = 0; target_is_ok(&source->target); count++) {
        const uint64_t offset = offset_of(source, file);
        struct rdb_entry entry;
        if (!rdb_file_next(file, &source->room, &entry)) break;
        source->entry = entry;
        const struct verifier_key key = {.database = ctl_import_target(import, file->database),
                                         .key = source->entry.key,
                                         .size = source->entry.value.body.size,
                                         .tag = offset};
        source->entry_offset = offset;
        on_read(source, key.key.size);
        if (count % 64 == 0 || key.size > KIB)
            ctl_progress_show(&import->progress, offset, source->size);
        if (!ctl_import_includes(import, file->database, key.key)) continue;
        if (copy->prunes && !source->has_names) remember_name(source, &key);
        copy_visit(copy, &key);
    }
    source->has_names = true;
    if (file->wrong != NULL)
        ctl_import_fail(import, CTL_REFUSED, "file", "%s changed during the import", source->path);
}

static bool load(struct copy *copy, const struct verifier_key *key, struct rdb_entry *entry)
{
    struct input *source = LIST_ITEM(copy, struct input, copy);
    *entry = source->entry;
    if (key->tag != source->entry_offset) {
        struct rdb_file file = {
            .in = rdb_input_of(source->spool,
                               slice_of(source->bytes + key->tag, source->size - key->tag)),
            .is_aof_base = source->is_aof_base,
            .version = source->file.version};
        if (!rdb_file_next(&file, &source->import->room, entry)) {
            ctl_import_fail(source->import, CTL_REFUSED, "file", "%s changed during the import",
                            source->path);
            return false;
        }
    }
    entry->key = key->key;
    return entry->expiry_ms == 0 || entry->expiry_ms > target_now_ms(&source->target);
}

static void import_keys(struct input *source)
{
    struct ctl_import *import = source->import;
    struct copy *copy = &source->copy;
    copy->target = &source->target;
    copy->walk = walk;
    copy->load = load;
    copy->has = has_key;
    copy->prunes = import->prunes;
    copy->needs_key = ctl_import_has_prefix(import) ||
                      (import->prunes && import->only_database >= 0);
    source->guard.target = &source->target;
    copy->skips_equal = guard_claim(&source->guard, import->prunes);
    ctl_import_note_resume(import, copy->skips_equal);
    if (!copy_check_room(copy)) return;
    if ((source->guard.is_repeat || copy_doubt(copy) != NULL) &&
        !copy_rehearse(copy, copy_doubt(copy)))
        return;

    if (!target_commit(&source->target, NULL)) return;
    guard_begin(&source->guard, 0);
    copy_libraries(source);
    copy_indexes(source);
    copy_keys(copy);
    if (target_commit(&source->target, NULL)) copy_verify(copy, COPY_BUG_ADVICE);
}

/* Returns the size of the RDB data. */
static uint64_t import_file(struct ctl_import *import, const struct ctl_args *args,
                            bool is_aof_base)
{
    struct buf key = {0};
    struct input source = {
        .import = import,
        .args = args,
        .is_aof_base = is_aof_base,
        .target = {
            .import = import, .is_cluster = true, .may_pipeline = true, .may_be_unreadable = true}};
    import->is_quiet = import->ctl->is_helper;
    open_source(&source, args->words[0].data);
    if (source.bytes == NULL) return 0;
    import->room.work = on_read;
    import->room.context = &source;
    source.room = import->room;
    source.room.name = &key;
    ctl_progress_begin(&import->progress, import->ctl, "checking");
    ctl_import_name(import, verify(&source));
    source.is_verified = true;
    if (ctl_import_connect(import) && target_open(&source.target)) {
        import_keys(&source);
        ctl_import_finish(import);
        target_index_verify(&source.target, &import->indexes);
    }
    copy_close(&source.copy);
    target_close(&source.target);
    import->room = (struct rdb_scratch){0};
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) keydir_destroy(source.names[i]);
    buf_close(&key);
    buf_close(&source.functions);
    buf_close(&source.module_data);
    if (source.spool == NULL) (void)munmap(source.bytes, source.size);
    spill_close(&source.spill);
    return source.rdb_size;
}

void ctl_import_file(struct ctl_import *import, const struct ctl_args *args)
{
    (void)import_file(import, args, false);
}

static uint64_t base_size; /* The result of import_base(). */

static void import_base(struct ctl_import *import, const struct ctl_args *args)
{
    base_size = import_file(import, args, true);
}

enum ctl_exit ctl_import_aof_base(struct ctl *ctl, const struct ctl_args *args, uint64_t *size)
{
    const enum ctl_exit exit = ctl_import_run(ctl, args, import_base);
    *size = base_size;
    return exit;
}
