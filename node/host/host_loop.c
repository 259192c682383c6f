#include "node/host/host_loop.h"

#include <errno.h>
#ifdef __GLIBC__
#endif
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "node/cluster/log_backoff.h"
#include "node/core.h"
#include "node/host/host_auth.h"
#include "node/host/host_disk.h"
#include "node/host/host_folder.h"
#include "node/host/host_hash.h"
#include "node/host/host_http.h"
#include "node/host/host_io_threads.h"
#include "node/host/host_join.h"
#include "node/host/host_log.h"
#include "node/host/host_net.h"
#include "node/host/host_parallel.h"
#include "node/host/host_poll.h"
#include "node/host/host_process.h"
#include "node/host/host_signal.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "node/host/host_memory.h"

#define FLUSH_MS 1000u         /* for the last replies, after the core has ended */
#define FILES_RESERVED_MIN 64u /* handles for files, peers and listeners, beside those of clients */
#define FILES_RESERVED_MAX (256u * 1024u) /* each data file has one, and there may be 233,000 */
#define FILES_MAX (4u * MIB)
#define CLOCKS_TRIES 3u
#define CLOCKS_APART_MS 10u
#define MEASURE_NS 500000u
#define LISTEN_AGAIN_MS 500u
#define SPACE_AGAIN_MS 2000u
#define WAIT_SAY_MS 5000u /* a line at once, the next one after this, then ever more rarely, */
#define WAIT_SAY_MAX_MS 600000u /* but not less than that */

struct host {
    struct host_options *options;
    struct config *config;
    struct config *given; /* as it was read at the start */
    uv_loop_t loop;
    struct host_disk disk;
    struct host_certs certs;
    struct host_net net;
    struct host_io_threads io_threads;
    struct host_http http;
    struct host_poll poll;
    struct core *core;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_timer_t timer;
    uv_timer_t log_timer;
    uv_idle_t idle; /* Runs while the next turn is due at once. */
    uv_signal_t signals[3];
    uint64_t armed_ms; /* what the timer is set to; UINT64_MAX: not set */
    uint64_t
        finish_ms;    /* not 0: the core has ended, the last bytes leave until then at the latest */
    bool is_stopping; /* by a signal */
    bool is_ready_logged; /* "ready" was said */
    uint64_t file_limit;  /* file handles that this process may have */
    uint32_t reserved;    /* of them not for clients, at least */
    uint32_t beside_data; /* of those not for files of the data */
    int exit_code;
    struct host_memory memory;
    uint64_t measured_ns; /* When was looked at how busy the loop had been, */
    uint64_t due_ms;      /* When the next turn is wanted at the latest. */
    uint64_t busy_us;     /* and what it was since the start. */
};

