#include "tests/sim/check_elements.h"

#include <inttypes.h>

#include "node/types/type.h"
#include "storage/metadata.h"
#include "storage/store.h"
#include "tests/sim/sim.h"
#include "storage/long_name.h"

#define SWEEP_MS 10000u

/* One spread collection. */
struct census {
    const struct keydir *elements;
    enum key_type type;
    struct metadata metadata;
    uint64_t counts[ELEMENT_OWNED + 1]; /* By section. */
    uint64_t twin_count;                /* Of names that need a second key. */
    struct buf key;
};

static uint64_t gc_task_count(const struct keydir *elements, enum element_gc_task gc_task)
{
    const uint8_t bounds[] = {(uint8_t)gc_task, (uint8_t)(gc_task + 1)};
    return keydir_rank(elements, slice_of(&bounds[1], 1)) -
           keydir_rank(elements, slice_of(bounds, 1));
}

uint64_t check_elements_gc_tasks(struct sim *sim, uint32_t node, enum element_gc_task gc_task)
{
    struct store *store = core_store(sim->nodes[node].core);
    uint64_t count = 0;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        count += gc_task_count(store_keydir(store, space_of_elements(database)), gc_task);
    }
    return count;
}

static bool has_twin(struct census *census, uint8_t section, uint64_t number, struct slice name)
{
    const struct slice key = element_key(&census->key, &census->metadata.id, section, number, name);
    census->twin_count++;
    return keydir_find(census->elements, key) != NULL;
}

/* What is pending has an owner, and that has a name. */
static bool is_of_stream_sound(struct census *census, const struct keydir_info *info)
{
    const uint8_t section = info->key.data[ELEMENT_ID_SIZE];
    const uint8_t *rest = info->key.data + ELEMENT_PREFIX_SIZE;
    if (section < ELEMENT_ENTRY || section > ELEMENT_OWNED) return false;
    census->counts[section]++;
    if (section == ELEMENT_ENTRY)
        return stream_id_compare(stream_id_at(rest), census->metadata.last) <= 0;
    if (section != ELEMENT_CONSUMER && section != ELEMENT_PENDING) return true;
    const uint64_t consumer = get_u64(info->inline_value.data);
    return has_twin(census, ELEMENT_ALIAS, consumer, (struct slice){0}) &&
           (section == ELEMENT_CONSUMER ||
            has_twin(census, ELEMENT_OWNED, consumer, slice_of(rest + 8, STREAM_ID_SIZE)));
}

/* The name itself is on disk, where the clients' reads check it. */
static bool is_long_name_sound(struct census *census, const struct keydir_info *info)
{
    const struct slice reference = slice_of(info->key.data + ELEMENT_PREFIX_SIZE + 4,
                                            LONG_NAME_REFERENCE_SIZE);
    census->counts[ELEMENT_NAME]++;
    if ((census->metadata.flags & METADATA_LONG_NAMES) == 0) return false;
    if (census->type != KEY_ZSET)
        return !info->is_inline &&
               (info->expiry_ms == 0 || has_twin(census, ELEMENT_DUE, info->expiry_ms, reference));
    const struct slice key = long_name_score_key(&census->key, info->key, info->inline_value);
    census->twin_count++;
    return key.size > 0 && keydir_find(census->elements, key) != NULL;
}

static bool is_element_sound(struct census *census, const struct keydir_info *info)
{
    struct element element;
    if (census->type == KEY_STREAM) return is_of_stream_sound(census, info);
    if (long_name_is_subkey(info->key)) return is_long_name_sound(census, info);
    if (!element_decode(census->type, info->key, info->inline_value, &element)) return false;
    const uint8_t section = info->key.data[ELEMENT_ID_SIZE];
    census->counts[section]++;
    if (section == ELEMENT_POSITION) {
        const uint64_t position = element_number(element.name.data);
        return position >= census->metadata.first && position < census->metadata.end;
    }
    if (section != ELEMENT_NAME) return true;
    if (census->type == KEY_ZSET) {
        return has_twin(census, ELEMENT_SCORE, element_score_order(element.score), element.name);
    }
    return info->expiry_ms == 0 || has_twin(census, ELEMENT_DUE, info->expiry_ms, element.name);
}

