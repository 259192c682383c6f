#include "node/engine/slots/ownership_record.h"

#include "storage/base/check.h"
#include "storage/format/effect.h"
#include "storage/store.h"

#define PREFIX_SIZE (sizeof OWNERSHIP_PREFIX - 1)
#define FORMAT_PLAIN 1u
#define FORMAT_RULES 2u
#define WORD_COUNT (SLOT_COUNT / 64)

enum flag { FLAG_SPLIT = 1, FLAG_FOREIGN_KEYS = 2, FLAG_ALIGNED = 4, FLAG_RELEASE = 8, FLAGS = 15 };

static uint64_t larger(uint64_t a, uint64_t b)
{
    return a > b ? a : b;
}

/* ---- keys ------------------------------------------------------------------------------------ */

static bool is_record(struct slice key)
{
    return key.size > PREFIX_SIZE && memcmp(key.data, OWNERSHIP_PREFIX, PREFIX_SIZE) == 0;
}

bool ownership_is_key(struct slice key)
{
    return is_record(key) || slice_equal(key, ownership_marker_key());
}

bool ownership_is_key_of(struct slice key, uint32_t database)
{
    return is_record(key) && key.data[PREFIX_SIZE] == database;
}

bool ownership_is_release_key(struct slice key)
{
    return key.size > PREFIX_SIZE + 2 && is_record(key) &&
           (key.data[PREFIX_SIZE + 2] & FLAG_RELEASE) != 0;
}

struct slice ownership_find_key(struct store *store, uint32_t database)
{
    struct keydir_cursor cursor;
    uint8_t first[PREFIX_SIZE + 1] = OWNERSHIP_PREFIX;
    first[PREFIX_SIZE] = (uint8_t)database;
    const struct keydir_entry *entry = keydir_seek(store_keys(store), slice_of(first, sizeof first),
                                                   &cursor);
    if (entry == NULL || !ownership_is_key_of(keydir_entry_key(entry), database))
        return (struct slice){0};
    return keydir_entry_key(entry);
}

bool ownership_read(struct store *store, uint32_t shard_id, uint32_t database,
                    struct ownership_record *record)
{
    struct ownership_state state;
    const bool is_valid = ownership_state_decode(ownership_find_key(store, database), shard_id,
                                                 database, &state);
    *record = state.record;
    ownership_state_close(&state);
    return is_valid;
}

/* ---- segments -------------------------------------------------------------------------------- */

static uint32_t segment_count(const struct ownership_state *state)
{
    return (uint32_t)(state->segments.size / sizeof(struct ownership_segment));
}

static const struct ownership_segment *segment_at(const struct ownership_state *state, uint32_t at)
{
    return (const struct ownership_segment *)(const void *)state->segments.data + at;
}

const struct ownership_segment *ownership_state_segment(const struct ownership_state *state,
                                                        uint32_t slot)
{
    uint32_t low = 0;
    for (uint32_t high = segment_count(state); high - low > 1;) {
        const uint32_t middle = (low + high) / 2;
        if (segment_at(state, middle)->first <= slot) {
            low = middle;
        } else {
            high = middle;
        }
    }
    return segment_at(state, low);
}

static void add_segment(struct ownership_state *state, const struct ownership_segment *segment)
{
    buf_append(&state->segments, segment, sizeof *segment);
}

static bool continues_last(const struct ownership_state *state,
                           const struct ownership_segment *segment)
{
    if (segment_count(state) == 0) return false;
    const struct ownership_segment *last = segment_at(state, segment_count(state) - 1);
    return last->revision_offset == segment->revision_offset &&
           last->floor_index == segment->floor_index &&
           last->arrival_index == segment->arrival_index &&
           last->release_index == segment->release_index;
}

/* Gives all slots the highest offset. Revisions that clients have from before would be misread, hence the floor. */
static void join_segments(struct ownership_state *state, uint64_t index)
{
    struct ownership_segment all = {.revision_offset = state->record.revision_offset,
                                    .floor_index = index};
    for (uint32_t i = 0; i < segment_count(state); i++) {
        all.arrival_index = larger(all.arrival_index, segment_at(state, i)->arrival_index);
        all.release_index = larger(all.release_index, segment_at(state, i)->release_index);
    }
    state->segments.size = 0;
    add_segment(state, &all);
}

static uint32_t count_slots(const struct ownership_record *record)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < WORD_COUNT; i++)
        count += (uint32_t)__builtin_popcountll(record->slots[i]);
    return count;
}

void ownership_state_next(const struct ownership_state *before,
                          const struct ownership_record *record, uint64_t index,
                          struct ownership_state *state)
{
    CHECK(segment_count(before) > 0);

