#include "node/server/host/host_redis.h"

#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "node/config/redis_parameters.h"
#include "node/config/version.h"
#include "node/engine/cluster_options.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/runtime/context.h"
#include "node/server/core.h"
#include "node/server/host/host_auth.h"
#include "node/server/host/host_disk.h"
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

/* Call when the data is permanent. */
static enum err adopt_files(struct host_redis *redis, char *message)
{
    struct saves *saves = &redis->save.saves;
    bool is_current = false, is_removed = false;
    if (redis->is_adopted) return OK;
    if (!host_redis_files_adopt(&redis->conf, redis->load, redis->had_data, redis->daemon.file_mode,
                                &is_current, &is_removed)) {
        return err_say(ERR_IO, message, "dir: cannot write to " HOST_REDIS_DATA_ROOT ": %s",
                       strerror(errno));
    }
    redis->is_adopted = true;
    saves->lacks_earlier_writes = !is_current;
    /* Jobs may copy the file without saving first. */
    const bool is_outdated = is_removed ||
                             (redis->load == HOST_REDIS_LOAD_AOF &&
                              host_redis_files_find(&redis->conf) == HOST_REDIS_DUMP_KNOWN);
    if (is_outdated && redis->conf.config->encryption_key_file[0] == 0)
        (void)saves_request(saves, SAVES_AUTOMATIC);
    return OK;
}

/* Loads Redis' files if Redis would, and the data does not include them. */
static enum err prepare_data(struct host_redis *redis, struct host_options *options, char *message)
{
    const struct redis_conf *conf = &redis->conf;
    struct identity identity;
    const char *existing = host_redis_data_existing(&redis->data, conf->config);
    redis->had_data = existing != NULL;
    if (existing != NULL) host_redis_owner_restrict(existing);
    /* Without the right key, the node reports that. Nothing may replace the data instead. */
    const bool is_usable = existing == NULL ||
                           host_disk_peek_identity(existing, conf->config->encryption_key_file,
                                                   &identity);
    enum err err = is_usable ? host_redis_files_choose(conf, existing, &redis->load, message) : OK;
    if (err == OK && existing != NULL && redis->load != HOST_REDIS_LOAD_NOTHING)
        err = host_auth_check_replacement(conf->config, buf_slice(&conf->users), existing, message);
    if (err == OK)
        err = host_redis_data_copy(&redis->data, redis->load == HOST_REDIS_LOAD_NOTHING, message);
    if (err != OK || redis->load == HOST_REDIS_LOAD_NOTHING) return err;

    err = host_redis_load_run(options, conf, &redis->data, redis->load, message);
    redis->is_staged = err == OK;
    return err;
}

enum err host_redis_listening(struct host_redis *redis, char *message)
{
    if (!redis->is_staged) return OK;
    /* Redis may have started during the load. */
    enum err err = redis->load == HOST_REDIS_LOAD_AOF
                       ? host_redis_files_check_writers(&redis->conf, message)
                       : OK;
    if (err == OK && !redis->data.is_temporary && !host_redis_files_announce(&redis->conf))
        err = err_say(ERR_IO, message, "dir: cannot write to " HOST_REDIS_DATA_ROOT ": %s",
                      strerror(errno));
    if (err == OK) err = host_redis_load_install(&redis->conf, &redis->data, redis->load, message);
    redis->is_staged = err != OK;
    return err;
}

int host_redis_run(int argc, char **argv)
{
    static struct config config;
    static struct host_redis redis = {.daemon.terminal = -1};
    static struct host_options options = {.redis = &redis};
    char message[HOST_OPTIONS_MESSAGE_SIZE] = "";
    if (argc > 1 && print_information(argv[1])) return 0;
    redis.save.format = strstr(argv[0], "valkey-server") != NULL ? "valkey" : "redis";
    options.argc = argc;
    options.argv = host_auth_mask_secrets(argc, argv);

    enum err err = host_redis_conf_load(&options, &redis.conf, &config, message);
    if (err == OK) err = parse_budget(&redis, message);
    if (err == OK) err = set_up_process(&redis, message);
    if (err == OK) err = host_redis_owner_adopt(&redis.conf, message);
    if (err == OK) err = host_redis_data_open(&redis.data, &redis.conf, message);
    if (err == OK) err = prepare_data(&redis, &options, message);
    if (err != OK) {
        host_log_refusal(message);
        host_redis_fail(&redis, message);
        return EXIT_BAD_CONFIG;
    }

    host_log_printf(1, "redis_data", "FlashKV " KV_VERSION " as redis-server, pid=%d: %s %s",
                    (int)getpid(),
                    redis.data.is_temporary ? "persistence is off, so stopping deletes"
                                            : "each write is fsynced to",
                    config.data);
    log_ignored(buf_slice(&redis.conf.ignored));
    if (!redis.is_staged) host_options_adopt_name(&config);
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
    core_report_option(core, "appendonly", conf->appendonly ? "yes" : "no");
    if (redis->data.is_temporary) core_report_option(core, REDIS_PARAMETERS_TEMPORARY, "yes");
}

