/* Tests of CONFIG: what can be seen, what can be changed while the node runs, and what becomes of that. */
#include "node/server/core_inner.h"
#include "storage/store_inner.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define SAYS(line, reply) EXPECT_TEXT(fixture_say(&fixture, line), reply)
#define FAILED(name) "-ERR CONFIG SET failed (possibly related to argument '" name "') - "

#define MS " milliseconds, or a time such as 500ms, 5s or 1m"

/* The value of one option, or NULL. */
static const char *value_of(struct fixture *fixture, const char *name)
{
    static char value[256];
    char line[128];
    (void)snprintf(line, sizeof line, "CONFIG GET %s", name);
    const char *at = fixture_say(fixture, line);
    for (int lines = 0; lines < 4 && at != NULL; lines++) { /* *2, $n, the name, $n */
        at = strstr(at, "\r\n");
        if (at != NULL) at += 2;
    }
    if (at == NULL) return NULL;
    (void)snprintf(value, sizeof value, "%.*s", (int)strcspn(at, "\r"), at);
    return value;
}

TEST(cmd_config, capitals_make_no_difference_in_names_and_patterns)
{
    struct fixture fixture;
    struct buf long_one = {0};
    fixture_open(&fixture);
    SAYS("CONFIG GET MAXMEMORY", "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n");
    SAYS("CONFIG GET MaxMem[O-P]ry", "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n");
    SAYS("CONFIG GET Par\\K", "*2\r\n$4\r\npark\r\n$4\r\n2000\r\n");
    SAYS("COMMAND LIST FILTERBY PATTERN GETDE*", "*1\r\n$6\r\ngetdel\r\n");
    buf_text(&long_one, "CONFIG GET ");
    memset(buf_extend(&long_one, 1025), 'P', 1025);
    buf_text(&long_one, "\r\n");
    EXPECT_TEXT(fixture_ask(&fixture, 0, long_one.data, long_one.size),
                "-TOOBIG a pattern must not exceed 1024 bytes, got 1025\r\n");
    buf_close(&long_one);
    fixture_close(&fixture);
}

TEST(cmd_config, prezero_keeps_its_former_name)
{
    struct fixture fixture;
    fixture_open(&fixture);
    EXPECT_EQ(config_find(slice_text("PreWrite")), config_find(slice_text("prezero")));
    SAYS("CONFIG GET prewrite", "*2\r\n$8\r\nprewrite\r\n$3\r\nyes\r\n");
    SAYS("CONFIG GET prezero", "*2\r\n$7\r\nprezero\r\n$3\r\nyes\r\n");
    fixture_close(&fixture);
}

static const char *const live_values[][2] = {{"reads", "local"},
                                             {"pipeline-order", "key"},
                                             {"park", "500"},
                                             {"drain", "0"},
                                             {"autopilot", "off"},
                                             {"avoid-sick-nodes", "no"},
                                             {"dead-after", "9000"},
                                             {"busy-poll", "50"},
                                             {"handoff-after", "9"},
                                             {"max-connections", "77"},
                                             {"compress-above", "4kb"},
                                             {"memory-limit", "30%"},
                                             {"max-index-memory", "1gb"},
                                             {"max-cache-memory", "2gb"},
                                             {"max-inflight", "128mb"},
                                             {"output-limit", "16mb"},
                                             {"max-output", "128mb"},
                                             {"once-retention", "5000"},
                                             {"script-time-limit", "2000"},
                                             {"search-timeout", "500"},
                                             {"script-memory-limit", "32mb"},
                                             {"transaction-memory-limit", "1gb"},
                                             {"flush-grace", "600000"},
                                             {"retention", "64mb"},
                                             {"ship-rate", "1mb"},
                                             {"compaction-rate", "3mb"},
                                             {"scrub-rate", "2mb"},
                                             {"check-interval", "900"},
                                             {"keep-damaged", "yes"},
                                             {"allow-plain-clients", "yes"},
                                             {"allow-plain-peers", "yes"},
                                             {"idle-timeout", "250"},
                                             {"queue-timeout", "2500"},
                                             {"handshake-timeout", "300"},
                                             {"notify-keyspace-events", "gK"},
                                             {"slowlog-log-slower-than", "-1"},
                                             {"slowlog-max-len", "7"},
                                             {"tracking-table-max-keys", "9"},
                                             {"stream-node-max-entries", "7"},
                                             {"block-entries", "7"},
                                             {"block-after", "7"},
                                             {"string-chunk-size", "7"},
                                             {"name-on-disk-above", "77"},
                                             {"range-tombstone-above", "7"},
                                             {"subkeys-after-changes", "7"},
                                             {"latency-monitor-threshold", "5"},
                                             {"stall-threshold", "6"},
                                             {"metrics-old-names", "no"},
                                             {"log-level", "warn"}};

