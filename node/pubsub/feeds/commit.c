#include "node/pubsub/feeds/commit.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/engine/slots/slot_owners.h"
#include "storage/intent_parse.h"
#include "storage/store_poll.h"

/* Reads the next run, and the deletion of an intent record that precedes it. False at the end of the entry. */
static bool next_run(struct commit_cursor *cursor, struct slice payload)
{
    struct effect_walk walk;
    struct effect effect;
    struct intent_id id;
    bool is_begun = false;
    const uint32_t begin = cursor->end;
    effect_walk_resume(&walk, payload, cursor->position, cursor->end);
    *cursor = (struct commit_cursor){
        .index = cursor->index, .position = cursor->position, .first = begin, .end = begin};
    while (effect_walk_next(&walk, &effect) == OK) {
        if (is_begun && (effect.flags & EFFECT_FLAG_JOINED) == 0) break;
        cursor->position = walk.position;
        cursor->end = walk.ordinal + 1;
        if (walk.ordinal == begin && effect.kind == EFFECT_DELETE &&
            intent_is_record(effect.space, effect.key, &id)) {
            cursor->first = cursor->end;
            cursor->is_resolution = true;
            cursor->decided_ms = effect.expiry_ms;
            continue;
        }
        is_begun = true;
        cursor->is_decision = effect.kind == EFFECT_PUT &&
                              intent_is_decision(effect.space, effect.key, &id);
    }
    return cursor->end > begin;
}

void commit_seek(struct commit_cursor *cursor, const struct record *record, uint32_t ordinal)
{
    if (cursor->index != record->index || ordinal < cursor->first)
        *cursor = (struct commit_cursor){.index = record->index};
    while (ordinal >= cursor->end && next_run(cursor, record->payload)) continue;
}

static uint64_t time_of(const struct store *store, const struct record *record)
{
    const int64_t offset_ms = store_offset(store, revision_of(record->index, UINT16_MAX));
    return moment_of(record->stamp_ms, offset_ms).wall_ms;
}

/* A restore never has only a part of an entry with a decision or a resolution, so any ordinal after the last effect
 * would do for such a run. This one identifies the run too. */
static uint32_t ordinal_of(const struct commit_cursor *cursor, const struct record *record)
{
    const uint32_t count = get_u32(record->payload.data);
    if (!cursor->is_decision && !cursor->is_resolution) return cursor->end - 1;
    const bool is_alone = cursor->first <= (uint32_t)cursor->is_resolution && cursor->end == count;
    if (is_alone || count + cursor->first >= UINT16_MAX) return UINT16_MAX;
    return UINT16_MAX - 1 - cursor->first;
}

uint32_t commit_ordinal(uint64_t position, uint32_t count)
{
    const uint32_t ordinal = position & UINT16_MAX;
    return ordinal < count || ordinal == UINT16_MAX ? ordinal : UINT16_MAX - 1 - ordinal;
}

struct commit commit_find(const struct store *store, struct commit_cursor *cursor,
                          const struct record *record, uint32_t ordinal)
{
    commit_seek(cursor, record, ordinal);
    return (struct commit){.revision = revision_of(record->index, ordinal_of(cursor, record)),
                           .before = revision_of(record->index, cursor->first) - 1,
                           .time_ms = cursor->decided_ms != 0 ? cursor->decided_ms
                                                              : time_of(store, record),
                           .is_late = cursor->is_resolution && cursor->decided_ms == 0};
}

bool commit_entry_time(struct store *store, uint64_t index, uint64_t *time_ms)
{
    struct record record = {.index = index};
    const enum err err = store_poll_stamp(store, index, &record.stamp_ms);
    *time_ms = err == OK ? time_of(store, &record) : 0;
    return err != ERR_AGAIN;
}

const char *commit_position(const struct shard *shard, uint64_t revision,
                            char text[COMMIT_POSITION_SIZE])
{
    if (shard->id != 0 || slot_owners_is_sharded(shard->store)) {
        (void)snprintf(text, COMMIT_POSITION_SIZE, "%u:%" PRIu64, shard->id, revision);
    } else {
        (void)snprintf(text, COMMIT_POSITION_SIZE, "%" PRIu64, revision);
    }
    return text;
}

void commit_put(const struct shard *shard, const struct commit *commit, int protocol,
                struct buf *out)
{
    char text[COMMIT_POSITION_SIZE];
    if (commit->revision != 0) {
        resp_put_text(out, commit_position(shard, commit->revision, text));
        resp_put_text(out, commit_position(shard, commit->before, text));
    } else {
        resp_put_null(out, protocol);
        resp_put_null(out, protocol);
    }
    resp_put_int(out, commit->is_late ? -1 : (int64_t)commit->time_ms - 1);
}
