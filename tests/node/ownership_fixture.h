/* ownership_fixture.h - one node whose slots a test changes as a migration would. Without a shard map, a redirected
 * command stays in its session. */
#ifndef KV_TESTS_NODE_OWNERSHIP_FIXTURE_H
#define KV_TESTS_NODE_OWNERSHIP_FIXTURE_H

#include "node/commands/command.h"
#include "node/commands/ranges/query.h"
#include "node/engine/gc/ownership_split.h"
#include "node/engine/run/shard_run.h"
#include "node/engine/session_head.h"
#include "node/engine/slots/ownership.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "tests/node/turn_fixture.h"

#define OTHER_SHARD 7
/* The key or tag "a" is in the upper half of the slots, and "b" and "c" are in the lower half. */
#define UPPER ((struct slot_range){0, SLOT_COUNT / 2, SLOT_COUNT - 1})
#define WHOLE(database) ((struct slot_range){database, 0, SLOT_COUNT - 1})

static inline void apply(uint32_t database, const struct ownership_record *record)
{
    ownership_put(shard(), database, record);
    UNTIL(ownership_is_applied(shard()))
}

static inline void split(void)
{
    UNTIL(ownership_prepare_split(shard(), 0))
    EXPECT_TRUE(ownership_get(shard(), 0)->is_split);
}

static inline void release(struct slot_range range)
{
    struct ownership_record record = *ownership_get(shard(), range.database);
    for (uint32_t slot = range.first; slot <= range.last; slot++)
        record.slots[slot / 64] &= ~(UINT64_C(1) << slot % 64);
    record.released_to = OTHER_SHARD;
    ownership_pause(shard(), range);
    UNTIL(ownership_is_quiescent(shard()))
    apply(range.database, &record);
    ownership_resume(shard());
}

/* The keys that release() has left behind stand for the imported ones. */
static inline void acquire(struct slot_range range)
{
    struct ownership_record record = *ownership_get(shard(), range.database);
    for (uint32_t slot = range.first; slot <= range.last; slot++)
        record.slots[slot / 64] |= UINT64_C(1) << slot % 64;
    record.has_foreign_keys = false;
    record.revision_offset = ownership_offset_above(shard(), ownership_revision_ceiling(shard()));
    apply(range.database, &record);
}

/* Makes one attempt at the command @line. Dispatch would hold a scan or flush until it can reach all shards. */
static inline bool attempt(int at, const char *line)
{
    struct session *session = fixture_client(&fixture, at)->session;
    struct slice args[4];
    uint32_t count = 0;
    do {
        args[count] = slice_of(line, strcspn(line, " "));
        line += args[count++].size;
    } while (*line++ != 0);
    const struct command *command = command_find(args[0]);
    session->head.slots.is_partial = true; /* As after KV.ROUTE, a flush stays in this shard. */
    if (!(query_takes(session, command, args, count)
              ? query_run(shard(), session, command, args, count)
              : shard_evaluate(shard(), session, command, args, count)))
        return false;
    session_consume(session, 0);
    sessions_mark_waiting(fixture.core, session);
    sessions_mark_dirty(fixture.core, session);
    return true;
}

static inline const char *evaluate(int at, const char *line)
{
    UNTIL(attempt(at, line))
    return answer(at);
}

static inline void disconnect(int at)
{
    core_client_closed(fixture.core, fixture.clients[at].session);
    fixture.clients[at].session = NULL;
    fixture.clients[at].out.size = 0;
}

static inline bool is_redirected(int at)
{
    return fixture_client(&fixture, at)->session->head.slots.hint == OTHER_SHARD;
}

static inline uint64_t stored_count(uint16_t space)
{
    return keydir_visible(store_keydir(shard()->store, space));
}

static inline struct item stored(const char *key)
{
    return view_find(shard(), 0, slice_text(key), false);
}

static inline struct element_id id_of(const char *key)
{
    struct metadata metadata = {0};
    EXPECT_NE(view_subkeys(shard(), 0, slice_text(key), &metadata), KEY_STRING);
    return metadata.id;
}

/* Runs the Lua statement @body for i from 1 to @count, with k as @key and r as redis.call. */
static inline void repeat(const char *key, uint32_t count, const char *body)
{
    EXPECT_TEXT(ask("eval \"local k, r = KEYS[1], redis.call for i = 1, %u do %s end\" 1 %s", count,
                    body, key),
                "$-1 ");
}

static inline void expect_has(const char *text, const char *part)
{
    if (strstr(text, part) == NULL) fail_msg("\"%s\" lacks \"%s\"", text, part);
}

#endif
