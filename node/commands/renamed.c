#include "node/commands/renamed.h"

#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/config/redis_renames.h"
#include "node/resp/resp.h"
#include "storage/base/mem.h"

const struct command *renamed_find(struct slice renames, struct slice name)
{
    return command_find(redis_renames_resolve(renames, name));
}

bool renamed_is_disabled(struct slice renames, const struct command *command)
{
    struct slice name;
    return redis_renames_has(renames, slice_text(command->name), &name) && name.size == 0;
}

static bool has_nested(const struct command *command)
{
    return command != NULL && (command->kind == COMMAND_KV_TXN || command->kind == COMMAND_KV_ONCE);
}

/* Translates the names in place. Returns false if all are unchanged. */
static bool translate_all(struct slice renames, struct slice *args, uint32_t count)
{
    struct buf keys = {0};
    struct buf parts = {0};
    struct getkeys_part part = {.args = args, .count = count};
    bool is_changed = false;
    buf_append(&parts, &part, sizeof part);
    /* Each part lies within the one that it was found in, so this ends. */
    for (uint64_t at = 0; at < parts.size; at += sizeof part) {
        memcpy(&part, parts.data + at, sizeof part);
        struct slice *name = args + (part.args - args);
        const struct slice original = redis_renames_resolve(renames, *name);
        is_changed |= original.data != name->data;
        *name = original;
        const struct command *command = command_find(original);
        if (has_nested(command) && command_arity_fits(command, part.count))
            getkeys_within(&part, command, &keys, &parts);
    }
    buf_close(&keys);
    buf_close(&parts);
    return is_changed;
}

bool renamed_translate(struct slice renames, const struct slice *args, uint32_t count,
                       const struct command **command, struct buf *request)
{
    const struct slice original = redis_renames_resolve(renames, args[0]);
    if (redis_renames_is_gone(original)) {
        *command = NULL;
        return false;
    }
    if (original.data == args[0].data && !has_nested(*command)) return false;

    struct slice *copy = mem_copy(args, count * sizeof *args);
    const bool is_changed = translate_all(renames, copy, count);
    if (is_changed) resp_put_command(request, copy, count);
    mem_free(copy);
    return is_changed;
}
