#include "node/types/stream_groups.h"

#include <inttypes.h>

#include "storage/format/stream_notes.h"

#define NUMBERED_SIZE 9u /* A section byte and a number. */
#define ID_KEY_SIZE (NUMBERED_SIZE + STREAM_ID_SIZE)
#define INDEX_KEY_SIZE (ID_KEY_SIZE + 16u)
#define SHORT_SIZE 64u

/* A buffer for a key. */
struct key {
    uint8_t bytes[SHORT_SIZE];
};

/* ---- keys ------------------------------------------------------------------------------------------------ */

static struct slice numbered_key(struct key *key, uint8_t section, uint64_t number)
{
    key->bytes[0] = section;
    put_u64(key->bytes + 1, __builtin_bswap64(number));
    return slice_of(key->bytes, NUMBERED_SIZE);
}

/* Also writes a trailing zero byte: including it gives the key's immediate successor. */
static struct slice id_key(struct key *key, uint8_t section, uint64_t number, struct stream_id id)
{
    (void)numbered_key(key, section, number);
    stream_id_put(key->bytes + NUMBERED_SIZE, id);
    key->bytes[ID_KEY_SIZE] = 0;
    return slice_of(key->bytes, ID_KEY_SIZE);
}

static struct slice index_key(struct key *key, const struct group *group,
                              const struct pending *pending)
{
    uint8_t *at = key->bytes + numbered_key(key, ELEMENT_NOTES, group->is.number).size;
    put_u64(at, __builtin_bswap64((uint64_t)pending->is.delivered_ms + STREAM_TIME_BIAS));
    put_u64(at + 8, __builtin_bswap64(pending->sequence));
    stream_id_put(at + 16, pending->id);
    return slice_of(key->bytes, INDEX_KEY_SIZE);
}

/* Appends @name to the first @size bytes of @key. An overlong name is truncated to a length that matches nothing. */
static struct slice named_key(struct eval *eval, struct key *key, uint64_t size, struct slice name)
{
    uint8_t *bytes = key->bytes;
    if (name.size > ELEMENT_NAME_SIZE_MAX) name.size = ELEMENT_NAME_SIZE_MAX + 1;
    if (size + name.size > SHORT_SIZE)
        bytes = memcpy(task_alloc(eval, size + name.size), key->bytes, size);
    if (name.size > 0) memcpy(bytes + size, name.data, name.size);
    return slice_of(bytes, size + name.size);
}

static struct slice group_key(struct key *key, const struct group *group)
{
    key->bytes[0] = ELEMENT_GROUP;
    return named_key(group->stream->eval, key, 1, group->name);
}

static struct slice consumer_key(struct key *key, const struct consumer *consumer)
{
    const struct group *group = consumer->group;
    (void)numbered_key(key, ELEMENT_CONSUMER, group->is.number);
    return named_key(group->stream->eval, key, NUMBERED_SIZE, consumer->name);
}

static void check_name(struct eval *eval, struct slice name)
{
    if (name.size <= ELEMENT_NAME_SIZE_MAX) return;
    eval_errorf(eval, "TOOBIG a group or consumer name must not exceed %u bytes, got %" PRIu64,
                ELEMENT_NAME_SIZE_MAX, name.size);
    task_abort(eval);
}

/* Stores @record, followed by @trailer unless that is 0. */
static void put_record(const struct group *group, struct slice key, struct slice record,
                       uint64_t trailer, bool is_new)
{
    uint8_t value[sizeof(struct stream_group) + sizeof trailer];
    memcpy(value, record.data, record.size);
    put_u64(value + record.size, trailer);
    collection_raw_put(group->stream->collection, key,
                       slice_of(value, record.size + (trailer != 0 ? sizeof trailer : 0)), is_new);
}

/* Removes the pending entries of consumer @number, and returns how many there were. */
static uint64_t remove_owned(const struct group *group, uint64_t number)
{
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        stream_groups_all_pending(group, number), UINT64_MAX, 0, NULL);
    for (struct pending pending; stream_groups_next_pending(group, walk, &pending); count++)
        stream_groups_remove_pending(group, &pending);
    return count;
}

/* ---- groups ---------------------------------------------------------------------------------------------- */

