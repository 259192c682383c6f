/* planner_keys.c - commands that each shard can execute for its own keys. See planner.h. */
#include "node/transactions/planner/planner_inner.h"
#include "node/types/number.h"

/* Adds each key of @shard as @width arguments. */
static void add_keys_of(struct planner *planner, uint64_t shard, uint32_t width)
{
    for (uint32_t i = 0; i < planner->key_count; i++) {
        if (planner->keys[i].shard == shard)
            planner_add_args(planner, planner->part->args + planner->keys[i].at, width);
    }
}

static uint32_t count_keys_of(const struct planner *planner, uint64_t shard)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < planner->key_count; i++) count += planner->keys[i].shard == shard;
    return count;
}

void planner_call_owners(struct planner *planner, const char *name)
{
    TWOPC_EACH(shard, planner->shards) {
        planner_add_text(planner, name);
        add_keys_of(planner, shard, 1);
        planner_call(planner, shard);
    }
}

/* ---- MGET, EXISTS, TOUCH, DEL ---------------------------------------------------------------- */

void planner_sum(struct planner *planner)
{
    uint64_t sum = 0;
    uint64_t count = 0;
    planner_open_snapshots(planner);
    planner_call_owners(planner, planner->part->command->name);
    planner_finish_early(planner);
    TWOPC_EACH(shard, planner->shards) {
        if (!planner_take_number(planner, shard, &count)) return;
        sum += count;
    }
    resp_put_int(planner->part->out, (int64_t)sum);
}

void planner_mget(struct planner *planner)
{
    struct reader replies[SHARDS_MAX];
    struct slice reply;
    uint64_t size = 0;
    planner_open_snapshots(planner);
    planner_call_owners(planner, "mget");
    planner_finish_early(planner);
    TWOPC_EACH(shard, planner->shards) {
        if (!planner_take(planner, shard, &reply)) return;
        planner_check_reply_size(planner, size += reply.size);
        replies[shard] = reader_of(reply);
        (void)reply_read_number(&replies[shard], RESP_ARRAY); /* The count is known. */
    }
    struct buf *out = planner->part->out;
    if (size > out->capacity && size > MIB) (void)buf_reserve_exact(out, size);
    resp_put_array(out, planner->key_count);
    for (uint32_t i = 0; i < planner->key_count; i++)
        planner_reply(planner, planner_next_value(planner, &replies[planner->keys[i].shard]));
}

/* ---- MSET, MSETNX, MSETEX -------------------------------------------------------------------- */

static bool has_option(const struct eval *part, uint32_t first, const char *name)
{
    for (uint32_t at = first; at < part->count; at++) {
        if (slice_equal_fold(part->args[at], name)) return true;
    }
    return false;
}

/* If the condition fails in a shard, only that one executes the command, which then checks the options and changes
 * nothing. Returns the shards that execute it, or none after an error reply. */
static uint64_t check_condition(struct planner *planner, uint32_t options)
{
    const struct eval *part = planner->part;
    const bool if_present = has_option(part, options, "xx");
    uint64_t shards = planner->shards;
    uint64_t count = 0;
    if (!if_present && !has_option(part, options, "nx") && part->command->plan != PLAN_MSETNX)
        return shards;
    planner_call_owners(planner, "exists");
    TWOPC_EACH(shard, planner->shards) {
        if (!planner_take_number(planner, shard, &count)) return 0;
        if (count != (if_present ? count_keys_of(planner, shard) : 0)) shards = TWOPC_BIT(shard);
    }
    planner->part->hits = planner->part->misses = 0;
    return shards;
}

void planner_mset(struct planner *planner)
{
    const struct eval *part = planner->part;
    const uint32_t options = planner->keys[planner->key_count - 1].at + 2;
    char text[NUMBER_INT_SIZE];
    struct slice reply = {0};
    if (options > part->count) { /* The command reports the missing value. */
        planner_forward(planner, part->shard->id);
        return;
    }
    const uint64_t shards = check_condition(planner, options);
    TWOPC_EACH(shard, shards) {
        planner_add_args(planner, part->args, 1);
        if (part->command->key_count_arg != 0) {
            const struct slice count = number_int_text(count_keys_of(planner, shard), text);
            planner_add_args(planner, &count, 1);
        }
        add_keys_of(planner, shard, 2);
        planner_add_args(planner, part->args + options, part->count - options);
        planner_call(planner, shard);
    }
    if (shards == planner->shards) planner_finish_early(planner);
    TWOPC_EACH(shard, shards) {
        if (!planner_take(planner, shard, &reply)) return;
    }
    planner_reply(planner, reply);
}

/* ---- SMOVE ----------------------------------------------------------------------------------- */

static void call_set(struct planner *planner, const char *name, struct planner_key key,
                     bool has_member)
{
    planner_add_text(planner, name);
    planner_add_args(planner, planner->part->args + key.at, 1);
    planner_add_args(planner, planner->part->args + 3, has_member);
    planner_call(planner, key.shard);
}

void planner_smove(struct planner *planner)
{
    const struct planner_key source = planner->keys[0];
    const struct planner_key target = planner->keys[1];
    uint64_t count = 0;
    uint64_t is_member = 0;
    call_set(planner, "scard", source, false);
    call_set(planner, "sismember", source, true);
    if (!planner_take_number(planner, source.shard, &count) ||
        !planner_take_number(planner, source.shard, &is_member))
        return;
    planner->coordinator.removes |= is_member != 0;
    /* The type of the target matters whenever the source exists. */
    if (count > 0) call_set(planner, is_member != 0 ? "sadd" : "scard", target, is_member != 0);
    if (is_member != 0 && source.shard == planner->coordinator.local) planner_finish_early(planner);
    if (count > 0 && !planner_take_number(planner, target.shard, &count)) return;
    if (is_member != 0) call_set(planner, "srem", source, true);
    planner->part->hits = planner->part->misses = 0;
    resp_put_int(planner->part->out, (int64_t)is_member);
}
