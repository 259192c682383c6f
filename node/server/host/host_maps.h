/* host_maps.h - reads cached data through mmap, without a system call and without blocking on the disk.
 *
 * A file is mapped on its first read here. Touching an uncached page would block the event loop, so bytes are copied
 * only from pages that mincore() recently reported as resident. Each query covers 64 pages. A helper thread requests
 * uncached ranges from the disk without waiting for them, so any number of reads can be in flight. The same thread
 * unmaps files.
 *
 * The kernel may evict a page that is assumed to be resident. After a major page fault on the main thread, or a
 * SIGBUS during a copy, the module enters *fallback*: reads use preadv2() with RWF_NOWAIT until no assumption has been
 * wrong for a period. The period doubles if this recurs soon; it starts short because the kernel occasionally evicts
 * a page even with free memory. Unmapped files are always read with preadv2().
 * docs/internals/decisions/0013-values-through-maps.md gives the reasons.
 *
 * All functions except host_maps_forget() must run on the thread that called host_maps_init(). */
#ifndef KV_SERVER_HOST_HOST_MAPS_H
#define KV_SERVER_HOST_HOST_MAPS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#include "node/server/host/host_files.h"

#define HOST_MAPS_RESIDENCY_MS 4000u
#define HOST_MAPS_FALLBACK_MS_MIN 50u
#define HOST_MAPS_FALLBACK_MS 10000u /* longest fallback period */
/* For larger reads, a system call costs less than the page faults. */
#define HOST_MAPS_COPY_MAX (20u * 1024u)
#define HOST_MAPS_COPIES_UNCHECKED 64u /* copies between two checks for major page faults */
#define HOST_MAPS_COUNT_MAX 16384u     /* a quarter of the default vm.max_map_count */
#define HOST_MAPS_HINTS_MAX 32u        /* prefetch hints collected until the next read */
#define HOST_MAPS_QUEUE_MAX 4096u      /* requests queued for the helper thread; more are dropped */

struct host_map;
struct host_maps_range;

struct host_maps_hint {
    disk_file file;
    uint64_t offset, size;
};

struct host_maps {
    struct host_files *files;
    const uv_loop_t *loop; /* its clock expires mincore() results; NULL: nothing is mapped */
    pthread_t owner;
    uint64_t size_max; /* for the mapped files of the whole process */
    uint64_t size;     /* total mapped bytes */
    uint32_t page_shift;
    struct host_map *list; /* indexed by disk_file */
    uint32_t capacity;
    uint32_t copies_left;    /* copies until the next page fault check */
    uint64_t fault_check_ms; /* deadline of the next page fault check */
    uint64_t faults;         /* the owner's major page faults at the last check */
    uint64_t fallback_until_ms;
    uint64_t fallback_ms;                              /* length of the last fallback period */
    struct host_maps_hint hinted[HOST_MAPS_HINTS_MAX]; /* pending prefetch hints */
    uint32_t hinted_count;

    bool has_thread;
    pthread_t thread;
    pthread_mutex_t mutex; /* guards the fields below */
    pthread_cond_t work;
    struct host_maps_range *requests; /* ring buffer of ranges to request from the disk */
    uint32_t request_first;
    uint32_t request_count;
    struct host_maps_range *retired; /* list of ranges to unmap */
    bool is_stopping;
};

/* Enables reads of @files (keeps). No file is mapped yet. */
void host_maps_init(struct host_maps *maps, struct host_files *files);
/* Allows mapping up to @size_max bytes, capped at four times the memory to bound the page tables. Maps nothing where
 * address space is scarce: on 32-bit systems or under RLIMIT_AS. */
void host_maps_allow(struct host_maps *maps, const uv_loop_t *loop, uint64_t size_max);
void host_maps_close(struct host_maps *maps);

/* Implement read_now and warm of struct disk. */
enum err host_maps_read(struct host_maps *maps, disk_file file, uint64_t offset, void *data,
                        uint64_t size);
void host_maps_warm(struct host_maps *maps, disk_file file, uint64_t offset, uint64_t size);
/* Call when @file is being closed. Does nothing on threads other than the owner, which close only files they opened. */
void host_maps_forget(struct host_maps *maps, disk_file file);

/* Returns the resident size of the process without file-backed pages, which the kernel can reclaim. 0: unknown. */
uint64_t host_maps_resident(void);

#endif
