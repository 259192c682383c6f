/* tracking_table.c - the table of tracked reads, indexed by key, by key and client, by client, and by age. */
#include "node/pubsub/tracking/tracking_inner.h"
#include "node/runtime/context.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

static struct tracking_key *find_key(const struct tracking *tracking, struct slice name,
                                     uint64_t hash)
{
    HASHTABLE_EACH(struct tracking_key, key, &tracking->keys, hash, link) {
        if (slice_equal(name, slice_of(key->bytes, key->size))) return key;
    }
    return NULL;
}

struct tracking_key *tracking_table_find(const struct core *core, struct slice name)
{
    if (core->tracking->keys.count == 0) return NULL;
    return find_key(core->tracking, name, hash64_seeded(name.data, name.size, core->seed));
}

static struct tracking_key *key_of(struct core *core, struct slice name)
{
    struct tracking *tracking = core->tracking;
    const uint64_t hash = hash64_seeded(name.data, name.size, core->seed);
    struct tracking_key *key = find_key(tracking, name, hash);
    if (key != NULL) return key;
    key = mem_alloc(sizeof *key + name.size);
    key->size = (uint32_t)name.size;
    memcpy(key->bytes, name.data, name.size);
    list_init(&key->age);
    list_init(&key->reads);
    hashtable_insert(&tracking->keys, &key->link, hash);
    tracking->size += sizeof *key + name.size;
    return key;
}

static struct tracking_read *read_of(struct tracking *tracking, struct tracker *tracker,
                                     struct tracking_key *key, uint64_t number)
{
    const uint64_t hash = hash64_seeded(&tracker->serial, sizeof tracker->serial, key->link.hash);
    HASHTABLE_EACH(struct tracking_read, read, &tracking->reads, hash, link) {
        if (read->key == key && read->tracker == tracker) return read;
    }
    struct tracking_read *read = mem_alloc(sizeof *read);
    *read = (struct tracking_read){.key = key, .tracker = tracker, .number = number};
    list_init(&read->of_tracker);
    list_append(&key->reads, &read->of_key);
    hashtable_insert(&tracking->reads, &read->link, hash);
    tracking->size += sizeof *read;
    tracking->added++;
    return read;
}

struct tracking_read *tracking_table_add(struct core *core, struct tracker *tracker,
                                         struct slice name, uint64_t number)
{
    struct tracking *tracking = core->tracking;
    struct tracking_key *key = key_of(core, name);
    struct tracking_read *read = read_of(tracking, tracker, key, number);
    if (read->number < number) {
        read->is_again = read->number > tracker->void_number;
        read->number = number;
    }
    list_remove(&read->of_tracker);
    list_append(&tracker->reads, &read->of_tracker);
    list_remove(&key->age);
    list_append(&tracking->ages, &key->age);
    return read;
}

void tracking_table_remove(struct tracking *tracking, struct tracking_read *read)
{
    struct tracking_key *key = read->key;
    hashtable_remove(&tracking->reads, &read->link);
    list_remove(&read->of_key);
    list_remove(&read->of_tracker);
    tracking->size -= sizeof *read;
    mem_free(read);
    if (!list_empty(&key->reads)) return;
    hashtable_remove(&tracking->keys, &key->link);
    list_remove(&key->age);
    tracking->size -= sizeof *key + key->size;
    mem_free(key);
}
