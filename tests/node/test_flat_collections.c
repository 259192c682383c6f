/* Stored results that are kept in one value (node/types/collection_flat.c). */
#include "node/engine/cluster_version.h"
#include "storage/format/flat.h"
#include "storage/format/metadata.h"
#include "tests/node/import_fixture.h"
#include "tests/node/turn_fixture.h"

#define COUNT 300u

static uint64_t subkey_count(void)
{
    UNTIL(shard()->batches.in_flight_count == 0 && batches_open_empty(&shard()->batches))
    return keydir_count(store_keydir(shard()->store, space_of_elements(0)));
}

static bool is_flat(const char *key)
{
    struct slice value;
    (void)subkey_count();
    const struct keydir_entry *entry = keydir_find(store_keydir(shard()->store, 0),
                                                   slice_text(key));
    assert_non_null(entry);
    EXPECT_EQ(store_value(shard()->store, entry, &value), OK);
    return value.data[0] == METADATA_FLAT;
}

/* Calls redis.call(@arguments) for each i from 1 to @count. */
static void repeat(uint32_t count, const char *arguments)
{
    char script[256];
    (void)snprintf(script, sizeof script, "for i = 1, %u do redis.call(%s) end return 1", count,
                   arguments);
    EXPECT_TEXT(run(script), ":1 ");
}

/* Runs @command, in which KEY stands for the key, on "flat" and on "twin", and compares the replies. */
static void on_both(const char *command)
{
    char script[512];
    (void)snprintf(
        script, sizeof script,
        "local function on(key) local words = {} "
        "for word in ('%s'):gsub('KEY', key):gmatch('%%S+') do words[#words + 1] = word end "
        "return cjson.encode(redis.call(unpack(words))) end "
        "return on('flat') == on('twin') or '%s'",
        command, command);
    EXPECT_TEXT(run(script), ":1 ");
}

/* Each of @commands starts from a new result of @store, and must act as on a copy of "source" that has subkeys. */
static void compare(const char *store, const char *read_all, const char *const *commands)
{
    for (; *commands != NULL; commands++) {
        EXPECT_BEGINS(ask("%s", store), ":");
        EXPECT_TEXT(ask("copy source twin replace"), ":1 ");
        assert_true(is_flat("flat"));
        assert_false(is_flat("twin"));
        on_both(*commands);
        on_both(read_all);
    }
}

TEST(flat_collections, a_stored_result_is_one_effect_and_needs_no_job)
{
    static const char *const commands[] = {"sunionstore out s t",        "sinterstore out s t",
                                           "sdiffstore out s t",         "zunionstore out 2 z t",
                                           "zinterstore out 2 z t",      "zdiffstore out 2 z t",
                                           "zrangestore out z 0 -1 rev", "sort s alpha store out"};
    static const char *const replies[] = {":750 ", ":250 ", ":250 ", ":750 ",
                                          ":250 ", ":250 ", ":500 ", ":500 "};
    begin();
    repeat(500, "'sadd', 's', 'm' .. i");
    repeat(500, "'sadd', 't', 'm' .. 2 * i");
    repeat(500, "'zadd', 'z', i, 'm' .. i");
    EXPECT_TEXT(ask("sunionstore out s"), ":500 "); /* This one also raises the cluster version. */
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        const uint64_t effects = shard()->effect_count;
        const uint64_t jobs = shard()->jobs.created_count;
        EXPECT_TEXT(ask("%s", commands[i]), replies[i]);
        assert_true(is_flat("out"));
        EXPECT_EQ(shard()->effect_count, effects + 1);
        EXPECT_EQ(shard()->jobs.created_count, jobs);
    }
    end();
}

TEST(flat_collections, a_sorted_set_acts_like_one_with_subkeys)
{
    static const char *const commands[] = {"zmscore KEY m1 m300 m301",
                                           "zrank KEY m77",
                                           "zcount KEY (2 5",
                                           "zrange KEY 3 3 byscore limit 5 9",
                                           "zrevrange KEY 0 9",
                                           "zinter 2 KEY source withscores",
                                           "object encoding KEY",
                                           "zadd KEY 1 m1",
                                           "zadd KEY 2 new 9 m1",
                                           "zincrby KEY -9 m8",
                                           "zrem KEY m5 none m6",
                                           "zpopmin KEY",
                                           "zpopmax KEY 290",
                                           "zremrangebyscore KEY 2 4",
                                           "zremrangebyrank KEY 0 -1",
                                           "zunionstore KEY 2 KEY KEY",
                                           NULL};
    begin();
    repeat(COUNT, "'zadd', 'source', i % 7, 'm' .. i");
    repeat(9, "'zadd', 'source', 3, ('long'):rep(50) .. i");
    compare("zrangestore flat source 0 -1 rev", "zrange KEY 0 -1 withscores", commands);
    end();
}

