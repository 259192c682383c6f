/* cmd_crashes.c - KV.CRASHES: this node's unclean exits, and the end of the blocks that crashes have caused. */
#include "node/commands/data/cmd_search.h"
#include "node/commands/script_cache/scripts.h"
#include "node/commands/subcommand.h"
#include "node/engine/eval.h"
#include "node/replication/forwarding/poison.h"
#include "node/runtime/context.h"
#include "node/runtime/exit_history.h"

STATIC_CHECK(FINGERPRINT_SHARD_PART_AT == SEARCH_SHARD_COMMAND_AT,
             "a fingerprint covers the client's search");
STATIC_CHECK(FINGERPRINT_SCRIPT_SIZE_MAX == SCRIPTS_TEXT_SIZE_MAX,
             "EVAL and EVALSHA of every valid script have one fingerprint");

static void put_exits(struct eval *eval)
{
    const struct exit_history *exits = eval->core->net->exits;
    const uint32_t count = exits != NULL ? exits->count : 0;
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct exit_record *record = &exits->list[i];
        resp_put_map(eval->out, 4, eval->protocol);
        eval_field(eval, "kind", record->kind == EXIT_KIND_CRASH ? "crash" : "unreported");
        eval_field_int(eval, "time_ms", record->time_ms);
        eval_field_int(eval, "restart_ms", record->restart_ms);
        eval_field(eval, "report", record->report);
    }
}

void cmd_kv_crashes(struct eval *eval)
{
    if (eval->count == 1) {
        put_exits(eval);
    } else {
        subcommand_run(eval);
    }
}

void cmd_crashes_unblock(struct eval *eval)
{
    poison_clear(eval->core);
    eval_ok(eval);
}