/* Adds the keys of its elements to *@owned. */
static bool is_subkeys_sound(struct census *census, uint64_t *owned)
{
    struct keydir_cursor cursor;
    const struct slice id = slice_of(census->metadata.id.bytes, ELEMENT_ID_SIZE);
    uint64_t count = 0;
    const struct keydir_entry *entry = keydir_seek(census->elements, id, &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor), count++) {
        const struct keydir_info info = keydir_info(entry);
        if (info.key.size < id.size || memcmp(info.key.data, id.data, id.size) != 0) break;
        if (!is_element_sound(census, &info)) return false;
    }
    *owned += count;
    const uint64_t *counts = census->counts;
    if (census->type == KEY_STREAM) {
        return counts[ELEMENT_ENTRY] == census->metadata.count &&
               counts[ELEMENT_CONSUMER] == counts[ELEMENT_ALIAS] &&
               counts[ELEMENT_PENDING] == counts[ELEMENT_OWNED] &&
               (counts[ELEMENT_GROUP] > 0 || counts[ELEMENT_CONSUMER] == 0);
    }
    return census->counts[element_section_of(census->type)] == census->metadata.count &&
           count == census->metadata.count + census->twin_count;
}

static bool is_embedded_sound(enum key_type type, struct metadata metadata)
{
    uint64_t count = 0;
    for (struct element element; metadata_element_read(type, &metadata.embedded, &element);)
        count++;
    return count == metadata.count && metadata.embedded.size == 0;
}

static bool is_sound(struct sim *sim, struct census *census, struct slice value, uint64_t *owned)
{
    if (!metadata_decode(value, &census->metadata)) return false;
    if ((census->metadata.flags & METADATA_SUBKEYS) == 0) {
        sim->counts.embedded++;
        return is_embedded_sound(census->type, census->metadata);
    }
    sim->counts.subkeys++;
    return is_subkeys_sound(census, owned);
}

static void check_database(struct sim *sim, struct store *store, uint32_t database)
{
    const struct keydir *keys = store_keydir(store, space_of_keys(database));
    const struct keydir *elements = store_keydir(store, space_of_elements(database));
    uint64_t owned = gc_task_count(elements, ELEMENT_TIMER);
    struct keydir_cursor cursor;
    const struct keydir_entry *entry = keydir_seek(keys, (struct slice){0}, &cursor);
    for (; entry != NULL; entry = keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        if (info.type == KEY_STRING) continue;
        struct census census = {.elements = elements, .type = info.type};
        struct slice value;
        if (store_value(store, entry, &value) != OK || !is_sound(sim, &census, value, &owned)) {
            sim_fail(sim, "the elements of %s %.*s in database %u are not what its anchor says",
                     type_table[info.type].name, (int)info.key.size, info.key.data, database);
        }
        buf_close(&census.key);
    }
    if (owned != keydir_count(elements)) {
        sim_fail(sim, "database %u has %" PRIu64 " elements, its anchors have %" PRIu64, database,
                 keydir_count(elements), owned);
    }
}

static bool is_swept(struct sim *sim)
{
    const uint32_t leader = sim_leader(sim);
    return leader != UINT32_MAX && check_elements_gc_tasks(sim, leader, ELEMENT_MERGE) == 0 &&
           check_elements_gc_tasks(sim, leader, ELEMENT_GARBAGE) == 0 &&
           check_elements_gc_tasks(sim, leader, ELEMENT_PURGE) == 0;
}

void check_elements(struct sim *sim)
{
    if (!sim_run_until_true(sim, SWEEP_MS, is_swept))
        sim_fail(sim, "the sweeper leaves its chores");
    for (uint32_t database = 0; database < SPACE_DATABASES && !sim->has_failed; database++) {
        check_database(sim, core_store(sim->nodes[sim_leader(sim)].core), database);
    }
}
