#include "node/server/host/host_daemon.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "node/server/host/host_process.h"

/* A new file gets file_mode, despite the node's strict umask. */
static int open_file(const struct host_daemon *daemon, const char *path, int flags)
{
    flags |= O_WRONLY | O_CREAT | O_CLOEXEC | O_NOCTTY;
    const int file = open(path, flags | O_EXCL, daemon->file_mode);
    if (file < 0) return open(path, flags, daemon->file_mode);
    (void)fchmod(file, daemon->file_mode);
    return file;
}

/* Takes @file, which may be -1. */
static bool redirect(int file, int target)
{
    if (file < 0) return false;
    const bool ok = dup2(file, target) >= 0;
    (void)close(file);
    return ok;
}

static bool is_log(const struct stat *status)
{
    struct stat log;
    return fstat(STDERR_FILENO, &log) == 0 && log.st_dev == status->st_dev &&
           log.st_ino == status->st_ino;
}

static void close_file(int *file)
{
    if (*file >= 0) (void)close(*file);
    *file = -1;
}

static bool redirect_log(struct host_daemon *daemon)
{
    struct stat terminal;
    const char *path = daemon->logfile[0] == 0 && daemon->forks ? "/dev/null" : daemon->logfile;
    daemon->terminal = dup(STDERR_FILENO);
    const bool ok = redirect(path[0] != 0 ? open_file(daemon, path, O_APPEND) : dup(STDOUT_FILENO),
                             STDERR_FILENO);
    if (daemon->terminal >= 0 && fstat(daemon->terminal, &terminal) == 0 && is_log(&terminal))
        close_file(&daemon->terminal);
    return ok;
}

static int wait_for_child(pid_t child, int file)
{
    char byte = 0;
    int status = 0;
    if (TEMP_FAILURE_RETRY(read(file, &byte, 1)) == 1) return 0;
    return waitpid(child, &status, 0) == child && WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}

static bool detach(struct host_daemon *daemon)
{
    int ends[2];
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) != 0) return false;
    const pid_t child = fork();
    if (child < 0) return false;
    (void)close(ends[child > 0]);
    if (child > 0) _exit(wait_for_child(child, ends[0]));
    daemon->parent = ends[1];
    return setsid() >= 0 && redirect(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO) &&
           redirect(open("/dev/null", O_WRONLY | O_CLOEXEC), STDOUT_FILENO);
}

enum err host_daemon_start(struct host_daemon *daemon, char *message)
{
    /* If a standard stream is closed, no other file may get its number. */
    for (int file = STDIN_FILENO; file <= STDERR_FILENO; file++) {
        if (fcntl(file, F_GETFD) < 0) (void)open("/dev/null", O_RDWR | O_CLOEXEC);
    }
    daemon->parent = -1;
    if (daemon->is_supervised && getenv("NOTIFY_SOCKET") != NULL) {
        daemon->forks = false;
        host_process_note_supervised();
    }
    if (!redirect_log(daemon))
        return err_say(ERR_IO, message, "logfile: cannot open %.300s: %s", daemon->logfile,
                       strerror(errno));
    if (daemon->forks && !detach(daemon))
        return err_say(ERR_IO, message, "daemonize: %s", strerror(errno));
    return OK;
}

void host_daemon_fail(const struct host_daemon *daemon, const char *message)
{
    if (daemon->terminal >= 0) (void)dprintf(daemon->terminal, "kvnode: %s\n", message);
}

void host_daemon_write_pidfile(struct host_daemon *daemon)
{
    struct stat status;
    if (daemon->pidfile[0] == 0) return;
    int file = open_file(daemon, daemon->pidfile, O_TRUNC);
    if (file < 0 || dprintf(file, "%d\n", (int)getpid()) < 0)
        host_log_printf(2, "pidfile_failed", "pidfile: cannot write %s: %s", daemon->pidfile,
                        strerror(errno));
    /* The path may be /dev/null. */
    daemon->has_pidfile = file >= 0 && lstat(daemon->pidfile, &status) == 0 &&
                          S_ISREG(status.st_mode);
    close_file(&file);
}

/* The protocol of sd_notify(3). */
static void notify(const struct host_daemon *daemon, const char *state)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    const char *path = getenv("NOTIFY_SOCKET");
    if (!daemon->is_supervised || path == NULL || strlen(path) >= sizeof address.sun_path) return;
    (void)snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    if (path[0] == '@') address.sun_path[0] = 0;
    const int file = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (file < 0) return;
    /* After a failure, systemd reports a timeout. */
    (void)sendto(file, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&address,
                 (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path)));
    (void)close(file);
}

void host_daemon_ready(struct host_daemon *daemon)
{
    notify(daemon, "STATUS=Ready to accept connections\nREADY=1\n");
    if (daemon->parent >= 0) (void)send(daemon->parent, "", 1, MSG_NOSIGNAL);
    close_file(&daemon->parent);
    /* In the foreground, a fixture may take the end of this pipe for the end of the process. */
    if (daemon->forks) close_file(&daemon->terminal);
}

void host_daemon_follow_log(const struct host_daemon *daemon)
{
    struct stat status;
    if (daemon->logfile[0] == 0) return;
    if (stat(daemon->logfile, &status) == 0 && (is_log(&status) || !S_ISREG(status.st_mode)))
        return;
    (void)redirect(open_file(daemon, daemon->logfile, O_APPEND),
                   STDERR_FILENO); /* Or keep the old one. */
}

void host_daemon_stop(struct host_daemon *daemon)
{
    notify(daemon, "STOPPING=1\n");
    if (daemon->has_pidfile) (void)unlink(daemon->pidfile);
    daemon->has_pidfile = false;
}
