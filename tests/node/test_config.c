#include "tests/test.h"

#include "node/config/config.h"
#include "node/config/config_memory.h"
#include "node/config/config_networks.h"
#include "node/config/config_share.h"
#include "storage/base/bytes.h"

static char message[CONFIG_MESSAGE_SIZE];

static struct config defaults(void)
{
    struct config config;
    config_defaults(&config, "host1");
    return config;
}

static void expect_shown(const struct config *config, const char *option, const char *expected)
{
    struct buf out = {0};
    config_get(config, option, &out);
    buf_u8(&out, 0);
    EXPECT_TEXT((const char *)out.data, expected);
    buf_close(&out);
}

static void expect_refused(const char *option, const char *value, const char *part)
{
    struct config config = defaults();
    const struct config before = config;
    EXPECT_EQ(config_set(&config, option, value, message), ERR_INVALID);
    if (strstr(message, part) == NULL) EXPECT_TEXT(message, part);
    EXPECT_TRUE(strlen(message) < CONFIG_MESSAGE_SIZE);
    EXPECT_BYTES(&config, &before, sizeof config);
}

static void expect_taken(const char *option, const char *value, const char *shown)
{
    struct config config = defaults();
    if (config_set(&config, option, value, message) != OK) EXPECT_TEXT(message, "");
    expect_shown(&config, option, shown);
}

TEST(config, defaults_are_those_of_the_table)
{
    struct config config = defaults();
    EXPECT_TEXT(config.name, "host1");
    EXPECT_TEXT(config.client.host, "127.0.0.1");
    EXPECT_EQ(config.client.port, 6379);
    EXPECT_EQ(config.cluster_client.host[0], 0);
    EXPECT_EQ(config.max_value_size, 64u * MIB);
    EXPECT_EQ(config.compress_above_size, 1u * KIB);
    EXPECT_EQ(config.max_connections, 10000);
    EXPECT_EQ(config.reads, CONFIG_READS_QUORUM);
    EXPECT_EQ(config.log_level, CONFIG_INFO);
    EXPECT_EQ(config.log_format, CONFIG_TEXT);
    EXPECT_EQ(config.handshake_timeout_ms, 10000);
    EXPECT_EQ(config_finish(&config, message), OK);
    EXPECT_TEXT(config.advertise_client, "127.0.0.1:6379");
    EXPECT_TEXT(config.advertise_peer, "127.0.0.1:7379");
    EXPECT_TEXT(config.advertise_cluster_client, "");
}

TEST(config, default_script_memory_follows_the_available_memory)
{
    /* In MiB: the available memory and the resulting limit. */
    const uint64_t cases[][2] = {{0, 128}, {512, 128}, {2048, 256}, {8192, 1024}, {65536, 1024}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct config config = defaults();
        config_fit_memory(&config, cases[i][0] * MIB);
        EXPECT_EQ(config.script_memory_size, cases[i][1] * MIB);
    }
}

TEST(config, memory_limit_may_be_a_share)
{
    static const char *const wrong[] = {"0%",     "101%",     "-1%",   "%",    "30",
                                        "auto/0", "auto/101", "auto/", "1gb/3"};
    static const struct {
        const char *text;
        uint64_t cgroup_mib, limit_mib;
    } cases[] = {{"30%", 9000, 1800},  {"30%", 256, 256},      {"100%", 9000, 6000},
                 {"1%", 9000, 128},    {"auto/3", 9000, 2000}, {"auto/3", 900, 300},
                 {"auto/1", 900, 900}, {"auto/3", 100, 100}};
    for (uint32_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        expect_refused("memory-limit", wrong[i], "1% to 100%");
    expect_taken("memory-limit", "30 %", "30%");
    expect_taken("memory-limit", "Auto / 3", "auto/3");
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct config config = defaults();
        EXPECT_EQ(config_set(&config, "memory-limit", cases[i].text, message), OK);
        expect_shown(&config, "memory-limit", cases[i].text);
        EXPECT_EQ(
            config_share_resolve(config.memory_limit, 6000ull * MIB, cases[i].cgroup_mib * MIB),
            cases[i].limit_mib * MIB);
    }
}

