#include "node/server/host/host_tree.h"

#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#define COPY_SIZE (1u << 30)

bool host_tree_sync(const char *path)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    const bool ok = fsync(file) == 0;
    (void)close(file);
    return ok;
}

static bool copy_file(const char *from, const char *to)
{
    const int in = open(from, O_RDONLY | O_CLOEXEC);
    if (in < 0) return false;
    const int out = open(to, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t size = out >= 0 ? 1 : -1;
    while (size > 0) size = sendfile(out, in, NULL, COPY_SIZE);
    const bool ok = size == 0 && fsync(out) == 0;
    if (out >= 0) (void)close(out);
    (void)close(in);
    return ok;
}

static bool copy_entry(const FTSENT *entry, const char *from, const char *to)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s%s", to, entry->fts_path + strlen(from));
    if (entry->fts_info == FTS_D) return mkdir(path, 0700) == 0;
    if (entry->fts_info == FTS_DP) return host_tree_sync(path);
    return copy_file(entry->fts_path, path);
}

/* Copies each entry if @to is given, and otherwise removes it. */
static bool walk(const char *from, const char *to)
{
    char root[PATH_MAX];
    (void)snprintf(root, sizeof root, "%s", from);
    FTS *tree = fts_open((char *[]){root, NULL}, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (tree == NULL) return false;
    for (const FTSENT *entry = fts_read(tree); entry != NULL; entry = fts_read(tree)) {
        const bool ok = to != NULL ? copy_entry(entry, from, to)
                                   : entry->fts_info == FTS_D || remove(entry->fts_path) == 0;
        if (!ok) break;
    }
    const int code = errno; /* At the end of the tree, fts_read() sets it to 0. */
    (void)fts_close(tree);
    errno = code;
    return code == 0;
}

bool host_tree_remove(const char *path)
{
    return walk(path, NULL) || errno == ENOENT;
}

bool host_tree_copy(const char *from, const char *to)
{
    return walk(from, to);
}