bool stream_groups_find(const struct entries *stream, struct slice name, struct group *group)
{
    struct key key;
    *group = (struct group){.stream = stream, .name = name};
    return collection_raw_read_extended(stream->collection, group_key(&key, group), &group->is,
                                        sizeof group->is, &group->has_index);
}

void stream_groups_add(struct group *group)
{
    check_name(group->stream->eval, group->name);
    group->is.number = stream_entries_new_number(group->stream);
    stream_groups_put(group);
}

void stream_groups_put(const struct group *group)
{
    struct key key;
    put_record(group, group_key(&key, group), slice_of(&group->is, sizeof group->is),
               group->has_index, false);
}

void stream_groups_remove(const struct group *group)
{
    struct key key;
    struct consumer consumer;
    struct collection_raw_walk *walk = stream_groups_walk_consumers(group, NULL);
    while (stream_groups_next_consumer(group, walk, &consumer))
        (void)stream_groups_remove_consumer(&consumer);
    if (group->has_index) (void)remove_owned(group, group->is.number);
    collection_raw_delete(group->stream->collection, group_key(&key, group));
}

static struct collection_span all_groups(void)
{
    static const uint8_t bounds[] = {ELEMENT_GROUP, ELEMENT_GROUP + 1};
    return (struct collection_span){slice_of(bounds, 1), slice_of(bounds + 1, 1)};
}

uint64_t stream_groups_count(const struct entries *stream)
{
    return collection_raw_count(stream->collection, all_groups());
}

struct collection_raw_walk *stream_groups_walk(const struct entries *stream, uint64_t *count)
{
    return collection_raw_walk(stream->collection, all_groups(), UINT64_MAX, 0, count);
}

bool stream_groups_next(const struct entries *stream, struct collection_raw_walk *walk,
                        struct group *group)
{
    struct collection_pair pair;
    if (!collection_raw_next(walk, &pair)) return false;
    group->stream = stream;
    group->name = slice_of(pair.key.data + 1, pair.key.size - 1);
    if (!stream_notes_decode(pair.value, &group->is, sizeof group->is, &group->has_index))
        collection_raw_fail(stream->collection);
    return true;
}

/* ---- group progress and lag -------------------------------------------------------------------------------- */

/* Returns whether XDEL deleted an entry at or after @id. */
static bool has_hole_from(struct stream_id id, struct stream_id deleted)
{
    return !stream_id_is_zero(deleted) && stream_id_compare(id, deleted) <= 0;
}

/* The stream must not be empty. If @id exists, the search for the first entry is skipped. */
static bool is_before_first_entry(const struct entries *stream, struct stream_id id)
{
    return !stream_entries_get(stream, id, NULL) &&
           stream_id_compare(id, stream_entries_edge(stream, 0)) < 0;
}

int64_t stream_groups_entries_read_at(const struct entries *stream, struct stream_id id)
{
    const struct metadata *metadata = stream->metadata;
    const int to_last = stream_id_compare(id, metadata->last);
    if (metadata->added_count == 0) return 0;
    if (to_last > 0) return STREAM_READ_UNKNOWN;
    if (to_last == 0 || metadata->count == 0) return (int64_t)metadata->added_count;
    const struct stream_id first = stream_entries_edge(stream, 0);
    const struct stream_id deleted = stream_entries_deleted(stream);
    const int to_first = stream_id_compare(id, first);
    if (to_first > 0 || stream_id_compare(deleted, first) >= 0 ||
        (!stream_id_is_zero(id) && stream_id_compare(id, deleted) < 0))
        return STREAM_READ_UNKNOWN;
    return (int64_t)(metadata->added_count - metadata->count + (to_first == 0));
}

void stream_groups_advance(struct group *group, struct stream_id id, struct stream_id deleted,
                           bool is_first)
{
    int64_t *count = &group->is.read_count;
    if (*count != STREAM_READ_UNKNOWN && !has_hole_from(group->is.last, deleted) &&
        !(is_first && is_before_first_entry(group->stream, group->is.last))) {
        *count = (int64_t)((uint64_t)*count + 1);
    } else if (group->stream->metadata->added_count > 0) {
        *count = stream_groups_entries_read_at(group->stream, id);
    }
    group->is.last = id;
}