TEST(config, every_option_reads_back_what_it_was_set_to)
{
    struct config config = defaults();
    uint32_t count = 0;
    EXPECT_EQ(config_set(&config, "name", "given", message), OK);
    for (; config_option(count) != NULL; count++) {
        const struct config_option *option = config_option(count);
        struct buf text = {0};
        config_get(&config, option->name, &text);
        buf_u8(&text, 0);
        EXPECT_TRUE(option->description[0] != 0 && option->values[0] != 0);
        struct config again = config;
        EXPECT_EQ(config_set(&again, option->name, (const char *)text.data, message), OK);
        config.is_given[count] = true;
        EXPECT_BYTES(&again, &config, sizeof config);
        buf_close(&text);
    }
    EXPECT_LE(28, count);
    expect_shown(&config, "retention", "256mb");
    expect_shown(&config, "ship-rate", "64mb");
    expect_shown(&config, "client", "127.0.0.1:6379");
    expect_shown(&config, "cluster-client", "off");
}

TEST(config, host_name_that_is_no_node_name_is_made_one)
{
    struct config config;
    config_defaults(&config, "my host/1");
    EXPECT_TEXT(config.name, "my-host-1");
    config_defaults(&config, "");
    EXPECT_TEXT(config.name, "node");
    char name[200];
    memset(name, 'x', sizeof name);
    name[199] = 0;
    config_defaults(&config, name);
    EXPECT_EQ(strlen(config.name), NAME_SIZE_MAX);
}

TEST(config, unknown_option_suggests_the_nearest)
{
    expect_refused("hearbeat", "5", "did you mean 'heartbeat'?");
    expect_refused("max-conections", "5", "did you mean 'max-connections'?");
    expect_refused("qqqqqqqqqqqqqqqqq", "5", "unknown option 'qqqqqqqqqqqqqqqqq'; kvnode --help");
    expect_refused("", "5", "unknown option");
    char name[4000];
    memset(name, '\x01', sizeof name);
    name[3999] = 0;
    expect_refused(name, name, "unknown option");
}

TEST(config, names_and_paths)
{
    expect_taken("name", "node-1.a_b", "node-1.a_b");
    expect_refused("name", "", "1 to 63 letters");
    expect_refused("name", "a b", "name: 'a b' is not allowed; expected 1 to 63 letters");
    expect_refused("cluster-token", "a\nb", "'a?b' is not allowed");
    expect_refused("data", "", "a path");
    char path[2000];
    memset(path, 'p', sizeof path);
    path[1999] = 0;
    expect_refused("data", path, "at most 1023 bytes");
    path[1023] = 0;
    expect_taken("data", path, path);
}

TEST(config, addresses)
{
    expect_taken("client", "0.0.0.0:1", "0.0.0.0:1");
    expect_taken("client", ":7001", "[::]:7001");
    expect_taken("client", "[::1]:7001", "[::1]:7001");
    expect_taken("client", "localhost:0", "localhost:0");
    expect_taken("http", "off", "off");
    expect_refused("peer", "off", "host:port");
    expect_refused("client", "127.0.0.1", "host:port");
    expect_refused("client", "127.0.0.1:", "host:port");
    expect_refused("client", "127.0.0.1:65536", "host:port");
    expect_refused("client", "127.0.0.1:-1", "host:port");
    expect_refused("client", "127.0.0.1:+1", "host:port");
    expect_refused("client", "127.0.0.1: 1", "host:port");
    expect_refused("client", "::1:7001", "host:port");
    expect_refused("client", "[]:7001", "host:port");
    expect_refused("client", "[h1]:7001", "host:port");
    expect_refused("client", "a b:7001", "host:port");
    expect_refused("client", "", "host:port");
    expect_taken("advertise-client", "db.example:6379", "db.example:6379");
    expect_taken("advertise-client", "", "");
    expect_refused("advertise-client", "0.0.0.0:6379", "others can reach");
    expect_refused("advertise-peer", ":6379", "others can reach");
    expect_refused("advertise-peer", "[::0]:6379", "others can reach");
    expect_refused("advertise-peer", "0:6379", "others can reach");
    expect_refused("advertise-peer", "a:0", "others can reach");
    char host[400];
    memset(host, 'h', sizeof host);
    memcpy(host + 390, ":1", 3);
    expect_refused("client", host, "host:port");
}

