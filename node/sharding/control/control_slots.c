/* control_slots.c - KV.SHARD REBALANCE SLOTS, which moves single slots to given shards.
 *
 * The moves are kept in shard_operation.nodes, which a rebalance does not otherwise use, so the format of the map is
 * unchanged. Each is 1 << 32 | database << 24 | shard << 16 | slot. */
#include "node/sharding/control/control_slots.h"

#include "node/engine/eval.h"
#include "storage/base/input.h"

#define SYNTAX_TEXT "REFUSED invalid SLOTS takes up to %u moves of the form database:slot:shard"

/* Reads a number below @bound from @text, up to a colon unless it @is_last. */
static bool read_field(struct slice *text, bool is_last, uint64_t bound, uint64_t *value)
{
    const uint8_t *colon = is_last ? NULL : memchr(text->data, ':', text->size);
    const uint64_t size = colon != NULL ? (uint64_t)(colon - text->data) : text->size;
    int64_t number = -1;
    if (!slice_int64(slice_of(text->data, size), &number) || (uint64_t)number >= bound)
        return false;
    *text = slice_of(text->data + size + (colon != NULL), text->size - size - (colon != NULL));
    *value = (uint64_t)number;
    return true;
}

static struct placement_step step_of(uint64_t move)
{
    return (struct placement_step){.kind = PLACEMENT_MOVE_SLOTS,
                                   .to = (uint32_t)(move >> 16) % SHARDS_MAX,
                                   .database = (uint32_t)(move >> 24) % SPACE_DATABASES,
                                   .first = (uint16_t)(move % SLOT_COUNT),
                                   .last = (uint16_t)(move % SLOT_COUNT)};
}

/* A slot that was listed with two shards would move back and forth. */
static bool is_repeated(const uint64_t *moves, uint32_t at)
{
    const struct placement_step step = step_of(moves[at]);
    for (uint32_t i = 0; i < at; i++)
        if (step_of(moves[i]).database == step.database && step_of(moves[i]).first == step.first)
            return true;
    return false;
}

bool control_slots_read(struct eval *eval, const struct shard_map *map, struct slice list,
                        struct shard_operation *operation)
{
    uint32_t count = 0;
    do {
        struct slice item = input_trim(input_item(&list));
        uint64_t database = 0;
        uint64_t slot = 0;
        uint64_t shard = 0;
        if (count == SHARD_NODES_MAX || !read_field(&item, false, SPACE_DATABASES, &database) ||
            !read_field(&item, false, SLOT_COUNT, &slot) ||
            !read_field(&item, true, SHARDS_MAX, &shard))
            return eval_errorf(eval, SYNTAX_TEXT, SHARD_NODES_MAX);
        if (!map->is_split[database])
            return eval_errorf(eval,
                               "REFUSED invalid database %u is whole: use `kvctl database move`",
                               (uint32_t)database);
        if (map->shards[shard].state != SHARD_ACTIVE)
            return eval_errorf(
                eval, "REFUSED not_found there is no shard '%u': `kvctl shard list` shows them",
                (uint32_t)shard);
        operation->nodes[count] = 1ull << 32 | database << 24 | shard << 16 | slot;
        if (is_repeated(operation->nodes, count++))
            return eval_errorf(eval, "REFUSED invalid slot %u is listed twice", (uint32_t)slot);
    } while (list.size > 0);
    return true;
}

enum placement_result control_slots_next(const struct placement *placement,
                                         const struct shard_operation *operation,
                                         struct placement_step *step)
{
    for (uint32_t i = 0; i < SHARD_NODES_MAX && operation->nodes[i] != 0; i++) {
        struct placement_step move = step_of(operation->nodes[i]);
        const struct placement_database *database = &placement->databases[move.database];
        move.from = database->owners[move.first];
        if (move.from == move.to || !database->is_split || !placement->shards[move.to].exists)
            continue;
        *step = move;
        return PLACEMENT_STEP;
    }
    return PLACEMENT_DONE;
}
