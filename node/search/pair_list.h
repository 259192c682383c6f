/* pair_list.h - a front-coded list of names with values. A name takes only the bytes in which it differs from the
 * one before it. Each block of PAIR_LIST_BLOCK_COUNT pairs begins with a whole name, so a reader can start there.
 *
 *   pair   varint shared size   varint size, the rest of the name   varint size, the value
 *   varint   7 bits in each byte, the lowest first; the high bit announces another byte */
#ifndef KV_SEARCH_PAIR_LIST_H
#define KV_SEARCH_PAIR_LIST_H

#include "storage/base/bytes.h"

#define PAIR_LIST_BLOCK_COUNT 32u

struct pair {
    struct slice name, value;
};

struct pair_writer {
    struct buf *out;
    struct buf *name; /* Of the last pair. */
    uint64_t count;
};

struct pair_reader {
    struct reader bytes; /* Becomes bad if they are malformed. */
    struct buf *name;
    struct pair pair; /* Borrows from both. */
};

/* All zero: the first pair. */
struct pair_position {
    uint64_t number;       /* Of the pair. */
    uint64_t block_offset; /* Of its block. */
};

void pair_list_put_varint(struct buf *out, uint64_t number);
uint64_t pair_list_read_varint(struct reader *reader);

void pair_list_put(struct pair_writer *writer, struct pair pair);

/* @bytes begin with a block. The reader keeps @name. */
struct pair_reader pair_list_open(struct slice bytes, struct buf *name);
/* Sets reader.pair. False at the end, and if the bytes are malformed. */
bool pair_list_next(struct pair_reader *reader);

/* Moves @position in the well-formed @list by @count pairs, or fewer once they reach @size_max bytes or the end.
 * Returns the bytes from the block of the old position up to the new one. */
struct slice pair_list_advance(struct slice list, struct pair_position *position, uint64_t count,
                               uint64_t size_max);

#endif
