#include "node/server/host/host_helper.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/server/host/host_connection.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_process.h"
#include "node/server/host/host_tree.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define OWN_FILE "/proc/self/exe"
#define FOLDER "helper"
#define PREFIX "kvctl: "
#define NOTE "note: "

static char program[PATH_MAX + 16] = OWN_FILE;
static uint32_t running_count; /* Only the main thread runs helpers. */

uint32_t host_helper_count(void)
{
    return running_count;
}

void host_helper_locate(void)
{
    char path[PATH_MAX];
    /* The tarball's launcher executes the loader, which runs lib/kvnode (deploy/tarball/launcher.c). */
    const bool is_loader = getauxval(AT_BASE) == 0;
    /* This link stays valid when an upgrade replaces the file. */
    if (!is_loader && access(OWN_FILE, X_OK) == 0) return;
    // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the path as a number.
    if (realpath((const char *)getauxval(AT_EXECFN), path) == NULL) return;
    (void)snprintf(program, sizeof program, "%s%s", is_loader ? dirname(dirname(path)) : path,
                   is_loader ? "/bin/kvnode" : "");
}

void host_helper_clean(const struct config *config)
{
    char path[CONFIG_PATH_MAX + 16];
    (void)snprintf(path, sizeof path, "%s/" FOLDER, config->data);
    (void)host_tree_remove(path); /* The next helper deletes what remains. */
}

/* ---- the running helper --------------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct host_helper *helper = handle->data;
    if (--helper->closing_count == 0) helper->is_running = false;
}

static void close_channel(struct host_helper *helper, struct host_helper_channel *channel)
{
    helper->closing_count++;
    uv_close((uv_handle_t *)&channel->poll, on_closed);
    (void)close(channel->file);
    channel->file = -1;
}

/* The process has closed its files, so it has freed its memory and the wait is short. */
static void reap(struct host_helper *helper)
{
    int status = 0;
    const bool is_known = TEMP_FAILURE_RETRY(waitpid(helper->pid, &status, 0)) == helper->pid;
    running_count--;
    helper->pid = 0;
    helper->has_succeeded = is_known && WIFEXITED(status) && WEXITSTATUS(status) == 0;
    if (is_known && WIFSIGNALED(status)) {
        (void)err_say(ERR_IO, helper->message, "the helper process was ended by signal %d%s",
                      WTERMSIG(status),
                      WTERMSIG(status) == SIGKILL ? ", perhaps for lack of memory" : "");
    } else if (helper->message[0] == 0) {
        (void)err_say(ERR_IO, helper->message, "the helper process has failed");
    }
    close_channel(helper, &helper->broker);
    close_channel(helper, &helper->errors);
}

static void log_line(struct host_helper *helper)
{
    const char *line = helper->line;
    helper->line[helper->line_size] = 0;
    helper->line_size = 0;
    if (helper->is_cancelled) return;
    if (strncmp(line, HELPER_PROGRESS, strlen(HELPER_PROGRESS)) == 0) {
        helper->key_count = strtoull(line + strlen(HELPER_PROGRESS), NULL, 10);
        return;
    }
    if (strncmp(line, NOTE, strlen(NOTE)) == 0) {
        host_log_printf(2, "rdb_helper", "helper: %s", line + strlen(NOTE));
        return;
    }
    if (strncmp(line, PREFIX, strlen(PREFIX)) == 0) line += strlen(PREFIX);
    if (helper->message[0] == 0) (void)err_say(ERR_IO, helper->message, "%s", line);
    host_log_printf(2, "rdb_helper", "helper: %s", line);
}

static void on_errors(uv_poll_t *poll, int status, int events)
{
    char text[4096];
    struct host_helper *helper = poll->data;
    (void)events;
    const ssize_t size = read(helper->errors.file, text, sizeof text);
    for (ssize_t i = 0; i < size; i++) {
        if (text[i] == '\n') {
            log_line(helper);
        } else if (helper->line_size + 1 < sizeof helper->line) {
            helper->line[helper->line_size++] = text[i];
        }
    }
    if (status == 0 && (size > 0 || (size < 0 && (errno == EAGAIN || errno == EINTR)))) return;
    if (size != 0) (void)kill(helper->pid, SIGKILL);
    reap(helper);
}

static void on_broker(uv_poll_t *poll, int status, int events)
{
    struct host_helper *helper = poll->data;
    char byte = 0;
    int file = -1;
    alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof file)];
    struct msghdr message = {.msg_iov = &(struct iovec){.iov_base = &byte, .iov_len = 1},
                             .msg_iovlen = 1,
                             .msg_control = control,
                             .msg_controllen = sizeof control};
    (void)events;
    const ssize_t size = recvmsg(helper->broker.file, &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (status != 0 || size == 0) (void)uv_poll_stop(poll);
    /* Without a free descriptor the kernel closes the connection, and the helper retries. */
    const struct cmsghdr *header = size > 0 ? CMSG_FIRSTHDR(&message) : NULL;
    if (header == NULL || header->cmsg_type != SCM_RIGHTS ||
        header->cmsg_len != CMSG_LEN(sizeof file))
        return;
    memcpy(&file, CMSG_DATA(header), sizeof file);
    if (core_closing(helper->net->core)) {
        (void)close(file);
    } else {
        host_connection_adopt_helper(helper->net, file);
    }
}

