/* JSON as a data type: what the commands for all keys do with a document. tests/cluster/test_json.py has more. */
#include <stdlib.h>

#include "node/types/json_key.h"

#include "node/engine/cluster_version.h"
#include "node/types/rdb.h"
#include "tests/node/import_fixture.h"
#include "tests/test.h"

#define WRONGTYPE "-" EVAL_WRONGTYPE_TEXT " "
#define TOO_OLD "-ERR JSON keys and search indexes require that all members"
#define BAD "-ERR Bad data format"
#define MODULE "\x07\x81\x45\xe2\x52\x38\xdf\x91\x2c"
#define BYTES(literal) slice_of(literal, sizeof(literal) - 1)
#define EXPECT_BEGINS(text, prefix) EXPECT_BYTES(text, prefix, strlen(prefix))

static struct fixture node;

static const char *ask(const char *line)
{
    (void)fixture_say(&node, line);
    return fixture_got_flat(&node, 0);
}

/* Waits for the reply, which a job may take long to give. */
static const char *ask_args(uint32_t count, const struct slice *args)
{
    (void)fixture_ask_args(&node, 0, count, args);
    for (int i = 0; i < 5000 && node.clients[0].out.size == 0; i++) fixture_run(&node, 1);
    return fixture_got_flat(&node, 0);
}

static const char *set(const char *key, struct slice text)
{
    return ask_args(
        4, (struct slice[]){slice_text("JSON.SET"), slice_text(key), slice_text("$"), text});
}

/* @value is a code and a body. */
static const char *restore(struct slice value, const char *expiry_ms)
{
    struct buf payload = {0};
    buf_append(&payload, value.data, value.size);
    rdb_payload_seal(&payload, 11, &(struct rdb_scratch){0});
    const char *reply = ask_args(6, (struct slice[]){slice_text("RESTORE"), slice_text("k"),
                                                     slice_text(expiry_ms), buf_slice(&payload),
                                                     slice_text("REPLACE"), slice_text("ABSTTL")});
    buf_close(&payload);
    return reply;
}

/* Returns a JSON string of @size bytes. */
static struct slice long_text(struct buf *buf, uint64_t size)
{
    buf->size = 0;
    memset(buf_extend(buf, size), 'a', size);
    buf->data[0] = buf->data[size - 1] = '"';
    return buf_slice(buf);
}

static struct keydir_info stored(const char *key)
{
    const struct keydir_entry *entry = keydir_find(store_keys(node.core->shard->store),
                                                   slice_text(key));
    assert_non_null(entry);
    return keydir_info(entry);
}

TEST(json_key, commands_of_other_types_do_not_read_a_document)
{
    static const char *const rejected[] = {"GET k",       "STRLEN k",  "APPEND k x", "INCR k",
                                           "GETSET k v",  "GETEX k",   "GETDEL k",   "SETBIT k 1 1",
                                           "PFADD k a",   "LPUSH k a", "HGETALL k",  "SORT k",
                                           "KV.REPAIR k", "XLEN k",    "SET k v GET"};
    fixture_open(&node);
    EXPECT_TEXT(ask("JSON.SET k $ 12"), "+OK ");
    for (size_t i = 0; i < sizeof rejected / sizeof rejected[0]; i++)
        EXPECT_TEXT(ask(rejected[i]), WRONGTYPE);
    EXPECT_TEXT(ask("MGET k\r\nSETNX k v\r\nJSON.GET k"), "*1 $-1 :0 $2 12 ");
    EXPECT_TEXT(ask("RPUSH l k\r\nSORT l BY nosort GET *"), ":1 *1 $-1 ");
    EXPECT_TEXT(ask("TYPE k\r\nOBJECT ENCODING k"), "+ReJSON-RL $3 raw ");
    EXPECT_TEXT(ask("SCAN 0 COUNT 1000 TYPE ReJSON-RL"), "*2 $1 0 *1 $1 k ");
    EXPECT_TEXT(ask("SET k v\r\nTYPE k\r\nJSON.SET k $ 1\r\nGET k"),
                "+OK +string " WRONGTYPE "$1 v ");
    fixture_close(&node);
}

