/* collection_label.c - keeps the SCORE subkeys of long members (storage/format/long_name.h) in the order of their
 * names.
 *
 * Members tie if they have the same score and prefix. A new member finds its place among its ties by binary search,
 * which reads their names, and takes a number between those of its neighbours. The number of a member that is stored
 * by name is the 12 bytes after its prefix. If no number is free, the smallest sparse enough window around that place
 * is relabelled evenly, as in the order-maintenance algorithm of Bender et al. (2002). */
#include "node/types/collection_members.h"
#include "node/types/packed.h"

__extension__ typedef unsigned __int128 number_t;

#define SORT_KEY_OFFSET (ELEMENT_PREFIX_SIZE + 8)
#define NUMBER_OFFSET (SORT_KEY_OFFSET + LONG_NAME_PREFIX_SIZE)
#define NUMBER_SIZE (LONG_NAME_LABEL_SIZE - LONG_NAME_PREFIX_SIZE)
#define NUMBER_END ((number_t)1 << 8 * NUMBER_SIZE)
/* A gap this small lies between names that are stored in full and have a long common prefix. */
#define GAP_NARROW ((number_t)1 << 32)
/* After this many insertions in one direction, the next one takes only a small part of the gap. */
#define SEQUENCE_LENGTH 4u
#define SEQUENCE_SHIFT 18
#define SPACING_MIN                                                                                \
    ((number_t)1 << 16) /* After relabelling; grows with the square of the window. */
/* One seek caches this many subkeys on each side, because an insertion examines its neighbours several times. */
#define CACHE_RADIUS 6u
#define SEEK_UNITS 8

/* The stored ranks of the members that tie with a name. */
struct ties {
    struct collection *zset;
    double score;
    struct slice name;
    uint64_t first, end;
    uint64_t low, high; /* The name's rank lies in [low, high]. */
    uint64_t by_name;   /* The rank of a subkey with the name in full. */
    bool is_applied; /* The ranks ignore effects in flight, none of which concerns these members. */
                     /* These are valid until the next effect or pause. */
    bool has_range;
    struct order_range range;
    uint64_t cached_first, cached_end;
    const struct keydir_entry *cached[2 * CACHE_RADIUS];
};

static void invalidate(struct ties *ties)
{
    ties->has_range = false;
    ties->cached_end = 0;
}

static void charge_work(struct ties *ties, uint32_t units)
{
    if (ties->zset->eval->task->units < (int64_t)units) invalidate(ties); /* It may pause. */
    task_work(ties->zset->eval, units);
}

static const struct order_range *range_of(struct ties *ties)
{
    const struct collection *zset = ties->zset;
    if (ties->has_range) return &ties->range;
    ties->range = ties->is_applied ? order_range(zset->eval->shard, collection_space(zset),
                                                 &zset->metadata.id, ELEMENT_SCORE, true)
                                   : collection_subkeys_range(zset, ELEMENT_SCORE);
    ties->has_range = true;
    return &ties->range;
}

static uint64_t rank_of(struct ties *ties, struct slice key)
{
    return packed_exists(ties->zset) ? packed_rank(ties->zset, key)
                                     : order_rank(range_of(ties), key);
}

/* Borrowed until the next effect or pause, or until another subkey is built. */
static struct slice key_at(struct ties *ties, uint64_t rank)
{
    if (packed_exists(ties->zset)) return packed_key_at(ties->zset, ELEMENT_SCORE, rank);
    if (rank < ties->cached_first || rank >= ties->cached_end) {
        ties->cached_first = rank - ties->first > CACHE_RADIUS ? rank - CACHE_RADIUS : ties->first;
        ties->cached_end = ties->end - rank > CACHE_RADIUS ? rank + CACHE_RADIUS : ties->end;
        ties->zset->eval->task->units -= SEEK_UNITS;
        order_list(range_of(ties), ties->cached_first,
                   (uint32_t)(ties->cached_end - ties->cached_first), ties->cached);
    }
    return keydir_entry_key(ties->cached[rank - ties->cached_first]);
}

/* The result is borrowed from the store. *@is_long may be NULL. */
static struct slice name_at(struct ties *ties, uint64_t rank, bool *is_long)
{
    struct eval *eval = ties->zset->eval;
    struct element member;
    struct slice value;
    task_release_values(eval);
    charge_work(ties, WORK_UNITS_PER_COLD_VALUE);
    for (;; task_await(eval)) {
        struct slice key = key_at(ties, rank);
        struct item item = packed_item(ties->zset, key);
        if (item.previous == PACKED_PREVIOUS)
            key = buf_slice(&eval->shard->element_key); /* It may have moved. */
        if (!eval_any_value(eval, &item, &value)) {
            invalidate(ties);
            continue;
        }
        if (!element_decode(KEY_ZSET, key, value, &member))
            task_fail_broken(eval, COLLECTION_CORRUPT_TEXT);
        eval->task->units -= (int64_t)(value.size / KIB);
        if (is_long != NULL) *is_long = value.size > 0;
        return member.name;
    }
}

