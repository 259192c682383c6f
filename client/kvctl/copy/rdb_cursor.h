/* rdb_cursor.h - reads the keys of an RDB file that is either mapped or in a temporary file.
 *
 * A temporary file is encrypted, so it is read through a window, which grows to hold one key with its value. */
#ifndef KV_KVCTL_COPY_RDB_CURSOR_H
#define KV_KVCTL_COPY_RDB_CURSOR_H

#include "client/kvctl/backup/temporary_file.h"
#include "node/types/rdb.h"
#include "storage/base/limits.h"

#define RDB_WINDOW_SIZE (256u * KIB)
/* The window grows beyond this only if the checksum is right, so that a corrupt length cannot exhaust memory. */
#define RDB_WINDOW_UNCHECKED_MAX (8u * MIB)

struct rdb_input {
    uint8_t *mapping;
    struct temporary_file *spool; /* Replaces the mapping, unless NULL. */
    uint64_t size;
    bool is_checked; /* The checksum is right, or there is none. */
    enum err error;  /* Of the first read that failed. */
};

/* All zeros is a closed cursor. */
struct rdb_cursor {
    struct rdb_input *input;
    struct rdb_file file; /* Slices in its module_data are borrowed until the next call. */
    uint64_t offset;      /* Of the next key. The caller may set it to that of another key. */
    struct buf window;
    uint64_t window_offset;
};

/* Moves a closed or open cursor to the first key. Keeps @input. */
void rdb_cursor_begin(struct rdb_cursor *cursor, struct rdb_input *input);
/* Like rdb_file_next(). @entry is borrowed until the next call with @cursor. */
bool rdb_cursor_next(struct rdb_cursor *cursor, const struct rdb_scratch *room,
                     struct rdb_entry *entry);
/* Returns bytes of the input, borrowed likewise. They are empty after input.error. */
struct slice rdb_cursor_read(struct rdb_cursor *cursor, uint64_t offset, uint64_t size);
/* Returns the offset in the input of a borrowed byte. */
uint64_t rdb_cursor_offset_of(const struct rdb_cursor *cursor, const uint8_t *byte);
/* Returns the checksum of the first @size bytes. */
uint64_t rdb_cursor_checksum(struct rdb_cursor *cursor, uint64_t size,
                             const struct rdb_scratch *room);
void rdb_cursor_close(struct rdb_cursor *cursor);

#endif