TEST(json_key, a_large_document_is_compressed_and_counts_with_its_full_size)
{
    static const uint64_t sizes[] = {8 * KIB, 3 * MIB};
    struct buf text = {0};
    char length[32];
    fixture_open(&node);
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        EXPECT_TEXT(set("k", long_text(&text, sizes[i])), "+OK ");
        fixture_restart(&node);
        EXPECT_EQ(stored("k").type, KEY_JSON);
        EXPECT_LT(stored("k").value_size, sizes[i] / 10);
        (void)snprintf(length, sizeof length, ":%u ", (unsigned)sizes[i] - 2);
        EXPECT_TEXT(ask_args(2, (struct slice[]){slice_text("JSON.STRLEN"), slice_text("k")}),
                    length);
        const char *usage = ask_args(
            3, (struct slice[]){slice_text("MEMORY"), slice_text("USAGE"), slice_text("k")});
        assert_in_range(strtoull(usage + 1, NULL, 10), sizes[i], sizes[i] + KIB);
    }
    node.config.max_value_size = 4 * KIB;
    EXPECT_BEGINS(set("other", long_text(&text, 4 * KIB + 1)), "-TOOBIG");
    EXPECT_TEXT(ask("EXISTS other"), ":0 ");
    buf_close(&text);
    fixture_close(&node);
}

TEST(json_key, a_command_and_a_script_read_the_large_document_that_they_have_written)
{
    struct buf buf = {0};
    const struct slice key = slice_text("k"), text = long_text(&buf, 2 * MIB);
    const struct slice script = slice_text("redis.call('JSON.SET', KEYS[1], '$', ARGV[1]) "
                                           "return redis.call('JSON.STRLEN', KEYS[1])");
    fixture_open(&node);
    EXPECT_TEXT(
        ask_args(5, (struct slice[]){slice_text("EVAL"), script, slice_text("1"), key, text}),
        ":2097150 ");
    EXPECT_TEXT(ask_args(7, (struct slice[]){slice_text("JSON.MSET"), key, slice_text("$"), text,
                                             key, slice_text("$.missing"), slice_text("1")}),
                "+OK ");
    buf_close(&buf);
    fixture_close(&node);
}

TEST(json_key, a_document_that_replaces_a_large_collection_frees_its_elements)
{
    static const char fill[] = "EVAL \"for i = 1, 200 do redis.call('SADD', 's', i) end\" 0";
    fixture_open(&node);
    EXPECT_TEXT(ask(fill), "$-1 ");
    const struct keydir *elements = store_keydir(node.core->shard->store, space_of_elements(0));
    EXPECT_LE(200, keydir_count(elements));
    EXPECT_TEXT(ask("JSON.SET k $ [1]\r\nRENAME k s\r\nEXISTS k\r\nJSON.GET s"),
                "+OK +OK :0 $3 [1] ");
    fixture_run(&node, 500);
    EXPECT_EQ(keydir_count(elements), 0);
    fixture_close(&node);
}

TEST(json_key, more_puts_than_fit_in_an_entry_commit_as_a_large_transaction)
{
    struct buf line = {0};
    fixture_open(&node);
    node.config.task_effects_max = node.config.entry_effects_max = 16;
    buf_text(&line, "JSON.MSET");
    for (int i = 0; i < 40; i++) buf_printf(&line, " k%d $ %d", i, i);
    buf_u8(&line, 0);
    (void)fixture_say(&node, (const char *)line.data);
    fixture_run(&node, 200);
    EXPECT_TEXT(fixture_got_flat(&node, 0), "+OK ");
    EXPECT_LT(revision_index(stored("k0").revision), revision_index(stored("k39").revision));
    EXPECT_TEXT(ask("DBSIZE\r\nJSON.GET k39"), ":40 $2 39 ");
    buf_close(&line);
    fixture_close(&node);
}

/* ---- the RDB format -------------------------------------------------------------------------- */

TEST(json_key, dump_writes_the_module_type_of_redis)
{
    static const char expected[] = "$26\r\n" MODULE "\3\5\3[1]\0\x08\0";
    fixture_open(&node);
    EXPECT_TEXT(ask("JSON.SET k $ [1]"), "+OK ");
    EXPECT_BYTES(fixture_say(&node, "DUMP k"), expected, sizeof expected - 1);
    fixture_close(&node);
}

TEST(json_key, restore_reads_both_versions_and_stores_canonical_text)
{
    const struct slice values[] = {BYTES(MODULE "\3\5\5[ 1 ]\0"), BYTES(MODULE "\2\5\3[1]\2\0\0"),
                                   BYTES(MODULE "\2\5\3[1]\2\1\5\1i\5\1p\0")};
    fixture_open(&node);
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        EXPECT_TEXT(ask("SET k v"), "+OK ");
        for (uint64_t size = 1; size < values[i].size; size++)
            EXPECT_BEGINS(restore(slice_of(values[i].data, size), "0"), BAD);
        EXPECT_TEXT(restore(values[i], "4000000000000"), "+OK ");
        EXPECT_TEXT(ask("JSON.GET k\r\nPEXPIRETIME k"), "$3 [1] :4000000000000 ");
    }
    EXPECT_TEXT(restore(BYTES(MODULE "\3\5\xc0\x2a\0"), "0"), "+OK ");
    EXPECT_TEXT(ask("JSON.GET k"), "$2 42 ");
    fixture_close(&node);
}

