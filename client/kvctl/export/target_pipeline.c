/* A target that rejects transactions across slots. */
#include "client/kvctl/export/target.h"

#include "client/kvctl/ctl_live.h"
#include "client/kvctl/export/dataset.h"
#include "storage/base/mem.h"

/* Reads two slots of each database that the import uses, in one transaction. */
void target_probe_shards(struct target *target)
{
    const struct ctl_import *import = target->import;
    struct ctl_redis *redis = &target->redis;
    uint32_t count = 2;
    ctl_redis_put(redis, "MULTI", CTL_NO_WORD);
    for (uint64_t database = 0; database < target->database_count; database++) {
        if (import->only_database >= 0 && database != ctl_import_state_database(import)) continue;
        target_put_select(&redis->out, database);
        ctl_redis_put(redis, "EXISTS " CTL_IMPORT_PREFIX "a", slice_text(CTL_IMPORT_PREFIX "b"));
        count += 2;
    }
    ctl_redis_put(redis, "EXEC", CTL_NO_WORD);
    while (count-- > 0) {
        const struct resp_node *reply = ctl_redis_read(redis);
        if (target_is_unavailable(target, reply)) return;
        for (uint32_t i = 0; i < reply->span; i++)
            target->is_pipelined |= reply[i].kind == RESP_ERROR &&
                                    dataset_has_prefix(reply[i].text, slice_text("CROSS"));
    }
}

static void queue(struct ctl_import *import, const struct resp_node *words, uint32_t count)
{
    struct kv_bytes *args = mem_alloc(count * sizeof *args);
    for (uint32_t i = 0; i < count; i++) args[i] = ctl_bytes(words[i].text);
    ctl_import_queue(import, args, count);
    mem_free(args);
}

void target_send_pipelined(struct target *target, struct slice commands)
{
    struct ctl_import *import = target->import;
    struct resp_reply command = {0};
    uint64_t database = 0;
    import->target = NULL; /* Otherwise the queue returns the commands to the batch. */
    while (commands.size > 0 && target_is_ok(target)) {
        CHECK(resp_read(&command, commands) == RESP_OK);
        const struct resp_node *words = command.nodes + 1;
        if (slice_equal_fold(words[0].text, "select")) {
            database = ctl_live_number(words[1].text);
        } else if (ctl_import_use(import, database)) {
            queue(import, words, command.count - 1);
        }
        commands = slice_of(commands.data + command.size, commands.size - command.size);
    }
    (void)ctl_import_flush(import); /* A failure is sticky. */
    import->target = target;
    resp_reply_close(&command);
}