bool stream_groups_lag(const struct group *group, int64_t *lag)
{
    const struct entries *stream = group->stream;
    const struct metadata *metadata = stream->metadata;
    const struct stream_id deleted = stream_entries_deleted(stream);
    const struct stream_id first = stream_entries_edge(stream, 0);
    int64_t count = group->is.read_count;
    *lag = metadata->added_count > 0 ? (int64_t)metadata->count : 0;
    if (*lag == 0) return true;
    if (stream_id_compare(group->is.last, first) < 0 && stream_id_compare(deleted, first) < 0)
        return true;
    if (count == STREAM_READ_UNKNOWN || has_hole_from(group->is.last, deleted))
        count = stream_groups_entries_read_at(stream, group->is.last);
    *lag = (int64_t)(metadata->added_count - (uint64_t)count);
    return count != STREAM_READ_UNKNOWN;
}

/* ---- consumers ------------------------------------------------------------------------------------------- */

bool stream_groups_find_consumer(const struct group *group, struct slice name,
                                 struct consumer *consumer)
{
    struct key key;
    *consumer = (struct consumer){.group = group, .name = name, .is.active_ms = STREAM_NEVER};
    return collection_raw_read(group->stream->collection, consumer_key(&key, consumer),
                               &consumer->is, sizeof consumer->is);
}

void stream_groups_add_consumer(struct consumer *consumer)
{
    struct key key;
    const struct entries *stream = consumer->group->stream;
    check_name(stream->eval, consumer->name);
    consumer->is.number = stream_entries_new_number(stream);
    collection_raw_put(stream->collection, numbered_key(&key, ELEMENT_ALIAS, consumer->is.number),
                       consumer->name, true);
    stream_groups_put_consumer(consumer);
}

void stream_groups_put_consumer(const struct consumer *consumer)
{
    struct key key;
    collection_raw_put(consumer->group->stream->collection, consumer_key(&key, consumer),
                       slice_of(&consumer->is, sizeof consumer->is), false);
}

uint64_t stream_groups_remove_consumer(const struct consumer *consumer)
{
    struct key key;
    const struct group *group = consumer->group;
    const uint64_t count = remove_owned(group, consumer->is.number);
    collection_raw_delete(group->stream->collection,
                          numbered_key(&key, ELEMENT_ALIAS, consumer->is.number));
    collection_raw_delete(group->stream->collection, consumer_key(&key, consumer));
    return count;
}

static struct collection_span consumers_of(struct key keys[2], const struct group *group)
{
    return (struct collection_span){numbered_key(&keys[0], ELEMENT_CONSUMER, group->is.number),
                                    numbered_key(&keys[1], ELEMENT_CONSUMER, group->is.number + 1)};
}

uint64_t stream_groups_count_consumers(const struct group *group)
{
    struct key keys[2];
    return collection_raw_count(group->stream->collection, consumers_of(keys, group));
}

struct collection_raw_walk *stream_groups_walk_consumers(const struct group *group, uint64_t *count)
{
    struct key keys[2];
    return collection_raw_walk(group->stream->collection, consumers_of(keys, group), UINT64_MAX, 0,
                               count);
}

bool stream_groups_next_consumer(const struct group *group, struct collection_raw_walk *walk,
                                 struct consumer *consumer)
{
    struct collection_pair pair;
    if (!collection_raw_next(walk, &pair)) return false;
    if (pair.key.size < NUMBERED_SIZE || pair.value.size != sizeof consumer->is)
        collection_raw_fail(group->stream->collection);
    consumer->group = group;
    consumer->name = slice_of(pair.key.data + NUMBERED_SIZE, pair.key.size - NUMBERED_SIZE);
    memcpy(&consumer->is, pair.value.data, sizeof consumer->is);
    return true;
}

struct slice stream_groups_consumer_name(const struct group *group, uint64_t number)
{
    struct key key;
    struct slice name;
    struct collection *collection = group->stream->collection;
    if (number == group->is.number) return slice_text("");
    if (!collection_raw_get(collection, numbered_key(&key, ELEMENT_ALIAS, number), &name))
        collection_raw_fail(collection);
    return name;
}