    const uint64_t offset = larger(record->revision_offset, before->record.revision_offset);
    const bool keeps_rules = slot_rules_equal(&record->rules, &before->record.rules);
    const bool is_same = keeps_rules && record->is_split == before->record.is_split &&
                         memcmp(record->slots, before->record.slots, sizeof record->slots) == 0;
    *state = (struct ownership_state){.record = *record,
                                      .database = before->database,
                                      .version = before->version + !is_same,
                                      .rules_index = keeps_rules ? before->rules_index : index,
                                      .slot_count = count_slots(record)};
    state->record.revision_offset = offset;
    /* Only aligned slots migrate in a split database. */
    state->is_aligned = record->is_split &&
                        ((before->is_aligned && keeps_rules) || before->slot_count < SLOT_COUNT);
    for (uint32_t slot = 0, at = 0; slot < SLOT_COUNT; slot++) {
        if (at + 1 < segment_count(before) && segment_at(before, at + 1)->first == slot) at++;
        struct ownership_segment segment = *segment_at(before, at);
        const bool was_owned = ownership_has_slot(&before->record, slot);
        const bool is_owned = ownership_has_slot(record, slot);
        if (is_owned && !was_owned) {
            segment = (struct ownership_segment){
                .revision_offset = offset, .floor_index = index, .arrival_index = index};
        } else if (was_owned && !is_owned) {
            segment.release_index = index;
            state->is_release = state->record.has_foreign_keys = true;
        }
        segment.first = slot;
        if (!continues_last(state, &segment)) add_segment(state, &segment);
    }
    /* Ranges of a whole database need revisions that are common to all keys. So do keys that change their slot. */
    const bool needs_one = ownership_state_is_whole(state) || !keeps_rules;
    if (segment_count(state) > (needs_one ? 1 : OWNERSHIP_SEGMENTS_MAX))
        join_segments(state, index);
    CHECK(segment_count(state) <= OWNERSHIP_SEGMENTS_MAX); /* No replica could decode more. */
}

/* ---- encoding -------------------------------------------------------------------------------- */

void ownership_state_encode(const struct ownership_state *state, struct buf *key)
{
    const struct ownership_record *record = &state->record;
    buf_append(key, OWNERSHIP_PREFIX, PREFIX_SIZE);
    buf_u8(key, state->database);
    buf_u8(key, state->rules_index != 0 ? FORMAT_RULES : FORMAT_PLAIN);
    buf_u8(key, (uint8_t)((record->is_split ? FLAG_SPLIT : 0) |
                          (record->has_foreign_keys ? FLAG_FOREIGN_KEYS : 0) |
                          (state->is_aligned ? FLAG_ALIGNED : 0) |
                          (state->is_release ? FLAG_RELEASE : 0)));
    buf_u8(key, record->released_to);
    buf_u64(key, record->revision_offset);
    buf_u64(key, state->version);
    for (uint32_t i = 0; i < WORD_COUNT; i++) buf_u64(key, record->slots[i]);
    if (state->rules_index != 0) {
        buf_u64(key, state->rules_index);
        slot_rules_encode(&record->rules, key);
    }
    for (uint32_t i = 0; i < segment_count(state); i++) {
        const struct ownership_segment *segment = segment_at(state, i);
        buf_u16(key, (uint16_t)segment->first);
        buf_u64(key, segment->revision_offset);
        buf_u64(key, segment->floor_index);
        buf_u64(key, segment->arrival_index);
        buf_u64(key, segment->release_index);
    }
}

static bool read_segment(struct reader *reader, struct ownership_state *state)
{
    const uint32_t count = segment_count(state);
    struct ownership_segment segment = {.first = reader_u16(reader)};
    segment.revision_offset = reader_u64(reader);
    segment.floor_index = reader_u64(reader);
    segment.arrival_index = reader_u64(reader);
    segment.release_index = reader_u64(reader);
    if (reader->bad || count == OWNERSHIP_SEGMENTS_MAX || segment.first >= SLOT_COUNT) return false;
    if (count == 0 ? segment.first != 0 : segment.first <= segment_at(state, count - 1)->first)
        return false;
    add_segment(state, &segment);
    return segment.revision_offset <= state->record.revision_offset &&
           segment.floor_index < revision_index(OWNERSHIP_REVISION_MAX);
}

static bool read_state(struct slice key, struct ownership_state *state)
{
    struct ownership_record *record = &state->record;
    if (!ownership_is_key_of(key, state->database)) return false;
    struct reader reader = reader_of(
        slice_of(key.data + PREFIX_SIZE + 1, key.size - PREFIX_SIZE - 1));
    const uint8_t format = reader_u8(&reader);
    if (format != FORMAT_PLAIN && format != FORMAT_RULES) return false;
    const uint8_t flags = reader_u8(&reader);
    record->is_split = (flags & FLAG_SPLIT) != 0;
    record->has_foreign_keys = (flags & FLAG_FOREIGN_KEYS) != 0;
    state->is_aligned = (flags & FLAG_ALIGNED) != 0;
    state->is_release = (flags & FLAG_RELEASE) != 0;
    record->released_to = reader_u8(&reader);
    record->revision_offset = reader_u64(&reader);
    state->version = reader_u64(&reader);
    for (uint32_t i = 0; i < WORD_COUNT; i++) record->slots[i] = reader_u64(&reader);
    state->slot_count = count_slots(record);
    if (format == FORMAT_RULES) {
        state->rules_index = reader_u64(&reader);
        slot_rules_read(&reader, &record->rules);
        if (state->rules_index == 0) return false;
    }
    do {
        if (!read_segment(&reader, state)) return false;
    } while (reader.at != reader.end);
    return flags <= FLAGS && record->revision_offset < OWNERSHIP_REVISION_MAX &&
           (record->released_to < SHARDS_MAX || record->released_to == SHARD_NONE);
}

bool ownership_state_decode(struct slice key, uint32_t shard_id, uint32_t database,
                            struct ownership_state *state)
{
    *state = (struct ownership_state){.database = (uint8_t)database};
    if (read_state(key, state)) return true;
    ownership_state_close(state);
    *state = (struct ownership_state){
        .record = {.released_to = SHARD_NONE, .has_foreign_keys = key.size > 0},
        .database = (uint8_t)database};
    add_segment(state, &(struct ownership_segment){0});
    if (key.size == 0 && shard_id == 0) {
        memset(state->record.slots, 0xFF, sizeof state->record.slots);
        state->slot_count = SLOT_COUNT;
    }
    return key.size == 0;
}

void ownership_state_close(struct ownership_state *state)
{
    buf_close(&state->segments);
}
