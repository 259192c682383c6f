#include "tests/test.h"

#include <stdio.h>

#include "node/config/redis_conf.h"
#include "node/config/redis_renames.h"
#include "storage/base/input.h"

static char message[CONFIG_MESSAGE_SIZE];
static struct config config;
static struct redis_conf conf;

static enum err load_slice(struct slice text)
{
    redis_conf_close(&conf);
    config_defaults(&config, "host");
    redis_conf_init(&conf, &config);
    for (struct slice line; input_line(&text, &line);) {
        if (redis_conf_line(&conf, line, message) != OK) return ERR_INVALID;
    }
    return redis_conf_finish(&conf, message) == OK ? config_finish(&config, message) : ERR_INVALID;
}

static enum err load(const char *text)
{
    return load_slice(slice_text(text));
}

/* The arguments are separated by '|'. */
static enum err load_flags(const char *flags)
{
    char copy[256];
    char *argv[16] = {0};
    int argc = 1;
    struct redis_conf_arguments arguments;
    (void)snprintf(copy, sizeof copy, "%s", flags);
    for (char *rest = copy; rest != NULL;) argv[argc++] = strsep(&rest, "|");
    enum err err = redis_conf_split_arguments(argc, argv, &arguments, message);
    if (err == OK) err = load_slice(buf_slice(&arguments.lines));
    buf_close(&arguments.lines);
    return err;
}

static void expect_error(const char *text, const char *part)
{
    EXPECT_EQ(load(text), ERR_INVALID);
    if (strstr(message, part) == NULL) EXPECT_TEXT(message, part);
    EXPECT_TRUE(strstr(message, "secret") == NULL);
}

TEST(redis_conf, defaults_are_those_of_redis)
{
    EXPECT_EQ(load(""), OK);
    EXPECT_EQ(config.client.port, 6379);
    EXPECT_TEXT(config.bind, "* -::*");
    EXPECT_TEXT(config.peer.host, "");
    EXPECT_TEXT(config.http.host, "");
    EXPECT_FALSE(config.insecure);
    EXPECT_FALSE(redis_conf_is_temporary(&conf));
}

TEST(redis_conf, quotes_escapes_case_and_repetition)
{
    EXPECT_EQ(load("  # it's a comment\r\nport 1\r\n\tPORT\t'2' \nrequirepass \" 'a\\x41\\\"#' \""),
              OK);
    EXPECT_EQ(config.client.port, 2);
    EXPECT_TEXT(config.requirepass, " 'aA\"#' ");
    EXPECT_EQ(load("requirepass a\nrequirepass ''"), OK);
    EXPECT_TEXT(config.requirepass, "");
}

TEST(redis_conf, units_are_those_of_redis)
{
    EXPECT_EQ(load("maxmemory 2k\ntimeout 3\nunixsocketperm 0770\nproto-max-bulk-len 2MB"), OK);
    EXPECT_EQ(conf.maxmemory, 2000);
    EXPECT_EQ(config.idle_timeout_ms, 3000);
    EXPECT_EQ(config.unix_socket_mode, 0770);
    EXPECT_EQ(config.max_value_size, 2 * MIB);
    EXPECT_EQ(load("maxmemory 2Kb"), OK);
    EXPECT_EQ(conf.maxmemory, 2048);
    expect_error("maxmemory 1.5gb", "whole number");
    expect_error("maxmemory 99999999999gb", "whole number");
    expect_error("unixsocketperm 1000", "octal");
    expect_error("unixsocketperm 778", "octal");
}

TEST(redis_conf, capacities_are_lowered)
{
    EXPECT_EQ(load("slowlog-max-len 100000\nio-threads 32"), OK);
    EXPECT_EQ(config.slowlog_max, 10000);
    EXPECT_TRUE(slice_equal_fold(buf_slice(&conf.ignored), " slowlog-max-len (above 10000)"));
    EXPECT_EQ(load("maxclients 2000000\nio-threads 64"), OK);
    EXPECT_EQ(config.max_connections, 1000000);
    EXPECT_EQ(config.io_threads, 32);
    expect_error("maxclients -1", "maxclients");
    EXPECT_EQ(load("databases 1025\ntimeout 2147483647"), OK);
    EXPECT_EQ(config.databases, 16);
    EXPECT_TRUE(slice_equal_fold(buf_slice(&conf.ignored), " databases (above 16)"));
    EXPECT_EQ(config.idle_timeout_ms, 2147483647000);
    expect_error("databases 0", "1 to 16");
}

TEST(redis_conf, errors_name_the_cause_but_no_password)
{
    expect_error("requirepass=secret", "space");
    expect_error("requirepass = secret", "one value");
    expect_error("requirepass \"secret", "quotes");
    expect_error("requirepass \"secret\\x00\"", "requirepass");
    expect_error("requirepas secret", "unknown directive 'requirepas'");
    expect_error("requirepass", "a value");
    expect_error("user a on \">secret nopass\"", "without spaces");
    expect_error("user a on +@all # -flushall", "comments");
    expect_error("user a on\naclfile b", "aclfile");
    expect_error("bind 127.0.0.1 # local", "addresses");
    expect_error("port 65536", "65535");
    expect_error("port 0", "nothing to listen on");
    expect_error("save 60", "pairs");
    expect_error("appendonly true", "yes or no");
    expect_error("dbfilename ../a", "not a path");
}

