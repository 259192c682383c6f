/* Participants cache the compiled rules of their clients' users, while check_cache.h compares the hits. */
#include "tests/sim/check_cache.h"
#include "tests/sim/scenario_twopc.h"

TEST(cache, participants_follow_the_rules_of_a_user)
{
    static const char *const changes[] = {"ACL SETUSER default resetkeys ~c ~p ~x*",
                                          "ACL SETUSER default resetkeys ~c ~p ~y*"};
    struct sim *sim = begin(1);
    for (uint32_t i = 0; i < 2; i++) {
        EXPECT_TEXT(scenario_ask(sim, NOBODY, changes[i]), OK_REPLY);
        (void)check_cache_take_hits(); /* Those of earlier rounds. */
        for (uint32_t j = 0; j < 3; j++)
            EXPECT_TEXT(scenario_ask(sim, NOBODY, "EVAL \"redis.call('incr', 'p')\" 1 c"), NIL);
        EXPECT_TRUE(check_cache_take_hits().users > 0);
    }
    EXPECT_TEXT(scenario_ask(sim, NOBODY, "ACL SETUSER default allkeys"), OK_REPLY);
    scenario_end(sim);
}
