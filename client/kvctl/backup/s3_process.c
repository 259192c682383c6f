#include "client/kvctl/backup/s3_process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client/kvctl/ctl_util.h"

#define OUTPUT_SIZE_MAX 65536u
#define POLL_MS 10

/* Returns 0 or an errno. */
static int spawn(const char *command, int output_fd, pid_t *pid)
{
    char *const arguments[] = {"sh", "-c", (char *)command, NULL};
    posix_spawn_file_actions_t actions;
    int code = posix_spawn_file_actions_init(&actions);
    if (code != 0) return code;
    code = posix_spawn_file_actions_adddup2(&actions, output_fd, STDOUT_FILENO);
    if (code == 0)
        code = posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    if (code == 0) code = posix_spawn(pid, "/bin/sh", &actions, NULL, arguments, environ);
    (void)posix_spawn_file_actions_destroy(&actions);
    return code;
}

/* Waits for the exit and not for EOF, because the command may start an agent that inherits the pipe. */
static const char *collect(pid_t pid, int fd, int64_t deadline_ms, struct buf *output)
{
    struct pollfd readable = {.fd = fd, .events = POLLIN};
    while (ctl_now_ms() < deadline_ms && output->size <= OUTPUT_SIZE_MAX) {
        int status = 0;
        const pid_t exited = waitpid(pid, &status, WNOHANG);
        if (poll(&readable, 1, exited != 0 ? 0 : POLL_MS) > 0) {
            const ssize_t size = read(fd, buf_reserve(output, OUTPUT_SIZE_MAX), OUTPUT_SIZE_MAX);
            if (size > 0) output->size += (uint64_t)size;
        }
        if (exited != 0) return status == 0 ? NULL : "the command failed";
    }
    (void)kill(pid, SIGKILL);
    (void)TEMP_FAILURE_RETRY(waitpid(pid, NULL, 0));
    return output->size > OUTPUT_SIZE_MAX ? "the output is too large" : "the command timed out";
}

const char *s3_process_run(const char *command, uint64_t timeout_ms, struct buf *output)
{
    int fds[2];
    pid_t pid = 0;
    if (pipe2(fds, O_CLOEXEC) != 0) return strerror(errno);
    const int code = spawn(command, fds[1], &pid);
    const int64_t deadline_ms = ctl_now_ms() + (int64_t)timeout_ms;
    const char *reason = code != 0 ? strerror(code) : collect(pid, fds[0], deadline_ms, output);
    (void)close(fds[0]);
    (void)close(fds[1]);
    return reason;
}