TEST(flat_collections, a_set_acts_like_one_with_subkeys)
{
    static const char *const commands[] = {"smismember KEY 1 300 301 x",
                                           "sintercard 2 source KEY",
                                           "sadd KEY 1",
                                           "sadd KEY 0 x 1",
                                           "srem KEY 1 x 2",
                                           "smove KEY KEY:other 7",
                                           "sdiffstore KEY KEY source",
                                           NULL};
    begin();
    repeat(COUNT, "'sadd', 'source', i");
    compare("sunionstore flat source source", "sort KEY alpha", commands);

    EXPECT_TEXT(ask("sunionstore flat source"), ":300 ");
    EXPECT_BEGINS(ask("sscan flat 0"), "*2 $1 0 *300 $1 1 $1 2 $1 3 ");
    EXPECT_TEXT(run("return redis.call('sadd', 'flat', unpack(redis.call('spop', 'flat', 20)))"),
                ":20 ");
    EXPECT_TEXT(ask("sintercard 2 flat source"), ":300 ");
    end();
}

TEST(flat_collections, sets_of_any_two_representations_intersect)
{
    static const char *const keys[] = {"plain", "long", "flat"};
    begin();
    repeat(2 * COUNT, "'sadd', 'even', 2 * i");
    repeat(COUNT, "'sadd', 'plain', 3 * i");
    EXPECT_TEXT(ask("sunionstore flat plain"), ":300 ");
    repeat(COUNT, "'sadd', 'long', i % 2 == 0 and 3 * i or ('x'):rep(200) .. i");
    for (size_t i = 0; i < sizeof keys / sizeof keys[0]; i++) {
        EXPECT_TEXT(ask("sintercard 2 even %s", keys[i]), ":150 ");
        EXPECT_TEXT(ask("sdiffstore out even %s", keys[i]), ":450 ");
        /* These changes are still in flight. */
        EXPECT_TEXT(ask("srem even 6 12\r\nsintercard 2 %s even\r\nsadd even 6 12", keys[i]),
                    ":2 :148 :2 ");
    }
    end();
}

TEST(flat_collections, a_list_acts_like_one_with_subkeys)
{
    static const char *const commands[] = {"lindex KEY -2",
                                           "lpos KEY 7 count 0",
                                           "lpos KEY 7 rank -2",
                                           "lpush KEY a b",
                                           "rpop KEY",
                                           "lpop KEY 200",
                                           "lset KEY 280 x",
                                           "linsert KEY after 9 x",
                                           "lrem KEY -3 7",
                                           "ltrim KEY 3 -4",
                                           "ltrim KEY 5 9",
                                           "lmove KEY KEY left right",
                                           NULL};
    begin();
    repeat(COUNT, "'rpush', 'source', i % 50");
    compare("sort source by nosort store flat", "lrange KEY 0 -1", commands);

    EXPECT_TEXT(ask("sort source by nosort store flat"), ":300 ");
    assert_non_null(strstr(ask("kv.get flat"), "$4 00ff $1 6 :-1 *3 $4 0100 $1 7 "));
    end();
}

TEST(flat_collections, it_survives_a_rename_a_copy_and_a_restart)
{
    begin();
    repeat(COUNT, "'zadd', 'twin', -i, 'm' .. i");
    EXPECT_TEXT(ask("zunionstore a 1 twin"), ":300 ");
    EXPECT_TEXT(ask("rename a b"), "+OK ");
    EXPECT_TEXT(ask("copy b flat"), ":1 ");
    fixture.disk.cold_percent = 100;
    fixture_restart(&fixture);
    EXPECT_TEXT(ask("zscore flat m9"), "$2 -9 ");
    assert_true(is_flat("flat"));
    on_both("dump KEY");
    fixture.disk.cold_percent = 0;
    /* Together, these read more than one command may. */
    repeat(20000, "'zscore', 'flat', 'm' .. i");
    end();
}

TEST(flat_collections, a_result_beyond_the_limits_has_subkeys)
{
    begin();
    repeat(FLAT_COUNT_MAX, "'zadd', 'z', i, i");
    EXPECT_TEXT(ask("zunionstore out 2 z z"), ":2000 ");
    assert_true(is_flat("out"));
    EXPECT_TEXT(ask("zadd out 0 more"), ":1 ");
    EXPECT_TEXT(ask("zunionstore out 2 out z"), ":2001 ");
    assert_false(is_flat("out"));
    EXPECT_TEXT(ask("zrank out 2000 withscore"), "*2 :2000 $4 6000 ");

    repeat(FLAT_SIZE_MAX / 128, "'sadd', 's', ('x'):rep(122) .. 1000 + i");
    EXPECT_TEXT(ask("sunionstore out s"), ":256 ");
    assert_true(is_flat("out"));
    EXPECT_TEXT(ask("sadd s x"), ":1 ");
    EXPECT_TEXT(ask("sunionstore out s s"), ":257 ");
    assert_false(is_flat("out"));
    end();
}

