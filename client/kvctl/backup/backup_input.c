#include "client/kvctl/backup/backup_input.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kvctl/backup/age.h"
#include "client/kvctl/backup/temporary.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"

struct spool {
    const char *name;
    const char *directory;
    int from;
    struct age_reader *age; /* NULL: the input is not encrypted. */
    struct buf chunk;
    struct buf plain;
    bool is_last;
    uint64_t size; /* Of the backup. */
};

enum err backup_input_corrupt(const struct backup_input *input, enum err err, uint64_t file_id,
                              uint64_t offset, const char *reason, char *message)
{
    char where[48] = "";
    if (file_id != 0) (void)snprintf(where, sizeof where, "file %016" PRIx64 " in it: ", file_id);
    return err_say(err == ERR_NEWER ? err : ERR_CORRUPT, message, "%s: %soffset %" PRIu64 ": %s",
                   input->name, where, offset, reason);
}

static enum err unreadable(const char *name, char *message)
{
    const enum err err = err_of_errno(errno);
    return err_say(err, message, "%s: cannot be read: %s", name, err_name(err));
}

static enum err fill_chunk(struct spool *spool, char *message)
{
    struct buf *chunk = &spool->chunk;
    while (chunk->size < MIB && !spool->is_last) {
        const uint64_t wanted = MIB - chunk->size;
        const ssize_t size = read(spool->from, buf_reserve(chunk, wanted), wanted);
        if (size < 0 && errno == EINTR) continue;
        if (size < 0) return unreadable(spool->name, message);
        chunk->size += (uint64_t)size;
        spool->is_last = size == 0;
    }
    return OK;
}

static enum err begin_decryption(struct spool *spool, const char *identity, char *message)
{
    struct age_keys identities = {0};
    if (identity == NULL) {
        return err_say(ERR_PERMISSION, message,
                       "%s is encrypted: pass the private key file with --identity", spool->name);
    }
    const enum err err = age_load_identities(identity, &identities, message);
    if (err == OK) spool->age = age_reader_create(&identities);
    explicit_bzero(&identities, sizeof identities);
    return err;
}

static enum err write_chunk(struct spool *spool, struct temporary_file *to, char *message)
{
    struct slice data = buf_slice(&spool->chunk);
    if (spool->age != NULL) {
        char reason[ERR_MESSAGE_SIZE];
        spool->plain.size = 0;
        const enum err err = age_read(spool->age, data, spool->is_last, &spool->plain, reason);
        if (err != OK) return err_say(err, message, "%s: %s", spool->name, reason);
        data = buf_slice(&spool->plain);
    }
    const enum err err = temporary_file_append(to, data) ? OK : err_of_errno(errno);
    spool->size += data.size;
    spool->chunk.size = 0;
    if (err == OK) return OK;
    return err_say(err, message, "cannot write a temporary copy of the backup in %s: %s",
                   spool->directory, err_name(err));
}

static enum err copy(struct spool *spool, const struct ctl *ctl, struct temporary_file **to,
                     char *message)
{
    struct ctl_progress progress;
    char size[CTL_SIZE_TEXT];
    /* One chunk is enough for backup_load() to reject another format. */
    if (spool->age == NULL && !backup_has_magic(buf_slice(&spool->chunk))) spool->is_last = true;
    *to = temporary_file_create(spool->directory);
    if (*to == NULL) return temporary_file_failed(spool->directory, message);
    enum err err = write_chunk(spool, *to, message);
    ctl_progress_begin(&progress, ctl, "reading");
    while (err == OK && !spool->is_last) {
        err = fill_chunk(spool, message);
        if (err == OK) err = write_chunk(spool, *to, message);
        ctl_progress_say(&progress, ctl_size_text(spool->size, size));
    }
    ctl_progress_end(&progress);
    return err;
}

/* Sets input->copy, or input->backup.file if the input is seekable plaintext. */
static enum err open_plaintext(struct spool *spool, const struct ctl *ctl, const char *identity,
                               struct backup_input *input, char *message)
{
    struct stat status;
    if (spool->from < 0 || fstat(spool->from, &status) != 0)
        return unreadable(spool->name, message);
    if (isatty(spool->from))
        return err_say(ERR_INVALID, message, "%s is a terminal: pipe a backup in", spool->name);
    enum err err = fill_chunk(spool, message);
    if (err == OK && age_is_encrypted(buf_slice(&spool->chunk)))
        err = begin_decryption(spool, identity, message);
    if (err != OK) return err;
    if (spool->age != NULL || !S_ISREG(status.st_mode))
        return copy(spool, ctl, &input->copy, message);
    spool->size = (uint64_t)status.st_size;
    input->backup.file = spool->from;
    spool->from = -1;
    return OK;
}

static enum err load(struct backup_input *input, uint64_t size, char *message)
{
    const char *reason = NULL;
    uint64_t offset = 0;
    const enum err err = backup_load(&input->backup, size, &reason, &offset);
    return err == OK ? OK : backup_input_corrupt(input, err, 0, offset, reason, message);
}

static enum err load_temporary(struct backup_input *input, struct temporary_file *file,
                               char *message)
{
    input->backup.disk = &file->files.disk;
    input->backup.file = file->handle;
    return load(input, file->size, message);
}

enum err backup_input_open(struct backup_input *input, const struct ctl *ctl,
                           const struct source_options *options, char *message)
{
    const bool is_stdin = strcmp(options->location, "-") == 0;
    input->copy = NULL;
    input->name = is_stdin ? "standard input" : options->location;
    ctl_files_here(&input->files);
    backup_init(&input->backup, &input->files.disk, -1);
    if (options->own_file != NULL) return load_temporary(input, options->own_file, message);
    if (is_stdin && ctl->in_shell)
        return err_say(ERR_INVALID, message, "the shell uses standard input: give a file name");
    struct spool spool = {
        .name = input->name,
        .directory = options->spool_directory != NULL ? options->spool_directory : temporary_root(),
    };
    if (options->consumed.size > 0)
        buf_append(&spool.chunk, options->consumed.data, options->consumed.size);
    spool.from = is_stdin ? dup(STDIN_FILENO) : open(options->location, O_RDONLY | O_CLOEXEC);
    const enum err err = open_plaintext(&spool, ctl, options->identity, input, message);
    if (spool.from >= 0) (void)close(spool.from);
    if (spool.age != NULL) age_reader_destroy(spool.age);
    buf_close(&spool.chunk);
    buf_close(&spool.plain);
    if (err != OK) return err;
    return input->copy != NULL ? load_temporary(input, input->copy, message)
                               : load(input, spool.size, message);
}

void backup_input_close(struct backup_input *input)
{
    if (input->backup.disk == &input->files.disk && input->backup.file >= 0)
        (void)close(input->backup.file);
    temporary_file_destroy(input->copy);
    backup_close(&input->backup);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) mem_free(input->states[i]);
}
