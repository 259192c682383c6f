#include "node/commands/command.h"
#include "storage/base/check.h"

#include "node/commands/catalog.h"
#include "tests/test.h"

TEST(command, rows_are_in_the_order_of_their_names)
{
    for (uint32_t i = 1; i < command_count(); i++) {
        EXPECT_LT(strcmp(command_at(i - 1)->name, command_at(i)->name), 0);
    }
    EXPECT_TRUE(command_at(command_count()) == NULL);
}

TEST(command, is_found_by_its_name_in_any_case)
{
    for (uint32_t i = 0; i < command_count(); i++) {
        char upper[32] = "";
        for (size_t at = 0; command_at(i)->name[at] != 0; at++) {
            const char byte = command_at(i)->name[at];
            upper[at] = byte >= 'a' && byte <= 'z' ? (char)(byte - 32) : byte;
        }
        EXPECT_TRUE(command_find(slice_text(upper)) == command_at(i));
        EXPECT_TRUE(command_find(slice_of(upper, strlen(upper) - 1)) != command_at(i));
        EXPECT_TRUE(command_find(slice_of(upper, strlen(upper) + 1)) ==
                    NULL); /* with its zero byte */
    }
    EXPECT_TRUE(command_find(slice_text("")) == NULL);
    EXPECT_TRUE(command_find(slice_text("zzz")) == NULL);
}

TEST(command, rows_are_whole)
{
    for (uint32_t i = 0; i < command_count(); i++) {
        const struct command *command = command_at(i);
        EXPECT_TRUE(command->function != NULL);
        EXPECT_TRUE(command->summary[0] != 0 && command->syntax[0] != 0 && command->group[0] != 0);
        const uint32_t kinds = command->flags & (CMD_LOCAL | CMD_READ | CMD_WRITE);
        EXPECT_TRUE(kinds == CMD_LOCAL || kinds == CMD_READ || kinds == CMD_WRITE);
        if (command->key_first > 0) EXPECT_TRUE(command->key_step > 0);
        const bool has_shard_channel = strcmp(command->name, "spublish") == 0 ||
                                       strcmp(command->name, "ssubscribe") == 0 ||
                                       strcmp(command->name, "sunsubscribe") == 0;
        if (kinds == CMD_LOCAL) EXPECT_EQ(command->key_first, has_shard_channel ? 1 : 0);
    }
}

TEST(command, traits_fit_together)
{
    for (uint32_t i = 0; i < command_count(); i++) {
        const struct command *command = command_at(i);
        const uint32_t flags = command->flags;
        /* core_dispatch.c prepares the value of a write for its first key, */
        if (command->value_arg != 0) {
            EXPECT_TRUE((flags & CMD_WRITE) != 0);
            EXPECT_EQ(command->key_first, command->key_count_arg == 0 ? 1 : 0);
            EXPECT_LT(command->key_first, command->value_arg);
        }
        /* and these are answered without asking where the leader is. */
        if ((flags & (CMD_NOT_QUEUED | CMD_LISTENER | CMD_TOPOLOGY)) != 0) {
            EXPECT_TRUE((flags & CMD_LOCAL) != 0);
        }
        /* A walk sees one moment, which only the applied keys show. */
        if ((flags & CMD_SCANS) != 0) EXPECT_TRUE((flags & CMD_APPLIED) != 0);
        /* What is carried out in slices asks no leader for its keys. */
        if (command->query != QUERY_NONE) EXPECT_TRUE((flags & (CMD_HERE | CMD_LOCAL)) != 0);
    }
}

TEST(command, arity_is_redis)
{
    EXPECT_TRUE(command_arity_fits(command_find(slice_text("get")), 2));
    EXPECT_FALSE(command_arity_fits(command_find(slice_text("get")), 3));
    EXPECT_TRUE(command_arity_fits(command_find(slice_text("set")), 5));
    EXPECT_FALSE(command_arity_fits(command_find(slice_text("set")), 2));
}

TEST(command, the_last_one_is_found_again_and_only_it)
{
    const struct command *set = command_find(slice_text("set"));
    const struct command *get = command_find(slice_text("GET"));
    CHECK(set != NULL && get != NULL && set != get);
    EXPECT_TRUE(command_find_again(slice_text("SeT"), set) == set);
    EXPECT_TRUE(command_find_again(slice_text("get"), set) == get);
    EXPECT_TRUE(command_find_again(slice_text("get"), NULL) == get);
    /* Names that begin alike are others. */
    EXPECT_TRUE(command_find_again(slice_text("setex"), set) == command_find(slice_text("setex")));
    EXPECT_TRUE(command_find_again(slice_text("se"), set) == NULL);
    EXPECT_TRUE(command_find_again(slice_text(""), set) == NULL);
}

TEST(command, no_name_or_rule_of_a_client_reaches_an_internal_command)
{
    static struct catalog catalog;
    catalog_init(&catalog);
    struct user *user = rules_read(&catalog.words, slice_text("u"), slice_text(RULES_OPEN));
    for (uint32_t i = 0; i < command_count_all(); i++) {
        const struct command *command = command_at(0) + i;
        const struct slice name = slice_text(command->name);
        const bool is_public = !traits_is_internal(command);
        EXPECT_TRUE(command_find_trusted(name) == command);
        EXPECT_EQ(command_find(name) != NULL, is_public);
        EXPECT_EQ(command_find_again(name, command) != NULL, is_public);
        EXPECT_EQ(user_has_command(user->selectors, i), is_public);
    }
    EXPECT_TRUE(command_find_trusted(slice_text("\r\nEXEC.W")) == NULL);
    user_destroy(user);
}
