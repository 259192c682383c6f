#include "client/helper/aof_replay.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kv_broker.h"
#include "client/kvctl/copy/aof.h"
#include "client/kvctl/copy/ctl_import.h"
#include "storage/base/check.h"

#define BATCH_COMMANDS 1000u
#define BATCH_SIZE (1u * MIB)
#define READ_SIZE (64u * KIB)
#define RESIDENT_SIZE (8u * MIB) /* bytes read before the pages are released */

struct replayer {
    struct ctl *ctl;
    struct ctl_args *args;
    char *const *renames;
    int socket;
    const char *path;                   /* Of the current file. */
    struct buf requests, replies;       /* Of the current batch. */
    struct slice names[BATCH_COMMANDS]; /* Of its commands. */
    uint32_t count;
};

static enum ctl_exit fail(const struct replayer *replayer, const char *reason)
{
    return ctl_complain(replayer->ctl, CTL_REFUSED, "file", "%s: %s", replayer->path, reason);
}

/* ---- the connection ------------------------------------------------------------------------------------- */

/* Consumes the complete replies. *@count is the number of those before. */
static enum ctl_exit check_replies(struct replayer *replayer, uint32_t *count)
{
    struct buf *replies = &replayer->replies;
    uint64_t at = 0;
    for (uint64_t size = 0; at < replies->size && *count < replayer->count; at += size) {
        const struct slice rest = slice_of(replies->data + at, replies->size - at);
        const enum resp_status status = resp_skip(rest, &size);
        if (status == RESP_MORE) break;
        if (status != RESP_OK) return fail(replayer, "a command has an unreadable reply");
        const struct slice name = replayer->names[(*count)++];
        if (rest.data[0] != '-') continue;
        return ctl_complain(replayer->ctl, CTL_REFUSED, "file", "%s: %.*s has failed: %.*s",
                            replayer->path, (int)(name.size < 64 ? name.size : 64),
                            (const char *)name.data, (int)(size < 200 ? size - 3 : 200),
                            (const char *)rest.data + 1);
    }
    if (at > 0) memmove(replies->data, replies->data + at, replies->size - at);
    replies->size -= at;
    return CTL_DONE;
}

/* Reads while it writes, because the node stops reading when its replies are not read. */
static enum ctl_exit flush(struct replayer *replayer)
{
    uint8_t chunk[READ_SIZE];
    const struct buf *requests = &replayer->requests;
    enum ctl_exit exit = CTL_DONE;
    uint64_t sent_size = 0;
    for (uint32_t count = 0; count < replayer->count && exit == CTL_DONE;) {
        const bool has_unsent = sent_size < requests->size;
        struct pollfd waiter = {.fd = replayer->socket,
                                .events = has_unsent ? POLLIN | POLLOUT : POLLIN};
        (void)poll(&waiter, 1, -1); /* The calls below report a failure. */
        const ssize_t sent = has_unsent ? send(replayer->socket, requests->data + sent_size,
                                               requests->size - sent_size, MSG_NOSIGNAL)
                                        : 0;
        if (sent > 0) sent_size += (uint64_t)sent;
        const ssize_t size = recv(replayer->socket, chunk, sizeof chunk, 0);
        if (size < 0 && (errno == EAGAIN || errno == EINTR)) continue;
        if (size <= 0) return fail(replayer, "the node has closed the connection");
        buf_append(&replayer->replies, chunk, (uint64_t)size);
        exit = check_replies(replayer, &count);
    }
    replayer->requests.size = 0;
    replayer->count = 0;
    return exit;
}

static void add(struct replayer *replayer, struct aof_reader *reader)
{
    struct slice *args = reader->parser.args;
    const struct slice name = args[0];
    for (char *const *pair = replayer->renames; *pair != NULL; pair += 2) {
        if (name.size > 0 && slice_equal_fold(name, pair[1])) args[0] = slice_text(pair[0]);
    }
    const uint32_t count = aof_translate(args, reader->parser.arg_count);
    if (count == 0) return;
    CHECK(replayer->count < BATCH_COMMANDS);
    replayer->names[replayer->count++] = name;
    resp_put_command(&replayer->requests, args, count);
}

/* ---- the files ------------------------------------------------------------------------------------------ */

/* False: see errno. */
static bool map(const char *path, struct slice *bytes)
{
    struct stat status;
    void *data = NULL;
    const int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0) return false;
    bool ok = fstat(file, &status) == 0;
    if (ok && status.st_size > 0) {
        data = mmap(NULL, (size_t)status.st_size, PROT_READ, MAP_PRIVATE, file, 0);
        ok = data != MAP_FAILED;
    }
    const int error = ok ? 0 : errno;
    (void)close(file);
    errno = error;
    *bytes = ok && data != NULL ? slice_of(data, (uint64_t)status.st_size) : slice_text("");
    return ok;
}

static void *address_of(struct slice bytes)
{
    void *address = NULL; /* The mapping is read-only, whatever the type says. */
    memcpy((void *)&address, (const void *)&bytes.data, sizeof address);
    return address;
}

