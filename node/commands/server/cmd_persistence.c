/* cmd_persistence.c - SAVE, BGSAVE, LASTSAVE and BGREWRITEAOF.
 *
 * A write is on a quorum of disks before it is acknowledged, so there is never anything to save. */
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "storage/store_space.h"

void cmd_save(struct eval *eval)
{
    eval_ok(eval);
}

void cmd_bgsave(struct eval *eval)
{
    if (eval->count > 2 || (eval->count == 2 && !slice_equal_fold(eval->args[1], "schedule"))) {
        eval_syntax_error(eval);
        return;
    }
    resp_put_simple(eval->out, "Background saving started"); /* Clients compare this text. */
}

/* Every write acknowledged until now is durable. Clients poll for a change after BGSAVE, so the time must advance. */
void cmd_lastsave(struct eval *eval)
{
    resp_put_int(eval->out, (int64_t)(eval_now(eval).wall_ms / 1000));
}

void cmd_bgrewriteaof(struct eval *eval)
{
    store_compact(eval->shard->store);
    resp_put_simple(eval->out, "Background append only file rewriting started");
}
