/* Databases: the same replies at the leader and through a follower, in a pipeline and one by one; and what they are
 * after a start and under another leader. */
#include "node/engine/databases.h"

#include "node/commands/multi/txn.h"
#include "storage/index/keydir_entry.h"
#include "tests/node/trio.h"

/* Commands end with ';'. Replies have a blank for each end of a line, and those that say +QUEUED are left out. */
static const struct story {
    const char *commands;
    const char *replies;
} stories[] = {
    {"SET k 0;SELECT 15;GET k;INCRBY k 5;DBSIZE;SELECT 0;GET k;", "+OK +OK $-1 :5 :1 +OK $1 0 "},
    {"SELECT 1;SET k 1;SELECT 16;SELECT -1;GET k;RESET;GET k;",
     "+OK +OK -" DATABASES_RANGE_TEXT " -" DATABASES_RANGE_TEXT " $1 1 +RESET $-1 "},
    {"SET a 0;SELECT 2;SET b 2;KEYS *;RANDOMKEY;SCAN 0 TYPE STRING;SCAN 0 TYPE list;",
     "+OK +OK +OK *1 $1 b $1 b *2 $1 0 *1 $1 b *2 $1 0 *0 "},
    {"SET k 0;SELECT 1;SET k 1;FLUSHDB;GET k;SET j 1;SELECT 0;GET k;FLUSHDB;SELECT 1;GET j;",
     "+OK +OK +OK +OK $-1 +OK +OK $1 0 +OK +OK $1 1 "},
    {"SET k 0;SELECT 3;SET k 3;SELECT 4;FLUSHALL;SELECT 3;GET k;SELECT 0;GET k;",
     "+OK +OK +OK +OK +OK +OK $-1 +OK $-1 "},
    {"SET k 0;SWAPDB 0 1;GET k;SET k 1;SWAPDB 1 2;SELECT 2;GET k;FLUSHDB;SELECT 0;GET k;DBSIZE;",
     "+OK +OK $-1 +OK +OK +OK $1 0 +OK +OK $1 1 :1 "},
    {"SWAPDB x 0;SWAPDB 99 x;SWAPDB 0 16;SWAPDB 3 3;",
     "-ERR invalid first DB index -ERR invalid second DB index -" DATABASES_RANGE_TEXT " +OK "},
    {"MULTI;SET k 0;SELECT 1;SET k 1;SELECT 0;GET k;SELECT 1;EXEC;GET k;",
     "+OK *6 +OK +OK +OK +OK $1 0 +OK $1 1 "},
    {"SET k 0;MULTI;SELECT 1;DBSIZE;EXEC;DBSIZE;", "+OK +OK *2 +OK :0 :0 "},
    {"SET k 0;MULTI;SWAPDB 0 1;GET k;SELECT 1;GET k;EXEC;", "+OK +OK *4 +OK $-1 +OK $1 0 "},
    {"WATCH k;SET k 0;MULTI;SELECT 1;EXEC;GET k;", "+OK +OK +OK *-1 $1 0 "},
    {"WATCH k;SELECT 1;SET k 1;MULTI;GET k;EXEC;", "+OK +OK +OK +OK *1 $1 1 "},
    {"WATCH k;SELECT 1;WATCH k;SET k 1;SELECT 0;MULTI;EXEC;", "+OK +OK +OK +OK +OK +OK *-1 "},
    {"SET k 0;WATCH k;SELECT 1;FLUSHDB;SWAPDB 1 2;MULTI;EXEC;", "+OK +OK +OK +OK +OK +OK *0 "},
    {"SET k 0;WATCH k;SWAPDB 0 1;SWAPDB 0 1;MULTI;EXEC;", "+OK +OK +OK +OK +OK *-1 "},
    {"SET k 0;SELECT 1;WATCH k;SWAPDB 0 1;MULTI;EXEC;", "+OK +OK +OK +OK +OK *-1 "},
    {"WATCH k;SWAPDB 0 1;MULTI;EXEC;", "+OK +OK +OK *0 "},
};

static const char *lines_of(const char *commands, uint64_t size)
{
    static char lines[512];
    CHECK(size < sizeof lines);
    for (uint64_t i = 0; i < size; i++) lines[i] = (char)(commands[i] == ';' ? '\n' : commands[i]);
    lines[size] = 0;
    return lines;
}

static const char *flat(const char *replies)
{
    static char text[2048];
    uint64_t size = 0;
    CHECK(strlen(replies) < sizeof text);
    for (const char *at = replies; *at != 0; at++) {
        if (strncmp(at, "+QUEUED\r\n", 9) == 0) at += 8;
        if (*at != '\n') text[size++] = (char)(*at == '\r' ? ' ' : *at);
    }
    text[size] = 0;
    return text;
}

static void tell(struct trio *trio, int at, const char *commands, uint64_t size)
{
    say(trio, at, lines_of(commands, size));
    const struct session *session = trio->members[at].client.session;
    for (int i = 0; i < 20000 &&
                    session_input(session) + session->wait_count + session->forward.queue.count > 0;
         i++) {
        trio_run(trio, 1);
    }
}