static void unmap(struct slice bytes)
{
    if (bytes.size > 0) (void)munmap(address_of(bytes), bytes.size);
}

static enum ctl_exit send_commands(struct replayer *replayer, struct slice file,
                                   struct slice commands)
{
    struct aof_reader reader = {.rest = commands};
    enum ctl_exit exit = CTL_DONE;
    uint64_t released_size = commands.size;
    resp_parser_init(&reader.parser);
    while (exit == CTL_DONE && aof_next_command(&reader) == AOF_OK) {
        if (!aof_is_delimiter(&reader)) add(replayer, &reader);
        if (replayer->count == BATCH_COMMANDS || replayer->requests.size >= BATCH_SIZE)
            exit = flush(replayer);
        if (released_size - reader.rest.size < RESIDENT_SIZE) continue;
        released_size = reader.rest.size;
        (void)madvise(address_of(file), file.size, MADV_DONTNEED); /* A failure is harmless. */
    }
    resp_parser_close(&reader.parser);
    return exit == CTL_DONE ? flush(replayer) : exit;
}

static enum ctl_exit replay_bytes(struct replayer *replayer, struct slice file, bool is_last)
{
    uint64_t start = 0, size = 0;
    if (file.size > 0 && (file.data[0] == 'R' || file.data[0] == 'V')) {
        replayer->args->words[0] = kv_text(replayer->path);
        const enum ctl_exit exit = ctl_import_aof_base(replayer->ctl, replayer->args, &start);
        if (exit != CTL_DONE) return exit;
    }

    const enum aof_status status = aof_measure(slice_of(file.data + start, file.size - start),
                                               &size);
    if (status == AOF_BAD || (status == AOF_TRUNCATED && !is_last)) {
        return ctl_complain(replayer->ctl, CTL_REFUSED, "file",
                            "%s: it is corrupt after byte %" PRIu64 "; see redis-check-aof",
                            replayer->path, start + size);
    }
    const enum ctl_exit exit = send_commands(replayer, file, slice_of(file.data + start, size));
    if (exit == CTL_DONE && status == AOF_TRUNCATED)
        (void)fail(replayer, "its last command or transaction is incomplete, and was dropped");
    return exit;
}

static enum ctl_exit replay_file(struct replayer *replayer, const char *path, bool is_last)
{
    struct slice file;
    replayer->path = path;
    if (!map(path, &file)) return fail(replayer, strerror(errno));
    /* Each file begins in database 0. */
    replayer->socket = broker_connect();
    const enum ctl_exit exit = replayer->socket >= 0 ? replay_bytes(replayer, file, is_last)
                                                     : fail(replayer, strerror(errno));
    if (replayer->socket >= 0) (void)close(replayer->socket);
    unmap(file);
    return exit;
}

/* Appends the paths of the parts of @type, each with its zero byte. */
static bool list_parts(struct slice manifest, const char *directory, char type, struct buf *paths)
{
    struct aof_reader reader = {.rest = manifest};
    struct aof_part part;
    enum aof_status status;
    resp_parser_init(&reader.parser);
    while ((status = aof_next_part(&reader, &part)) == AOF_OK) {
        if (part.type != type) continue;
        buf_printf(paths, "./%s/", directory);
        buf_append(paths, part.name.data, part.name.size);
        buf_u8(paths, 0);
    }
    resp_parser_close(&reader.parser);
    return status == AOF_END;
}

static enum ctl_exit replay_parts(struct replayer *replayer, struct slice manifest,
                                  const char *directory)
{
    struct buf paths = {0};
    enum ctl_exit exit = CTL_DONE;
    if (!list_parts(manifest, directory, 'b', &paths) ||
        !list_parts(manifest, directory, 'i', &paths) || paths.size == 0)
        exit = fail(replayer, "it is not a valid manifest");
    for (uint64_t at = 0; at < paths.size && exit == CTL_DONE;) {
        const char *path = (const char *)paths.data + at;
        at += strlen(path) + 1;
        exit = replay_file(replayer, path, at == paths.size);
    }
    buf_close(&paths);
    return exit;
}

enum ctl_exit aof_replay(struct ctl *ctl, struct ctl_args *args, const char *directory,
                         const char *name, char *const *renames)
{
    char path[PATH_MAX];
    struct slice manifest;
    struct replayer replayer = {.ctl = ctl, .args = args, .renames = renames, .path = path};
    enum ctl_exit exit;
    (void)snprintf(path, sizeof path, "./%s/%s.manifest", directory, name);
    if (directory[0] != 0 && map(path, &manifest)) {
        exit = replay_parts(&replayer, manifest, directory);
        unmap(manifest);
    } else if (directory[0] == 0 || errno == ENOENT) {
        (void)snprintf(path, sizeof path, "./%s", name);
        exit = replay_file(&replayer, path, true);
    } else {
        exit = fail(&replayer, strerror(errno));
    }
    buf_close(&replayer.requests);
    buf_close(&replayer.replies);
    return exit;
}
