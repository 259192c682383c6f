#include "storage/file_saver.h"

static void file_saver_done(struct disk_op *op);

static void submit(struct file_saver *saver, const char *name)
{
    saver->writing = saver->next;
    saver->next = (struct buf){0};
    saver->has_next = false;
    saver->is_busy = true;
    if (saver->error == ERR_NOSPACE) saver->error = OK;
    saver->op = (struct disk_op){.kind = DISK_REPLACE,
                                 .lane = saver->is_urgent ? DISK_LANE_LOG : DISK_LANE_BACKGROUND,
                                 .file = -1,
                                 .name = name,
                                 .data = buf_slice(&saver->writing),
                                 .done = file_saver_done,
                                 .owner = saver};
    saver->disk->submit(saver->disk->context, &saver->op);
}

static void file_saver_done(struct disk_op *op)
{
    struct file_saver *saver = op->owner;
    buf_close(&saver->writing);
    saver->is_busy = false;
    if (saver->error == OK) saver->error = op->result;
    if (saver->has_next) {
        submit(saver, op->name);
    } else if (saver->wakeup_ms != NULL) {
        *saver->wakeup_ms = 0;
    }
}

void file_saver_save(struct file_saver *saver, struct disk *disk, const char *name,
                     struct slice bytes)
{
    saver->disk = disk;
    saver->next.size = 0;
    buf_append(&saver->next, bytes.data, bytes.size);
    saver->has_next = true;
    if (!saver->is_busy) submit(saver, name);
}

enum err file_saver_take_error(struct file_saver *saver)
{
    const enum err err = saver->error;
    saver->error = OK;
    return err;
}

void file_saver_wait(struct file_saver *saver)
{
    while (saver->is_busy) saver->disk->wait(saver->disk->context, &saver->op);
}