void host_helper_cancel(struct host_helper *helper)
{
    if (helper->pid == 0) return;
    helper->is_cancelled = true;
    (void)kill(helper->pid, SIGUSR1); /* It is not reaped yet. */
    (void)kill(helper->pid, SIGCONT);
}

void host_helper_close(struct host_helper *helper)
{
    if (helper->pid == 0) return;
    (void)kill(helper->pid, SIGKILL);
    reap(helper);
    host_helper_clean(helper->net->config);
}

/* ---- starting ------------------------------------------------------------------------------------------- */

/* Gives the node's environment without the settings of kvctl, and with @tmpdir. */
static char **environment_with(char *tmpdir)
{
    size_t count = 0;
    while (environ[count] != NULL) count++;
    char **list = (char **)mem_zero((count + 2) * sizeof *list);
    list[0] = tmpdir;
    for (size_t i = 0, at = 1; i < count; i++) {
        if (strncmp(environ[i], "KVCTL_", 6) != 0 && strncmp(environ[i], "TMPDIR=", 7) != 0)
            list[at++] = environ[i];
    }
    return list;
}

/* systemd and terminals signal all processes of the node, but a stop needs a helper for its last save. So the signals
 * that the node handles are blocked from the helper's first instruction. Returns 0 or errno. */
static int set_signals(posix_spawnattr_t *attributes)
{
    sigset_t blocked, cancel;
    (void)sigemptyset(&blocked);
    (void)sigaddset(&blocked, SIGTERM);
    (void)sigaddset(&blocked, SIGINT);
    (void)sigaddset(&blocked, SIGHUP);
    (void)sigemptyset(&cancel);
    (void)sigaddset(&cancel, SIGUSR1);
    int code = posix_spawnattr_setsigmask(attributes, &blocked);
    if (code == 0) code = posix_spawnattr_setsigdefault(attributes, &cancel);
    if (code != 0) return code;
    return posix_spawnattr_setflags(attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
}

/* Returns 0 or errno. Unlike fork(), this does not copy the node's page tables. */
static int spawn(struct host_helper *helper, const char *const *arguments, const int files[4])
{
    char tmpdir[CONFIG_PATH_MAX + 32];
    posix_spawn_file_actions_t actions;
    posix_spawnattr_t attributes;
    (void)snprintf(tmpdir, sizeof tmpdir, "TMPDIR=%s/" FOLDER, helper->net->config->data);
    (void)signal(SIGCHLD, SIG_DFL); /* If the node's parent ignores it, the exit code is lost. */

    int code = posix_spawn_file_actions_init(&actions);
    if (code != 0) return code;
    CHECK(posix_spawnattr_init(&attributes) == 0); /* It allocates nothing. */
    code = set_signals(&attributes);
    for (int i = 0; i < 4 && code == 0; i++) {
        if (files[i] >= 0) code = posix_spawn_file_actions_adddup2(&actions, files[i], i);
    }
    struct buf argv = {0};
    const char *const name = HELPER_NAME;
    buf_append(&argv, (const void *)&name, sizeof name);
    do {
        buf_append(&argv, (const void *)arguments, sizeof *arguments);
    } while (*arguments++ != NULL);
    char **environment = environment_with(tmpdir);
    const uint64_t begun_ns = uv_hrtime();
    if (code == 0)
        code = posix_spawn(&helper->pid, program, &actions, &attributes, (char **)(void *)argv.data,
                           environment);
    if (code == 0) host_process_note_spawn((uv_hrtime() - begun_ns) / 1000);
    mem_free((void *)environment);
    buf_close(&argv);
    (void)posix_spawnattr_destroy(&attributes);
    (void)posix_spawn_file_actions_destroy(&actions);
    return code;
}

static void watch(struct host_helper *helper, struct host_helper_channel *channel, int file,
                  uv_poll_cb callback)
{
    channel->file = file;
    CHECK(uv_poll_init(helper->net->loop, &channel->poll, file) == 0);
    channel->poll.data = helper;
    CHECK(uv_poll_start(&channel->poll, UV_READABLE, callback) == 0);
}

bool host_helper_start(struct host_helper *helper, struct host_net *net,
                       const char *const *arguments, int output)
{
    int broker[2] = {-1, -1}, errors[2] = {-1, -1};
    STATIC_CHECK(HELPER_BROKER_FILE == 3, "it follows the standard streams");
    CHECK(!helper->is_running);
    *helper = (struct host_helper){.net = net};
    const bool is_open = socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, broker) == 0 &&
                         pipe2(errors, O_CLOEXEC) == 0;
    const int code = is_open ? spawn(helper, arguments, (int[]){-1, output, errors[1], broker[1]})
                             : errno;
    for (uint32_t end = code == 0 ? 1 : 0; end < 2; end++) {
        if (broker[end] >= 0) (void)close(broker[end]);
        if (errors[end] >= 0) (void)close(errors[end]);
    }
    if (code != 0) {
        helper->pid = 0;
        (void)err_say(ERR_IO, helper->message, "cannot run %.200s as a helper process: %s", program,
                      strerror(code));
        return false;
    }
    running_count++;
    helper->is_running = true;
    watch(helper, &helper->broker, broker[0], on_broker);
    watch(helper, &helper->errors, errors[0], on_errors);
    return true;
}