static uint64_t wall_ms(void)
{
    struct timespec now;
    if (clock_gettime(CLOCK_REALTIME, &now) != 0 || now.tv_sec < 0) return 0;
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* Reads the monotonic clock and the wall clock together. The function retries if the thread was delayed between the
 * two reads, because the delay would look like a clock jump. */
static uint64_t read_clocks(uv_loop_t *loop, uint64_t *wall)
{
    uint64_t now = 0;
    for (uint32_t i = 0; i < CLOCKS_TRIES; i++) {
        uv_update_time(loop);
        now = uv_now(loop);
        *wall = wall_ms();
        if (uv_hrtime() / 1000000 <= now + CLOCKS_APART_MS) break;
    }
    return now;
}

static int fail_start(int code, const char *message)
{
    host_log_refusal(message);
    return code;
}

/* ---- the turn ------------------------------------------------------------------------------------------- */

static void say_ready(struct host *host)
{
    char reason[64];
    struct buf client = {0};
    struct buf peer = {0};
    if (host->is_ready_logged || !core_serving(host->core, reason)) return;
    host->is_ready_logged = true;
    const bool is_off = host->config->client.host[0] == 0;
    config_get(host->config, is_off ? "tls-client" : "client", &client);
    config_get(host->config, "peer", &peer);
    host_log_always("ready", "ready: %s, clients on %.*s, peers on %.*s", host->config->name,
                    (int)client.size, (const char *)client.data, (int)peer.size,
                    (const char *)peer.data);
    buf_close(&client);
    buf_close(&peer);
}

static void turn(struct host *host);

static void on_timer(uv_timer_t *timer)
{
    struct host *host = timer->data;
    host->armed_ms = UINT64_MAX;
    /* Here and not in on_check: without a timer the loop would sleep before it gets there. */
    turn(host);
}

/* While it runs the loop looks at its sockets without sleeping, and then the next turn comes. */
static void on_idle(uv_idle_t *idle)
{
    (void)idle;
}

static void arm(struct host *host, uint64_t deadline_ms)
{
    host->due_ms = deadline_ms;
    if (deadline_ms <= uv_now(&host->loop)) {
        /* Not by a timer of 0 ms: libuv would run it, and thereby turn after turn, before it looks at any socket. */
        (void)uv_idle_start(&host->idle, on_idle);
        deadline_ms = UINT64_MAX;
    } else {
        (void)uv_idle_stop(&host->idle);
    }
    if (deadline_ms == host->armed_ms) return;
    host->armed_ms = deadline_ms;
    if (deadline_ms == UINT64_MAX) {
        (void)uv_timer_stop(&host->timer);
        return;
    }
    const uint64_t now = uv_now(&host->loop);
    const uint64_t left = deadline_ms > now ? deadline_ms - now : 0;
    (void)uv_timer_start(&host->timer, on_timer, left, 0);
}

/* The core has ended; only what sockets have not taken yet keeps us. */
static void finish(struct host *host)
{
    const uint64_t now = uv_now(&host->loop);
    if (host->finish_ms == 0) host->finish_ms = now + FLUSH_MS;
    if (host_net_flushed(&host->net) || now >= host->finish_ms) {
        uv_stop(&host->loop);
        return;
    }
    arm(host, host->finish_ms);
}

/* When the files of the data have used up what was kept for them, clients make way for them. */
static void share_files(struct host *host)
{
    const uint64_t data = atomic_load(&host->disk.files.open_count) + host->beside_data;
    const uint64_t kept = data > host->reserved ? data : host->reserved;
    const uint64_t room = host->file_limit > kept ? host->file_limit - kept : 1;
    core_set_room(host->core, room);
}

/* How long the loop kept its thread busy, as others who wait for it feel it; what the system gave to other processes
 * meanwhile does not count. Asking for that costs half a microsecond, so short rounds are taken together. */
static void measure(struct host *host, uint64_t due_ms)
{
    const uint64_t now_ns = uv_hrtime();
    if (now_ns - host->measured_ns < MEASURE_NS) return;
    /* It stood still since this turn began, or since it was due: a process is mostly stopped in its sleep. */
    const uint64_t since_ms = due_ms < uv_now(&host->loop) ? due_ms : uv_now(&host->loop);
    const uint64_t turn_ms = (now_ns - (since_ms * 1000000 > host->measured_ns
                                            ? since_ms * 1000000
                                            : host->measured_ns)) /
                             1000000;
    host->measured_ns = now_ns;
    const uint64_t busy_us = host_process_busy_ns() / 1000;
    if (busy_us == 0) return;
    const uint64_t spent_us = busy_us - host->busy_us;
    /* Nobody waits for a loop that polls. */
    const uint64_t polled_us = host->poll.polled_ns / 1000 - host->net.net.polled_us;
    const uint64_t worked_us = spent_us > polled_us ? spent_us - polled_us : 0;
    const uint64_t busy_ms = spent_us / 1000;
    host->net.net.polled_us += polled_us;
    if (host->busy_us != 0) core_note_busy(host->core, worked_us);
    if (host->busy_us != 0 && turn_ms > busy_ms) {
        core_note_blocked(host->core, turn_ms - busy_ms,
                          atomic_exchange(&host->disk.watch.has_held_loop, false));
    }
    host->busy_us = busy_us;
}

static void turn_once(struct host *host)
{
    uint64_t wall = 0;
    host_net_read(&host->net);
    const uint64_t now = read_clocks(&host->loop, &wall);
    if (host->finish_ms != 0) {
        finish(host);
        return;
    }
    share_files(host);
    host_net_begin_turn(&host->net);
    core_turn(host->core, now, wall);
    if (core_closing(host->core)) host_net_refuse(&host->net);
    if (now >= host->memory.check_ms) host_memory_check(&host->memory, host->config, "", now);
    const bool reported = host_net_turn(&host->net);
    host_http_turn(&host->http);
    host->exit_code = core_failed(host->core);
    if (host->exit_code != 0) {
        uv_stop(&host->loop);
        return;
    }
    if (core_stopped(host->core)) {
        finish(host);
        return;
    }
    say_ready(host);
    arm(host, reported ? now : core_deadline(host->core));
}

static void turn(struct host *host)
{
    const uint64_t due_ms = host->due_ms;
    host_poll_woken(&host->poll);
    turn_once(host);
    measure(host, due_ms);
}

static void on_prepare(uv_prepare_t *prepare)
{
    struct host *host = prepare->data;
    if (host->net.io_threads != NULL) host_io_threads_post(&host->io_threads);
    host->poll.rule.window_ns = host->net.net.may_poll ? host->config->busy_poll_us * 1000 : 0;
    host_poll_wait(&host->poll, &host->loop);
}

static void on_check(uv_check_t *check)
{
    turn(check->data);
}

static void on_check_with_io_threads(uv_check_t *check)
{
    struct host *host = check->data;
    host_io_threads_take(&host->io_threads);
    turn(host);
}

static int answer_http(void *context, const char *path, struct buf *body, const char **type)
{
    struct host *host = context;
    return core_http(host->core, path, body, type);
}

/* ---- signals -------------------------------------------------------------------------------------------- */

static void on_stop(uv_signal_t *handle, int number)
{
    struct host *host = handle->data;
    if (host->is_stopping) {
        /* Whoever asks twice does not want to wait; the log on disk is as safe as after a crash. */
        (void)signal(number, SIG_DFL);
        (void)raise(number);
        return;
    }
    host->is_stopping = true;
    core_stop(host->core, uv_now(&host->loop));
}

/* Says which options have changed and are not in force. The members are in the data directory. */
static void say_reloaded(const struct host *host, const struct config *fresh)
{
    struct buf names = {0};
    config_waiting(host->given, fresh, &names);
    if (names.size == 0) {
        host_log_line(1, "options_read", "options read again: all are in effect");
    } else {
        host_log_printf(1, "options_read",
                        "options read again; these changes require a restart: %.*s",
                        (int)names.size, (const char *)names.data);
    }
    buf_close(&names);
}

static void on_reload(uv_signal_t *handle, int number)
{
    struct host *host = handle->data;
    char message[HOST_OPTIONS_MESSAGE_SIZE];
    struct config *fresh = mem_alloc(sizeof *fresh);
    (void)number;
    host_certs_reload(&host->certs);
    if (host_options_load(host->options, fresh, message) == OK) {
        core_reload(host->core, fresh);
        host_auth_reload(fresh);
        memcpy(host->given->requirepass, fresh->requirepass, sizeof fresh->requirepass);
        memcpy(host->given->acl_file, fresh->acl_file, sizeof fresh->acl_file);
        say_reloaded(host, fresh);
    } else {
        host_log_printf(2, "options_refused", "options not read again: %s", message);
        host_auth_reload(NULL);
    }
    mem_free(fresh);
}

static void start_signals(struct host *host)
{
    const int numbers[3] = {SIGTERM, SIGINT, SIGHUP};
    for (uint32_t i = 0; i < 3; i++) {
        uv_signal_t *handle = &host->signals[i];
        CHECK(uv_signal_init(&host->loop, handle) == 0);
        handle->data = host;
        CHECK(uv_signal_start(handle, i < 2 ? on_stop : on_reload, numbers[i]) == 0);
    }
}

/* ---- start ---------------------------------------------------------------------------------------------- */

/* Raises the limit of open files to the hard limit: a file of the data is quicker when it stays open, and
 * there may be tens of thousands. Returns the limit. */
static uint64_t raise_file_limit(void)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return 1024;
    const rlim_t before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max < FILES_MAX ? limit.rlim_max : FILES_MAX;
    /* Without a hard limit the kernel has one all the same: half as much may do. */
    while (limit.rlim_cur > before && setrlimit(RLIMIT_NOFILE, &limit) != 0) limit.rlim_cur /= 2;
    return limit.rlim_cur > before ? limit.rlim_cur : before;
}

