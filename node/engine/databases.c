#include "node/engine/databases.h"

#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"

const char *databases_text(uint32_t name)
{
    static const char *const texts[SPACE_DATABASES] = {
        "0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15"};
    CHECK(name < SPACE_DATABASES);
    return texts[name];
}

uint8_t databases_stored(const struct shard *shard, uint32_t name)
{
    return store_databases(shard->store)[name];
}

/* Returns the mapping as @eval sees it, borrowed until the next effect. */
static const uint8_t *table_of(struct eval *eval)
{
    const struct shard *shard = eval->shard;
    if (eval->is_local || eval->is_applied || shard->swap_number <= shard->batches.retired_number) {
        return store_databases(shard->store);
    }
    const struct batch_hit hit = batches_find(&shard->batches, RESERVED_SPACE,
                                              reserved_databases());
    if (!hit.is_in_flight) return store_databases(shard->store); /* The swap was rolled back. */
    CHECK(hit.value.size == SPACE_DATABASES); /* Distinct bytes are never compressed. */
    if (hit.number > eval->batch) eval->batch = hit.number;
    return hit.value.data;
}

uint8_t databases_resolve(struct eval *eval, uint32_t name)
{
    CHECK(name < SPACE_DATABASES);
    return table_of(eval)[name];
}

void databases_select(struct eval *eval, uint32_t name)
{
    eval->database = databases_resolve(eval, name);
    eval->selected = (uint8_t)name;
}

bool databases_have_level(struct eval *eval)
{
    return eval_requires_level(eval, WIRE_LEVEL_TYPES, DATABASES_TOO_OLD_TEXT);
}

bool databases_read_name(struct eval *eval, uint32_t at, const char *what, uint8_t *name)
{
    int64_t number = 0;
    if (!eval_int(eval, at, &number)) return false;
    if (number < INT32_MIN || number > INT32_MAX) {
        return eval_error(
            eval, "ERR value is out of range, value must between -2147483648 and 2147483647");
    }
    if (number != 0 && eval->session->mode == CLIENT_MODE_CLUSTER) {
        return eval_errorf(eval, "ERR %s is not allowed in cluster mode", what);
    }
    if ((uint64_t)number >= eval->shard->config->databases)
        return eval_error(eval, DATABASES_RANGE_TEXT);
    *name = (uint8_t)number;
    return true;
}

bool databases_read_target(struct eval *eval, uint32_t at, const char *what, uint8_t *stored)
{
    uint8_t name = 0;
    if (!databases_read_name(eval, at, what, &name)) return false;
    *stored = databases_resolve(eval, name);
    return *stored == 0 || databases_have_level(eval);
}

bool databases_read_swapped(struct eval *eval, uint8_t names[2])
{
    bool is_in_range = true;
    if (eval->session->mode == CLIENT_MODE_CLUSTER)
        return eval_error(eval, "ERR SWAPDB is not allowed in cluster mode");
    for (uint32_t i = 0; i < 2; i++) {
        int64_t number = 0;
        if (!slice_int64(eval->args[1 + i], &number) || number < INT32_MIN || number > INT32_MAX)
            return eval_errorf(eval, "ERR invalid %s DB index", i == 0 ? "first" : "second");
        is_in_range &= (uint64_t)number < eval->shard->config->databases;
        names[i] = (uint8_t)number;
    }
    return is_in_range || eval_error(eval, DATABASES_RANGE_TEXT);
}

void databases_swap(struct eval *eval, uint32_t first, uint32_t second)
{
    struct batches *batches = &eval->shard->batches;
    uint8_t table[SPACE_DATABASES];
    memcpy(table, table_of(eval), sizeof table);
    const uint8_t stored = table[first];
    table[first] = table[second];
    table[second] = stored;
    const struct item before = eval_find(eval, reserved_databases());
    eval_put(eval, reserved_databases(), slice_of(table, sizeof table), 0, &before);
    eval->shard->swap_number = batches->open->number;
    batches->swap_changes[table[first]] = batches->change_count;
    batches->swap_changes[table[second]] = batches->change_count;
}

uint32_t databases_in_use(const struct shard *shard)
{
    const struct spaces *spaces = store_spaces(shard->store);
    uint32_t databases = 0;
    SPACES_EACH(space, shard->batches.spaces) databases |= 1u << space_database(space);
    SPACES_EACH(space, spaces->made) {
        if (keydir_count(spaces->keydirs[space]) > 0) databases |= 1u << space_database(space);
    }
    return databases;
}