TEST(config, networks_have_their_addresses)
{
    const char *networks = "10.79.0.128/25, 127.0.0.0/8,fd00::/8,192.0.2.7";
    static const char *const inside[] = {"10.79.0.128:1",  "10.79.0.255:65535",      "127.1.2.3:1",
                                         "[fd12::1]:6379", "[::ffff:10.79.0.200]:1", "192.0.2.7:1"};
    static const char *const outside[] = {
        "10.79.0.127:1", "10.79.1.128:1", "128.0.0.1:1", "[fe80::1]:6379", "192.0.2.6:1", "?", ""};
    static const char *const invalid[] = {"10.0.0.0/33", "10.0.0/8", "db1/8",       "10.0.0.0/8,",
                                          "10.0.0.0/",   "::/129",   "10.0.0.0/-1", ","};
    EXPECT_TRUE(config_networks_valid(slice_text(networks)));
    EXPECT_TRUE(config_networks_have("0.0.0.0/0", "1.2.3.4:5"));
    EXPECT_FALSE(config_networks_have("0.0.0.0/0", "[::1]:5"));
    EXPECT_FALSE(config_networks_have("", "127.0.0.1:1"));
    for (uint32_t i = 0; i < sizeof inside / sizeof inside[0]; i++) {
        if (!config_networks_have(networks, inside[i])) fail_msg("%s", inside[i]);
    }
    for (uint32_t i = 0; i < sizeof outside / sizeof outside[0]; i++) {
        if (config_networks_have(networks, outside[i])) fail_msg("%s", outside[i]);
    }
    for (uint32_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        if (config_networks_valid(slice_text(invalid[i]))) fail_msg("%s", invalid[i]);
    }
}

