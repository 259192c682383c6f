/* core_prepare.c - compresses a command's large values before the leader evaluates it. */
#include "node/commands/call.h"
#include "node/engine/batch/prepare.h"
#include "node/server/core_inner.h"

NOINLINE bool core_prepare_values(struct shard *shard, struct session *session,
                                  const struct call *call)
{
    struct core *core = shard->core;
    const struct command *command = call->command;
    const uint64_t max = core->config->max_value_size;
    const bool is_one = command->key_last == 1; /* MSET and MSETEX set several keys. */
    const struct prepare_rules rules = {.pack_above = core->config->compress_above_size,
                                        .value_arg = is_one ? command->value_arg : 0};
    if (session->head.task.is_long) return true;        /* A job copies its arguments. */
    if (command->value_arg == 0) return true;           /* No argument is stored as a value. */
    if (call->args[1].size > KEY_SIZE_MAX) return true; /* The command is rejected anyway. */
    for (uint32_t i = 1; i < call->count; i++) {
        const uint64_t size = call->args[i].size;
        if (size > max || (size > PREPARE_ABOVE && is_one && i != rules.value_arg)) return true;
    }
    if (prepare_values(&session->head.prepare, &rules, call->args, call->count,
                       &shard->work.prepare_left)) {
        return true;
    }
    core->more = true;
    return false;
}