enum err host_redis_keep(struct host_redis *redis, char *message)
{
    if (!redis->data.is_temporary || (redis->data.is_kept && redis->is_adopted)) return OK;
    const enum err err = host_redis_data_keep(&redis->data, message);
    return err == OK ? adopt_files(redis, message) : err;
}

/* A start on a full disk must succeed, so that clients can delete keys. The next start or save repeats these steps.
 * But after a load, the next start would load the files again, over the later writes. */
static enum err record_start(struct host_redis *redis, char *message)
{
    if (host_redis_data_keep(&redis->data, message) != OK) host_log_line(2, "redis_data", message);
    const enum err err = adopt_files(redis, message);
    if (err == OK || redis->load != HOST_REDIS_LOAD_NOTHING) return err;
    redis->save.saves.lacks_earlier_writes = true;
    host_log_line(2, "redis_data", message);
    return OK;
}

enum err host_redis_start(struct host_redis *redis, struct host_net *net, struct core *core,
                          char *message)
{
    struct host_redis_save *save = &redis->save;
    save->net = net;
    if (redis->loader != NULL) return OK;
    if (peers_others(core->peers) > 0) {
        return err_say(
            ERR_INVALID, message,
            "data: it belongs to a member of a cluster: start kvnode under its own name");
    }
    save->conf = &redis->conf;
    save->file_mode = redis->daemon.file_mode;
    save->is_temporary = redis->data.is_temporary;
    save->attempt_ms = core->started_ms;
    save->saves.saved_s = core->started_wall_ms / 1000;
    net->net.saves = &save->saves;
    host_redis_files_clean();
    save->saves.is_appendonly = save->was_appendonly = redis->conf.appendonly;
    if (!redis->data.is_temporary && record_start(redis, message) != OK) return ERR_IO;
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
    if (redis->loader != NULL) return;
    if (config->client.port != 0) host_log_always("ready", READY "tcp");
    if (config->unix_socket[0] != 0) host_log_always("ready", READY "unix");
    if (config->tls_client.port != 0) host_log_always("ready", READY "tls");
    host_daemon_ready(&redis->daemon);
}

void host_redis_signal(struct host_redis *redis, int number)
{
    struct buf words = {0};
    const struct core *core = redis->save.net->core;
    const char *name = number == SIGINT ? "shutdown-on-sigint" : "shutdown-on-sigterm";
    redis_parameters_get(core->config, &core->options->reported, slice_text(name), &words);
    buf_u8(&words, 0);
    if (strcasestr((const char *)words.data, "save") != NULL) redis->stop = NET_SHUTDOWN_SAVE;
    if (strcasestr((const char *)words.data, "nosave") != NULL) redis->stop = NET_SHUTDOWN_NOSAVE;
    buf_close(&words);
}

bool host_redis_turn(struct host_redis *redis, bool wants_stop)
{
    if (redis->loader != NULL)
        return wants_stop || host_redis_load_turn(redis->loader, redis->save.net);
    host_redis_save_turn(&redis->save);
    return wants_stop && host_redis_save_before_stop(&redis->save, redis->stop);
}

void host_redis_close(struct host_redis *redis)
{
    if (redis->loader != NULL) {
        host_helper_close(&redis->loader->helper);
    } else {
        redis->is_file_current = host_redis_save_close(&redis->save);
        redis->is_stop_incomplete = host_redis_save_has_stop_failed(&redis->save);
    }
}

void host_redis_stop(struct host_redis *redis)
{
    char message[ERR_MESSAGE_SIZE];
    if (redis->loader != NULL) return;
    if (!redis->data.is_temporary && host_redis_data_keep(&redis->data, message) != OK)
        host_log_line(2, "redis_data", message);
    if (redis->is_adopted && redis->is_file_current &&
        !host_redis_files_finish(&redis->conf, redis->daemon.file_mode)) {
        host_log_printf(3, "rdb_failed", "cannot prepare dir for a start of Redis: %s",
                        strerror(errno));
        redis->is_stop_incomplete = true;
    }
    /* After a failure, the next start says how to return to the file. */
    if (redis->is_adopted && !redis->is_file_current && redis->stop == NET_SHUTDOWN_NOSAVE)
        (void)host_redis_files_note_discarded(&redis->conf);
    host_redis_data_close(&redis->data);
    host_daemon_stop(&redis->daemon);
}

void host_redis_fail(struct host_redis *redis, const char *message)
{
    if (redis->loader != NULL) host_redis_load_fail(redis->loader, message);
    if (redis->is_staged) host_redis_load_discard(&redis->conf, &redis->data);
    host_daemon_fail(&redis->daemon, message);
    host_redis_data_close(&redis->data);
}