/* Of @files handles those that are kept for what is no client. */
static uint32_t files_reserved(uint64_t files)
{
    const uint64_t reserved = files / 4;
    if (reserved > FILES_RESERVED_MAX) return FILES_RESERVED_MAX;
    return reserved < FILES_RESERVED_MIN ? FILES_RESERVED_MIN : (uint32_t)reserved;
}

static uint32_t files_of_io_threads(const struct config *config)
{
    return (uint32_t)(config->io_threads - 1) * HOST_IO_THREAD_FILES;
}

/* Says so when a limit of @files allows fewer clients than max-connections. Returns how many files are kept for what is
 * no client. */
static uint32_t divide_files(const struct config *config, uint64_t files)
{
    const uint32_t reserved = files_reserved(files) + files_of_io_threads(config);
    if (config->max_connections + reserved <= files) return reserved;
    const uint64_t room = files > reserved ? files - reserved : 1;
    host_log_printf(
        2, "connections_capped",
        "max-connections is %llu instead of %llu: this process may open only %llu files, of which "
        "%llu are kept for data and peers (raise it with ulimit -n, LimitNOFILE of systemd, or "
        "ulimits of a container)",
        (unsigned long long)room, (unsigned long long)config->max_connections,
        (unsigned long long)files, (unsigned long long)reserved);
    return reserved;
}

