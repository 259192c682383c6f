#include "node/sharding/router/target.h"

#include "node/commands/command.h"
#include "node/commands/manual.h"
#include "node/commands/multi/txn.h"
#include "node/session/session.h"
#include "node/sharding/router/router_inner.h"

#include "tests/test.h"

#define WORDS_MAX 16u
#define SLOT_OF_B 3300u
/* The commands that need a leader, and always use that of shard 0. */
#define SHARD_0_COMMANDS                                                                           \
    "failover ft._list ft.aliasadd ft.aliasdel ft.aliasupdate ft.alter ft.create ft.cursor "       \
    "ft.dropindex function kv.backupdone kv.budget kv.check kv.finalize "                          \
    "kv.databases kv.index kv.join kv.member kv.receiptnote kv.shard kv.transfer lolwut script"

static const struct session session = {.database = 2};

static const struct router *plain_router(void)
{
    static struct router router;
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) router.rules[i] = slot_rules_none();
    return &router;
}

static struct target target(const char *line)
{
    struct slice args[WORDS_MAX];
    struct call call = {.args = args};
    do {
        args[call.count] = slice_of(line, strcspn(line, " "));
        line += args[call.count++].size;
    } while (*line++ != 0);
    call.command = command_find_trusted(args[0]);
    return target_of(plain_router(), &session, &call);
}

TEST(target, the_first_key_decides_wherever_it_is)
{
    static const char *const lines[] = {"MSET b 1 a 2",
                                        "BITOP AND b a",
                                        "EVAL a 1 {b}x",
                                        "XREAD COUNT 1 STREAMS b 0",
                                        "BLMPOP 0 1 b LEFT",
                                        "XINFO STREAM b",
                                        "KV.ONCE a 1 INCR b",
                                        "KV.TXN IF 1 EXISTS b THEN 1 2 GET a",
                                        "KV.ONCE a 1 KV.TXN THEN 1 1 LOLWUT ELSE 1 2 GET b"};
    for (uint32_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        EXPECT_EQ(target(lines[i]).kind, TARGET_KEY);
        EXPECT_EQ(target(lines[i]).slot, SLOT_OF_B);
    }
    EXPECT_EQ(target("SPUBLISH b x").kind, TARGET_NODE);
    EXPECT_EQ(target("MEMORY STATS").kind, TARGET_NODE);
}

TEST(target, a_command_without_a_valid_key_goes_to_its_database)
{
    EXPECT_EQ(target("EVAL a 0").kind, TARGET_DATABASE);
    EXPECT_EQ(target("KV.ONCE a 1 GET").kind, TARGET_DATABASE);
    EXPECT_EQ(target("KV.TXN THEN 2 9 GET b").kind, TARGET_DATABASE);
    EXPECT_EQ(target("SWAPDB 7 8").database, 7);
    EXPECT_EQ(target("SWAPDB 700 8").database, 2);
}

TEST(target, a_transaction_follows_its_select)
{
    const struct target found = target(TXN_EXEC_WRITE " a 0 -6 +OK 1 LOLWUT 2 INCR b");
    EXPECT_EQ(found.database, 5);
    EXPECT_EQ(found.slot, SLOT_OF_B);
}

/* A new command without keys must be classified in target.c, or listed above. */
TEST(target, no_command_goes_to_shard_0_by_accident)
{
    struct slice args[WORDS_MAX];
    for (uint32_t i = 0; i < WORDS_MAX; i++) args[i] = slice_text("1");
    for (uint32_t i = 0; i < command_count(); i++) {
        const struct call call = {.command = command_at(i), .args = args, .count = WORDS_MAX};
        if ((call.command->flags & CMD_LOCAL) != 0 || call.command->key_first != 0) continue;
        const bool is_listed = manual_lists(SHARD_0_COMMANDS, slice_text(call.command->name));
        const bool stays = target_of(plain_router(), &session, &call).kind == TARGET_NODE;
        EXPECT_TEXT(stays == is_listed ? "" : call.command->name, "");
    }
}
