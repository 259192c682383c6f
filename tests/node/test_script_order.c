/* The order of one connection's scripted and plain messages on a single node. */
#include "tests/node/turn_fixture.h"

TEST(script_order, a_message_that_waits_behind_the_commit_of_another_client_is_not_overtaken)
{
    static const char script[] = "return redis.call('publish', 'news', 'first')";
    begin();
    EXPECT_TEXT(run(script), ":0 "); /* Storing it is a write. */
    post(2, "subscribe news");
    (void)answer(2);
    fixture.disk.stalled_until = fixture.now_ms + 50;
    post_script(1, "redis.call('set', 'k', 1) redis.call('publish', 'news', 'other')");
    pass(5);
    assert_false(is_answered(1));

    EXPECT_TEXT(run(script), ":1 ");
    EXPECT_TEXT(ask("publish news second"), ":1 ");
    pass(100);
    EXPECT_TEXT(answer(2), "*3 $7 message $4 news $5 other *3 $7 message $4 news $5 first "
                           "*3 $7 message $4 news $6 second ");
    end();
}

TEST(script_order, a_large_transaction_publishes_behind_the_message_of_a_read)
{
    static const char script[] = "return redis.call('publish', 'news', 'read')";
    begin();
    fixture.config.entry_effects_max = 64;
    EXPECT_TEXT(run(script), ":0 ");
    post_script(1, "for i = 1, 300 do redis.call('set', i, 1) end return redis.call('publish', "
                   "'news', 'large')");
    /* Each read's message waits behind a commit, so the outbox is never empty. */
    for (int i = 0; i < 1000 && !is_answered(1); i++) {
        post_script(3, "redis.call('set', 'other', 1) redis.call('publish', 'news', 'write')");
        post_script(2, script);
        pass(1);
    }
    EXPECT_TEXT(answer(1), ":0 ");
    EXPECT_EQ(shard()->roll_forward.count, 1);
    EXPECT_TRUE(shard()->roll_forward.reply_round != 0);
    end();
}
