/* DUMP and RESTORE with what no server at hand writes: old encodings, Valkey's, and malformed ones.
 * tests/cluster/test_import.py has the others, from real servers. */
#include "node/types/rdb.h"

#include "node/types/rdb_function.h"
#include "node/types/rdb_stream.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define BAD "-ERR Bad data format\r\n"
#define LATER "00409452a3030000" /* 4000000000000 */

/* Restores code and body, given in @hex, without their last @cut bytes. */
static const char *restore(struct fixture *fixture, uint16_t version, const char *hex, uint64_t cut)
{
    struct buf payload = {0};
    for (; *hex != 0; hex += 2 + strspn(hex + 2, " ")) {
        buf_u8(&payload, (uint8_t)strtoul((char[]){hex[0], hex[1], 0}, NULL, 16));
    }
    payload.size = cut < payload.size ? payload.size - cut : 1;
    rdb_payload_seal(&payload, version, &(struct rdb_scratch){0});
    const struct slice args[] = {slice_text("RESTORE"), slice_text("k"), slice_text("0"),
                                 buf_slice(&payload), slice_text("REPLACE")};
    const char *answer = fixture_ask_args(fixture, 0, 5, args);
    buf_close(&payload);
    return answer;
}

TEST(rdb, checksum_is_that_of_redis)
{
    EXPECT_EQ(rdb_checksum(slice_text("123456789"), &(struct rdb_scratch){0}), 0xe9c6d914c4b8d9ca);
}

TEST(rdb, rare_encodings_are_read_when_they_are_whole)
{
    static const char list[] = "LRANGE k 0 -1", ends[] = "HPEXPIRETIME k FIELDS 2 a b";
    static const struct {
        uint16_t version;
        const char *hex, *question, *answer;
    } rows[] = {
        {6, "00 c3 04 06 0061 6000", "GET k", "$6 aaaaaa "},
        {6, "09 08 01 0161 01016200 ff", "HGETALL k", "*2 $1 a $1 b "},
        {6, "0a 1c 1c000000 16000000 0500 000161 03fd 02feff 03c00080 04f0000080 ff", list,
         "*5 $1 a $2 12 $2 -1 $6 -32768 $8 -8388608 "},
        {6, "0a 1b 1b000000 10000000 ffff 00d0ffffff7f 06e0" LATER "ff", list,
         "*2 $10 2147483647 $13 4000000000000 "},
        {6, "0c 13 13000000 0d000000 0200 000161 0303312e35 ff", "ZSCORE k a", "$3 1.5 "},
        {6, "0d 16 16000000 0e000000 0200 00400161 04800000000162 ff", "HGET k a", "$1 b "},
        {7, "0e 02 0b 0b000000 0a000000 0000 ff 0d 0d000000 0a000000 0100 00f1 ff", list,
         "*1 $1 0 "},
        {10, "12 02 01 0161 02 09 09000000 0100 0701 ff", list, "*2 $1 a $1 7 "},
        {12, "18" LATER "02 03 0161 00 00 0162 00", ends, "*2 :4000000000002 :-1 "},
        {12, "19 0100000000000000 1d 1d000000 0600 816102 0001 f4" LATER "09 816202 0001 0101 ff",
         ends, "*2 :4000000000000 :-2 "},
        {80, "16 02 0161 00" LATER "0162 00 ffffffffffffffff", ends, "*2 :4000000000000 :-1 "},
    };
    struct fixture fixture;
    fixture_open(&fixture);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        EXPECT_TEXT(restore(&fixture, rows[i].version, rows[i].hex, 0), "+OK\r\n");
        for (uint64_t cut = 1; cut < strlen(rows[i].hex) / 2; cut++) {
            EXPECT_TEXT(restore(&fixture, rows[i].version, rows[i].hex, cut), BAD);
        }
        (void)fixture_say(&fixture, rows[i].question);
        EXPECT_TEXT(fixture_got_flat(&fixture, 0), rows[i].answer);
    }
    fixture_close(&fixture);
}

