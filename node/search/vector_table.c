#include "node/search/vector_table.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

#define MEAN_SAMPLES 256u
#define DRIFT_SHARE 0.015 /* Of the variance: twice the expected difference between two samples. */
#define INSERTS_PER_UPDATE 4u      /* Of one outdated block. */
#define BINARY_DIMENSIONS_MIN 256u /* Fewer bits give a poor recall. */

struct vector_table vector_table_create(uint32_t dimensions, bool is_approximable)
{
    const bool has_codes = is_approximable && dimensions >= BINARY_DIMENSIONS_MIN;
    return (struct vector_table){.dimensions = dimensions,
                                 .binary_size = has_codes ? binary_codes_size(dimensions) : 0};
}

static uint32_t block_count(const struct vector_table *table)
{
    return (table->row_count + VECTOR_BLOCK_ROWS - 1) / VECTOR_BLOCK_ROWS;
}

static uint64_t block_size(const struct vector_table *table)
{
    return sizeof(struct vector_block) + VECTOR_BLOCK_ROWS * quantize_size(table->dimensions);
}

static uint64_t means_size(const struct vector_table *table)
{
    return table->binary_size > 0 ? 2 * sizeof(float) * table->dimensions : 0;
}

static uint64_t all_binary_size(const struct vector_table *table)
{
    return (uint64_t)table->binary_size * VECTOR_BLOCK_ROWS * table->block_capacity;
}

static void resize_arrays(struct vector_table *table)
{
    table->block_capacity = block_count(table) + block_count(table) / 8 + 1;
    table->blocks = mem_resize(table->blocks, table->block_capacity * sizeof(void *));
    if (table->binary_size > 0) table->binary = mem_resize(table->binary, all_binary_size(table));
}

static void add_block(struct vector_table *table)
{
    const uint32_t count = block_count(table);
    if (count == 0 && table->binary_size > 0) table->means = mem_zero(means_size(table));
    if (count == table->block_capacity) resize_arrays(table);
    table->blocks[count] = mem_alloc(block_size(table));
    /* A scan reads the unused rows too. */
    if (table->binary_size > 0)
        memset(vector_table_binary(table, table->row_count), 0,
               (uint64_t)VECTOR_BLOCK_ROWS * table->binary_size);
}

static void remove_block(struct vector_table *table)
{
    const uint32_t count = block_count(table) - 1;
    mem_free(table->blocks[count]);
    table->row_count = count * VECTOR_BLOCK_ROWS;
    if (table->outdated_count > table->row_count) table->outdated_count = table->row_count;
    if (count < table->block_capacity / 2) resize_arrays(table);
    if (count > 0) return;
    mem_free(table->binary);
    mem_free(table->blocks);
    mem_free(table->means);
    *table = (struct vector_table){.dimensions = table->dimensions,
                                   .binary_size = table->binary_size};
}

/* ---- binary codes ---------------------------------------------------------------------------- */

static void encode_binary(const struct vector_table *table, uint32_t row)
{
    binary_codes_encode(vector_table_at(table, row)->elements, vector_table_mean(table, row),
                        table->dimensions, vector_table_binary(table, row),
                        row % VECTOR_BLOCK_ROWS);
}

/* Sets @mean from a sample of the rows, and returns their variance. */
static double sample_mean(const struct vector_table *table, float *mean)
{
    double variance = 0;
    memset(mean, 0, table->dimensions * sizeof *mean);
    for (uint64_t sample = 0; sample < MEAN_SAMPLES; sample++) {
        /* A prime step does not follow a period in the order of the inserts. */
        const uint32_t row = (uint32_t)(sample * 2654435761u % table->row_count);
        const float *elements = vector_table_at(table, row)->elements;
        const double length = vector_table_scalar(table, row)->length;
        for (uint32_t i = 0; i < table->dimensions; i++) mean[i] += elements[i] / MEAN_SAMPLES;
        variance += length * length / MEAN_SAMPLES;
    }
    for (uint32_t i = 0; i < table->dimensions; i++) variance -= (double)mean[i] * mean[i];
    return variance;
}

/* Keeps the old mean, and with it all codes, unless the vectors have drifted. */
static void compute_mean(struct vector_table *table)
{
    const struct vector_format format = {VECTOR_FLOAT32, VECTOR_L2, table->dimensions};
    const uint64_t size = table->dimensions * sizeof *table->means;
    const float *old = memcpy(table->means + table->dimensions, table->means, size);
    const double variance = sample_mean(table, table->means);
    table->insert_count = 0;
    if (vector_distance(&format, table->means, old, 0) <= DRIFT_SHARE * variance) {
        memcpy(table->means, old, size);
    } else {
        table->outdated_count = block_count(table) * VECTOR_BLOCK_ROWS;
        table->mean_count++;
    }
}

/* The mean is computed again when half of the rows may be new. Returns the number of vectors read. */
static uint64_t follow_mean(struct vector_table *table)
{
    table->insert_count++;
    if (table->outdated_count == 0) {
        if (table->insert_count < MEAN_SAMPLES || table->insert_count < table->row_count / 2)
            return 0;
        compute_mean(table);
        return MEAN_SAMPLES;
    }
    if (table->insert_count % INSERTS_PER_UPDATE != 0) return 0;

    const uint32_t end = table->outdated_count;
    table->outdated_count -= VECTOR_BLOCK_ROWS;
    for (uint32_t row = table->outdated_count; row < end && row < table->row_count; row++)
        encode_binary(table, row);
    return VECTOR_BLOCK_ROWS;
}

/* ---- rows ------------------------------------------------------------------------------------ */

static bool is_unnormalized(const struct vector_table *table, uint32_t row)
{
    return !quantize_is_normalized(vector_table_scalar(table, row));
}

static void set_row(const struct vector_table *table, uint32_t row, struct stored_vector *vector)
{
    vector->row = row;
    table->blocks[row / VECTOR_BLOCK_ROWS]->vectors[row % VECTOR_BLOCK_ROWS] = vector;
    quantize_scalar(vector->elements, table->dimensions, vector_table_scalar(table, row));
    if (table->binary_size > 0) encode_binary(table, row);
}

uint64_t vector_table_insert(struct vector_table *table, struct stored_vector *vector)
{
    if (table->row_count % VECTOR_BLOCK_ROWS == 0) add_block(table);
    set_row(table, table->row_count++, vector);
    table->unnormalized_count += is_unnormalized(table, vector->row);
    return 1 + (table->binary_size > 0 ? follow_mean(table) : 0);
}

void vector_table_remove(struct vector_table *table, const struct stored_vector *vector)
{
    CHECK(vector->row < table->row_count);
    CHECK(vector_table_at(table, vector->row) == vector);

    const uint32_t last = table->row_count - 1;
    table->unnormalized_count -= is_unnormalized(table, vector->row);
    if (vector->row != last) set_row(table, vector->row, vector_table_at(table, last));
    if (last % VECTOR_BLOCK_ROWS == 0) remove_block(table);
    table->row_count = last;
}

uint64_t vector_table_size(const struct vector_table *table)
{
    if (table->row_count == 0) return 0;
    return means_size(table) + all_binary_size(table) +
           block_count(table) * (block_size(table) + 2 * sizeof(void *));
}

bool vector_table_free_some(struct vector_table *table, uint64_t count)
{
    for (; count > 0 && table->row_count > 0; count--) remove_block(table);
    return table->row_count == 0;
}
