#include "node/server/host/host_redis.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/version.h"
#include "node/runtime/context.h"
#include "node/server/core.h"
#include "node/server/host/host_auth.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_loop.h"
#include "node/server/host/host_redis_conf.h"
#include "node/server/host/host_redis_owner.h"
#include "node/server/host/host_signal.h"
#include "raft/peer.h"
#include "storage/base/check.h"

/* The asterisk is Redis' mark for the level notice. Testcontainers for Go waits for it, too. */
#define READY "* Ready to accept connections "

static const char usage[] =
    "Usage: redis-server [redis.conf] [--DIRECTIVE VALUE ...] [-]\n"
    "       redis-server --version | --help\n\n"
    "Runs one FlashKV node with Redis' configuration. Flags override the file, and\n"
    "- reads directives from standard input. The options in `kvnode --help` are\n"
    "directives too.\n\n"
    "  redis-server --port 7000 --save \"\"    deletes its data when it stops\n"
    "  redis-server --dir /srv/redis         keeps it in /srv/redis/flashkv-data\n\n"
    "See docs/using/development.md and docs/reference/redis-server.md.\n";

bool host_redis_wanted(const char *program)
{
    const char *slash = strrchr(program, '/');
    const char *name = slash != NULL ? slash + 1 : program;
    return strcmp(name, "redis-server") == 0 || strcmp(name, "valkey-server") == 0;
}

/* Returns false if @flag requests neither the version nor help. */
static bool print_information(const char *flag)
{
    if (strcmp(flag, "--version") == 0 || strcmp(flag, "-v") == 0) {
        /* Fixtures parse this line. */
        printf("Redis server v=" KV_REDIS_VERSION " sha=00000000:0 malloc=libc bits=64 build=0 "
               "flashkv=" KV_VERSION "\n");
        return true;
    }
    if (strcmp(flag, "--help") != 0 && strcmp(flag, "-h") != 0) return false;
    printf("%s", usage);
    return true;
}

static enum err parse_budget(struct host_redis *redis, char *message)
{
    redis->budget.size_max = redis->conf.maxmemory;
    if (budget_parse_policy(slice_text(redis->conf.maxmemory_policy), &redis->budget.policy) &&
        redis->budget.policy != BUDGET_DEFAULT)
        return OK;
    return err_say(ERR_INVALID, message,
                   "maxmemory-policy: expected noeviction, volatile-ttl, or allkeys- or volatile- "
                   "with lru, lfu or random");
}

static enum err set_up_process(struct host_redis *redis, char *message)
{
    const struct redis_conf *conf = &redis->conf;
    struct config *config = conf->config;
    const mode_t mask = umask(077);
    if (config->unix_socket_mode == 0) config->unix_socket_mode = 0777 & ~mask;
    redis->daemon = (struct host_daemon){.logfile = conf->logfile,
                                         .pidfile = conf->pidfile,
                                         .file_mode = 0666 & ~mask,
                                         .forks = conf->daemonize,
                                         .is_supervised = conf->is_supervised};
    if (host_daemon_start(&redis->daemon, message) != OK) return ERR_IO;
    host_signal_begin();
    host_log_setup((int)config->log_level, config->log_format == CONFIG_JSON, config->name);
    return OK;
}

/* One line, unless the names exceed its size. */
static void log_ignored(struct slice names)
{
    while (names.size > 0) {
        uint64_t size = names.size < HOST_LOG_LINE_MAX - 64 ? names.size : HOST_LOG_LINE_MAX - 64;
        while (size < names.size && names.data[size] != ' ') size--;
        host_log_printf(2, "directives_ignored", "ignored directives:%.*s", (int)size,
                        (const char *)names.data);
        names = slice_of(names.data + size, names.size - size);
    }
}

