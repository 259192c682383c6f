#include "node/commands/call.h"

#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/shard/blocking.h"
#include "node/clients/push.h"
#include "node/session/session.h"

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
    const char *name = call->command->name;
    if (strcmp(name, "ping") == 0) return session->protocol != 2 || !push_is_used(session);
    if (strcmp(name, "select") == 0)
        return slice_int64(call->args[1], &database) && database == session->database;
    return strcmp(name, "echo") == 0 || strcmp(name, "time") == 0;
}