static const char *ask(struct trio *trio, int at, const char *commands)
{
    tell(trio, at, commands, strlen(commands));
    return flat(heard(trio, at));
}

static const char *ask_singly(struct trio *trio, int at, const char *commands)
{
    for (const char *one = commands; *one != 0; one = strchr(one, ';') + 1) {
        tell(trio, at, one, strcspn(one, ";") + 1);
    }
    return flat(heard(trio, at));
}

static const char *ask_alone(struct fixture *f, int at, const char *commands)
{
    return flat(fixture_ask(f, at, lines_of(commands, strlen(commands)), strlen(commands)));
}

TEST(databases, answer_the_same_on_every_way)
{
    struct trio trio;
    trio_open(&trio);
    for (int way = 0; way < 4; way++) {
        for (uint32_t i = 0; i < sizeof stories / sizeof stories[0]; i++) {
            EXPECT_TEXT((way < 2 ? ask : ask_singly)(&trio, way % 2, stories[i].commands),
                        stories[i].replies);
            EXPECT_TEXT(ask(&trio, way % 2, "RESET;FLUSHALL;"), "+RESET +OK ");
        }
    }
    trio_close(&trio);
}

TEST(databases, requests_that_are_sent_again_keep_their_database)
{
    struct trio trio;
    trio_open(&trio);
    EXPECT_TEXT(ask(&trio, 1, "SET k 0;SELECT 7;SET k 5;SWAPDB 7 5;SELECT 5;"),
                "+OK +OK +OK +OK +OK ");
    EXPECT_TEXT(ask(&trio, 2, "SELECT 5;WATCH k;"), "+OK +OK ");
    trio.members[0].is_frozen = true;
    for (int at = 1; at < NODES; at++) {
        trio.members[at].config.park_ms = 60000;
        say(&trio, at, "MULTI\nGET k\nSELECT 0\nEXEC\nGET k\n");
    }
    trio_run(&trio, 5);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    for (int at = 1; at < NODES; at++)
        EXPECT_TEXT(ask(&trio, at, "PING;"), "+OK *2 $1 5 +OK $1 0 +PONG ");
    trio_close(&trio);
}

TEST(databases, a_swap_that_is_lost_was_shown_to_nobody)
{
    struct trio trio;
    trio_open(&trio);
    EXPECT_TEXT(ask(&trio, 0, "SET k 0;"), "+OK ");
    trio.members[0].to[1].is_swallowed = trio.members[0].to[2].is_swallowed = true;
    const char *replies = ask(&trio, 0,
                              "SWAPDB 0 1;GET k;MULTI;SET k 1;SELECT 1;EXEC;CLIENT INFO;");
    EXPECT_TRUE(strstr(replies, "-UNCERTAIN") == replies);
    EXPECT_TRUE(strstr(replies, "$-1") == NULL);
    EXPECT_TRUE(strstr(replies, " db=0 ") != NULL);
    trio_stop_first(&trio);
    EXPECT_TRUE(trio_second_leads(&trio));
    EXPECT_TEXT(ask(&trio, 1, "GET k;"), "$1 0 ");
    trio_close(&trio);
}

TEST(databases, keys_expire_in_each_and_are_counted_by_its_name_after_a_start)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(ask_alone(&f, 0, "SET a 0 PX 300;SELECT 9;SET a 9 PX 200;SET b 9;SWAPDB 9 4;"),
                "+OK +OK +OK +OK +OK ");
    fixture_power_cut(&f);
    EXPECT_TRUE(strstr(ask_alone(&f, 0, "INFO keyspace;"), " db4:keys=2,expires=1,") != NULL);
    fixture_run(&f, 500);
    EXPECT_EQ(spaces_sum(store_spaces(f.core->shard->store), keydir_expiring), 0);
    EXPECT_TRUE(strstr(ask_alone(&f, 0, "INFO keyspace;"), "Keyspace db4:keys=1,expires=0,") !=
                NULL);
    EXPECT_TEXT(ask_alone(&f, 1, "MULTI;SELECT 4;EXEC;"), "+OK *1 +OK ");
    EXPECT_TRUE(strstr(ask_alone(&f, 0, "CLIENT LIST;"), " db=4 ") != NULL);
    fixture_close(&f);
}

TEST(databases, locks_of_one_name_do_not_wait_for_each_other)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(ask_alone(&f, 0, "SELECT 1;KV.LOCK l 9000 a;"), "+OK :1 ");
    EXPECT_TEXT(ask_alone(&f, 1, "SELECT 1;KV.LOCK l 9000 b WAIT 9000;"), "+OK ");
    EXPECT_TEXT(ask_alone(&f, 2, "KV.LOCK l 9000 c;SELECT 1;KV.LOCK l 9000 c WAIT 9000;"),
                ":2 +OK ");
    EXPECT_TEXT(ask_alone(&f, 0, "KV.UNLOCK l a;"), ":1 ");
    EXPECT_TEXT(fixture_got_flat(&f, 1), "+OK :3 ");
    EXPECT_TEXT(ask_alone(&f, 0, "SWAPDB 1 2;"), "+OK ");
    EXPECT_TEXT(fixture_got_flat(&f, 2), ":2 +OK :4 ");
    fixture_close(&f);
}