TEST(rdb, what_is_malformed_leaves_the_key_as_it_was)
{
    static const char *const rows[] = {
        "63 00",                          /* no such encoding */
        "01 00",                          /* no elements */
        "01 81ffffffffffffffff 00",       /* fewer than it says */
        "02 02 0161 0161",                /* a member twice */
        "03 02 0161 fe 0161 ff",          /* with two scores */
        "05 01 0161 000000000000f87f",    /* NaN */
        "00 c3 04 06 0061 6001",          /* repeats what is before the beginning */
        "00 c3 04 05 0061 6000",          /* unpacks to more than it says */
        "00 c3 02 807fffffff 0061",       /* or to far less */
        "0b 0b 03000000 01000000 010203", /* numbers of three bytes */
        "10 09 09000000 0100 0701 ff",    /* a field without a value */
        "14 09 09000000 0200 0701 ff",    /* a wrong count */
    };
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "SET k v");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        EXPECT_TEXT(restore(&fixture, 11, rows[i], 0), BAD);
    }
    EXPECT_TEXT(restore(&fixture, RDB_VERSION_REDIS + 1, "00 00", 0),
                "-ERR DUMP payload version or checksum are wrong\r\n");
    EXPECT_TEXT(restore(&fixture, 11, "07 81 3016e5a289821404 00", 0),
                "-ERR Bad data format: it is a cuckoo filter (MBbloomCF), which FlashKV does not "
                "store\r\n");
    EXPECT_TEXT(fixture_say(&fixture, "GET k"), "$1\r\nv\r\n");
    fixture_close(&fixture);
}

/* ---- streams --------------------------------------------------------------------------------------------- */

#define ID(ms) "00000000000000" ms "0000000000000000"
#define TIME "0100000000000000"
/* 5-0 with the fields of the pack, 6-0 deleted, 7-0 with its own. */
#define PACK(flags, distance)                                                                      \
    "01 10" ID("05") "35 35000000 1600 0201 0101 0101 816602 0001 0201 0001 0001 0901 0401"        \
                     "0301 0101 0001 0801 0401" flags "01" distance                                \
                     "01 0001 0101 816702 0701 0601 ff"
#define ENTRIES PACK("00", "02")
#define HEAD "02 0700 0500 0600 03"
#define PENDING "01" ID("05") TIME "04"
#define OWNER(times) "0163" times "01" ID("05")
#define GROUP "0167 0500 01" PENDING "01" OWNER(TIME TIME)

TEST(rdb, streams_of_every_release_are_read_when_they_are_whole)
{
    static const char *const rows[] = {
        "0f" ENTRIES "02 0700 01 0167 0500" PENDING "01" OWNER(TIME),
        "13" ENTRIES HEAD "01 0167 0500 01" PENDING "01" OWNER(TIME),
        "15" ENTRIES HEAD "01" GROUP,
        "1a" ENTRIES HEAD "01" GROUP "0a 0a 00 00 00",
        "1b" ENTRIES HEAD "01" GROUP "00 0a 0a 00 00 00",
        "1a" ENTRIES HEAD "01" GROUP "0a 0a 01 0170 01 0169 0500 01 00",
    };
    struct fixture fixture;
    fixture_open(&fixture);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        EXPECT_TEXT(restore(&fixture, 11, rows[i], 0), "+OK\r\n");
        for (uint64_t cut = 1; cut < strlen(rows[i]) / 2; cut++)
            EXPECT_TEXT(restore(&fixture, 11, rows[i], cut), BAD);
        (void)fixture_say(&fixture, "XRANGE k - +");
        EXPECT_TEXT(fixture_got_flat(&fixture, 0),
                    "*2 *2 $3 5-0 *2 $1 f $1 9 *2 $3 7-0 *2 $1 g $1 7 ");
        (void)fixture_say(&fixture, "XINFO STREAM k FULL");
        const char *full = fixture_got_flat(&fixture, 0);
        assert_non_null(strstr(full, "last-delivered-id $3 5-0 $12 entries-read :1 "));
        assert_non_null(strstr(full, "*4 $3 5-0 $1 c :1 :4 "));
    }
    fixture_close(&fixture);
}

