/* tracking_table.c - the table of tracked reads, indexed by key, by key and client, by client, and by age. */
#include "node/clients/tracking_inner.h"
#include "node/core_inner.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define FIRST_ROUND 64u

/* ---- linear hashing ------------------------------------------------------------------------------------------ */

static struct tracking_link **chain_of(const struct tracking_table *table, uint64_t hash)
{
    const uint64_t at = hash & (2 * table->round - 1);
    return &table->buckets[at < table->used ? at : at - table->round];
}

static struct tracking_link *first_of(const struct tracking_table *table, uint64_t hash)
{
    return table->count > 0 ? *chain_of(table, hash) : NULL;
}

static void chain(struct tracking_table *table, struct tracking_link *link)
{
    struct tracking_link **first = chain_of(table, link->hash);
    link->next = *first;
    *first = link;
}

static void split(struct tracking_table *table)
{
    if (table->used == 2 * table->round) {
        table->round *= 2;
        table->buckets = mem_resize(table->buckets,
                                    2 * table->round * sizeof(struct tracking_link *));
    }
    struct tracking_link *link = table->buckets[table->used - table->round];
    table->buckets[table->used - table->round] = NULL;
    table->buckets[table->used++] = NULL;
    while (link != NULL) {
        struct tracking_link *next = link->next;
        chain(table, link);
        link = next;
    }
}

static void insert(struct tracking_table *table, struct tracking_link *link)
{
    if (table->count++ == 0) {
        table->buckets = mem_zero(sizeof(struct tracking_link *) * 2 * FIRST_ROUND);
        table->round = table->used = FIRST_ROUND;
    }
    if (table->count > table->used) split(table);
    chain(table, link);
}

static void take_out(struct tracking_table *table, const struct tracking_link *link)
{
    struct tracking_link **at = chain_of(table, link->hash);
    while (*at != link) at = &(*at)->next;
    *at = link->next;
    if (--table->count > 0) return;
    mem_free(table->buckets);
    *table = (struct tracking_table){0};
}

/* ---- keys and reads ------------------------------------------------------------------------------------------ */

static struct tracking_key *find_key(const struct tracking *tracking, struct slice name,
                                     uint64_t hash)
{
    for (struct tracking_link *at = first_of(&tracking->keys, hash); at != NULL; at = at->next) {
        struct tracking_key *key = LIST_ITEM(at, struct tracking_key, link);
        if (at->hash == hash && slice_equal(name, slice_of(key->bytes, key->size))) return key;
    }
    return NULL;
}

struct tracking_key *tracking_table_find(const struct core *core, struct slice name)
{
    if (core->tracking.keys.count == 0) return NULL;
    return find_key(&core->tracking, name, hash64_seeded(name.data, name.size, core->seed));
}

static struct tracking_key *key_of(struct core *core, struct slice name)
{
    struct tracking *tracking = &core->tracking;
    const uint64_t hash = hash64_seeded(name.data, name.size, core->seed);
    struct tracking_key *key = find_key(tracking, name, hash);
    if (key != NULL) return key;
    key = mem_alloc(sizeof *key + name.size);
    key->link.hash = hash;
    key->size = (uint32_t)name.size;
    memcpy(key->bytes, name.data, name.size);
    list_init(&key->age);
    list_init(&key->reads);
    insert(&tracking->keys, &key->link);
    tracking->size += sizeof *key + name.size;
    return key;
}

static struct tracking_read *read_of(struct tracking *tracking, struct tracker *tracker,
                                     struct tracking_key *key, uint64_t number)
{
    const uint64_t hash = hash64_seeded(&tracker->serial, sizeof tracker->serial, key->link.hash);
    struct tracking_read *read = NULL;
    for (struct tracking_link *at = first_of(&tracking->reads, hash); at != NULL; at = at->next) {
        read = LIST_ITEM(at, struct tracking_read, link);
        if (read->key == key && read->tracker == tracker) return read;
    }
    read = mem_alloc(sizeof *read);
    *read = (struct tracking_read){
        .link.hash = hash, .key = key, .tracker = tracker, .number = number};
    list_init(&read->of_tracker);
    list_append(&key->reads, &read->of_key);
    insert(&tracking->reads, &read->link);
    tracking->size += sizeof *read;
    tracking->added++;
    return read;
}

void tracking_table_add(struct core *core, struct tracker *tracker, struct slice name,
                        uint64_t number)
{
    struct tracking *tracking = &core->tracking;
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
}

void tracking_table_remove(struct tracking *tracking, struct tracking_read *read)
{
    struct tracking_key *key = read->key;
    take_out(&tracking->reads, &read->link);
    list_remove(&read->of_key);
    list_remove(&read->of_tracker);
    tracking->size -= sizeof *read;
    mem_free(read);
    if (!list_empty(&key->reads)) return;
    take_out(&tracking->keys, &key->link);
    list_remove(&key->age);
    tracking->size -= sizeof *key + key->size;
    mem_free(key);
}
