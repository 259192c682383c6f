#include "node/engine/batch/work_budget.h"

#include "tests/test.h"

TEST(budget, applied_effects_leave_a_quarter_for_commands)
{
    struct work_budget budget = {0};
    work_begin_commands(&budget, 10);
    EXPECT_EQ(budget.commands, 5);
    work_begin_commands(&budget, UINT64_MAX);
    work_charge(&budget, WORK_COMMANDS / 4 - 1);
    EXPECT_FALSE(work_is_spent(&budget));
    work_charge(&budget, 1);
    EXPECT_TRUE(work_is_spent(&budget));
}

TEST(budget, messages_published_between_iterations_count_for_the_next)
{
    struct work_budget budget = {0};
    work_charge_pubsub(&budget, WORK_PUBSUB_UNITS);
    work_begin_iteration(&budget);
    EXPECT_TRUE(work_pubsub_is_spent(&budget));
    work_charge_pubsub(&budget, 3);
    EXPECT_EQ(work_pubsub_left(&budget), -3);
}

TEST(budget, read_is_charged_to_iteration_and_command)
{
    struct work_budget budget = {.value_left = 100};
    work_charge_read(&budget, 60);
    EXPECT_EQ(budget.value_left, 40);
    work_charge_read(&budget, WORK_VALUE_BYTES_PER_COMMAND);
    EXPECT_EQ(budget.value_left, 0);
    EXPECT_EQ(budget.commands, 1);
}

TEST(budget, transaction_may_use_exactly_its_limits)
{
    struct work_budget budget = {0};
    work_begin_transaction(&budget);
    EXPECT_FALSE(work_take(&budget.walk_left, WORK_WALK_KEYS + 1));
    EXPECT_TRUE(work_take(&budget.walk_left, WORK_WALK_KEYS));
    EXPECT_FALSE(work_take(&budget.walk_left, 1));
    work_charge_units(&budget, WORK_TRANSACTION_UNITS);
    EXPECT_FALSE(work_is_exceeded(&budget));
    work_charge_units(&budget, 1);
    EXPECT_TRUE(work_is_exceeded(&budget));
}