/* Restores the first @size bytes of CBOR, given in hexadecimal. */
static const char *restore_cbor(const char *hex, uint64_t size)
{
    struct buf value = {0};
    buf_text(&value, MODULE "\4\5\x80");
    buf_u32(&value, __builtin_bswap32((uint32_t)size));
    for (uint64_t i = 0; i < size; i++)
        buf_u8(&value, (uint8_t)strtoul((char[]){hex[2 * i], hex[2 * i + 1], 0}, NULL, 16));
    buf_u8(&value, 0);
    const char *reply = restore(buf_slice(&value), "0");
    buf_close(&value);
    return reply;
}

/* The bytes were produced by the encoder of RedisJSON 8.8.0, the crate ijson at revision 3dcd744. */
TEST(json_key, restore_reads_the_cbor_of_redis_8_8)
{
    static const struct {
        const char *hex, *text;
    } rows[] = {
        {"a2616185f6f5f4a0806066c3a90a225c01",
         "{\"a\":[null,true,false,{},[]],\"\":\"é\\n\\\"\\\\\\u0001\"}"},
        {"8800381819012c3a0001116ff93c00fa47c35040fb3fb999999999999afb7e37e43c8800759c",
         "[0,-25,300,-70000,1.0,100000.5,0.1,1e300]"},
        {"831bffffffffffffffff3b7fffffffffffffff60",
         "[18446744073709551615,-9223372036854775808,\"\"]"},
        {"84d848428001d84041ffd84d42d4fed84542ffff", "[[-128,1],[255],[-300],[65535]]"},
        {"83d84e4490eefeffd84644ffffffffd84f480000000000000080",
         "[[-70000],[4294967295],[-9223372036854775808]]"},
        {"d84748ffffffffffffffff", "[18446744073709551615]"},
        {"82d85446003c00b8b15cda00010000420048", "[[1.0,-0.5,300.25],[131072.0]]"},
        {"82d855449a99993ed856509a9999999999b9bf0100000000000000",
         "[[0.30000001192092896],[-0.1,5e-324]]"},
        {"30", "-17"},
    };
    fixture_open(&node);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        char expected[128];
        const uint64_t size = strlen(rows[i].hex) / 2;
        for (uint64_t part = 0; part < size; part++)
            EXPECT_BEGINS(restore_cbor(rows[i].hex, part), BAD);
        EXPECT_TEXT(restore_cbor(rows[i].hex, size), "+OK ");
        (void)snprintf(expected, sizeof expected, "$%zu %s ", strlen(rows[i].text), rows[i].text);
        EXPECT_TEXT(ask("JSON.GET k"), expected);
    }
    /* LZF: two literal bytes, and three repetitions of the last. */
    EXPECT_TEXT(restore(BYTES(MODULE "\4\5\xc3\5\5\1\x84\7\x20\0\0"), "0"), "+OK ");
    EXPECT_TEXT(ask("JSON.GET k"), "$9 [7,7,7,7] ");
    fixture_close(&node);
}

TEST(json_key, cbor_that_is_no_document_is_rejected)
{
    static const char *const rows[] = {"0101",
                                       "a10101",
                                       "4100",
                                       "61ff",
                                       "9fff",
                                       "f7",
                                       "d8554100",
                                       "d8414100",
                                       "d84001",
                                       "3b8000000000000000",
                                       "7bffffffffffffffff",
                                       "9bffffffffffffffff"};
    char deep[2 * 129];
    fixture_open(&node);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        EXPECT_BEGINS(restore_cbor(rows[i], strlen(rows[i]) / 2), BAD);
    for (size_t i = 0; i < sizeof deep; i++) deep[i] = "81"[i % 2];
    deep[sizeof deep - 1] = '0';
    EXPECT_BEGINS(restore_cbor(deep, 129), BAD);
    EXPECT_TEXT(restore_cbor(deep + 2, 128), "+OK ");
    EXPECT_TRUE(strstr(restore(BYTES(MODULE "\5\5\2[]\0"), "0"), "encoding version 5") != NULL);
    fixture_close(&node);
}

TEST(json_key, an_invalid_payload_leaves_the_key_as_it_was)
{
    const struct slice values[] = {BYTES(MODULE "\3\5\2[1\0"), BYTES(MODULE "\3\5\0\0"),
                                   BYTES(MODULE "\3\2\1\0"), BYTES(MODULE "\3\5\2[]\5\2[]\0"),
                                   BYTES(MODULE "\4\5\2[]\0")};
    fixture_open(&node);
    EXPECT_TEXT(ask("SET k v"), "+OK ");
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        EXPECT_BEGINS(restore(values[i], "0"), BAD);
        EXPECT_BEGINS(restore(values[i], "1"), BAD); /* It has expired. */
    }
    EXPECT_TEXT(ask("GET k"), "$1 v ");
    fixture_close(&node);
}