TEST(rdb, a_stream_that_contradicts_itself_is_refused)
{
    static const char *const rows[] = {
        "15" PACK("00", "00") HEAD "00",                            /* ids do not ascend */
        "15" PACK("01", "02") "01 0700 0500 0600 03 00",            /* fewer than the pack says */
        "15" ENTRIES "03 0700 0500 0600 03 00",                     /* or the head */
        "15" ENTRIES "02 0600 0500 0600 03 00",                     /* one above the last id */
        "15" ENTRIES HEAD "02" GROUP GROUP,                         /* a group twice */
        "15" ENTRIES HEAD "01 0167 0500 01" PENDING "00",           /* pending for nobody */
        "15" ENTRIES HEAD "01 0167 0500 01 00 01" OWNER(TIME TIME), /* not pending */
        "15" ENTRIES HEAD "01 0167 0500 01" PENDING
        "02" OWNER(TIME TIME) "0164" TIME TIME "01" ID("05"), /* for two */
        "15" ENTRIES HEAD "01 0167 0500 01 00 02 0163" TIME TIME "00 0163" TIME TIME
        "00",                                                        /* a consumer twice */
        "1b" ENTRIES HEAD "01" GROUP "01" ID("05") "0a 0a 00 00 00", /* owned and released */
        "1a" ENTRIES HEAD "00 0a 00 00 00 00",                       /* no record per producer */
    };
    struct fixture fixture;
    fixture_open(&fixture);
    (void)fixture_say(&fixture, "SET k v");
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++)
        EXPECT_TEXT(restore(&fixture, 11, rows[i], 0), BAD);
    EXPECT_TEXT(fixture_say(&fixture, "GET k"), "$1\r\nv\r\n");
    fixture_close(&fixture);
}

/* ---- files ----------------------------------------------------------------------------------------------- */

#define BYTES(text) slice_of(text, sizeof(text) - 1)
#define FILE_HEAD "REDIS0011"
#define FILE_REST "\0\1k\1v\377\0\0\0\0\0\0\0\0"
#define EOF_MARK "00112233445566778899aabbccddeeff00112233"

TEST(rdb, a_file_is_told_from_an_append_only_file_and_from_other_formats)
{
    const struct {
        struct slice bytes;
        const char *wrong; /* a part of it */
        bool is_aof;
    } rows[] = {
        {BYTES(FILE_HEAD FILE_REST), NULL, false},
        {BYTES(FILE_HEAD FILE_REST EOF_MARK), NULL, false},
        {BYTES(FILE_HEAD "\372\10aof-base\300\0" FILE_REST), NULL, false},
        {BYTES(FILE_HEAD "\372\4bits\300\1" FILE_REST), NULL, false},
        {BYTES(FILE_HEAD "\372\10aof-base\300\1" FILE_REST), "base", true},
        {BYTES(FILE_HEAD "\372\14aof-preamble\0011" FILE_REST), "preamble", true},
        {BYTES(FILE_HEAD "\372\10aof-base"), "truncated", false},
        {BYTES(FILE_HEAD FILE_REST "*1\r\n"), "preamble", true},
        {BYTES(FILE_HEAD FILE_REST "#TS:1\r\n"), "preamble", true},
        {BYTES(FILE_HEAD FILE_REST "\n"), "follows", false},
        {BYTES(FILE_HEAD FILE_REST EOF_MARK "0"), "follows", false},
        {BYTES(FILE_HEAD FILE_REST "\0"
                                   "0112233445566778899aabbccddeeff00112233"),
         "follows", false},
        {BYTES("*2\r\n$6\r\nSELECT\r\n"), "append-only", true},
        {BYTES("file a.1.base.rdb seq 1 type b\n"), "manifest", true},
        {BYTES("\x28\xb5\x2f\xfd"), "zstd", false},
        {BYTES("\x04\x22\x4d\x18"), "lz4", false},
        {BYTES("*"), "no RDB file header", false},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        struct rdb_file file;
        struct rdb_entry entry;
        uint64_t count = 0;
        rdb_file_begin(&file, rows[i].bytes);
        while (rdb_file_next(&file, &(struct rdb_scratch){0}, &entry)) count++;
        EXPECT_EQ(file.is_aof, rows[i].is_aof);
        if (rows[i].wrong == NULL) {
            assert_null(file.wrong);
            EXPECT_EQ(count, 1);
        } else {
            assert_non_null(file.wrong);
            assert_non_null(strstr(file.wrong, rows[i].wrong));
        }
    }
}

