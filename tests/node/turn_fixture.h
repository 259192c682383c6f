/* turn_fixture.h - one node that a test drives turn by turn, with clients whose replies may take many turns. */
#ifndef KV_TESTS_NODE_TURN_FIXTURE_H
#define KV_TESTS_NODE_TURN_FIXTURE_H

#include <stdarg.h>

#include "tests/node/core_fixture.h"
#include "tests/test.h"

/* More work than a turn takes, in little time. */
#define SPIN " for _ = 1, 40 do redis.call('pubsub', 'numpat') end "
#define FOR_EVER " while true do redis.call('pubsub', 'numpat') end "
#define EXPECT_BEGINS(text, beginning) assert_memory_equal(text, beginning, sizeof(beginning) - 1)

static struct fixture fixture;

static inline struct shard *shard(void)
{
    return fixture.core->shard;
}

/* Without the checks of all keys that fixture_run() makes. */
static inline void turn(void)
{
    (void)sim_disk_turn(&fixture.disk, ++fixture.now_ms);
    core_turn(fixture.core, fixture.now_ms, ++fixture.wall_ms);
}

#define UNTIL(condition)                                                                           \
    for (int turns = 0; !(condition); turns++) {                                                   \
        assert_true(turns < 20000);                                                                \
        turn();                                                                                    \
    }

static inline void pass(uint32_t count)
{
    while (count-- > 0) turn();
}

static inline bool is_answered(int at)
{
    const struct session *session = fixture_client(&fixture, at)->session;
    return session_input(session) == 0 && session->sent == session_end(session);
}

static inline void post(int at, const char *lines)
{
    fixture_put(&fixture, at, lines);
    fixture_put(&fixture, at, "\r\n");
}

static inline const char *answer(int at)
{
    UNTIL(is_answered(at))
    return fixture_got_flat(&fixture, at);
}

__attribute__((format(printf, 1, 2))) static inline const char *ask(const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof text, format, args);
    va_end(args);
    post(0, text);
    return answer(0);
}

static inline void post_words(int at, struct slice first, struct slice second, struct slice third)
{
    struct buf text = {0};
    resp_put_command(&text, (const struct slice[]){first, second, third}, 3);
    core_client_bytes(fixture.core, fixture_client(&fixture, at)->session, text.data, text.size);
    buf_close(&text);
}

static inline void post_script(int at, const char *script)
{
    post_words(at, slice_text("eval"), slice_text(script), slice_text("0"));
}

static inline const char *run(const char *script)
{
    post_script(0, script);
    return answer(0);
}

/* It is a job, and has done what stands before its first long work. */
static inline void begin_long(int at, const char *script)
{
    const uint32_t count = shard()->jobs.write_set_count;
    post_script(at, script);
    UNTIL(shard()->jobs.write_set_count > count)
    pass(20);
}

static inline void begin(void)
{
    fixture_open_sized(&fixture, MIB);
}

static inline void end(void)
{
    core_check(fixture.core);
    EXPECT_EQ(shard()->jobs.write_set_count, 0);
    fixture_close(&fixture);
}

#endif