int host_redis_run(int argc, char **argv)
{
    static struct config config;
    static struct host_redis redis = {.daemon.terminal = -1};
    static struct host_options options = {.redis = &redis};
    char message[HOST_OPTIONS_MESSAGE_SIZE] = "";
    if (argc > 1 && print_information(argv[1])) return 0;
    options.argc = argc;
    options.argv = host_auth_mask_secrets(argc, argv);

    enum err err = host_redis_conf_load(&options, &redis.conf, &config, message);
    if (err == OK) err = parse_budget(&redis, message);
    if (err == OK) err = set_up_process(&redis, message);
    if (err == OK) err = host_redis_owner_adopt(&config, message);
    if (err == OK) err = host_redis_data_open(&redis.data, &redis.conf, message);
    if (err != OK) {
        host_log_refusal(message);
        host_redis_fail(&redis, message);
        return EXIT_BAD_CONFIG;
    }

    host_redis_owner_restrict(config.data);
    host_log_printf(1, "redis_data", "FlashKV " KV_VERSION " as redis-server, pid=%d: %s %s",
                    (int)getpid(),
                    redis.data.is_temporary ? "persistence is off, so stopping deletes"
                                            : "each write is fsynced to",
                    config.data);
    log_ignored(buf_slice(&redis.conf.ignored));
    host_options_adopt_name(&config);
    host_auth_set_users(buf_slice(&redis.conf.users));
    return host_loop_run(&options, &config);
}

static void report_options(const struct host_redis *redis, struct core *core)
{
    const struct redis_conf *conf = &redis->conf;
    char dir[PATH_MAX];
    if (getcwd(dir, sizeof dir) != NULL) core_report_option(core, "dir", dir);
    core_report_option(core, "bind", conf->config->bind);
    core_report_option(core, "protected-mode", conf->config->insecure ? "no" : "yes");
    core_report_option(core, "daemonize", conf->daemonize ? "yes" : "no");
    core_report_option(core, "pidfile", conf->pidfile);
    core_report_option(core, "logfile", conf->logfile);
    core_report_option(core, "dbfilename", conf->dbfilename);
    if (redis->data.is_temporary) core_report_option(core, "appendonly", "no");
}

enum err host_redis_start(struct host_redis *redis, struct core *core, char *message)
{
    if (peers_others(core->peers) > 0) {
        return err_say(
            ERR_INVALID, message,
            "data: it belongs to a member of a cluster: start kvnode under its own name");
    }
    if (redis->conf.appendonly && host_redis_data_save(&redis->data, message) != OK) return ERR_IO;
    redis->data.is_unused = false;
    core_reset_options(core, &redis->budget);
    report_options(redis, core);
    host_daemon_write_pidfile(&redis->daemon);
    return OK;
}

/* Fixtures wait for these lines. */
void host_redis_ready(struct host_redis *redis)
{
    const struct config *config = redis->conf.config;
    if (config->client.port != 0) host_log_always("ready", READY "tcp");
    if (config->unix_socket[0] != 0) host_log_always("ready", READY "unix");
    if (config->tls_client.port != 0) host_log_always("ready", READY "tls");
    host_daemon_ready(&redis->daemon);
}

static void save_or_warn(const struct host_redis *redis)
{
    char message[ERR_MESSAGE_SIZE];
    if (host_redis_data_save(&redis->data, message) != OK) host_log_line(2, "redis_data", message);
}

/* One save is enough, because it includes later writes. */
void host_redis_turn(struct host_redis *redis, uint64_t now_ms)
{
    if (redis->conf.save_after_s == 0 || redis->is_past_save_point) return;
    if (redis->first_turn_ms == 0) redis->first_turn_ms = now_ms;
    if ((now_ms - redis->first_turn_ms) / 1000 < redis->conf.save_after_s) return;
    redis->is_past_save_point = true;
    save_or_warn(redis);
}

void host_redis_stop(struct host_redis *redis)
{
    if (!redis->data.is_temporary && !redis->is_nosave) save_or_warn(redis);
    host_redis_data_close(&redis->data);
    host_daemon_stop(&redis->daemon);
}

void host_redis_fail(struct host_redis *redis, const char *message)
{
    host_daemon_fail(&redis->daemon, message);
    host_redis_data_close(&redis->data);
}