TEST(databases, once_outlives_swaps_and_flushes_and_is_of_one_database)
{
    struct fixture f;
    fixture_open(&f);
    EXPECT_TEXT(ask_alone(&f, 0,
                          "SELECT 1;KV.ONCE c 1 INCR n;KV.ONCE c 2 SWAPDB 0 1;KV.ONCE c 2 SWAPDB 0 "
                          "1;GET n;FLUSHALL;KV.ONCE c 1 INCR n;DBSIZE;"),
                "+OK :1 +OK +OK $-1 +OK :1 :0 ");
    EXPECT_TRUE(strstr(ask_alone(&f, 1, "KV.ONCE c 1 INCR n;"), "-ONCE ") != NULL);
    fixture_close(&f);
}

TEST(databases, options_and_the_cluster_face_bound_them)
{
    struct fixture f;
    fixture_open(&f);
    f.config.databases = 2;
    EXPECT_TEXT(ask_alone(&f, 0, "SELECT 2;SELECT 1;SET k 1;"),
                "-" DATABASES_RANGE_TEXT " +OK +OK ");
    f.clients[1].session = core_client_open(f.core, &f.clients[1], CLIENT_MODE_CLUSTER,
                                            "127.0.0.1:1");
    EXPECT_TEXT(ask_alone(&f, 1, "SELECT 0;SWAPDB 0 1;"),
                "+OK -ERR SWAPDB is not allowed in cluster mode ");
    f.config.max_index_memory = spaces_sum(store_spaces(f.core->shard->store), keydir_used);
    EXPECT_TRUE(strstr(ask_alone(&f, 1, "SET k 0;"), "-OOM ") != NULL);
    EXPECT_TEXT(ask_alone(&f, 0, "FLUSHDB;"), "+OK ");
    EXPECT_TEXT(ask_alone(&f, 1, "SET k 0;"), "+OK ");
    fixture_close(&f);
}

TEST(databases, the_state_hash_tells_spaces_and_types_apart_and_is_counted_anew_in_all)
{
    struct spaces spaces;
    uint64_t hashes[SPACE_COUNT * KEY_STORED_TYPES];
    const struct slice key = slice_text("k");
    spaces_init(&spaces, 1);
    for (uint32_t i = 0; i < SPACE_COUNT * KEY_STORED_TYPES; i++) {
        SPACES_EACH(space, spaces.made) (void)keydir_remove(spaces.keydirs[space], key, NULL);
        keydir_put(spaces_keydir(&spaces, i % SPACE_COUNT), key, key,
                   keydir_flags(i / SPACE_COUNT, false), 1, 0, (struct place){0}, NULL);
        hashes[i] = spaces_hash(&spaces);
        for (uint32_t k = 0; k < i; k++) EXPECT_TRUE(hashes[k] != hashes[i]);
    }
    for (uint64_t flipped = 0; flipped < 2; flipped++) {
        uint64_t hash = 0;
        ((struct keydir_entry *)(uintptr_t)spaces_find(&spaces, SPACE_COUNT - 1, key))->revision ^=
            flipped;
        spaces_rehash_begin(&spaces);
        for (uint64_t revision = 1; !spaces_rehash(&spaces, 10, &hash); revision++) {
            keydir_put(spaces.keydirs[2], key, key, 0, revision, 0, (struct place){0}, NULL);
        }
        EXPECT_EQ(hash != spaces_hash(&spaces), flipped);
    }
    spaces_close(&spaces);
}

TEST(databases, a_transaction_may_select_what_its_user_may_and_no_other)
{
    static struct fixture alone;
    const struct slice spelt[] = {slice_text(TXN_EXEC_READ), slice_text(""),        slice_text("0"),
                                  slice_text("-3"),          slice_text("+OK\r\n"), slice_text("2"),
                                  slice_text("get"),         slice_text("k")};
    fixture_open(&alone);
    EXPECT_TEXT(fixture_say(&alone, "select 2\r\nset k secret"), "+OK\r\n+OK\r\n");
    EXPECT_TEXT(fixture_say(&alone, "acl setuser u on nopass ~* +@all -select +select|0"),
                "+OK\r\n");
    EXPECT_TEXT(fixture_say_as(&alone, 1, "auth u any"), "+OK\r\n");
    struct buf request = {0};
    resp_put_command(&request, spelt, 8);
    session_unread(fixture_client(&alone, 1)->session, &request);
    EXPECT_TRUE(strstr(fixture_ask(&alone, 1, "", 0), "NOPERM") != NULL);
    EXPECT_TEXT(fixture_say(&alone, "acl setuser u -select +select|2"), "+OK\r\n");
    EXPECT_TRUE(strstr(fixture_say_as(&alone, 1, "multi\r\nselect 2\r\nget k\r\nexec"), "secret") !=
                NULL);
    fixture_close(&alone);
}
