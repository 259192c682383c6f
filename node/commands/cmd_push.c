#include "node/commands/cmd_push.h"

#include "node/config/config.h"
#include "node/engine/eval.h"
#include "node/runtime/context.h"

/* Returns the error for a message that is too large, or NULL. */
const char *cmd_publish_refusal(const struct core *core, const struct pubsub_message *message)
{
    if (message->channel.size > PUBSUB_CHANNEL_SIZE_MAX)
        return "TOOBIG a channel name must not exceed 4096 bytes";
    if (message->channel.size + message->text.size <= PUBLISH_LEGACY_SIZE_MAX) return NULL;
    if (message->text.size > core->config->max_value_size)
        return "TOOBIG the message is larger than max-value";
    if (peers_level(core->peers, WIRE_LEVEL, 0) >= WIRE_LEVEL_LARGE) return NULL;
    return "TOOBIG a message and its channel name must not exceed 256 KiB until all nodes are "
           "upgraded";
}

bool cmd_publish_parse(struct eval *eval, struct pubsub_message *message)
{
    const bool is_sharded = traits_has(eval->command, TRAIT_SHARD_CHANNEL);
    *message = (struct pubsub_message){.kind = is_sharded ? PUBSUB_SHARD : PUBSUB_CHANNEL,
                                       .channel = eval->args[1],
                                       .text = eval->args[2]};
    const char *refusal = cmd_publish_refusal(eval->core, message);
    return refusal == NULL || eval_error(eval, refusal);
}