TEST(cmd_config, every_live_option_is_set_and_shown)
{
    const uint32_t count = sizeof live_values / sizeof live_values[0];
    struct fixture fixture;
    uint32_t live = 0;
    fixture_open(&fixture);
    for (uint32_t i = 0; config_option(i) != NULL; i++) live += config_option(i)->is_live;
    EXPECT_EQ(live, count);
    for (uint32_t i = 0; i < count; i++) {
        char line[128];
        EXPECT_TRUE(strcmp(value_of(&fixture, live_values[i][0]), live_values[i][1]) != 0);
        (void)snprintf(line, sizeof line, "CONFIG SET %s %s", live_values[i][0], live_values[i][1]);
        SAYS(line, "+OK\r\n");
        EXPECT_TEXT(value_of(&fixture, live_values[i][0]), live_values[i][1]);
    }
    /* Those of which others keep a copy. */
    const struct store_config *store = &fixture.core->shard->store->config;
    EXPECT_EQ(store->retention_size, 64 * MIB);
    EXPECT_EQ(store->compaction_rate, 3 * MIB);
    EXPECT_EQ(store->scrub_rate, 2 * MIB);
    EXPECT_TRUE(fixture.core->shard->integrity->audit.next_ms <= fixture.now_ms + 900);
    SAYS("CONFIG SET NOTIFY-KEYSPACE-EVENTS KEA log-level ERROR", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "notify-keyspace-events"), "AKE");
    EXPECT_TEXT(value_of(&fixture, "log-level"), "error");
    fixture_close(&fixture);
}

TEST(cmd_config, what_is_set_is_in_force)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS("CONFIG SET max-index-memory 1", "+OK\r\n");
    EXPECT_TRUE(strncmp(fixture_say(&fixture, "SET a 1"), "-OOM", 4) == 0);
    SAYS("CONFIG SET max-index-memory 0", "+OK\r\n");
    SAYS("SET a 1", "+OK\r\n");
    SAYS("CONFIG SET idle-timeout 500", "+OK\r\n");
    fixture_run(&fixture, 2000);
    EXPECT_TRUE(fixture.clients[0].is_closed);
    SAYS("CONFIG SET maxclients 1 timeout 0", "+OK\r\n");
    EXPECT_EQ(fixture.core->config->idle_timeout_ms, 0);
    EXPECT_TRUE(core_client_open(fixture.core, &fixture.clients[1], CLIENT_MODE_STANDALONE,
                                 "127.0.0.1:2") == NULL);
    SAYS("CONFIG SET maxclients 2", "+OK\r\n");
    EXPECT_TEXT(fixture_ask(&fixture, 1, "PING\r\n", 6), "+PONG\r\n");
    fixture_close(&fixture);
}

TEST(cmd_config, all_of_the_pairs_or_none)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS("CONFIG SET park 1 drain none",
         FAILED("drain") "drain: 'none' is not allowed; expected 0 to 60000" MS "\r\n");
    SAYS("CONFIG SET park 1 PARK 2", FAILED("PARK") "duplicate parameter\r\n");
    SAYS("CONFIG SET maxclients 5 max-connections 6",
         FAILED("max-connections") "duplicate parameter\r\n");
    SAYS("CONFIG SET maxmemory 1 MAXMEMORY 2", FAILED("MAXMEMORY") "duplicate parameter\r\n");
    SAYS("CONFIG SET databases 16 limit-arguments 2097152", "+OK\r\n");
    SAYS("CONFIG SET park 1 nosuch 2",
         "-ERR Unknown option or number of arguments for CONFIG SET - 'nosuch'\r\n");
    SAYS("CONFIG SET park 1 segment-size 64mb",
         FAILED("segment-size") "can't set immutable config: set it in the options of the node, "
                                "which are read when it starts\r\n");
    SAYS("CONFIG SET max-inflight 1mb", "+OK\r\n");
    SAYS("CONFIG SET park 1 limit-key-bytes 7",
         FAILED("limit-key-bytes") "can't set immutable config: it is the same on every node\r\n");
    SAYS("CONFIG SET park", "-ERR wrong number of arguments for 'config|set' command\r\n");
    SAYS("CONFIG SET park 1 drain", "-ERR wrong number of arguments for 'config|set' command\r\n");
    EXPECT_TEXT(value_of(&fixture, "park"), "2000");
    fixture_close(&fixture);
}

