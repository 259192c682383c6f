/* test_atomic.c - a failure of the server within a transaction or a script undoes all of it. */
#include "tests/node/turn_fixture.h"

#define CORRUPT "ERR the value could not be read"
#define DISCARDED "-EXECABORT Transaction discarded because of: "
#define EXPECT_HAS(text, part) assert_non_null(strstr(text, part))

static void corrupt(const char *key)
{
    char file[64];
    const struct place place =
        keydir_info(keydir_find(store_keys(shard()->store), slice_text(key))).place;
    (void)snprintf(file, sizeof file, "shard-0000/%08u.log", place.file);
    sim_disk_flip(&fixture.disk, file, ((uint64_t)place.offset + 80) * 8);
}

/* The key a is 100. The hash h and the string s are in a sealed file, and corrupt. */
static void begin_with_corruption(void)
{
    fixture_open_sized(&fixture, 256 * KIB);
    EXPECT_TEXT(ask("set a 100\r\nhset h n 100 owner %0100d\r\nset s %0100d", 1, 2), "+OK :2 +OK ");
    const uint64_t index = store_applied_index(shard()->store);
    for (int i = 0; store_base(shard()->store).index < index; i++) {
        EXPECT_LT(i, 2000);
        EXPECT_TEXT(ask("set fill %0200d", i), "+OK ");
    }
    fixture_restart(&fixture);
    corrupt("h");
    corrupt("s");
}

static void expect_unchanged(void)
{
    EXPECT_TEXT(ask("get a"), "$3 100 ");
}

TEST(atomic, f07_a_corrupt_value_discards_a_transaction_that_writes)
{
    static const char *const others[] = {"hincrby h n 30",
                                         "append s x",
                                         "get s",
                                         "mget a s",
                                         "rename s t",
                                         "kv.txn then 1 2 get s",
                                         "kv.txn if 1 value s = x",
                                         "eval \"return redis.pcall('get', 's')\" 0"};
    begin_with_corruption();
    for (uint32_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        EXPECT_HAS(ask("multi\r\ndecrby a 30\r\n%s\r\nexec", others[i]), DISCARDED CORRUPT);
        EXPECT_HAS(ask("multi\r\n%s\r\ndecrby a 30\r\nexec", others[i]), DISCARDED CORRUPT);
        expect_unchanged();
    }
    EXPECT_BEGINS(ask("kv.txn then 2 3 decrby a 30 4 hincrby h n 30"), "-" CORRUPT);
    expect_unchanged();
    EXPECT_HAS(ask("multi\r\nget a\r\nget s\r\nexec"), "*2 $3 100 -" CORRUPT);
    end();
}

TEST(atomic, f07_a_corrupt_value_ends_a_script_although_it_catches_errors)
{
    static const char *const scripts[] = {
        "redis.call('decrby', 'a', 30) redis.call('hincrby', 'h', 'n', 30)",
        "redis.call('decrby', 'a', 30) redis.pcall('hincrby', 'h', 'n', 30)",
        "pcall(redis.call, 'get', 's') redis.call('decrby', 'a', 30)",
        "redis.call('decrby', 'a', 30)" SPIN "redis.pcall('append', 's', 'x')" SPIN,
    };
    begin_with_corruption();
    for (uint32_t i = 0; i < sizeof scripts / sizeof scripts[0]; i++) {
        EXPECT_BEGINS(run(scripts[i]), "-" CORRUPT);
        expect_unchanged();
    }
    end();
}

TEST(atomic, f07_kv_once_does_not_remember_a_failure_of_the_server)
{
    begin_with_corruption();
    EXPECT_BEGINS(ask("kv.once me 1 append s x"), "-" CORRUPT);
    EXPECT_BEGINS(ask("kv.once me 2 kv.txn then 1 2 get s"), "-" CORRUPT);
    EXPECT_TEXT(ask("set s repaired\r\nkv.once me 1 append s x"), "+OK :9 ");
    EXPECT_HAS(ask("kv.once me 2 kv.txn then 1 2 get s"), "repairedx");
    end();
}

TEST(atomic, a_limit_that_one_command_exceeds_discards_the_transaction)
{
    begin();
    fixture.config.max_value_size = KIB;
    EXPECT_TEXT(ask("set a 100"), "+OK ");
    EXPECT_HAS(ask("multi\r\ndecrby a 30\r\nsetrange s 2000 x\r\nexec"), DISCARDED "TOOBIG");
    EXPECT_HAS(
        ask("multi\r\ndecrby a 30\r\neval \"redis.call('setrange', 's', 2000, 'x')\" 0\r\nexec"),
        DISCARDED "TOOBIG");
    EXPECT_BEGINS(ask("kv.txn then 2 3 decrby a 30 4 setrange s 2000 x"), "-TOOBIG");
    expect_unchanged();
    end();
}

TEST(atomic, a_lock_script_reads_each_value_once)
{
    struct buf line = {0};
    begin();
    fixture.config.output_limit_size = MIB; /* A command may read 17 MiB then. */
    EXPECT_TEXT(ask("set own me\r\nsetrange large 59999 x"), "+OK :60000 ");
    buf_text(&line, "evalsha e4612211c9f8f51c257e26e056b0a654b3187242 202 own own");
    for (int i = 0; i < 200; i++) buf_text(&line, " large");
    buf_append(&line, " me", sizeof " me");
    post(0, (const char *)line.data);
    EXPECT_TEXT(answer(0), ":1 ");
    EXPECT_TEXT(ask("exists own large"), ":1 ");
    buf_close(&line);
    end();
}

TEST(atomic, an_error_of_the_client_or_of_its_script_is_that_commands_alone_as_in_redis)
{
    begin();
    EXPECT_HAS(ask("multi\r\nincr a\r\nlpush a x\r\neval \"return redis.error_reply('OOM mine')\" "
                   "0\r\nincr a\r\nexec"),
               "-OOM mine :2 ");
    EXPECT_HAS(ask("multi\r\nsetrange s 4294967296 x\r\nincr a\r\nexec"), "allowed size :3 ");
    end();
}