TEST(redis_conf, protection_is_never_ignored)
{
    expect_error("replicaof a 1", "kvctl import");
    expect_error("min-slaves-to-write 1", "single node");
    expect_error("cluster-enabled yes", "cluster-client");
    expect_error("loadmodule a.so", "built in");
    expect_error("tls-protocols TLSv1.1", "both");
    expect_error("tls-ciphers HIGH", "not supported");
    expect_error("unixsocketgroup a", "setgid");
    expect_error("peer 127.0.0.1:1", "kvnode");
    EXPECT_EQ(load("replicaof NO ONE\nmin-replicas-to-write 0\ncluster-enabled no\ntls-ciphers ''"),
              OK);
}

TEST(redis_conf, only_a_protected_default_user_replaces_requirepass)
{
    EXPECT_EQ(load("requirepass a\nuser default on >b"), OK);
    EXPECT_TEXT(config.requirepass, "");
    EXPECT_EQ(load("requirepass a\nuser default on NOPASS"), OK);
    EXPECT_TEXT(config.requirepass, "a");
}

TEST(redis_conf, tls_needs_its_port_and_by_default_client_certificates)
{
    EXPECT_EQ(load("tls-cert-file a\ntls-key-file b"), OK);
    EXPECT_TRUE(config_takes_plain(&config, CONFIG_CLIENT));
    expect_error("tls-port 1\ntls-cert-file a\ntls-key-file b", "tls-ca-cert-file");
}

TEST(redis_conf, ignored_directives_are_listed_once)
{
    EXPECT_EQ(load("dynamic-hz yes\nhz 10\nHZ 20\nclient-output-buffer-limit normal 0 0 0"), OK);
    EXPECT_TRUE(
        slice_equal_fold(buf_slice(&conf.ignored), " dynamic-hz hz client-output-buffer-limit"));
    expect_error("hz often", "number");
}

TEST(redis_conf, data_is_temporary_only_without_any_persistence)
{
    const char *const temporary[] = {"--save|", "--save", "--save|--port|1",
                                     "--save|1|1|--save \"\""};
    const char *const permanent[] = {"--appendonly|no", "--save||--appendonly|yes",
                                     "--save||--save|60 1", "--save||--shutdown-on-sigterm|save"};
    for (uint32_t i = 0; i < 4; i++) {
        EXPECT_EQ(load_flags(temporary[i]), OK);
        EXPECT_TRUE(redis_conf_is_temporary(&conf));
        EXPECT_EQ(load_flags(permanent[i]), OK);
        EXPECT_FALSE(redis_conf_is_temporary(&conf));
    }
}

TEST(redis_conf, flags_take_several_values_and_any_bytes)
{
    EXPECT_EQ(load_flags("--port 7|--bind|127.0.0.1|-::1|--requirepass|--a \"b\\\nport 8"), OK);
    EXPECT_EQ(config.client.port, 7);
    EXPECT_TEXT(config.bind, "127.0.0.1 -::1");
    EXPECT_TEXT(config.requirepass, "--a \"b\\\nport 8");
    EXPECT_EQ(load_flags("--oom-score-adj-values|--requirepass|a"), ERR_INVALID);
    EXPECT_EQ(load_flags("a.conf|b.conf"), ERR_INVALID);
}

static const char *resolved(const char *name)
{
    const struct slice original = redis_renames_resolve(config.renames, slice_text(name));
    return redis_renames_is_gone(original) ? "gone" : (const char *)original.data;
}

TEST(redis_conf, renames_apply_in_order)
{
    EXPECT_EQ(load("rename-command GET tmp\nrename-command SET get\nrename-command TMP set\n"
                   "rename-command keys ''\nrename-command del \"\"\nrename-command config a1"),
              OK);
    EXPECT_TEXT(resolved("GET"), "set");
    EXPECT_TEXT(resolved("set"), "get");
    EXPECT_TEXT(resolved("tmp"), "tmp");
    EXPECT_TEXT(resolved("A1"), "config");
    EXPECT_TEXT(resolved("Config"), "gone");
    EXPECT_TEXT(resolved("KEYS"), "gone");
    EXPECT_TEXT(resolved(""), "");
    expect_error("rename-command keys ''\nrename-command keys secret", "No such command");
    expect_error("rename-command keys secret\nrename-command del SECRET", "already exists");
    expect_error("rename-command keys", "its new name");
    expect_error("rename-command keys secret more", "its new name");
    expect_error("rename-command keys \"secret\\x00\"", "its new name");
}