TEST(cmd_config, names_and_values_as_people_type_them)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS("CONFIG GET PARK", "*2\r\n$4\r\npark\r\n$4\r\n2000\r\n");
    SAYS("CONFIG GET HeartB*", "*2\r\n$9\r\nheartbeat\r\n$3\r\n100\r\n");
    SAYS("CONFIG GET MaxMemor[Y]", "*2\r\n$9\r\nmaxmemory\r\n$1\r\n0\r\n");
    SAYS("CONFIG SET Park 5s OUTPUT-LIMIT 16M keep-damaged TRUE", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "park"), "5000");
    EXPECT_TEXT(value_of(&fixture, "output-limit"), "16mb");
    EXPECT_TEXT(value_of(&fixture, "keep-damaged"), "yes");
    SAYS("CONFIG SET timeout 5m", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "idle-timeout"), "300000");
    SAYS("CONFIG SET cert-file x", "-ERR Unknown option or number of arguments for CONFIG SET - "
                                   "'cert-file' (use tls-cert-file)\r\n");
    SAYS("COMMAND LIST FILTERBY PATTERN GETDE*", "*1\r\n$6\r\ngetdel\r\n");
    fixture_close(&fixture);
}

TEST(cmd_config, names_of_redis)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS("CONFIG SET appendonly YES save \"\" maxmemory-policy noeviction maxmemory 0", "+OK\r\n");
    SAYS("CONFIG SET appendonly no appendfsync no", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "appendonly"), "yes");
    EXPECT_TEXT(value_of(&fixture, "appendfsync"), "always");
    SAYS("CONFIG SET MaxMemory 100mb", "+OK\r\n");
    SAYS("CONFIG SET timeout -1",
         FAILED("timeout") "argument must be a number that is not negative\r\n");
    SAYS("CONFIG SET timeout 99999999", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "idle-timeout"), "99999999000");
    SAYS("CONFIG SET timeout 300", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "idle-timeout"), "300000");
    EXPECT_TEXT(value_of(&fixture, "timeout"), "300");
    fixture_close(&fixture);
}

TEST(cmd_config, parameters_of_redis_change_together_or_not_at_all)
{
    struct fixture fixture;
    fixture_open(&fixture);
    SAYS("CONFIG SET hz 20 tcp-keepalive 5 loglevel debug maxmemory-samples 65",
         FAILED("maxmemory-samples") "argument must be between 1 and 64 inclusive\r\n");
    EXPECT_TEXT(value_of(&fixture, "hz"), "10");
    EXPECT_TEXT(value_of(&fixture, "tcp-keepalive"), "60");
    EXPECT_TEXT(value_of(&fixture, "log-level"), "info");
    SAYS("CONFIG SET HZ 20 tcp-keepalive 5 loglevel WARNING hash-max-ziplist-value 1kb", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "hz"), "20");
    EXPECT_EQ(fixture.core->config->keepalive_s, 5);
    EXPECT_TEXT(value_of(&fixture, "log-level"), "warn");
    EXPECT_TEXT(value_of(&fixture, "hash-max-listpack-value"), "1024");
    fixture_close(&fixture);
}

TEST(cmd_config, connections_are_bounded_by_the_machine_too)
{
    struct fixture fixture;
    fixture_open(&fixture);
    core_set_room(fixture.core, 3);
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "3");
    EXPECT_TEXT(value_of(&fixture, "max-connections"), "10000");
    SAYS("CONFIG SET max-connections 20000",
         FAILED("max-connections") "the open file limit allows 3 connections\r\n");
    SAYS("CONFIG SET park 7", "+OK\r\n"); /* It is not about that. */
    SAYS("CONFIG SET max-connections 2", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "2");
    EXPECT_TRUE(strstr(fixture_say(&fixture, "INFO clients"), "maxclients:2\r\n") != NULL);
    fixture_close(&fixture);
}

