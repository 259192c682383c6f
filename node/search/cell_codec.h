/* cell_codec.h - cells as bytes: for other shards, for hash tables, and for sorting.
 *
 *   cell   u8 enum cell_kind, plus 128 for cell.is_false and 64 for cell.sorts_as_number
 *          double number   sized text, or the sized items of a list */
#ifndef KV_SEARCH_CELL_CODEC_H
#define KV_SEARCH_CELL_CODEC_H

#include "node/search/cell.h"

/* The items of a list, or else the cell itself. */
struct cell_span {
    const struct cell *items;
    uint64_t count;
};
static inline struct cell_span cell_span_of(const struct cell *cell)
{
    if (cell->kind != CELL_LIST) return (struct cell_span){cell, 1};
    return (struct cell_span){(const void *)cell->text.data, cell->text.size / sizeof *cell};
}
static inline struct cell cell_of_span(const struct cell *items, uint64_t count)
{
    return (struct cell){.kind = CELL_LIST, .text = slice_of(items, count * sizeof *items)};
}

void cell_put_double(struct buf *out, double number);
double cell_read_double(struct reader *reader);

void cell_encode(const struct document_context *context, const struct cell *cell, struct buf *out);
/* Likewise, but equal numbers and texts have equal bytes. */
void cell_encode_canonical(const struct document_context *context, const struct cell *cell,
                           struct buf *out);
/* Returns a valid cell even if the bytes are malformed. It borrows from them and from the arena. */
struct cell cell_decode(const struct document_context *context, struct reader *reader);

/* Appends bytes that sort as cell_compare() does, whatever follows them, but heed cell.sorts_as_number.
 * They cannot be decoded. */
void cell_put_sort_key(const struct document_context *context, const struct cell *cell,
                       bool is_descending, struct buf *out);

#endif