TEST(json_key, an_rdb_file_may_have_auxiliary_data_of_modules)
{
    struct buf bufs[2] = {0};
    const struct rdb_scratch scratch = {.name = &bufs[0], .value = &bufs[1], .size_max = KIB};
    struct rdb_file file;
    struct rdb_entry entry;
    struct rdb_reader reader;
    struct element element;
    rdb_file_begin(&file, BYTES("REDIS0011"
                                "\xf7\x81moduleid\2\1\5\3idx\1\7\4........\3....\0"
                                "\x07\1k\x81\x45\xe2\x52\x38\xdf\x91\x2c\3\5\2{}\0"
                                "\xff\0\0\0\0\0\0\0\0"));
    file.module_data = &(struct buf){0};
    EXPECT_TRUE(rdb_file_next(&file, &scratch, &entry));
    EXPECT_EQ(file.module_data->size, sizeof(struct slice));
    buf_close(file.module_data);
    rdb_read_begin(&reader, &entry.value, &scratch);
    EXPECT_EQ(reader.type, KEY_JSON);
    EXPECT_TRUE(rdb_read(&reader, &element));
    EXPECT_TRUE(slice_equal(element.value, slice_text("{}")));
    EXPECT_FALSE(rdb_read(&reader, &element));
    EXPECT_EQ(reader.status, RDB_OK);
    EXPECT_FALSE(rdb_file_next(&file, &scratch, &entry));
    assert_null(file.wrong);
}

/* ---- the cluster version --------------------------------------------------------------------- */

TEST(json_key, no_document_is_written_until_all_members_support_it)
{
    fixture_open(&node);
    node.core->peers->self_level = WIRE_LEVEL_JSON - 1;
    EXPECT_BEGINS(ask("JSON.SET k $ 1"), TOO_OLD);
    EXPECT_BEGINS(restore(BYTES(MODULE "\3\5\2[]\0"), "0"), TOO_OLD);
    EXPECT_BEGINS(ask("EVAL \"return redis.call('JSON.SET', 'k', '$', 1)\" 0"), TOO_OLD);
    EXPECT_TEXT(ask("DBSIZE"), ":0 ");
    EXPECT_LT(cluster_version_logged(node.core->shard), WIRE_LEVEL_JSON);
    node.core->peers->self_level = WIRE_LEVEL;
    EXPECT_BEGINS(ask("JSON.SET k $ 1"), TOO_OLD);
    EXPECT_TEXT(ask("KV.FINALIZE 9"), ":1 ");
    EXPECT_TEXT(ask("JSON.SET k $ 1"), "+OK ");
    EXPECT_EQ(cluster_version_logged(node.core->shard), WIRE_LEVEL);
    fixture_close(&node);
}

static enum migration_reason import(struct import_fixture *target, enum migration_request_kind kind,
                                    uint16_t space, struct slice key)
{
    const struct effect put = {.kind = EFFECT_PUT,
                               .flags = EFFECT_FLAGS_OF(KEY_JSON),
                               .space = space,
                               .key = key,
                               .value = slice_text("[]")};
    effect_encode(&put, &target->payload);
    const enum migration_reason reason = import_send(target, kind).reason;
    target->request.sequence -= reason != MIGRATION_NO_REASON;
    return reason;
}

TEST(json_key, a_migration_takes_no_document_to_a_shard_with_an_older_member)
{
    static const enum migration_request_kind kinds[] = {MIGRATION_CHUNK, MIGRATION_PIECE};
    static struct import_fixture target;
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        import_open(&target);
        target.node.core->peers->self_level = WIRE_LEVEL_JSON - 1;
        EXPECT_EQ(import_send(&target, MIGRATION_BEGIN).status, MIGRATION_ACCEPTED);
        /* A subkey with the same type number is no document. */
        EXPECT_EQ(import(&target, kinds[i], space_of_elements(0), BYTES("\0\0subkeyid\1name")),
                  MIGRATION_NO_REASON);
        EXPECT_EQ(import(&target, kinds[i], space_of_keys(0), slice_text("k")), MIGRATION_TOO_OLD);
        EXPECT_EQ(import_stored_count(&target), 1);
        import_close(&target);
    }
    import_open(&target);
    EXPECT_EQ(import_send(&target, MIGRATION_BEGIN).status, MIGRATION_ACCEPTED);
    EXPECT_EQ(import(&target, MIGRATION_CHUNK, space_of_keys(0), slice_text("k")),
              MIGRATION_NO_REASON);
    EXPECT_EQ(cluster_version_logged(import_shard(&target)), WIRE_LEVEL);
    import_close(&target);
}
