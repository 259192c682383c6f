/* host_maps.h - what the system has cached of data files, read without a system call and without waiting for the disk.
 *
 * A file is mapped when it is first read here. Touching a page that is not cached would stop the loop, so bytes are
 * copied only from pages that mincore() has lately called cached; it is asked about 64 pages at a time. What is not
 * cached is requested from the disk by a thread, which does not wait for it: so any number of reads can be under way.
 * The same thread unmaps files.
 *
 * The system may drop a page that is believed to be cached. When the loop has waited for a page, or a copy has met
 * SIGBUS, the maps become *wary*: reads are preadv2() with RWF_NOWAIT, until no belief was wrong for a while.
 * That while doubles when it happens again soon, since a system drops a page now and then with memory to spare, too.
 * Files that are not mapped are always read that way. docs/internals/decisions/0013-values-through-maps.md has the
 * reasons.
 *
 * All functions are for the thread that called host_maps_init(), but for host_maps_forget(). */
#ifndef KV_HOST_HOST_MAPS_H
#define KV_HOST_HOST_MAPS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#include "node/host/host_files.h"

#define HOST_MAPS_BELIEF_MS 4000u
#define HOST_MAPS_WARY_MS_MIN 50u
#define HOST_MAPS_WARY_MS 10000u         /* at most */
#define HOST_MAPS_COPY_MAX (20u * 1024u) /* For more, a system call costs less than page faults. */
#define HOST_MAPS_COPIES_UNCHECKED                                                                 \
    64u                            /* between two looks whether the loop has waited for a page */
#define HOST_MAPS_COUNT_MAX 16384u /* a quarter of what vm.max_map_count allows by default */
#define HOST_MAPS_HINTS_MAX 32u    /* that gather until the next read */
#define HOST_MAPS_WISHES_MAX 4096u /* that wait for the thread; further ones are dropped */

struct host_map;
struct host_maps_range;

struct host_maps_hint {
    disk_file file;
    uint64_t offset, size;
};

struct host_maps {
    struct host_files *files;
    const uv_loop_t *loop; /* Its time ages beliefs. NULL: nothing is mapped. */
    pthread_t owner;
    uint64_t size_max;
    uint64_t size; /* of all that is mapped */
    uint32_t count;
    uint32_t page_shift;
    struct host_map *list; /* by disk_file */
    uint32_t capacity;
    uint32_t copies_left; /* until the next look at the faults */
    uint64_t look_ms;     /* or until then */
    uint64_t faults;      /* major ones of the owner, at the last look */
    uint64_t wary_until_ms;
    uint64_t wary_ms;                                  /* how long the last wary time was to last */
    struct host_maps_hint hinted[HOST_MAPS_HINTS_MAX]; /* not followed yet */
    uint32_t hinted_count;

    bool has_thread;
    pthread_t thread;
    pthread_mutex_t mutex; /* guards what follows */
    pthread_cond_t work;
    struct host_maps_range *wishes; /* a ring of what is to be requested */
    uint32_t wish_first;
    uint32_t wish_count;
    struct host_maps_range *retired; /* a list of what is to be unmapped */
    bool is_ending;
};

/* Reads of @files (keeps) work from here on; none is mapped. */
void host_maps_init(struct host_maps *maps, struct host_files *files);
/* Maps up to @size_max bytes from here on, but no more than four times the memory, which bounds page tables; and
 * nothing where addresses are scarce: with 32 bits, or under RLIMIT_AS. */
void host_maps_allow(struct host_maps *maps, const uv_loop_t *loop, uint64_t size_max);
void host_maps_close(struct host_maps *maps);

/* As read_now and warm of struct disk. */
enum err host_maps_read(struct host_maps *maps, disk_file file, uint64_t offset, void *data,
                        uint64_t size);
void host_maps_warm(struct host_maps *maps, disk_file file, uint64_t offset, uint64_t size);
/* @file is being closed. For other threads than the owner this does nothing: they close only what they opened. */
void host_maps_forget(struct host_maps *maps, disk_file file);

/* Resident bytes of the process without pages of files, which the system takes back as it likes. 0: not known. */
uint64_t host_maps_resident(void);

#endif
