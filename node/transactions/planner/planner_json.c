/* planner_json.c - JSON.MSET across shards. See planner.h.
 *
 * Any of its paths can fail, and then no key may change. So each owner runs the whole command with copies of the other
 * keys: all of them get the same reply, and each keeps the changes of its own keys. */
#include "node/transactions/planner/planner_inner.h"
#include "node/transactions/twopc/operation_run.h"

/* planner.data has an import of each key, in their order. */
static void call_with_copies(struct planner *planner, uint64_t shard)
{
    const struct eval *part = planner->part;
    struct reader imports = reader_of(buf_slice(&planner->data));
    planner->items.size = 0;
    for (uint32_t i = 0; i < planner->key_count; i++) {
        const uint8_t *begin = imports.at;
        (void)reader_u8(&imports); /* The database, the key and its copy. */
        (void)reader_sized(&imports);
        (void)reader_sized(&imports);
        if (planner->keys[i].shard != shard)
            buf_append(&planner->items, begin, (uint64_t)(imports.at - begin));
    }
    planner_add_args(planner, part->args, part->count);
    planner_send(planner, shard,
                 (struct operation){.kind = OPERATION_CALL_WITH,
                                    .database = part->selected,
                                    .data = buf_slice(&planner->items)});
}

void planner_json_mset(struct planner *planner)
{
    struct eval *part = planner->part;
    planner->items.size = 0;
    for (uint32_t i = 0; i < planner->key_count; i++) {
        buf_u8(&planner->items, part->selected);
        buf_sized(&planner->items, part->args[planner->keys[i].at]);
    }
    if (!planner_export(planner, buf_slice(&planner->items))) return;
    TWOPC_EACH(shard, planner->shards) call_with_copies(planner, shard);
    TWOPC_EACH(shard, planner->shards) {
        const struct operation_result result = planner_receive(planner, shard);
        if (result.missing.size > 0) operation_give_up(planner->job, shard);
        planner_account(part, &result);
        part->out->size = planner->begin;
        planner_reply(planner, result.reply);
        if (result.reply.data[0] == RESP_ERROR) break;
    }
}
