#include "storage/recover_rewrite.h"

#include <stdio.h>

#define REWRITE_SIZE_MAX (4u * MIB) /* Bounds the startup time. */
#define REWRITE_SHARE 4u            /* At most 1/4 of the file may be in use. */

bool recover_rewritable(const struct recover_file *file)
{
    return file->end <= REWRITE_SIZE_MAX && file->end <= file->header.size / REWRITE_SHARE;
}

/* Reads the groups of @file from the medium, appends a block of zeros, and verifies that they are unchanged. */
static enum err read_groups(struct disk *disk, const struct recover_file *file, disk_file handle,
                            struct buf *bytes)
{
    struct recover_file reread = {.header = file->header};
    const enum err err = disk->read_medium(disk->context, handle, 0, buf_extend(bytes, file->end),
                                           file->end);
    if (err != OK) return err;
    memset(buf_extend(bytes, SEGMENT_BLOCK_SIZE), 0, SEGMENT_BLOCK_SIZE);
    recover_walk(&reread, buf_slice(bytes));
    const bool is_same = reread.groups == file->groups && reread.last_chain == file->last_chain;
    return is_same && reread.end == file->end ? OK : ERR_CORRUPT;
}

enum err recover_rewrite(struct disk *disk, const char *folder, const struct recover_file *file,
                         struct log_segment *segment)
{
    char name[SEGMENT_NAME_SIZE];
    char temporary[SEGMENT_NAME_SIZE + 4];
    struct buf bytes = {0};
    disk_file handle = -1;
    segment_name(name, folder, file->number);
    (void)snprintf(temporary, sizeof temporary, "%s.tmp", name);
    enum err err = read_groups(disk, file, segment->handle, &bytes);
    if (err == OK)
        err = disk->remove(disk->context, temporary); /* Left by an interrupted startup. */
    if (err == ERR_NOT_FOUND) err = OK;
    if (err == OK) {
        err = disk->create(disk->context, temporary, segment->size, slice_of(bytes.data, file->end),
                           &handle);
    }
    buf_close(&bytes);
    if (err != OK) return err;
    disk->close(disk->context, handle);
    err = disk->rename(disk->context, temporary, name);
    if (err != OK) return err;
    disk->close(disk->context, segment->handle);
    return disk->open(disk->context, name, true, &segment->handle);
}
