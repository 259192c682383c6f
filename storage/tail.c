#include "storage/tail.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

#define BLOCK_SIZE 4096u
#define GUIDES_MAX (1u << 22)

void tail_init(struct tail *tail, uint64_t size_max)
{
    *tail = (struct tail){.size_max = size_max};
}

static struct tail_image *image_at(const struct tail *tail, uint32_t position)
{
    return &tail->images[(tail->start + position) & (tail->capacity - 1)];
}

static void evict_oldest(struct tail *tail)
{
    struct tail_image *image = image_at(tail, 0);
    tail->size -= image->bytes.capacity;
    buf_close(&image->bytes);
    tail->start = (tail->start + 1) & (tail->capacity - 1);
    tail->count--;
    if (tail->count > 0) tail->oldest_place = image_at(tail, 0)->place;
    if (tail->evicted == tail->large_number) tail->raised_size_max = 0;
    tail->evicted++;
}

static uint64_t current_size_max(const struct tail *tail)
{
    return tail->raised_size_max > tail->size_max ? tail->raised_size_max : tail->size_max;
}

void tail_resize(struct tail *tail, uint64_t size_max)
{
    tail->size_max = size_max;
    while (tail->count > 1 && tail->size > current_size_max(tail)) evict_oldest(tail);
}

void tail_close(struct tail *tail)
{
    while (tail->count > 0) evict_oldest(tail);
    CHECK(tail->size == 0);
    mem_free(tail->images);
    mem_free(tail->guides);
    *tail = (struct tail){0};
}

static void grow(struct tail *tail)
{
    const uint32_t capacity = tail->capacity > 0 ? tail->capacity * 2 : 16;
    struct tail_image *images = mem_alloc(capacity * sizeof *images);
    for (uint32_t i = 0; i < tail->count; i++) images[i] = *image_at(tail, i);
    mem_free(tail->images);
    tail->images = images;
    tail->capacity = capacity;
    tail->start = 0;
}

static uint64_t place_of(uint32_t file, uint32_t offset)
{
    return (uint64_t)file << 32 | offset;
}

static uint32_t *guide_of(const struct tail *tail, uint32_t file, uint64_t block)
{
    return &tail->guides[(tail->guide_starts[file % TAIL_FILES] + block) & tail->guide_mask];
}

/* Lets the blocks that begin within the newest image lead to it. */
static void add_guides(struct tail *tail, uint32_t file, uint32_t offset, uint64_t size)
{
    if (tail->guides == NULL) {
        uint32_t count = 2;
        while (count < GUIDES_MAX && count < tail->size_max / BLOCK_SIZE) count *= 2;
        tail->guides = mem_zero(count * sizeof *tail->guides);
        tail->guide_mask = count - 1;
    }
    const bool is_first = tail->count == 1 || image_at(tail, tail->count - 2)->place >> 32 != file;
    const uint64_t end = align_up(offset + size, BLOCK_SIZE) / BLOCK_SIZE;
    uint64_t block = (is_first ? offset : align_up(offset, BLOCK_SIZE)) / BLOCK_SIZE;
    if (is_first) tail->guide_starts[file % TAIL_FILES] = tail->guide_end - (uint32_t)block;
    for (; block < end; block++) *guide_of(tail, file, block) = tail->evicted + tail->count - 1;
    tail->guide_end = tail->guide_starts[file % TAIL_FILES] + (uint32_t)end;
}

struct slice tail_add(struct tail *tail, uint32_t file, uint32_t offset, struct buf *bytes)
{
    CHECK(bytes->size > 0);
    if (tail->count > 0) {
        const struct tail_image *newest = image_at(tail, tail->count - 1);
        CHECK(newest->place + newest->bytes.size <= place_of(file, offset));
    }
    if (bytes->size > TAIL_LARGE_SIZE) {
        const uint64_t wanted = 2 * (bytes->size + MIB);
        if (wanted > tail->raised_size_max) tail->raised_size_max = wanted;
        tail->large_number = tail->evicted + tail->count;
    }
    while (tail->count > 0 && tail->size + bytes->capacity > current_size_max(tail))
        evict_oldest(tail);
    if (tail->count == tail->capacity) grow(tail);
    struct tail_image *image = image_at(tail, tail->count);
    *image = (struct tail_image){.place = place_of(file, offset), .bytes = *bytes};
    tail->count++;
    tail->size += bytes->capacity;
    tail->oldest_place = image_at(tail, 0)->place;
    add_guides(tail, file, offset, bytes->size);
    *bytes = (struct buf){0};
    return buf_slice(&image->bytes);
}

/* Returns the last image that begins at or before @place, or NULL if the file of @place is not in the tail. @place must
 * not precede the oldest image. */
static NOINLINE const struct tail_image *search(const struct tail *tail, uint64_t place)
{
    uint32_t at = 0;
    /* Tables are numbered among the segments, and all their values are asked for here. */
    if (place >> 32 > image_at(tail, tail->count - 1)->place >> 32) return NULL;
    for (uint32_t count = tail->count; count > 1; count -= count / 2) {
        if (image_at(tail, at + count / 2)->place <= place) at += count / 2;
    }
    return image_at(tail, at);
}

struct slice tail_find(const struct tail *tail, uint32_t file, uint32_t offset, uint64_t size)
{
    const uint64_t place = place_of(file, offset);
    if (tail->count == 0 || place < tail->oldest_place) return (struct slice){0};
    const uint32_t at = *guide_of(tail, file, offset / BLOCK_SIZE) - tail->evicted;
    const struct tail_image *image = image_at(tail, at);
    if (at >= tail->count || place - image->place >= image->bytes.size) {
        image = search(tail, place);
        if (image == NULL || place - image->place > image->bytes.size) return (struct slice){0};
    }
    const uint64_t begin = place - image->place;
    if (size > image->bytes.size - begin) return (struct slice){0};
    return slice_of(image->bytes.data + begin, size);
}

bool tail_is_old(const struct tail *tail, uint32_t file, uint32_t offset)
{
    if (tail->size <= tail->size_max / 2) return false;
    const uint64_t position = (tail->count - 1) * (tail->size - tail->size_max / 2) / tail->size;
    return place_of(file, offset) < image_at(tail, (uint32_t)position)->place;
}

void tail_check(const struct tail *tail)
{
    CHECK(tail->count <= tail->capacity);
    CHECK(tail->count <= 1 || tail->size <= current_size_max(tail));
    if (tail->count > 0) CHECK(image_at(tail, 0)->bytes.size > 0);
    if (tail->count > 0) CHECK(image_at(tail, 0)->place == tail->oldest_place);
}