static void warn_of_names(const struct config *config)
{
    for (enum config_listener at = 0; at < CONFIG_LISTENER_COUNT; at++) {
        const struct config_address *address = config_listener_address(config, at);
        if (!config_address_public(address) || (config->public_listeners >> at & 1) != 0) continue;
        host_log_printf(2, "address_local",
                        "%s: '%s' resolves to a loopback address here: other machines cannot "
                        "connect (check /etc/hosts)",
                        config_listener_name(at), address->host);
    }
}

/* A port of 0 is known only now; advertised addresses that came from the listener follow. */
static void tell_ports(struct config *config, const struct config *before)
{
    const struct {
        const struct config_address *was;
        const struct config_address *is;
        char *advertise;
    } told[] = {
        {&before->client, &config->client, config->advertise_client},
        {&before->cluster_client, &config->cluster_client, config->advertise_cluster_client},
        {&before->peer, &config->peer, config->advertise_peer},
        {&before->tls_client, &config->tls_client, config->advertise_tls_client},
        {&before->tls_cluster_client, &config->tls_cluster_client,
         config->advertise_tls_cluster_client},
    };
    for (uint32_t i = 0; i < sizeof told / sizeof told[0]; i++) {
        const char *advertise = told[i].advertise;
        const size_t size = strlen(advertise);
        if (told[i].was->host[0] == 0 || told[i].was->port != 0) continue;
        if (size < 2 || strcmp(advertise + size - 2, ":0") != 0) continue;
        (void)snprintf(told[i].advertise + size - 1, 6, "%u", (unsigned)told[i].is->port);
    }
}

/* ERR_AGAIN: what could be opened is, and @message names one that could not. */
static enum err listen_once(struct host *host, char *message)
{
    char other[ERR_MESSAGE_SIZE] = "";
    const enum err err = host_net_listen(&host->net, host->config, message);
    if (err != OK && err != ERR_AGAIN) return err;
    const enum err http = host_http_listen(&host->http, host->config, other);
    if (http == OK || (http == ERR_AGAIN && err == ERR_AGAIN)) return err;
    memcpy(message, other, sizeof other);
    return http;
}

/* A name may be unknown, and an address not there yet, while the machine or its network starts. That passes without
 * anybody's help, so it is waited for. Signals end the wait (host_signal.h). */
static enum err listen_all(struct host *host, char *message)
{
    struct log_backoff log_backoff = {0};
    const uint64_t since_ns = uv_hrtime();
    enum err err = listen_once(host, message);
    const bool has_waited = err == ERR_AGAIN;
    while (err == ERR_AGAIN) {
        if (log_backoff_due(&log_backoff, uv_hrtime() / 1000000, WAIT_SAY_MS, WAIT_SAY_MAX_MS)) {
            host_log_printf(2, "listen_waits", "%s; the node waits until that changes", message);
        }
        uv_sleep(LISTEN_AGAIN_MS);
        err = listen_once(host, message);
    }
    if (err == OK && has_waited) {
        host_log_printf(2, "listen_done", "all listeners are open after %u s",
                        (unsigned)((uv_hrtime() - since_ns) / 1000000000));
    }
    return err;
}

/* A start may need more space than the reserve gives, as for a quarantine. That is waited for, too: no supervisor
 * starts a node again that has refused its directory. A first start is refused: somebody is setting it up. */
