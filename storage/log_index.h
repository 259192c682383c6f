/* log_index.h - which entry is where, which term is whose: the tables of the log in memory.
 *
 * Part of log.c, in a file of its own: functions on struct log that touch no disk. Slots say where
 * in a segment an entry is, runs where a term begins, changes repeat the configurations. */
#ifndef KV_STORAGE_LOG_INDEX_H
#define KV_STORAGE_LOG_INDEX_H

#include "storage/log.h"

struct log_run {
    uint64_t first_index;
    uint64_t term;
};

struct log_change {
    uint64_t index;
    struct buf payload;
};

struct log_image {
    struct buf bytes;       /* GROUP_HEADER_SIZE free bytes, then records */
    uint32_t records;       /* a RECORD_CUT included */
    struct log_slot *slots; /* of the entries; offsets within the image */
    uint32_t slots_count;
    uint32_t slots_capacity;
    uint64_t first_index; /* of slots[0] */
    bool is_placed;       /* It will be the next group of the active segment: log_place(). */
};

#define LOG_PLACED_SIZE_MAX (8u * MIB) /* of an image that is placed before it is submitted */

/* Room for one more item in an array that doubles: returns the array, at its new address. */
void *log_index_grow(void *items, uint32_t count, uint32_t *capacity, uint64_t item_size);

void log_index_image_destroy(struct log_image *image);
/* Index of the last submitted entry that still counts: pending entries come directly after it. */
static inline uint64_t log_index_submitted(const struct log *log)
{
    return log->cut_index > 0 ? log->cut_index - 1 : log->written_index;
}

static inline bool log_is_placed(const struct log *log)
{
    return log->images_count > 0 && log->images[0]->is_placed;
}

/* The last entry that has its place in a file or can be given it now. These are the submitted ones, and those of the
 * first pending image if that is within LOG_PLACED_SIZE_MAX and fits into the active segment, which is not about to be
 * closed. All of them that are not durable are in memory. */
uint64_t log_placeable_index(const struct log *log);
/* Fixes the file positions that log_entry() returns for the entries up to @index, which must not exceed
 * log_placeable_index(). Those entries must never be truncated. */
void log_place(struct log *log, uint64_t index);
/* As log_memory(), of the image that is placed. Until the next append or flush. */
static inline struct slice log_gathered(const struct log *log, struct place place, uint64_t size)
{
    if (!log_is_placed(log)) return (struct slice){0};
    const struct log_file *file = &log->active->file;
    const struct buf *bytes = &log->images[0]->bytes;
    if (place.file != file->number || place.offset < file->used) return (struct slice){0};
    if (place.offset - file->used + size > bytes->size) return (struct slice){0};
    return slice_of(bytes->data + (place.offset - file->used), size);
}

/* Term and configuration of the entry last_index + 1, which the log then has. */
void log_index_note(struct log *log, const struct record *record);
void log_index_add_slot(struct log_segment *segment, uint64_t index, uint32_t offset,
                        uint32_t size);
/* Forgets the entries from @index on in slots of segments, runs and changes. */
void log_index_cut(struct log *log, uint64_t index);
/* The segment and slot of a submitted entry. NULL: it has none. */
struct log_segment *log_index_find(const struct log *log, uint64_t index, struct log_slot *slot);
/* A pending entry's bytes; data is NULL when it is not pending. */
struct slice log_index_pending(const struct log *log, uint64_t index);
void log_index_close(struct log *log);
void log_index_check(const struct log *log);

/* Where the record of a submitted or placed entry is, for who reads it in the background: its bytes if they are in
 * memory (until the next call of any log function), else a span of its file in which it and neighbours of it up to
 * @other (behind or before it) lie, of LOG_READ_SIZE or as long as the record itself, and all durable. ERR_NOT_FOUND
 * as log_entry. ERR_IO: the file was gone when this start looked. */
struct log_located {
    struct place place; /* of the record */
    uint64_t size;
    struct slice memory; /* data NULL: it is not there */
    disk_file handle;
    uint64_t span_offset;
    uint64_t span_size;
};
enum err log_locate(const struct log *log, uint64_t index, uint64_t other,
                    struct log_located *located);

/* Checks that @bytes, which came from the disk, are the record of entry @index. */
enum err log_verify(const struct log *log, uint64_t index, struct slice bytes);
/* The bytes of @segment before this offset never change. A group that is being written lies after it. */
uint64_t log_written_end(const struct log *log, const struct log_segment *segment);

/* ---- for recover.c: fills a log that is not open yet ----------------------------------------- */

void log_init(struct log *log, const struct log_config *config);
/* Lists a file behind the others; takes the handle. */
struct log_segment *log_load_segment(struct log *log, const struct log_file *file, uint64_t size,
                                     disk_file handle, enum log_segment_state state);
/* A record that was read in @segment, the newest. Index and term were checked. */
void log_load_entry(struct log *log, struct log_segment *segment, uint32_t offset,
                    const struct record *record, uint64_t size);
void log_load_cut(struct log *log, uint64_t index);
/* What the next start must find, as of now. */
void log_expect(const struct log *log, struct expected_file files[EXPECTED_FILES]);

#endif
