#include "client/kvctl/backup/temporary_file.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "client/kvctl/ctl.h"
#include "storage/base/check.h"
#include "storage/base/list.h"
#include "storage/base/mem.h"

#define WINDOW_SIZE (UINT64_C(128) * 1024) /* A multiple of every page size. */
#define WINDOWS_MAX 32u

/* Inaccessible address space, in which a page fault makes one window readable. */
struct temporary_map {
    struct list link;
    const struct temporary_file *file;
    uint8_t *bytes;
    uint64_t size;                 /* Of whole windows. */
    uint8_t *windows[WINDOWS_MAX]; /* The readable ones; the oldest is replaced. */
    uint64_t load_count;
};

static struct list maps = {&maps, &maps};
static struct sigaction previous_action; /* For SIGSEGV, while there are maps. */

struct temporary_file *temporary_file_create(const char *directory)
{
    struct temporary_file *file = mem_zero(sizeof *file);
    const struct disk *disk = &file->files.disk;
    char path[PATH_MAX];
    uint64_t random = 0;
    ctl_files_here(&file->files);
    ctl_files_make_temporary(&file->files);
    keyring_random(disk->keyring, &random, sizeof random);
    (void)snprintf(path, sizeof path, "%s/kvctl-spool-%016" PRIx64, directory, random);
    if (disk->create(disk->context, path, 0, slice_text(""), &file->handle) == OK &&
        disk->remove(disk->context, path) == OK)
        return file;

    const int code = errno;
    temporary_file_destroy(file);
    errno = code;
    return NULL;
}

enum err temporary_file_failed(const char *directory, char *message)
{
    return err_say(ERR_IO, message, "cannot create a temporary file in %s: %s", directory,
                   strerror(errno));
}

bool temporary_file_append(struct temporary_file *file, struct slice data)
{
    const struct disk *disk = &file->files.disk;
    CHECK(file->map == NULL);
    /* In pieces, because a write copies its data. */
    while (data.size > 0) {
        const uint64_t size = data.size < WINDOW_SIZE ? data.size : WINDOW_SIZE;
        if (disk->write_sync(disk->context, file->handle, file->size, slice_of(data.data, size)) !=
            OK)
            return false;
        file->size += size;
        data = slice_of(data.data + size, data.size - size);
    }
    return true;
}

/* ---- mapping --------------------------------------------------------------------------------- */

static bool load_window(struct temporary_map *map, uint64_t offset)
{
    const struct temporary_file *file = map->file;
    const struct disk *disk = &file->files.disk;
    const uint64_t size = file->size - offset < WINDOW_SIZE ? file->size - offset : WINDOW_SIZE;
    uint8_t **window = &map->windows[map->load_count++ % WINDOWS_MAX];
    if (*window != NULL && (mprotect(*window, WINDOW_SIZE, PROT_NONE) != 0 ||
                            madvise(*window, WINDOW_SIZE, MADV_DONTNEED) != 0))
        return false;
    *window = map->bytes + offset;
    return mprotect(*window, WINDOW_SIZE, PROT_READ | PROT_WRITE) == 0 &&
           disk->read_now(disk->context, file->handle, offset, *window, size) == OK;
}

/* The fault is synchronous, and never interrupts a call of the file's own disk. */
static void on_fault(int number, siginfo_t *info, void *context)
{
    static const char failure[] = "kvctl: cannot read a temporary file: check the disk of TMPDIR\n";
    const int code = errno;
    (void)context;
    LIST_EACH(struct temporary_map, map, &maps, link) {
        const uint64_t offset = (uintptr_t)info->si_addr - (uintptr_t)map->bytes;
        if (offset >= map->size) continue;
        if (!load_window(map, offset - offset % WINDOW_SIZE)) {
            (void)!write(STDERR_FILENO, failure, sizeof failure - 1);
            _exit(CTL_REFUSED);
        }
        errno = code;
        return;
    }
    (void)sigaction(number, &previous_action, NULL); /* A bug: the instruction faults again. */
}

uint8_t *temporary_file_map(struct temporary_file *file)
{
    const struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO};
    const uint64_t size = align_up(file->size, WINDOW_SIZE);
    CHECK(file->map == NULL);
    uint8_t *bytes = mmap(NULL, size, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1,
                          0);
    if (bytes == MAP_FAILED) return NULL;

    file->map = mem_alloc(sizeof *file->map);
    *file->map = (struct temporary_map){.file = file, .bytes = bytes, .size = size};
    if (list_empty(&maps)) CHECK(sigaction(SIGSEGV, &action, &previous_action) == 0);
    list_append(&maps, &file->map->link);
    /* The first read allocates the cipher, which a signal handler must not do. */
    return load_window(file->map, 0) ? bytes : NULL;
}

static void unmap(struct temporary_map *map)
{
    list_remove(&map->link);
    if (list_empty(&maps)) CHECK(sigaction(SIGSEGV, &previous_action, NULL) == 0);
    CHECK(munmap(map->bytes, map->size) == 0);
    mem_free(map);
}

void temporary_file_destroy(struct temporary_file *file)
{
    if (file == NULL) return;
    if (file->map != NULL) unmap(file->map);
    if (file->handle >= 0) file->files.disk.close(file->files.disk.context, file->handle);
    ctl_files_close(&file->files);
    mem_free(file);
}