TEST(rdb, the_libraries_of_a_file_are_collected_and_named)
{
    static const char *const names[] = {"a_1", "b", ""};
    struct buf collected = {0};
    struct rdb_file file;
    struct rdb_entry entry;
    struct slice code;
    const struct rdb_scratch room = {.size_max = 100};
    rdb_file_begin(&file, BYTES(FILE_HEAD "\365\020#!lua name=a_1\nx"
                                          "\365\016#!lua NAME='b'"
                                          "\365\014#!lua\nname=c" FILE_REST));
    file.functions = &collected;
    assert_true(rdb_file_next(&file, &room, &entry));
    struct rdb_functions functions = {.in = rdb_input_of(NULL, buf_slice(&collected))};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        assert_true(rdb_function_next(&functions, &room, &code));
        assert_true(slice_equal(rdb_function_name(code), slice_text(names[i])));
    }
    assert_false(rdb_function_next(&functions, &room, &code));
    assert_null(functions.error);
    buf_close(&collected);
}

TEST(rdb, a_sparse_string_is_restored_only_if_all_of_it_is_valid)
{
    struct fixture fixture;
    fixture_open(&fixture);
    /* "a" and 2,113 zeros. The second payload claims one more. */
    const char *valid =
        "00 c3 1b 4842 016100 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00";
    const char *cut =
        "00 c3 1b 4843 016200 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00 e0ff00";
    EXPECT_TEXT(restore(&fixture, 6, valid, 0), "+OK\r\n");
    EXPECT_TEXT(restore(&fixture, 6, cut, 0), BAD);
    EXPECT_TEXT(fixture_say(&fixture, "STRLEN k"), ":2114\r\n");
    EXPECT_TEXT(fixture_say(&fixture, "GETRANGE k 0 0"), "$1\r\na\r\n");
    assert_true(strncmp(fixture_say(&fixture, "DUMP k"), "$42\r\n", 5) == 0);
    fixture_close(&fixture);
}

/* Returns the last item of an empty stream whose payload ends with @trailer, and the reader's @status. */
static struct rdb_stream_item last_stream_item(struct slice trailer, bool is_copy,
                                               enum rdb_status *status)
{
    struct buf bufs[4] = {0};
    const struct rdb_scratch room = {.name = &bufs[0], .value = &bufs[1], .size_max = KIB};
    struct rdb_stream_writer writer = {.to = {.out = &bufs[2], .room = &room}};
    struct rdb_stream_item last = {0};
    rdb_stream_write_begin(&writer, 0, true);
    rdb_stream_write_head(&writer, 0, (struct stream_id){0}, &last);
    rdb_stream_write_count(&writer, 0);
    buf_append(writer.to.out, trailer.data, trailer.size);
    rdb_stream_write_end(&writer);

    struct rdb_value value;
    struct rdb_reader reader;
    struct rdb_stream stream = {.reader = &reader, .index = &bufs[3], .is_copy = is_copy};
    assert_true(rdb_payload_open(buf_slice(writer.to.out), &room, &value));
    rdb_read_begin(&reader, &value, &room);
    for (struct rdb_stream_item item; rdb_stream_read(&stream, &item);) last = item;
    *status = reader.status;
    for (uint32_t i = 0; i < sizeof bufs / sizeof bufs[0]; i++) buf_close(&bufs[i]);
    return last;
}

TEST(rdb, only_a_copy_of_a_stream_has_delivery_indexes)
{
    static const uint8_t index[3 + STREAM_ID_SIZE] = {1, 'g', 1, [10] = 7}; /* It lists 7-0. */
    enum rdb_status status;
    const struct rdb_stream_item item = last_stream_item(slice_of(index, sizeof index), true,
                                                         &status);
    EXPECT_EQ(status, RDB_OK);
    EXPECT_EQ(item.kind, RDB_STREAM_DELIVERY);
    EXPECT_EQ(item.id.ms, 7);

    for (uint32_t size = 1; size < sizeof index; size++) {
        (void)last_stream_item(slice_of(index, size), true, &status);
        EXPECT_EQ(status, RDB_BAD);
        EXPECT_EQ(last_stream_item(slice_of(index, size), false, &status).kind, RDB_STREAM_HEAD);
        EXPECT_EQ(status, RDB_OK);
    }
}
