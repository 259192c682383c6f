#include "storage/disk_call.h"

#include "storage/base/check.h"

static bool run(struct disk_op *op)
{
    const struct disk_call *call = op->owner;
    op->result = call->function(call->argument);
    return false;
}

static void disk_call_done(struct disk_op *op)
{
    ((struct disk_call *)op->owner)->is_pending = false;
}

void disk_call_begin(struct disk_call *call, struct disk *disk, const char *name,
                     enum err (*function)(void *argument), void *argument)
{
    CHECK(!call->is_pending);
    *call = (struct disk_call){
        .disk = disk, .function = function, .argument = argument, .is_pending = true};
    call->op = (struct disk_op){.lane = DISK_LANE_BULK,
                                .file = -1,
                                .is_call = true,
                                .name = name,
                                .done = disk_call_done,
                                .owner = call,
                                .prepare = run};
    if (disk->is_idle != NULL) {
        disk->submit(disk->context, &call->op);
    } else { /* An offline tool has no event loop. */
        call->is_pending = run(&call->op);
    }
}

void disk_call_wait(struct disk_call *call)
{
    if (call->is_pending) call->disk->wait(call->disk->context, &call->op);
}
