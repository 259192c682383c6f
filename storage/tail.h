/* tail.h - the newest groups in memory, as they were written: for peers, apply and young values.
 *
 * Groups come in the order in which they are in the files and leave oldest first when together they
 * take more than the limit. The newest one always stays: it may still be on its way to the disk. A group
 * above TAIL_LARGE_SIZE raises the limit to twice its size until it is evicted, so that the groups behind it do not
 * evict it before it is replicated and applied.
 *
 * A place is found without a search: a ring has a guide for each block of the files, which names the image that the
 * block begins in. A guide is only a guess. Where it is wrong, the images are searched. */
#ifndef KV_STORAGE_TAIL_H
#define KV_STORAGE_TAIL_H

#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/limits.h"

#define TAIL_LARGE_SIZE (9u * MIB)
#define TAIL_FILES 16u /* The guides index this many of the newest files. */

struct tail_image {
    uint64_t place;   /* Number of the segment in the upper half, offset in the lower one. */
    struct buf bytes; /* Owned. */
};

struct tail {
    uint64_t size_max;
    uint64_t raised_size_max;  /* The limit while a large image is held; otherwise 0. */
    uint32_t large_number;     /* Number of the newest large image. */
    uint64_t size;             /* Allocated by all images. */
    struct tail_image *images; /* Ring of @capacity, a power of two or zero. */
    uint32_t capacity;
    uint32_t start;
    uint32_t count;
    uint32_t evicted;      /* Images so far, modulo 2^32: the number of the oldest one. */
    uint64_t oldest_place; /* That of the oldest image, if there is any. */
    uint32_t *guides; /* Numbers of images; a ring of @guide_mask + 1. NULL before the first add. */
    uint32_t guide_mask;
    uint32_t guide_end;                /* Behind the newest guide. */
    uint32_t guide_starts[TAIL_FILES]; /* By number of the file: the guide of its first block. */
};

void tail_init(struct tail *tail, uint64_t size_max);
void tail_resize(struct tail *tail, uint64_t size_max); /* The newest image stays. */
void tail_close(struct tail *tail);
/* Takes the contents of @bytes (which is empty afterwards); behind everything that is there
 * already. Returns the bytes at their final address: valid until evicted, not before the
 * next add. */
struct slice tail_add(struct tail *tail, uint32_t file, uint32_t offset, struct buf *bytes);
/* The @size bytes at @offset of @file; data is NULL when they are not in memory. Valid until the
 * next tail_add. */
struct slice tail_find(const struct tail *tail, uint32_t file, uint32_t offset, uint64_t size);
/* Estimates whether the groups after this place, which is in memory, take half of the limit. */
bool tail_is_old(const struct tail *tail, uint32_t file, uint32_t offset);
void tail_check(const struct tail *tail);

#endif
