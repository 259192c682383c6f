/* The ACL rules db=, alldbs and resetdbs, on the leader and through a follower. */
#include "tests/node/stage.h"

#define DENIED "-NOPERM No permissions to access database"

TEST(acl_databases, rules_are_listed_and_replace_each_other)
{
    static const struct step steps[] = {
        {0, "ACL SETUSER u db=5 DB=15,1,1 (resetdbs +get)", "+OK"},
        {0, "ACL LIST",
         "*2 user default on nopass ~* &* +@all user u off resetchannels db=1,15 -@all "
         "(resetchannels resetdbs -@all +get)"},
        {0, "ACL GETUSER u",
         "*14 flags *1 off passwords *0 commands -@all keys channels databases db=1,15 selectors "
         "*1 *8 commands -@all +get keys channels databases resetdbs"},
        {0, "ACL DRYRUN u GET k", "User u has no permissions to access the '0' database"},
        {0, "ACL SETUSER u alldbs ~* +get\nACL DRYRUN u GET k", "+OK +OK"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(acl_databases, no_command_reaches_another_database)
{
    static const struct step steps[] = {
        {0, "ACL SETUSER u on nopass ~* &* +@all db=1,2", "+OK"},
        {1, "AUTH u x\nPING\nPUBLISH c m", "+OK +PONG :0"},
        {1, "GET k", DENIED},
        {1, "SCAN 0", DENIED},
        {1, "FLUSHDB", DENIED},
        {1, "OBJECT ENCODING k", DENIED},
        {1, "XREAD STREAMS k 0", DENIED},
        {1, "KV.ONCE c 1 INCR k", DENIED},
        {1, "KV.TXN IF 1 EXISTS k", DENIED},
        {1, "KV.WATCH PREFIX k", DENIED},
        {1, "MULTI\nGET k\nEXEC",
         "+OK +QUEUED -EXECABORT Transaction discarded because of: NOPERM No permissions to access "
         "database"},
        {1, "MULTI\nSELECT 1\nSET k v\nEXEC", "+OK +QUEUED +QUEUED *2 +OK +OK"},
        {1, "SELECT 0", DENIED},
        {1, "MOVE k 0", DENIED},
        {1, "COPY k k DB 2 DB 0", DENIED},
        {1, "SWAPDB 1 0", DENIED},
        {1, "FLUSHALL", DENIED},
        {1, "MONITOR", DENIED},
        {1, "CONFIG SET maxmemory 1", DENIED},
        {1, "CONFIG SET MAXMEMORY-POLICY allkeys-lru", DENIED},
        {1, "KV.BUDGET 0 MAXBYTES 1", DENIED},
        {1, "EVAL \"return redis.pcall('select', 0)\" 0",
         "-ERR ACL failure in script: No permissions to access database"},
        {1, "COPY k k DB 2\nSWAPDB 1 2\nGET k", ":1 +OK v"},
        {0, "ACL SETUSER u db=2", "+OK"},
        {1, "GET k", DENIED},
    };
    play(steps, COUNT_OF(steps));
}

TEST(acl_databases, listings_and_notifications_follow_the_selector_of_the_database)
{
    static const struct step steps[] = {
        {0, "CONFIG SET notify-keyspace-events E$\nMSET a 1 b 2", "+OK +OK"},
        {0, "ACL SETUSER u on nopass ~a &* +@all db=0 (~* +@all db=10)", "+OK"},
        {1, "AUTH u x\nKEYS *", "+OK *1 a"},
        {1, "SCAN 0", "*2 0 *1 a"},
        {1, "PSUBSCRIBE *", "*3 psubscribe * :1"},
        {0, "SET b 1\nSELECT 1\nSET a 1\nSELECT 10\nSET c 1", "+OK +OK +OK +OK +OK"},
        {0, "DEL c", ":1"},
        {1, NULL, "*4 pmessage * __keyevent@10__:set c"},
    };
    play(steps, COUNT_OF(steps));
}

TEST(acl_databases, a_feed_ends_when_its_database_is_revoked)
{
    struct stage stage;
    stage_open(&stage, 0);
    EXPECT_TEXT(ask(&stage, 0, "ACL SETUSER u on nopass ~* +@all db=1,2\nSELECT 1"), "+OK +OK");
    (void)ask(&stage, 1, "AUTH u x\nSELECT 1\nKV.WATCH KEY k");
    EXPECT_TEXT(ask(&stage, 0, "ACL SETUSER u db=1\nSET k first"), "+OK +OK");
    EXPECT_TRUE(strstr(got(&stage, 1), "first") != NULL);
    EXPECT_TEXT(ask(&stage, 0, "ACL SETUSER u db=2\nSET k second"), "+OK +OK");
    EXPECT_TRUE(strstr(got(&stage, 1), "second") == NULL);
    stage_close(&stage);
}