TEST(config, which_listeners_are_public)
{
    struct config_address address;
    const char *const hidden[] = {"127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "localhost:1"};
    const char *const open[] = {":1", "0.0.0.0:1", "10.0.0.1:1", "example:1", "[fe80::1]:1"};
    for (uint32_t i = 0; i < 4; i++) {
        EXPECT_TRUE(config_parse_address(hidden[i], &address));
        EXPECT_FALSE(config_address_public(&address));
    }
    for (uint32_t i = 0; i < 5; i++) {
        EXPECT_TRUE(config_parse_address(open[i], &address));
        EXPECT_TRUE(config_address_public(&address));
    }
    address.host[0] = 0;
    EXPECT_FALSE(config_address_public(&address));
}

TEST(config, sizes_and_numbers)
{
    expect_taken("max-value", "1048576", "1mb");
    expect_taken("max-value", "1536kb", "1536kb");
    expect_taken("max-inflight", "2gb", "2gb");
    expect_taken("max-index-memory", "24gb", "24gb");
    expect_refused("max-index-memory", "25gb", "0 to 24gb");
    expect_taken("retention", "0", "0");
    expect_refused("max-value", "65mb", "max-value: '65mb' is not allowed; expected 1kb to 64mb");
    expect_refused("max-value", "1023", "1kb to 64mb");
    expect_refused("segment-size", "100001", "steps of 4kb");
    expect_refused("park", "abc",
                   "park: 'abc' is not allowed; expected 0 to 60000 milliseconds, or a time");
    expect_refused("park", "5kb", "0 to 60000");
    expect_refused("park", "-1", "0 to 60000");
    expect_refused("max-connections", "0", "1 to 1000000");
    expect_taken("max-value", "64m", "64mb");
    expect_taken("retention", "1.5 GB", "1536mb");
    expect_taken("max-value", "\"4 MiB\"", "4mb");
    expect_taken("park", "1.5s", "1500");
    expect_taken("idle-timeout", "1h30m", "5400000");
    expect_refused("park", "5x", "'5x' is not allowed: its unit is not known; expected 0 to 60000");
    expect_refused("park", "2m", "'2m' is not allowed; expected 0 to 60000 milliseconds");
    expect_refused("max-value", "1.500mb", "may be thousands or a fraction");
}

TEST(config, words)
{
    expect_taken("reads", "local", "local");
    expect_taken("log-level", "debug", "debug");
    expect_taken("log-format", "json", "json");
    expect_taken("reads", "Local", "local");
    expect_taken("LOG-Level", "WARN", "warn");
    expect_taken("log_format", "'Json'", "json");
    expect_taken("http", "OFF", "off");
    expect_taken("http", "no", "off");
    expect_taken("notify-keyspace-events", "None", "");
    expect_refused("notify-keyspace-events", "kea", "letters of");
    const char *const yes[] = {"yes", "true", "on", "1", "YES", " True "};
    const char *const no[] = {"no", "false", "off", "0", "NO", "\"False\""};
    for (uint32_t i = 0; i < 6; i++) {
        expect_taken("keep-damaged", yes[i], "yes");
        expect_taken("keep-damaged", no[i], "no");
    }
    expect_refused("keep-damaged", "maybe", "yes or no");
    expect_refused("log-level", "trace", "debug, info, warn or error");
    expect_refused("log-format", "", "text or json");
}

TEST(config, cluster_is_sorted_and_its_names_and_addresses_differ)
{
    expect_taken("cluster", "b=h2:2,a=h1:1,c=[::1]:3", "a=h1:1,b=h2:2,c=[::1]:3");
    expect_taken("cluster", "", "");
    expect_taken("cluster", " b = h2:2 ,\ta=h1:1", "a=h1:1,b=h2:2");
    expect_refused("cluster", "a=h1:1,b=h2,c=h3:3", "cluster: 'b=h2' is not allowed: its port is");
    expect_refused("cluster", "a=h1:1,a=h2:2", "'a=h2:2' is not allowed: its name occurs twice");
    expect_refused("cluster", "a=http://h1:1", "without a scheme such as http://");
    expect_refused("cluster", "a=h1:1,a=h2:2", "name=peer-address");
    expect_refused("cluster", "a=h1:1,b=h1:1", "name=peer-address");
    expect_refused("cluster", "a=h1:1,", "name=peer-address");
    expect_refused("cluster", ",a=h1:1", "name=peer-address");
    expect_refused("cluster", "a=h1", "name=peer-address");
    expect_refused("cluster", "a=0.0.0.0:1", "name=peer-address");
    expect_refused("cluster", "=h1:1", "name=peer-address");
    expect_refused("cluster", "h1:1", "name=peer-address");
    struct buf text = {0};
    for (uint32_t i = 0; i < PEERS_MAX + 2; i++) {
        buf_printf(&text, "%sn%u=h:%u", i > 0 ? "," : "", i, i + 1);
        struct config config = defaults();
        struct buf copy = {0};
        buf_append(&copy, text.data, text.size);
        buf_u8(&copy, 0);
        const enum err err = config_set(&config, "cluster", (const char *)copy.data, message);
        EXPECT_EQ(err, i <= PEERS_MAX ? OK : ERR_INVALID);
        buf_close(&copy);
    }
    buf_close(&text);
}

#define MS " milliseconds, or a time such as 500ms, 5s or 1m"

TEST(config, file_lines_comments_and_errors)
{
    struct config config = defaults();
    EXPECT_EQ(config_set_file(&config,
                              slice_text("# a comment\n\n  name =  n1  # behind\r\n"
                                         "\tcluster-token=a-b\npark = 7"),
                              message),
              OK);
    EXPECT_TEXT(config.name, "n1");
    EXPECT_TEXT(config.cluster_token, "a-b");
    EXPECT_EQ(config.park_ms, 7);
    const struct {
        const char *text;
        const char *message;
    } bad[] = {
        {"name = a\nname = b\n", "line 2: name was set on line 1 already"},
        {"\n\nhello\n", "line 3: this is not 'name = value'"},
        {"parc = 5", "line 1: unknown option 'parc'; did you mean 'park'? kvnode --help lists all"},
        {"park = x", "line 1: park: 'x' is not allowed; expected 0 to 60000" MS},
        {"park =", "line 1: park: '' is not allowed; expected 0 to 60000" MS},
        {"\r\r# c\rpark = x", "line 4: park: 'x' is not allowed; expected 0 to 60000" MS},
        {"park 5", "line 1: this is not 'name = value': write park = ..., with '=' between them"},
        {"park: 5", "line 1: this is not 'name = value': write park = ..., with '=' between them"},
        {"[node]\npark = 5",
         "line 1: this is not 'name = value': there are no [sections]; remove the line"},
        {"port 6379", "line 1: unknown option 'port': it is part of client = host:port"},
        {"appendonly yes",
         "line 1: unknown option 'appendonly': not supported: each write is on the disks "
         "of a quorum before it is acknowledged"},
        {"sentinel monitor a 10.0.0.1 6379 2", "line 1: unknown option 'sentinel': every node "
                                               "answers clients of Sentinel, for the name in "
                                               "sentinel-master"},
        {"parc 5", "line 1: unknown option 'parc'; did you mean 'park'? kvnode --help lists all"},
        {"maxclients a=b", "line 1: unknown option 'maxclients': use max-connections"},
        {"data = /a ;b", "line 1: data: what follows the ';' may be a comment or a part of the "
                         "path; put the path in quotes"},
        {"data = \"/a", "line 1: data: '\"/a' is not allowed: its quote is not closed; expected a "
                        "path of at most 1023 bytes"},
        {"data = \xe2\x80\x9c/a\xe2\x80\x9d", "line 1: data: '\?\?\?/a\?\?\?' is not allowed: it "
                                              "contains typographic quotes; write "
                                              "\" or '; expected a path of at most 1023 bytes"},
        {"NAME = a\nname = b\n", "line 2: name was set on line 1 already"},
        {"= 5", "line 1: unknown option ''; kvnode --help lists all"},
    };
    for (uint32_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        config = defaults();
        EXPECT_EQ(config_set_file(&config, slice_text(bad[i].text), message), ERR_INVALID);
        EXPECT_TEXT(message, bad[i].message);
    }
}

/* The same options as editors of several systems save them. */
TEST(config, file_means_the_same_however_it_is_saved)
{
    static const char plain[] =
        "# options\nname = n1\nPARK = 5s ; a while\ndata = \"/srv/a #1\" # mine\n"
        "cluster = n1=h1:1, n2=h2:2";
    struct buf forms[6] = {{0}};
    buf_append(&forms[0], "\xef\xbb\xbf", 3);
    buf_append(&forms[4], "\xff\xfe", 2);
    buf_append(&forms[5], "\xfe\xff", 2);
    for (uint32_t i = 0; i + 1 < sizeof plain; i++) {
        const uint8_t byte = (uint8_t)plain[i];
        buf_u8(&forms[0], byte);
        if (byte == '\n') buf_u8(&forms[1], '\r');
        buf_u8(&forms[1], byte);
        buf_u8(&forms[2], byte == '\n' ? '\r' : byte);
        buf_u16(&forms[3], byte); /* without a mark */
        buf_u16(&forms[4], byte);
        buf_u16(&forms[5], (uint16_t)(byte << 8));
    }
    for (uint32_t i = 0; i < 6; i++) {
        struct config config = defaults();
        message[0] = 0;
        (void)config_set_file(&config, buf_slice(&forms[i]), message);
        EXPECT_TEXT(message, "");
        EXPECT_TEXT(config.name, "n1");
        EXPECT_EQ(config.park_ms, 5000);
        EXPECT_TEXT(config.data, "/srv/a #1");
        expect_shown(&config, "cluster", "n1=h1:1,n2=h2:2");
        buf_close(&forms[i]);
    }
    struct config config = defaults();
    EXPECT_EQ(config_set_file(&config, slice_of("\xff\xfe\0\0n\0\0\0", 8), message), ERR_INVALID);
    EXPECT_TEXT(message, "it is UTF-32; save it as UTF-8");
}

/* What people bring along from elsewhere names what there is here, and no name is suggested that is another word. */
TEST(config, options_of_redis_and_etcd_name_ours)
{
    expect_refused("port", "1", "unknown option 'port': it is part of client = host:port");
    expect_refused("maxclients", "1", "use max-connections");
    expect_refused("MasterAuth", "x", "join-password");
    expect_refused("hash-max-listpack-entries", "1", "how a type is stored is fixed");
    expect_refused("data-dir", "x", "use data");
    expect_refused("DATA_DIR", "x", "use data");
    expect_refused("initial-cluster", "x", "use cluster");
    expect_refused("cluster-tokne", "x", "did you mean 'cluster-token'?");
    expect_refused("KVNODE_MAX_VALUE", "1", "did you mean 'max-value'?");
    expect_refused("path", "x", "unknown option 'path'; kvnode --help lists all");
    for (uint32_t i = 0; config_option(i) != NULL; i++) {
        EXPECT_TRUE(config_foreign(slice_text(config_option(i)->name), false) == NULL);
    }
}

TEST(config, options_that_wait_for_a_restart)
{
    struct config config = defaults();
    struct config fresh = defaults();
    struct buf names = {0};
    EXPECT_EQ(config_set(&fresh, "park", "1", message), OK);
    config_waiting(&config, &fresh, &names);
    EXPECT_EQ(names.size, 0);
    EXPECT_EQ(config_set(&fresh, "peer", "127.0.0.1:1", message), OK);
    EXPECT_EQ(config_set(&fresh, "heartbeat", "50", message), OK);
    config_waiting(&config, &fresh, &names);
    EXPECT_TRUE(slice_equal(buf_slice(&names), slice_text("peer, heartbeat")));
    buf_close(&names);
}

TEST(config, file_with_zero_bytes_or_an_endless_line_is_refused)
{
    struct config config = defaults();
    EXPECT_EQ(config_set_file(&config, slice_of("name = a\0b\n", 11), message), ERR_INVALID);
    EXPECT_EQ(config_set_file(&config, slice_of("na\0me = a\n", 10), message), ERR_INVALID);
    static char line[8192];
    memset(line, 'a', sizeof line);
    memcpy(line, "data = ", 7);
    EXPECT_EQ(config_set_file(&config, slice_of(line, sizeof line), message), ERR_INVALID);
    EXPECT_TEXT(message, "line 1: the line is too long");
}

static void set(struct config *config, const char *option, const char *value)
{
    EXPECT_EQ(config_set(config, option, value, message), OK);
}

static void expect_unfit(struct config config, const char *part)
{
    EXPECT_EQ(config_finish(&config, message), ERR_INVALID);
    if (strstr(message, part) == NULL) EXPECT_TEXT(message, part);
}

TEST(config, relations_between_options)
{
    struct config config = defaults();
    set(&config, "heartbeat", "400");
    expect_unfit(config, "election-timeout: it must be at least 3 times heartbeat");
    config = defaults();
    set(&config, "max-inflight", "1mb"); /* A larger command is read on its own. */
    EXPECT_EQ(config_finish(&config, message), OK);
    config = defaults();
    set(&config, "max-value", "64mb");
    set(&config, "segment-size", "64kb"); /* An entry that does not fit gets a file of its own. */
    set(&config, "output-limit", "1mb");
    EXPECT_EQ(config_finish(&config, message), OK);
    config = defaults();
    set(&config, "http", "0.0.0.0:7379"); /* where peer listens */
    set(&config, "advertise-client", "h:1");
    expect_unfit(config,
                 "client, cluster-client, peer and http: two of them have the same address");
    config = defaults();
    set(&config, "http", "127.0.0.2:7379");
    EXPECT_EQ(config_finish(&config, message), OK);
    config = defaults();
    set(&config, "http", "127.0.0.1:0"); /* Any port is another one each time. */
    set(&config, "peer", "127.0.0.1:0");
    EXPECT_EQ(config_finish(&config, message), OK);
    config = defaults();
    set(&config, "cluster", "a=h1:1,b=h2:2");
    expect_unfit(config, "cluster: it does not list this node, whose name is 'host1'");
}

TEST(config, advertised_addresses_come_from_the_listener_or_the_member_list)
{
    struct config config = defaults();
    set(&config, "client", ":7000");
    EXPECT_EQ(config_finish(&config, message), OK); /* alone: only this machine asks */
    EXPECT_TEXT(config.advertise_client, "127.0.0.1:7000");

    config = defaults();
    set(&config, "cluster", "host1=h1:1,b=h2:2");
    set(&config, "peer", "0.0.0.0:1");
    EXPECT_EQ(config_finish(&config, message), OK);
    EXPECT_TEXT(config.advertise_peer, "h1:1");
    config = defaults();
    set(&config, "cluster", "host1=h1:1,b=h2:2");
    set(&config, "client", ":7000");
    expect_unfit(config, "advertise-client: it is needed because client listens on all addresses");
    set(&config, "advertise-client", "h1:7000");
    EXPECT_EQ(config_finish(&config, message), OK);
    EXPECT_TEXT(config.advertise_client, "h1:7000");
}

TEST(config, tls_listener_leaves_the_ordinary_one_plain_and_is_advertised_beside_it)
{
    struct config config = defaults();
    const char *file = "client = :1\nadvertise-client = kv.example:11\ntls-client = :2\n"
                       "tls-cert-file = c\ntls-key-file = k\n";
    EXPECT_EQ(config_set_file(&config, slice_text(file), message), OK);
    EXPECT_EQ(config_finish(&config, message), OK);
    EXPECT_TEXT(config.advertise_tls_client, "kv.example:2");
    EXPECT_TRUE(config_takes_plain(&config, CONFIG_CLIENT));
    EXPECT_FALSE(config_takes_tls(&config, CONFIG_CLIENT));
    EXPECT_FALSE(config_takes_plain(&config, CONFIG_HTTP));
    config.allow_plain_clients = true;
    EXPECT_TRUE(config_takes_plain(&config, CONFIG_HTTP));
    EXPECT_FALSE(config_takes_plain(&config, CONFIG_TLS_CLIENT));
    EXPECT_FALSE(config_takes_plain(&config, CONFIG_CLUSTER)); /* It is off. */
    config.tls_client.port = 1;
    EXPECT_EQ(config_related(&config, message), ERR_INVALID);
}

TEST(config, the_data_directory_names_only_a_node_without_a_name)
{
    const char *const cases[][3] = {{"zone", "a", "stored"},
                                    {"cluster", "stored=a:1,other=b:1", "stored"},
                                    {"cluster", "stored=a:1,host1=b:1", "host1"},
                                    {"name", "host1", "host1"}};
    for (uint32_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct config config = defaults();
        EXPECT_EQ(config_set(&config, cases[i][0], cases[i][1], message), OK);
        config_adopt_name(&config, "stored");
        EXPECT_TEXT(config.name, cases[i][2]);
    }
}