TEST(cmd_config, reading_the_options_again_changes_those_that_are_live)
{
    struct fixture fixture;
    char message[CONFIG_MESSAGE_SIZE];
    fixture_open(&fixture);
    struct config fresh = fixture.config;
    EXPECT_EQ(config_set(&fresh, "park", "123", message), OK);
    EXPECT_EQ(config_set(&fresh, "scrub-rate", "1mb", message), OK);
    EXPECT_EQ(config_set(&fresh, "heartbeat", "77", message), OK);
    core_reload(fixture.core, &fresh);
    EXPECT_TEXT(value_of(&fixture, "park"), "123");
    EXPECT_EQ(fixture.core->shard->store->config.scrub_rate, MIB);
    EXPECT_TEXT(value_of(&fixture, "heartbeat"), "100");
    fixture_close(&fixture);
}

TEST(cmd_config, a_node_option_overrides_the_cluster_value_until_a_reload)
{
    struct fixture fixture;
    fixture_open(&fixture);
    const struct config configured = fixture.config;
    SAYS("CONFIG SET maxclients 50 client-scope all",
         FAILED("client-scope") "argument(s) must be one of the following: node, cluster\r\n");
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "10000");
    SAYS("CONFIG SET maxclients 50", "+OK\r\n");
    SAYS("CONFIG SET max-connections 60 timeout 70", "+OK\r\n");
    fixture_run(&fixture, 200);
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "60");
    core_reload(fixture.core, &configured);
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "50");
    SAYS("CONFIG SET maxclients DEFAULT", "+OK\r\n");
    EXPECT_TEXT(value_of(&fixture, "maxclients"), "10000");
    fixture_close(&fixture);
}

TEST(cmd_config, a_reset_is_in_force_for_the_first_command)
{
    struct fixture fixture;
    char message[512];
    int code = 0;
    fixture_open(&fixture);
    const struct config configured = fixture.config;
    for (uint64_t size = 0; size < 2; size++) {
        SAYS("CONFIG SET maxmemory 5 timeout 70", "+OK\r\n");
        fixture_stop(&fixture);
        fixture.config = configured;
        fixture.core = core_create(&fixture.config, &fixture.disk.disk, &fixture.net, 42);
        core_reset_options(fixture.core, &(struct budget){.size_max = size});
        core_report_option(fixture.core, "dir", "/srv");
        EXPECT_EQ(core_start(fixture.core, fixture.now_ms, fixture.wall_ms, message, &code), OK);
        EXPECT_TEXT(value_of(&fixture, "maxmemory"), size == 0 ? "0" : "1");
        EXPECT_TEXT(value_of(&fixture, "timeout"), "0");
        SAYS("CONFIG GET dir", "*2\r\n$3\r\ndir\r\n$4\r\n/srv\r\n");
        EXPECT_TEXT(value_of(&fixture, "port"), "6379");
    }
    fixture_close(&fixture);
}

TEST(cmd_config, every_combination_of_event_flags_is_replicated_exactly)
{
    static const char letters[] = "KEg$lshzxetdnm";
    static struct config config;
    const uint32_t at = cluster_options_find(slice_text("notify-keyspace-events"));
    for (uint32_t mask = 0; mask < 1u << strlen(letters); mask++) {
        char text[sizeof letters] = "";
        uint32_t events = 0;
        for (uint32_t i = 0; letters[i] != 0; i++) {
            if ((mask >> i & 1) != 0) text[strlen(text)] = letters[i];
        }
        EXPECT_TRUE(config_events(slice_text(text), &config.notify_events));
        const struct cluster_value value = cluster_options_read(&config, at);
        EXPECT_TRUE(config_events(slice_text(value.text), &events));
        EXPECT_EQ(events, config.notify_events);
    }
}

TEST(cmd_config, a_cluster_value_is_durable_when_it_is_acknowledged)
{
    struct fixture fixture;
    fixture_open(&fixture);
    const struct config configured = fixture.config;
    fixture_put(&fixture, 0, "CONFIG SET timeout 70\r\n");
    core_turn(fixture.core, fixture.now_ms, fixture.wall_ms);
    for (int i = 0; i < 100 && fixture.clients[0].out.size == 0; i++) fixture_run(&fixture, 1);
    EXPECT_TEXT(fixture_got(&fixture, 0), "+OK\r\n");
    fixture.config = configured;
    fixture_power_cut(&fixture);
    EXPECT_TEXT(value_of(&fixture, "timeout"), "70");
    fixture_close(&fixture);
}