static number_t number_at(struct ties *ties, uint64_t rank)
{
    const struct slice key = key_at(ties, rank);
    number_t number = 0;
    for (uint64_t at = NUMBER_OFFSET; at < NUMBER_OFFSET + NUMBER_SIZE; at++)
        number = number << 8 | (at < key.size ? key.data[at] : 0);
    return number;
}

/* The exclusive bounds of the numbers that are free before @rank. */
static number_t number_below(struct ties *ties, uint64_t rank)
{
    return rank == ties->first ? 0 : number_at(ties, rank - 1);
}

static number_t number_above(struct ties *ties, uint64_t rank)
{
    return rank == ties->end ? NUMBER_END : number_at(ties, rank);
}

static void encode_label(struct slice name, number_t number, uint8_t label[LONG_NAME_LABEL_SIZE])
{
    memcpy(label, name.data, LONG_NAME_PREFIX_SIZE);
    for (uint32_t at = LONG_NAME_LABEL_SIZE; at-- > LONG_NAME_PREFIX_SIZE; number >>= 8)
        label[at] = (uint8_t)number;
}

/* ---- searching ------------------------------------------------------------------------------- */

static void probe(struct ties *ties, uint64_t rank)
{
    if (rank < ties->low || rank >= ties->high) return;
    if (slice_compare(name_at(ties, rank, NULL), ties->name) < 0) {
        ties->low = rank + 1;
    } else {
        ties->high = rank;
    }
}

static struct ties search(struct collection *zset, double score, struct slice name, bool is_applied)
{
    struct ties ties = {.zset = zset, .score = score, .name = name, .is_applied = is_applied};
    struct buf *key = &zset->eval->shard->element_key;
    CHECK(name.size > LONG_NAME_PREFIX_SIZE);
    /* A member that equals the prefix sorts before all labels, and is not a tie. */
    (void)collection_score_key(zset, score, slice_of(name.data, LONG_NAME_PREFIX_SIZE));
    buf_u8(key, 0);
    ties.first = ties.low = ties.by_name = rank_of(&ties, buf_slice(key));
    (void)collection_score_key(zset, score, slice_of(name.data, LONG_NAME_PREFIX_SIZE));
    while (++key->data[key->size - 1] == 0) key->size--;
    ties.end = ties.high = rank_of(&ties, buf_slice(key));
    if (ties.first == ties.end) return ties;

    /* The purge would change the stored ranks while the job pauses. */
    if (zset->metadata.has_tombstones && zset->eval->job != NULL &&
        zset->eval->shard->snapshot == NULL)
        collection_tombstones_await(zset);
    if (name.size > ELEMENT_NAME_SIZE_MAX) name.size = ELEMENT_NAME_SIZE_MAX + 1;
    ties.by_name = rank_of(&ties, collection_score_key(zset, score, name));
    /* The likely places: just after the command's previous member, after all ties, or among members that are stored
     * by name. */
    const uint64_t hint = zset->next_tie_rank;
    probe(&ties, hint - 1);
    for (uint64_t step = 1; hint > ties.first && step < CACHE_RADIUS; step *= 2)
        probe(&ties, hint - 1 + step);
    probe(&ties, ties.end - 1);
    probe(&ties, ties.by_name);
    probe(&ties, ties.by_name - 1);
    while (ties.low < ties.high) probe(&ties, ties.low + (ties.high - ties.low) / 2);
    return ties;
}

uint64_t collection_label_rank(struct collection *zset, double score, struct slice name)
{
    return search(zset, score, name, false).low;
}

/* ---- relabelling ----------------------------------------------------------------------------- */

static void relabel(struct ties *ties, uint64_t rank, number_t number,
                    struct collection_buffer *room)
{
    struct collection *zset = ties->zset;
    struct eval *eval = zset->eval;
    uint8_t bytes[LONG_NAME_REFERENCE_SIZE];
    uint8_t label[LONG_NAME_LABEL_SIZE];
    bool is_long = false;
    room->used = 0;
    const struct element member = {
        .name = collection_buffer_copy(eval, room, name_at(ties, rank, &is_long)),
        .score = ties->score};
    const struct slice reference = collection_long_reference(eval, member.name, bytes);
    struct element old = member;
    invalidate(ties); /* The digest may have paused. */
    if (is_long) {
        old.name = collection_buffer_copy(
            eval, room,
            slice_of(key_at(ties, rank).data + SORT_KEY_OFFSET, LONG_NAME_SORT_KEY_SIZE));
    } else {
        (void)collection_name_key(zset, member.name);
        collection_subkeys_delete(zset, NULL);
    }
    encode_label(member.name, number, label);
    collection_long_put_member(zset, &member, reference, label, &old);
    invalidate(ties);
}

