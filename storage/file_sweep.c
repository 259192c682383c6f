#include "storage/file_sweep.h"

#include <stdio.h>

#include "storage/base/check.h"

static void file_sweep_done(struct disk_op *op)
{
    struct file_sweep *sweep = op->owner;
    sweep->is_busy = false;
    if (op->kind == DISK_LIST && op->result != OK) sweep->names.size = 0;
}

static void submit(struct file_sweep *sweep, enum disk_op_kind kind)
{
    CHECK(sweep->is_active);
    CHECK(!sweep->is_busy);
    sweep->is_busy = true;
    sweep->op = (struct disk_op){.kind = kind,
                                 .lane = DISK_LANE_BULK,
                                 .file = -1,
                                 .name = sweep->path,
                                 .into = &sweep->names,
                                 .done = file_sweep_done,
                                 .owner = sweep};
    sweep->disk->submit(sweep->disk->context, &sweep->op);
}

void file_sweep_begin(struct file_sweep *sweep, struct disk *disk, const char *folder)
{
    CHECK(!sweep->is_active);
    *sweep = (struct file_sweep){.is_active = true, .disk = disk, .folder_size = strlen(folder)};
    CHECK(sweep->folder_size < sizeof sweep->path);
    memcpy(sweep->path, folder, sweep->folder_size + 1);
    submit(sweep, DISK_LIST);
}

const char *file_sweep_next(struct file_sweep *sweep)
{
    if (!sweep->is_active || sweep->is_busy) return NULL;
    const uint64_t room = sizeof sweep->path - sweep->folder_size;
    while (sweep->name_offset < sweep->names.size) {
        const char *name = (const char *)sweep->names.data + sweep->name_offset;
        sweep->name_offset += strlen(name) + 1;
        /* An operator's file may have a name that the disk does not accept. */
        if (strstr(name, "..") == NULL &&
            (uint64_t)snprintf(sweep->path + sweep->folder_size, room, "/%s", name) < room)
            return name;
    }
    file_sweep_close(sweep);
    return NULL;
}

void file_sweep_remove(struct file_sweep *sweep)
{
    submit(sweep, DISK_REMOVE);
}

void file_sweep_close(struct file_sweep *sweep)
{
    if (sweep->is_busy) sweep->disk->wait(sweep->disk->context, &sweep->op);
    buf_close(&sweep->names);
    sweep->is_active = false;
}