static enum err start_core(struct host *host, uint64_t seed, char *message, int *code)
{
    struct log_backoff log_backoff = {0};
    for (;;) {
        host->core = core_create(host->config, &host->disk.disk, &host->net.net, seed++);
        uv_update_time(&host->loop);
        const uint64_t now_ms = uv_now(&host->loop);
        const enum err err = core_start(host->core, now_ms, wall_ms(), message, code);
        if (err != ERR_NOSPACE || !core_begun(host->core)) return err;
        core_destroy(host->core);
        if (log_backoff_due(&log_backoff, now_ms, WAIT_SAY_MS, WAIT_SAY_MAX_MS)) {
            host_log_printf(3, "start_waits", "%s; the node waits: free or add space for %s",
                            message, host->config->data);
        }
        uv_sleep(SPACE_AGAIN_MS);
    }
}

static uint32_t public_listeners(const struct host *host)
{
    uint32_t bits = host_net_public(&host->net);
    if (host_listener_is_public(&host->http.listener)) bits |= 1u << CONFIG_HTTP;
    if (host_listener_is_public(&host->http.tls_listener)) bits |= 1u << CONFIG_TLS_HTTP;
    return bits;
}

/* Opens ports, directory and core. Gives the exit code and one line in @message, or 0. */
static int start(struct host *host, uint64_t seed, char *message)
{
    struct config *config = host->config;
    int code = EXIT_BAD_DATA;
    host->given = mem_copy(config, sizeof *config);
    if (config->is_excepted) host->given->insecure = false;
    if (host_certs_open(&host->certs, config, message) != OK) return EXIT_BAD_CONFIG;
    enum err err = listen_all(host, message);
    tell_ports(config, host->given);
    if (err == OK) err = host_auth_listen(public_listeners(host), message);
    if (err != OK) return EXIT_BAD_CONFIG;
    err = host_disk_open(&host->disk, config->data, message);
    if (err != OK) return err == ERR_NOT_FOUND ? EXIT_BAD_CONFIG : EXIT_BAD_DATA;
    host->disk.files.open_max = files_reserved(host->file_limit) / 2;
    if (config->batch_sockets) host_batch_open(&host->net.batch);
    host_maps_allow(&host->disk.maps, &host->loop, config->map_size);
    err = host_disk_start(&host->disk, &host->loop, config->prewrite);
    if (err != OK) {
        (void)snprintf(message, 512, "cannot start the disk's threads: %s", strerror(errno));
        return EXIT_BAD_CONFIG;
    }
    err = start_core(host, seed, message, &code);
    host_memory_trim(); /* What it took to make the keydir. */
    if (err != OK) return code;
    err = host_auth_start(host->core, &host->disk.disk, message);
    return err == OK ? 0 : err == ERR_IO ? EXIT_DISK : EXIT_BAD_CONFIG;
}

static void log_listeners(const struct config *config)
{
    struct buf text = {0};
    for (enum config_listener i = 0; i < CONFIG_LISTENER_COUNT; i++) {
        const bool is_tls = config_takes_tls(config, i);
        if (i >= CONFIG_TLS_CLIENT && !is_tls) continue;
        buf_printf(&text, "%s%s ", i > 0 ? ", " : "", config_listener_name(i));
        config_get(config, config_listener_name(i), &text);
        if (is_tls) buf_text(&text, config_takes_plain(config, i) ? " (TLS and plain)" : " (TLS)");
    }
    host_log_printf(1, "listening", "listening: %.*s", (int)text.size, (const char *)text.data);
    buf_close(&text);
}

static void on_log_timer(uv_timer_t *timer)
{
    (void)timer;
    host_log_report_suppressed();
}

/* Polling needs a CPU that the disk threads can spare, and no CPU quota that it could exhaust. */
static bool has_spare_cpu(void)
{
    const uint32_t cpu_count = host_parallel_cpu_count();
    return cpu_count >= 2 && host_process_quota("") >= cpu_count;
}