TEST(flat_collections, only_a_small_removal_with_memory_to_spare_converts_it)
{
    begin();
    repeat(COUNT, "'zadd', 'z', i, 'm' .. i");
    EXPECT_TEXT(ask("zunionstore z 1 z"), ":300 ");
    UNTIL(subkey_count() == 0)
    EXPECT_TEXT(ask("zremrangebyrank z 200 -1"), ":100 ");
    assert_true(is_flat("z"));

    EXPECT_TEXT(ask("config set maxmemory 1"), "+OK ");
    UNTIL(shard()->measures_growth)
    EXPECT_TEXT(ask("zrem z m1 m2"), ":2 ");
    EXPECT_TEXT(ask("zpopmin z"), "*2 $2 m3 $1 3 ");
    assert_true(is_flat("z"));

    EXPECT_TEXT(ask("config set maxmemory 0"), "+OK ");
    UNTIL(!shard()->measures_growth)
    EXPECT_TEXT(ask("zpopmin z"), "*2 $2 m4 $1 4 ");
    EXPECT_EQ(subkey_count(), 2 * 196);
    end();
}

TEST(flat_collections, it_waits_for_the_cluster_version)
{
    begin();
    fixture.core->peers->self_level = WIRE_LEVEL_CHUNKS - 1;
    repeat(COUNT, "'sadd', 's', i");
    EXPECT_TEXT(ask("sunionstore out s"), ":300 ");
    assert_false(is_flat("out"));
    fixture.core->peers->self_level = WIRE_LEVEL_CHUNKS;
    EXPECT_TEXT(ask("sunionstore out s"), ":300 ");
    assert_true(is_flat("out"));
    EXPECT_EQ(cluster_version_logged(shard()), WIRE_LEVEL_CHUNKS);
    end();
}

static struct buf flat_set_of(const char *name)
{
    struct buf value = {0};
    metadata_encode(&(struct metadata){.flags = METADATA_FLAT, .count = 1}, &value);
    flat_encode(KEY_SET, &(struct element){.name = slice_text(name)}, 1, 7, &value);
    return value;
}

TEST(flat_collections, a_migration_takes_none_to_a_shard_with_an_older_member)
{
    static struct import_fixture target;
    struct buf value = flat_set_of("m");
    const struct effect put = {.kind = EFFECT_PUT,
                               .flags = EFFECT_FLAGS_OF(KEY_SET),
                               .key = slice_text("k"),
                               .value = buf_slice(&value)};
    for (int level = WIRE_LEVEL_CHUNKS - 1; level <= WIRE_LEVEL_CHUNKS; level++) {
        import_open(&target);
        target.node.core->peers->self_level = (uint8_t)level;
        EXPECT_EQ(import_send(&target, MIGRATION_BEGIN).status, MIGRATION_ACCEPTED);
        effect_encode(&put, &target.payload);
        EXPECT_EQ(import_send(&target, MIGRATION_CHUNK).reason,
                  level < WIRE_LEVEL_CHUNKS ? MIGRATION_TOO_OLD : MIGRATION_NO_REASON);
        import_close(&target);
    }
    buf_close(&value);
}

TEST(flat_collections, a_malformed_body_is_rejected)
{
    struct buf value = flat_set_of("m");
    const struct slice body = metadata_flat_body(buf_slice(&value));
    uint8_t *tables = value.data + METADATA_HEADER_SIZE + 8;
    struct element element;
    struct flat flat;
    uint64_t rank = 0;
    for (uint64_t size = 0; size <= body.size; size++)
        EXPECT_EQ(flat_decode(slice_of(body.data, size), &flat) &&
                      flat_find(&flat, KEY_SET, slice_text("m"), &rank),
                  size == body.size);

    put_u32(tables + 2, 0x00010001); /* No slot is free. */
    assert_false(flat_find(&flat, KEY_SET, slice_text("other"), &rank));
    put_u32(tables + 2, 0x00020002); /* There is no such rank. */
    assert_false(flat_find(&flat, KEY_SET, slice_text("m"), &rank));
    put_u16(tables, 4);
    assert_false(flat_at(&flat, KEY_SET, 0, &element));
    buf_close(&value);
}
