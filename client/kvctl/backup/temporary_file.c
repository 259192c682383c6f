#include "client/kvctl/backup/temporary_file.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>

#include "storage/base/mem.h"

#define PIECE_SIZE (UINT64_C(128) * 1024)

struct temporary_file *temporary_file_create(const char *directory)
{
    struct temporary_file *file = mem_zero(sizeof *file);
    const struct disk *disk = &file->files.disk;
    char path[PATH_MAX];
    uint64_t random = 0;
    ctl_files_here(&file->files);
    ctl_files_make_temporary(&file->files);
    keyring_random(disk->keyring, &random, sizeof random);
    (void)snprintf(path, sizeof path, "%s/kvctl-spool-%016" PRIx64, directory, random);
    if (disk->create(disk->context, path, 0, slice_text(""), &file->handle) == OK &&
        disk->remove(disk->context, path) == OK)
        return file;

    const int code = errno;
    temporary_file_destroy(file);
    errno = code;
    return NULL;
}

enum err temporary_file_failed(const char *directory, char *message)
{
    return err_say(ERR_IO, message, "cannot create a temporary file in %s: %s", directory,
                   strerror(errno));
}

bool temporary_file_append(struct temporary_file *file, struct slice data)
{
    const struct disk *disk = &file->files.disk;
    /* In pieces, because a write copies its data. */
    while (data.size > 0) {
        const uint64_t size = data.size < PIECE_SIZE ? data.size : PIECE_SIZE;
        if (disk->write_sync(disk->context, file->handle, file->size, slice_of(data.data, size)) !=
            OK)
            return false;
        file->size += size;
        data = slice_of(data.data + size, data.size - size);
    }
    return true;
}

enum err temporary_file_read(const struct temporary_file *file, uint64_t offset, void *data,
                             uint64_t size)
{
    const struct disk *disk = &file->files.disk;
    return disk->read(disk->context, file->handle, offset, data, size);
}

void temporary_file_destroy(struct temporary_file *file)
{
    if (file == NULL) return;
    if (file->handle >= 0) file->files.disk.close(file->files.disk.context, file->handle);
    ctl_files_close(&file->files);
    mem_free(file);
}