/* ---- pending entries ------------------------------------------------------------------------------------- */

bool stream_groups_find_pending(const struct group *group, struct stream_id id,
                                struct pending *pending)
{
    struct key key;
    *pending = (struct pending){.id = id};
    return collection_raw_read_extended(group->stream->collection,
                                        id_key(&key, ELEMENT_PENDING, group->is.number, id),
                                        &pending->is, sizeof pending->is, &pending->sequence);
}

static void remove_from_index(const struct group *group, const struct pending *pending)
{
    struct key key;
    if (pending->sequence != 0)
        collection_raw_delete(group->stream->collection, index_key(&key, group, pending));
}

/* Writes the PENDING subkey, and its place in the index. */
static void put_pending(const struct group *group, const struct pending *pending, bool is_new)
{
    struct key key;
    put_record(group, id_key(&key, ELEMENT_PENDING, group->is.number, pending->id),
               slice_of(&pending->is, sizeof pending->is), pending->sequence, is_new);
    if (pending->sequence != 0)
        collection_raw_put(group->stream->collection, index_key(&key, group, pending),
                           (struct slice){0}, true);
}

void stream_groups_assign(const struct group *group, struct pending *pending,
                          struct stream_pending state)
{
    struct key key;
    struct collection *collection = group->stream->collection;
    const uint64_t before = pending->is.consumer;
    const uint64_t number = state.consumer;
    remove_from_index(group, pending);
    pending->is = state;
    if (group->has_index) pending->sequence = stream_entries_new_number(group->stream);
    put_pending(group, pending, before == 0);

    if (before == number) return;
    if (before != 0)
        collection_raw_delete(collection, id_key(&key, ELEMENT_OWNED, before, pending->id));
    collection_raw_put(collection, id_key(&key, ELEMENT_OWNED, number, pending->id),
                       (struct slice){0}, true);
}

void stream_groups_release(const struct group *group, struct pending *pending,
                           uint64_t delivery_count)
{
    CHECK(group->has_index);
    stream_groups_assign(group, pending,
                         (struct stream_pending){group->is.number, STREAM_NEVER, delivery_count});
}

void stream_groups_remove_pending(const struct group *group, const struct pending *pending)
{
    struct key key;
    struct collection *collection = group->stream->collection;
    remove_from_index(group, pending);
    collection_raw_delete(collection, id_key(&key, ELEMENT_PENDING, group->is.number, pending->id));
    collection_raw_delete(collection,
                          id_key(&key, ELEMENT_OWNED, pending->is.consumer, pending->id));
}

static struct collection_span span_of(struct key keys[2], const struct stream_groups_range *range)
{
    const uint8_t section = range->consumer != 0 ? ELEMENT_OWNED : ELEMENT_PENDING;
    const uint64_t number = range->consumer != 0 ? range->consumer : range->group->is.number;
    return (struct collection_span){
        id_key(&keys[0], section, number, range->low),
        slice_of(id_key(&keys[1], section, number, range->high).data, ID_KEY_SIZE + 1)};
}

uint64_t stream_groups_count_pending(struct stream_groups_range range)
{
    struct key keys[2];
    return collection_raw_count(range.group->stream->collection, span_of(keys, &range));
}

struct collection_raw_walk *stream_groups_walk_pending(struct stream_groups_range range,
                                                       uint64_t limit, uint32_t flags,
                                                       uint64_t *count)
{
    struct key keys[2];
    return collection_raw_walk(range.group->stream->collection, span_of(keys, &range), limit,
                               flags | (range.consumer != 0 ? WALK_NAMES : 0), count);
}

bool stream_groups_next_pending(const struct group *group, struct collection_raw_walk *walk,
                                struct pending *pending)
{
    struct collection_pair pair;
    struct collection *collection = group->stream->collection;
    if (!collection_raw_next(walk, &pair)) return false;
    if (pair.key.size != ID_KEY_SIZE) collection_raw_fail(collection);
    pending->id = stream_id_at(pair.key.data + NUMBERED_SIZE);
    if (!stream_notes_decode(pair.value, &pending->is, sizeof pending->is, &pending->sequence) &&
        !stream_groups_find_pending(group, pending->id, pending))
        collection_raw_fail(collection);
    return true;
}

