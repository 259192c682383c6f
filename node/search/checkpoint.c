#include "node/search/checkpoint.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/search/indexer.h"
#include "storage/base/check.h"

void checkpoint_file_open(struct checkpoint_file *file, const struct indexer_index *index)
{
    *file = (struct checkpoint_file){.stream.checksum = checkpoint_first_checksum(index->id)};
    (void)snprintf(file->name, sizeof file->name,
                   CHECKPOINT_FOLDER "/%016" PRIx64 CHECKPOINT_SUFFIX, index->id);
}

static void note_done(struct disk_op *op)
{
    ((struct checkpoint_file *)op->owner)->is_busy = false;
}

void checkpoint_file_submit(struct checkpoint_file *file, struct disk *disk, struct disk_op op)
{
    CHECK(!file->is_busy);
    op.lane = op.kind == DISK_READ ? DISK_LANE_READ : DISK_LANE_BULK;
    op.flow.id = file;
    op.name = file->name;
    op.done = note_done;
    op.owner = file;
    file->op = op;
    file->is_busy = true;
    disk->submit(disk->context, &file->op);
}

void checkpoint_file_close(struct checkpoint_file *file, struct disk *disk)
{
    if (file->is_busy) disk->wait(disk->context, &file->op);
    buf_close(&file->chunk);
    buf_close(&file->stream.terms);
}
