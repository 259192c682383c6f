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