uint64_t stream_groups_count_released(const struct group *group)
{
    if (!group->has_index) return 0;
    return stream_groups_count_pending(stream_groups_all_pending(group, group->is.number));
}

/* ---- the delivery index ---------------------------------------------------------------------------------- */

/* Adds the pending entries from @low on that the index lacks. */
static void index_from(const struct group *group, struct stream_id low)
{
    /* The order of the earlier deliveries within a millisecond is unknown, so their ids decide. */
    const uint64_t sequence = stream_entries_new_number(group->stream);
    const struct stream_groups_range range = {.group = group, .low = low, .high = STREAM_ID_MAX};
    struct collection_raw_walk *walk = stream_groups_walk_pending(range, UINT64_MAX, WALK_NAMES,
                                                                  NULL);
    for (struct pending pending; stream_groups_next_pending(group, walk, &pending);) {
        if (pending.sequence != 0) continue;
        pending.sequence = sequence;
        put_pending(group, &pending, false);
    }
}

void stream_groups_index(struct group *group)
{
    if (group->has_index) return;
    stream_entries_require_extensions(group->stream->eval);
    group->has_index = 1;
    stream_groups_put(group);
    index_from(group, (struct stream_id){0});
}

void stream_groups_unindex(const struct group *group, struct stream_id id)
{
    struct pending pending;
    CHECK(stream_groups_find_pending(group, id, &pending));
    CHECK(!stream_groups_is_released(&pending));
    remove_from_index(group, &pending);
    pending.sequence = 0;
    put_pending(group, &pending, false);
}

void stream_groups_reindex(const struct entries *stream, struct stream_id low)
{
    struct collection_raw_walk *walk = stream_groups_walk(stream, NULL);
    for (struct group group; stream_groups_next(stream, walk, &group);) {
        if (group.has_index) index_from(&group, low);
    }
}

static int compare_delivery_times(const void *a, const void *b, void *context)
{
    const int64_t a_ms = ((const struct pending *)a)->is.delivered_ms;
    const int64_t b_ms = ((const struct pending *)b)->is.delivered_ms;
    (void)context;
    return (a_ms > b_ms) - (a_ms < b_ms);
}

static void sort_deliveries(struct stream_groups_deliveries *all)
{
    struct eval *eval = all->group->stream->eval;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        stream_groups_all_pending(all->group, 0), UINT64_MAX, WALK_NAMES, &count);
    all->sorted = task_alloc(eval, count * sizeof *all->sorted);
    while (all->count < count &&
           stream_groups_next_pending(all->group, walk, &all->sorted[all->count]))
        all->count++;
    task_sort(eval, all->sorted, all->count, sizeof *all->sorted, compare_delivery_times, NULL);
}

struct stream_groups_deliveries stream_groups_deliveries(const struct group *group)
{
    struct key keys[2];
    struct stream_groups_deliveries all = {.group = group};
    const struct collection_span span = {
        numbered_key(&keys[0], ELEMENT_NOTES, group->is.number),
        numbered_key(&keys[1], ELEMENT_NOTES, group->is.number + 1)};
    if (group->has_index) {
        all.walk = collection_raw_walk(group->stream->collection, span, UINT64_MAX, WALK_NAMES,
                                       NULL);
    } else {
        sort_deliveries(&all);
    }
    return all;
}

bool stream_groups_next_delivery(struct stream_groups_deliveries *deliveries,
                                 struct pending *pending)
{
    const struct group *group = deliveries->group;
    struct collection_pair pair;
    if (deliveries->at < deliveries->count) {
        *pending = deliveries->sorted[deliveries->at++];
        return true;
    }
    while (deliveries->walk != NULL && collection_raw_next(deliveries->walk, &pair)) {
        if (pair.key.size != INDEX_KEY_SIZE) collection_raw_fail(group->stream->collection);
        const uint8_t *id = pair.key.data + INDEX_KEY_SIZE - STREAM_ID_SIZE;
        /* The walk may return a place that this task has vacated. */
        if (stream_groups_find_pending(group, stream_id_at(id), pending) &&
            pending->sequence == element_number(id - 8))
            return true;
    }
    return false;
}
