/* vector_table.h - the quantized vectors of one field of an index (quantize.h), packed for scans.
 *
 * The floats stay in their documents. Rows have no order, and the last one fills the gap of a removed one. They are
 * allocated in small blocks, so that no insert moves the table or takes much memory at once. */
#ifndef KV_SEARCH_VECTOR_TABLE_H
#define KV_SEARCH_VECTOR_TABLE_H

#include "node/search/quantize.h"
#include "node/search/binary_codes.h"

#define VECTOR_BLOCK_ROWS BINARY_CODES_ROWS

/* A vector within its document. */
struct stored_vector {
    uint32_t row;
    uint32_t offset; /* From the start of the document. */
    float elements[];
};

struct vector_block {
    struct stored_vector *vectors[VECTOR_BLOCK_ROWS];
    uint8_t codes[]; /* A struct quantized for each row. */
};

struct vector_table {
    uint32_t dimensions;
    uint32_t binary_size; /* Of a binary code; 0: there are none. */
    struct vector_block **blocks;
    uint8_t *binary;         /* The binary codes are small, and adjacent ones are scanned faster. */
    uint32_t block_capacity; /* Of both arrays. */
    uint32_t row_count;
    uint32_t unnormalized_count; /* Rows whose length is not about 1. */
    /* Binary codes are relative to the mean, which inserts update step by step. The rows before outdated_count still
     * refer to the previous mean, which follows the current one here. */
    float *means;
    uint32_t outdated_count;
    uint32_t mean_count;   /* The number of the current mean. */
    uint32_t insert_count; /* Since the mean was computed. */
};

static inline uint64_t vector_stored_size(uint32_t dimensions)
{
    return sizeof(struct stored_vector) + dimensions * sizeof(float);
}
static inline uint64_t vector_row_size_max(uint32_t dimensions)
{
    return sizeof(void *) + quantize_size(dimensions) + binary_codes_size(dimensions);
}
static inline struct stored_vector *vector_table_at(const struct vector_table *table, uint32_t row)
{
    return table->blocks[row / VECTOR_BLOCK_ROWS]->vectors[row % VECTOR_BLOCK_ROWS];
}
/* The block of binary codes that has @row. */
static inline uint8_t *vector_table_binary(const struct vector_table *table, uint64_t row)
{
    return table->binary + (row - row % VECTOR_BLOCK_ROWS) * table->binary_size;
}
static inline struct quantized *vector_table_scalar(const struct vector_table *table, uint64_t row)
{
    uint8_t *first = table->blocks[row / VECTOR_BLOCK_ROWS]->codes;
    return (void *)(first + row % VECTOR_BLOCK_ROWS * quantize_size(table->dimensions));
}
/* The same for all rows of a block. */
static inline const float *vector_table_mean(const struct vector_table *table, uint32_t row)
{
    return table->means + (row < table->outdated_count ? table->dimensions : 0);
}

/* An empty table has no memory. @is_approximable: it may keep binary codes. */
struct vector_table vector_table_create(uint32_t dimensions, bool is_approximable);
/* Returns the number of vectors that it has read. */
uint64_t vector_table_insert(struct vector_table *table, struct stored_vector *vector);
void vector_table_remove(struct vector_table *table, const struct stored_vector *vector);
uint64_t vector_table_size(const struct vector_table *table);
/* Frees up to @count blocks of a table that is no longer used. True if it is empty. */
bool vector_table_free_some(struct vector_table *table, uint64_t count);

#endif