static void serve(struct host *host)
{
    host_io_threads_start(&host->io_threads, &host->net, &host->idle, host->file_limit);
    const uint32_t reserved = divide_files(host->config, host->file_limit);
    host->reserved = reserved;
    host->beside_data = FILES_RESERVED_MIN + files_of_io_threads(host->config);
    warn_of_names(host->config);
    host_folder_warn(host->disk.folder, host->config->data);
    host_certs_start(&host->certs, &host->loop, core_tls_of(host->core));
    host_net_start(&host->net, host->core, &host->certs, reserved / 4);
    if (reserved / 4 < host->http.count_max) host->http.count_max = reserved / 4;
    host_http_secure(&host->http, &host->certs.sides[CORE_SIDE_CLIENTS].trust,
                     core_tls_of(host->core));
    host->http.answer = answer_http;
    host->http.context = host;
    host->http.core = host->core;
    start_signals(host);
    host_signal_end();
    log_listeners(host->config);
    CHECK(uv_timer_init(&host->loop, &host->timer) == 0);
    CHECK(uv_timer_init(&host->loop, &host->log_timer) == 0);
    CHECK(uv_timer_start(&host->log_timer, on_log_timer, HOST_LOG_REPORT_MS, HOST_LOG_REPORT_MS) ==
          0);
    CHECK(uv_check_init(&host->loop, &host->check) == 0);
    CHECK(uv_idle_init(&host->loop, &host->idle) == 0);
    CHECK(uv_prepare_init(&host->loop, &host->prepare) == 0);
    host->net.net.may_poll = has_spare_cpu();
    host->prepare.data = host;
    host->timer.data = host;
    host->check.data = host;
    host->armed_ms = UINT64_MAX;
    CHECK(uv_check_start(&host->check,
                         host->net.io_threads != NULL ? on_check_with_io_threads : on_check) == 0);
    CHECK(uv_prepare_start(&host->prepare, on_prepare) == 0);
    arm(host, uv_now(&host->loop));
    (void)uv_run(&host->loop, UV_RUN_DEFAULT);
    host_log_report_suppressed();
}

/* ---- end ------------------------------------------------------------------------------------------------ */

/* The orderly end. Everything durable is done already: this is for memory checkers and good manners. */
static void stop(struct host *host)
{
    const bool is_removed = core_removed(host->core);
    host_hash_stop();
    core_destroy(host->core);
    if (is_removed) host_join_leave(&host->disk.disk, host->config->name);
    host_certs_stop(&host->certs);
    host_io_threads_stop(&host->io_threads);
    host_net_close(&host->net);
    host_http_close(&host->http);
    host_disk_close(&host->disk);
    uv_close((uv_handle_t *)&host->prepare, NULL);
    uv_close((uv_handle_t *)&host->check, NULL);
    uv_close((uv_handle_t *)&host->timer, NULL);
    uv_close((uv_handle_t *)&host->log_timer, NULL);
    uv_close((uv_handle_t *)&host->idle, NULL);
    for (uint32_t i = 0; i < 3; i++) uv_close((uv_handle_t *)&host->signals[i], NULL);
    if (host->net.peers.lookup_count > 0) {
        /* libuv would wait for the look-up of a name at exit, and that can take long. */
        host_log_line(1, "stopped", "stopped");
        _exit(0);
    }
    while (uv_run(&host->loop, UV_RUN_DEFAULT) != 0) continue;
    CHECK(uv_loop_close(&host->loop) == 0);
    host_certs_close(&host->certs);
    host_net_free(&host->net);
    host_log_line(1, "stopped", "stopped");
}

int host_loop_run(struct host_options *options, struct config *config)
{
    char message[ERR_MESSAGE_SIZE] = "";
    const uint64_t seed = host_process_random();
    bool is_over = false;
    (void)umask(077);
    host_memory_start(config);
    if (host_auth_check(config, message) != OK) return fail_start(EXIT_BAD_CONFIG, message);
    const int code = host_join_run(config, seed ^ 2, &is_over, message);
    if (is_over) return 0;
    if (code != 0) return fail_start(code, message);
    struct host *host = mem_zero(sizeof *host);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)setenv("UV_USE_IO_URING", "0", 0); /* host_disk.h does what the disk needs. */
    host->options = options;
    host->config = config;
    CHECK(uv_loop_init(&host->loop) == 0);
    host_net_init(&host->net, &host->loop, seed ^ 1);
    host_http_init(&host->http, &host->loop);
    host_hash_start(&host->loop);
    host_auth_bind(&host->net.net);
    host->file_limit = raise_file_limit();
    host->exit_code = start(host, seed, message);
    /* The process ends here: what is open goes with it, without a chance to touch anything. */
    if (host->exit_code != 0) return fail_start(host->exit_code, message);
    host_memory_log(config);
    serve(host);
    if (host->exit_code != 0) {
        host_io_threads_stop(
            &host->io_threads);           /* They would use OpenSSL while exit() takes it apart. */
        host_watchdog_shut_connections(); /* A hung disk may keep the process for longer. */
        return host->exit_code;
    }
    stop(host);
    mem_free(host->given);
    mem_free(host);
    return 0;
}
