#include "node/replication/membership/autopilot_state.h"

#include <stdio.h>

#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/format/reserved.h"

#define KEY(name)                                                                                  \
    slice_of(RESERVED_PREFIX "autopilot:" name, sizeof RESERVED_PREFIX "autopilot:" name - 1)
#define NUMBER_SIZE 8u

static const struct keydir_entry *find(const struct core *core, struct slice key)
{
    return core->shard->store != NULL ? keydir_find(store_keys(core->shard->store), key) : NULL;
}

static struct reader value_of(const struct keydir_entry *entry)
{
    const bool has_value = entry != NULL && keydir_info(entry).is_inline;
    return reader_of(has_value ? keydir_info(entry).inline_value : slice_text(""));
}

static const struct keydir_entry *seek(const struct core *core, struct slice prefix,
                                       struct keydir_cursor *cursor)
{
    const struct shard *shard = core->shard;
    return shard->store != NULL ? keydir_seek(store_keys(shard->store), prefix, cursor) : NULL;
}

/* Returns what follows @prefix in the key of @entry, which may be NULL. It is empty unless it has a number. */
static struct slice suffix_of(const struct keydir_entry *entry, struct slice prefix)
{
    const struct slice key = entry != NULL ? keydir_info(entry).key : slice_text("");
    if (key.size < prefix.size + NUMBER_SIZE || memcmp(key.data, prefix.data, prefix.size) != 0)
        return slice_text("");
    return slice_of(key.data + prefix.size, key.size - prefix.size);
}

static void put_flag(struct core *core, struct slice key, bool is_set)
{
    if (is_set == (find(core, key) != NULL)) return;
    if (is_set) {
        shard_put_own(core->shard, key, slice_text(""));
    } else {
        shard_drop_own(core->shard, key);
    }
}

bool autopilot_state_is_paused(const struct core *core)
{
    return find(core, KEY("paused")) != NULL;
}

void autopilot_state_pause(struct core *core, bool is_paused)
{
    put_flag(core, KEY("paused"), is_paused);
}

bool autopilot_state_is_confirmed(const struct core *core, uint64_t operation)
{
    struct reader value = value_of(find(core, KEY("confirmed")));
    return reader_u64(&value) == operation && !value.bad;
}

void autopilot_state_put_confirmed(struct core *core, uint64_t operation)
{
    uint8_t value[NUMBER_SIZE];
    put_u64(value, operation);
    if (operation != 0) {
        shard_put_own(core->shard, KEY("confirmed"), slice_of(value, sizeof value));
    } else {
        put_flag(core, KEY("confirmed"), false);
    }
}

/* ---- shards and nodes ------------------------------------------------------------------------ */

struct key {
    uint8_t bytes[32];
};

/* Appends the low @size bytes of @number to @prefix. */
static struct slice numbered(struct key *key, struct slice prefix, uint64_t number, uint64_t size)
{
    memcpy(key->bytes, prefix.data, prefix.size);
    put_u64(key->bytes + prefix.size, number);
    return slice_of(key->bytes, prefix.size + size);
}

struct autopilot_shard autopilot_state_shard(const struct core *core, const struct shard_map *map,
                                             uint32_t shard)
{
    struct key key;
    struct reader value = value_of(find(core, numbered(&key, KEY("shard:"), shard, 1)));
    const uint64_t generation = reader_u64(&value);
    struct autopilot_shard state = {.chosen_term = reader_u64(&value)};
    state.is_managed = reader_u8(&value) != 0;
    state.is_released = reader_u8(&value) != 0;
    return !value.bad && generation == map->shards[shard].generation ? state
                                                                     : (struct autopilot_shard){0};
}

void autopilot_state_put_shard(struct core *core, const struct shard_map *map, uint32_t shard,
                               struct autopilot_shard state)
{
    const struct autopilot_shard before = autopilot_state_shard(core, map, shard);
    struct key key;
    uint8_t value[2 * NUMBER_SIZE + 2];
    if (before.is_managed == state.is_managed && before.chosen_term == state.chosen_term &&
        before.is_released == state.is_released)
        return;
    put_u64(value, map->shards[shard].generation);
    put_u64(value + NUMBER_SIZE, state.chosen_term);
    value[sizeof value - 2] = state.is_managed;
    value[sizeof value - 1] = state.is_released;
    shard_put_own(core->shard, numbered(&key, KEY("shard:"), shard, 1),
                  slice_of(value, sizeof value));
}

bool autopilot_state_is_dead(const struct core *core, uint64_t node)
{
    struct key key;
    return find(core, numbered(&key, KEY("dead:"), node, NUMBER_SIZE)) != NULL;
}

void autopilot_state_put_dead(struct core *core, uint64_t node, bool is_dead)
{
    struct key key;
    put_flag(core, numbered(&key, KEY("dead:"), node, NUMBER_SIZE), is_dead);
}

void autopilot_state_prune(struct core *core, const struct shard_map *map)
{
    struct keydir_cursor cursor;
    for (const struct keydir_entry *entry = seek(core, KEY("dead:"), &cursor);;
         entry = keydir_next(&cursor)) {
        const struct slice id = suffix_of(entry, KEY("dead:"));
        if (id.size == 0) return;
        if (shard_map_node(map, get_u64(id.data)) == NULL)
            shard_drop_own(core->shard, keydir_info(entry).key);
    }
}

/* ---- actions --------------------------------------------------------------------------------- */

uint32_t autopilot_state_actions(const struct core *core,
                                 struct autopilot_action actions[AUTOPILOT_ACTIONS_MAX])
{
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = seek(core, KEY("action:"), &cursor);
    uint32_t count = 0;
    for (; count < AUTOPILOT_ACTIONS_MAX; entry = keydir_next(&cursor)) {
        const struct slice suffix = suffix_of(entry, KEY("action:"));
        if (suffix.size == 0) break;
        struct reader value = value_of(entry);
        struct autopilot_action *action = &actions[count++];
        action->number = __builtin_bswap64(get_u64(suffix.data));
        action->time_ms = reader_u64(&value);
        (void)snprintf(action->text, sizeof action->text, "%.*s", (int)(suffix.size - NUMBER_SIZE),
                       (const char *)suffix.data + NUMBER_SIZE);
    }
    return count;
}

void autopilot_state_add_action(struct core *core, const char *text)
{
    struct autopilot_action actions[AUTOPILOT_ACTIONS_MAX];
    struct keydir_cursor cursor;
    struct buf key = {0};
    uint8_t value[NUMBER_SIZE];
    const uint32_t count = autopilot_state_actions(core, actions);
    if (count == AUTOPILOT_ACTIONS_MAX)
        shard_drop_own(core->shard, keydir_info(seek(core, KEY("action:"), &cursor)).key);
    buf_append(&key, KEY("action:").data, KEY("action:").size);
    buf_u64(&key, __builtin_bswap64(count > 0 ? actions[count - 1].number + 1 : 1));
    buf_text(&key, text);
    put_u64(value, core->wall_ms);
    shard_put_own(core->shard, buf_slice(&key), slice_of(value, sizeof value));
    buf_close(&key);
}
