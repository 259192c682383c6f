#include "node/commands/call.h"

#include "node/acl/login.h"
#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/subcommand.h"
#include "node/engine/blocking.h"
#include "node/pubsub/push.h"
#include "node/session/session.h"
#include "storage/base/check.h"

const struct command *call_find_command(const struct session *session, struct slice name)
{
    const struct command *command = command_find_again(name, session->guess);
    if (command != NULL || !session_is_trusted(session)) return command;
    return command_find_trusted(name);
}

bool call_is_blocking_pop(const struct call *call)
{
    const uint32_t skip = call->command->kind == COMMAND_KV_ONCE ? 3 : 0;
    const struct command *command = skip > 0 ? command_find(call->args[skip]) : call->command;
    return blocking_is_pop(command) &&
           getkeys_may_block(command, call->args + skip, call->count - skip);
}

bool call_is_same_on_leader(const struct session *session, const struct call *call)
{
    int64_t database = 0;
    const struct command *command = call->command;
    if (!traits_has(command, TRAIT_STATELESS)) return false;
    if (command->scope == SCOPE_DATABASE)
        return slice_int64(call->args[1], &database) && database == session->database;
    /* A RESP2 subscriber gets another reply to PING. */
    return (command->flags & CMD_LISTENER) == 0 || session->protocol != 2 || !push_is_used(session);
}

bool call_has(const struct call *call, uint32_t flags)
{
    return (subcommand_flags(call->command, call->args, call->count) & flags) != 0;
}

bool call_may_be_internal(const struct session *session, const struct call *call)
{
    CHECK(session_is_trusted(session));
    if (traits_has(call->command, TRAIT_BATCH | TRAIT_ROUND))
        return session->client.is_routed || session_is_proxy(session);
    return (call->command->flags & CMD_INTERNAL) == 0 || session->login->way == LOGIN_SYSTEM;
}
