#include "node/shard/budget.h"

#include "tests/test.h"

TEST(budget, applied_effects_leave_a_quarter_for_commands)
{
    struct budget budget = {0};
    budget_begin_commands(&budget, 10);
    EXPECT_EQ(budget.commands, 5);
    budget_begin_commands(&budget, UINT64_MAX);
    budget_charge(&budget, BUDGET_COMMANDS / 4 - 1);
    EXPECT_FALSE(budget_is_spent(&budget));
    budget_charge(&budget, 1);
    EXPECT_TRUE(budget_is_spent(&budget));
}

TEST(budget, messages_published_between_iterations_count_for_the_next)
{
    struct budget budget = {0};
    budget_charge_pubsub(&budget, BUDGET_PUBSUB_UNITS);
    budget_begin_iteration(&budget);
    EXPECT_TRUE(budget_pubsub_is_spent(&budget));
    budget_charge_pubsub(&budget, 3);
    EXPECT_EQ(budget_pubsub_left(&budget), -3);
}

TEST(budget, read_is_charged_to_iteration_and_command)
{
    struct budget budget = {.value_left = 100};
    budget_charge_read(&budget, 60);
    EXPECT_EQ(budget.value_left, 40);
    budget_charge_read(&budget, BUDGET_VALUE_BYTES_PER_COMMAND);
    EXPECT_EQ(budget.value_left, 0);
    EXPECT_EQ(budget.commands, 1);
}

TEST(budget, transaction_may_use_exactly_its_limits)
{
    struct budget budget = {0};
    budget_begin_transaction(&budget);
    EXPECT_FALSE(budget_take(&budget.walk_left, BUDGET_WALK_KEYS + 1));
    EXPECT_TRUE(budget_take(&budget.walk_left, BUDGET_WALK_KEYS));
    EXPECT_FALSE(budget_take(&budget.walk_left, 1));
    budget_charge_work(&budget, BUDGET_TRANSACTION_UNITS);
    EXPECT_FALSE(budget_work_is_exceeded(&budget));
    budget_charge_work(&budget, 1);
    EXPECT_TRUE(budget_work_is_exceeded(&budget));
}
