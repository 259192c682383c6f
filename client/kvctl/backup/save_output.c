#include "client/kvctl/backup/save_output.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "storage/disk.h"

static enum err fail(const struct save_output *output, const char *what, char *message)
{
    const char *name = output->partial[0] != 0 ? output->partial : output->path;
    return err_say(ERR_IO, message, "%.400s: %s: %s", output->is_stdout ? "standard output" : name,
                   what, strerror(errno));
}

/* True for "-", and for aliases such as /dev/stdout and /proc/self/fd/1. */
static bool names_stdout(const char *path)
{
    struct stat named;
    struct stat out;
    if (strncmp(path, "/dev/", 5) != 0 && strncmp(path, "/proc/", 6) != 0)
        return strcmp(path, "-") == 0;
    return stat(path, &named) == 0 && fstat(STDOUT_FILENO, &out) == 0 &&
           named.st_dev == out.st_dev && named.st_ino == out.st_ino;
}

static enum err open_partial(struct save_output *output, char *message)
{
    if (snprintf(output->partial, PATH_MAX, "%s.partial", output->path) >= PATH_MAX)
        return err_say(ERR_INVALID, message, "the name is too long");
    output->fd = open(output->partial, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW,
                      0600);
    if (output->fd < 0) return fail(output, "cannot create", message);
    if (flock(output->fd, LOCK_EX | LOCK_NB) != 0)
        return fail(output, "another save is in progress", message);
    output->has_partial = true;
    return save_output_truncate(output, message);
}

enum err save_output_open(struct save_output *output, const char *path,
                          const struct age_keys *recipients, char *message)
{
    struct stat status;
    *output = (struct save_output){
        .path = path, .fd = -1, .is_stdout = names_stdout(path), .recipients = recipients};
    if (output->is_stdout) {
        output->fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    } else if (stat(path, &status) != 0) {
        return open_partial(output, message);
    } else if (S_ISFIFO(status.st_mode) || S_ISCHR(status.st_mode)) {
        output->fd = open(path, O_WRONLY | O_CLOEXEC | O_NOCTTY);
    } else {
        return err_say(ERR_EXISTS, message, "%.400s already exists: choose another name", path);
    }
    if (output->fd < 0) return fail(output, "cannot open", message);
    if (isatty(output->fd) == 0) return OK;
    return err_say(
        ERR_INVALID, message,
        "a backup cannot be written to a terminal: redirect the output or give a file name");
}

enum err save_output_truncate(struct save_output *output, char *message)
{
    if (output->writer != NULL) age_writer_destroy(output->writer);
    output->writer = NULL;
    output->size = 0;
    return ftruncate(output->fd, 0) == 0 ? OK : fail(output, "cannot write", message);
}

static enum err rename_partial(struct save_output *output, char *message)
{
    char directory[PATH_MAX];
    const char *path = output->path;
    const char *slash = strrchr(path, '/');
    if (renameat2(AT_FDCWD, output->partial, AT_FDCWD, path, RENAME_NOREPLACE) != 0 &&
        (errno != EINVAL || rename(output->partial, path) != 0)) {
        return fail(output, "cannot rename", message);
    }
    output->has_partial = false;
    const int size = slash == NULL || slash == path ? 1 : (int)(slash - path);
    (void)snprintf(directory, sizeof directory, "%.*s", size, slash != NULL ? path : ".");
    const int fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    const enum err err = fd >= 0 && fsync(fd) == 0
                             ? OK
                             : fail(output, "cannot fsync the directory", message);
    if (fd >= 0) (void)close(fd);
    return err;
}

enum err save_output_write(struct save_output *output, struct slice data, bool is_last,
                           char *message)
{
    if (output->recipients->count > 0) {
        output->ciphertext.size = 0;
        if (output->writer == NULL)
            output->writer = age_writer_create(output->recipients, &output->ciphertext);
        age_write(output->writer, data, is_last, &output->ciphertext);
        data = buf_slice(&output->ciphertext);
    }
    while (data.size > 0) {
        const uint64_t room = DISK_UNSYNCED_MAX - output->size % DISK_UNSYNCED_MAX;
        const ssize_t size = write(output->fd, data.data, data.size < room ? data.size : room);
        if (size < 0) {
            if (errno != EINTR && errno != EAGAIN) return fail(output, "cannot write", message);
            (void)poll(&(struct pollfd){.fd = output->fd, .events = POLLOUT}, 1, -1);
            continue;
        }
        data = slice_of(data.data + size, data.size - (uint64_t)size);
        output->size += (uint64_t)size;
        const bool should_sync = (uint64_t)size == room || (is_last && data.size == 0);
        /* EINVAL: pipes and sockets have nothing to fsync. */
        if (should_sync && fdatasync(output->fd) != 0 && (errno != EINVAL || output->has_partial))
            return fail(output, "cannot write", message);
    }
    return is_last && output->has_partial ? rename_partial(output, message) : OK;
}

void save_output_close(struct save_output *output)
{
    if (output->has_partial) (void)unlink(output->partial);
    if (output->fd >= 0) (void)close(output->fd);
    if (output->writer != NULL) age_writer_destroy(output->writer);
    buf_close(&output->ciphertext);
}
