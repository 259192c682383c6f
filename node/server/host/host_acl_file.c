#include "node/server/host/host_acl_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* Closes @file. False: see errno. */
static bool sync_and_close(int file, bool is_ok)
{
    is_ok = is_ok && fsync(file) == 0;
    const int code = errno;
    (void)close(file); /* fsync() has reported any error. */
    errno = code;
    return is_ok;
}

static bool write_all(int file, struct slice text)
{
    while (text.size > 0) {
        const ssize_t size = write(file, text.data, text.size);
        if (size < 0 && errno == EINTR) continue;
        if (size <= 0) return false;
        text = slice_of(text.data + size, text.size - (uint64_t)size);
    }
    return true;
}

static enum err fail(const char *action, const char *path, char *message)
{
    return err_say(ERR_IO, message, "cannot %s %.300s: %s", action, path, strerror(errno));
}

enum err host_acl_file_write(const char *path, struct slice text, char *message)
{
    char target[PATH_MAX];
    char temporary[PATH_MAX + sizeof ".tmp-XXXXXX"];
    struct stat status;
    if (realpath(path, target) == NULL) (void)snprintf(target, sizeof target, "%s", path);
    const bool exists = stat(target, &status) == 0;
    if (exists && !S_ISREG(status.st_mode))
        return err_say(ERR_IO, message, "%.300s is not a regular file", target);

    (void)snprintf(temporary, sizeof temporary, "%s.tmp-XXXXXX", target);
    const int file = mkostemp(temporary, O_CLOEXEC);
    if (file < 0) return fail("create a file beside", target, message);
    /* Some file systems have no permissions. The file is then at least as private as the old one. */
    if (exists) (void)fchmod(file, status.st_mode & 0777);
    if (!sync_and_close(file, write_all(file, text)) || rename(temporary, target) != 0) {
        const enum err err = fail("write", target, message);
        (void)unlink(temporary); /* Nothing reads a leftover. */
        return err;
    }

    const int folder = open(dirname(temporary), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder >= 0 && sync_and_close(folder, true)) return OK;
    return fail("fsync the directory of", target, message);
}