/* Spreads the ranks [@first, @end) evenly. No member passes another, because those that move down are relabelled in
 * ascending order, and those that move up in descending order. */
static void spread(struct ties *ties, uint64_t first, uint64_t end, number_t spacing)
{
    struct collection_buffer room = {0};
    const number_t base = number_below(ties, first) + spacing;
    for (uint64_t rank = first; rank < end; rank++) {
        const number_t number = base + (rank - first) * spacing;
        charge_work(ties, 1);
        if (number < number_at(ties, rank)) relabel(ties, rank, number, &room);
    }
    for (uint64_t rank = end; rank-- > first;) {
        const number_t number = base + (rank - first) * spacing;
        charge_work(ties, 1);
        if (number > number_at(ties, rank)) relabel(ties, rank, number, &room);
    }
}

static void free_numbers(struct ties *ties)
{
    /* A member must not move across the bound of a tombstone. */
    if (ties->zset->metadata.has_tombstones) collection_tombstones_await(ties->zset);
    for (uint64_t width = 1;; width *= 2) {
        const uint64_t first = ties->low - ties->first > width ? ties->low - width : ties->first;
        const uint64_t end = ties->end - ties->low > width ? ties->low + width : ties->end;
        const number_t spacing = (number_above(ties, end) - number_below(ties, first)) /
                                 (end - first + 1);
        if (spacing >= SPACING_MIN * width * width || end - first == ties->end - ties->first) {
            spread(ties, first, end, spacing);
            return;
        }
    }
}

/* ---- assigning ------------------------------------------------------------------------------- */

/* Greater for a member that was written later. */
static uint64_t recency_at(struct ties *ties, uint64_t rank)
{
    const struct item item = packed_item(ties->zset, key_at(ties, rank));
    if (item.flight == 0) return item.revision;
    return (UINT64_C(1) << 63) + revision_of(item.flight, 0) + item.flight_ordinal;
}

/* True if the new member continues an ascending or descending sequence of insertions. */
static bool is_sequence(struct ties *ties, bool is_ascending)
{
    const uint64_t rank = ties->low;
    if (rank == (is_ascending ? ties->end : ties->first)) return ties->first < ties->end;
    if ((is_ascending ? rank - ties->first : ties->end - rank) < SEQUENCE_LENGTH) return false;
    uint64_t later = UINT64_MAX;
    for (uint64_t i = 0; i < SEQUENCE_LENGTH; i++) {
        const uint64_t recency = recency_at(ties, is_ascending ? rank - 1 - i : rank + i);
        if (recency > later) return false;
        later = recency;
    }
    return later > recency_at(ties, is_ascending ? rank : rank - 1);
}

/* True if a subkey with the name in full would have the right rank. */
static bool sorts_by_name(const struct ties *ties)
{
    return ties->by_name == ties->low &&
           !packed_item(ties->zset, collection_score_key(ties->zset, ties->score, ties->name))
                .exists;
}

bool collection_label_assign(struct collection *zset, const struct element *member,
                             enum collection_label_need need, uint8_t label[LONG_NAME_LABEL_SIZE])
{
    /* A delta is not ordered together with its collection. */
    if (zset->eval->task->uses_delta && !zset->is_fresh) task_require_write_set(zset->eval);
    const struct slice prefix = collection_score_key(
        zset, member->score, slice_of(member->name.data, LONG_NAME_PREFIX_SIZE));
    const enum order_tie tie = zset->eval->write_set != NULL || packed_exists(zset)
                                   ? ORDER_TIE_IN_FLIGHT
                                   : order_find_tie(zset->eval->shard, collection_space(zset),
                                                    prefix);
    if (tie == ORDER_TIE_NONE) {
        encode_label(member->name, NUMBER_END / 2, label);
        return need != LABEL_IF_NEEDED;
    }
    /* The applied ranks change while a job pauses. */
    struct ties ties = search(zset, member->score, member->name,
                              tie == ORDER_TIE_APPLIED && zset->eval->job == NULL);
    zset->next_tie_rank = ties.low + 1;
    if (need == LABEL_IF_NEEDED && sorts_by_name(&ties)) return false;
    number_t low = number_below(&ties, ties.low);
    number_t gap = number_above(&ties, ties.low) - low;
    if (need == LABEL_PREFERRED && gap < GAP_NARROW && sorts_by_name(&ties)) return false;
    if (gap < 2) {
        /* Relabelling must see its own effects. */
        if (ties.is_applied) ties = search(zset, member->score, member->name, false);
        free_numbers(&ties);
        low = number_below(&ties, ties.low);
        gap = number_above(&ties, ties.low) - low;
    }
    const number_t step = (gap >> SEQUENCE_SHIFT) + 1;
    number_t offset = gap / 2;
    if (is_sequence(&ties, true)) {
        offset = step;
    } else if (is_sequence(&ties, false)) {
        offset = gap - step;
    }
    encode_label(member->name, low + offset, label);
    return true;
}
