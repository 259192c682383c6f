#include "node/search/search_vectors.h"

#include "node/search/search_index.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define DIMENSIONS_PER_UNIT 256u

/* Iterates over the vectors of a document, which may be NULL. Set the first two fields. */
struct iterator {
    const struct search_index *index;
    struct search_document *document;
    uint32_t field;
    uint64_t offset; /* Of the next vector, in the data of that field. */
    struct vector_table *table;
    struct stored_vector *vector;
};

static bool next_vector(struct iterator *at)
{
    const struct schema *schema = &at->index->schema;
    if (at->document == NULL || at->index->vectors.tables == NULL) return false;
    for (; at->field < at->document->field_count; at->field++, at->offset = 0) {
        const struct search_value *value = &at->document->values[at->field];
        if (schema->fields[at->field].kind != SCHEMA_VECTOR || at->offset >= value->size) continue;
        at->table = &at->index->vectors.tables[at->field];
        at->vector = (void *)((uint8_t *)at->document + at->document->data_offset + value->offset +
                              at->offset);
        at->offset += vector_stored_size(at->table->dimensions);
        return true;
    }
    return false;
}

/* A vector without a row keeps an arbitrary row number. */
static bool has_row(const struct iterator *at)
{
    return at->vector->row < at->table->row_count &&
           vector_table_at(at->table, at->vector->row) == at->vector;
}

static uint64_t row_units(const struct vector_table *table)
{
    return 1 + table->dimensions / DIMENSIONS_PER_UNIT;
}

/* Returns the units of work. */
static uint64_t ensure_row(const struct iterator *at)
{
    if (has_row(at)) return 0;
    at->vector->offset = (uint32_t)((uint8_t *)at->vector - (uint8_t *)at->document);
    return vector_table_insert(at->table, at->vector) * row_units(at->table);
}

/* ---- documents ------------------------------------------------------------------------------- */

/* For the fields from @first on. */
static void create_tables(struct search_index *index, uint32_t first)
{
    const struct schema *schema = &index->schema;
    struct search_vectors *vectors = &index->vectors;
    bool has_vectors = false;
    for (uint32_t i = 0; i < schema->field_count; i++)
        has_vectors |= schema->fields[i].kind == SCHEMA_VECTOR;
    if (!has_vectors) return;

    vectors->tables = mem_resize(vectors->tables, schema->field_count * sizeof *vectors->tables);
    for (uint32_t i = first; i < schema->field_count; i++)
        vectors->tables[i] = vector_table_create(schema->fields[i].vector.dimensions,
                                                 schema->fields[i].is_hnsw);
}

void search_vectors_extend(struct search_index *index, uint32_t first)
{
    if (index->vectors.tables != NULL) create_tables(index, first);
}

void search_vectors_add(const struct document_context *context, struct search_index *index,
                        struct search_document *document)
{
    struct search_vectors *vectors = &index->vectors;
    if (vectors->tables == NULL) create_tables(index, 0);
    for (struct iterator at = {.index = index, .document = document}; next_vector(&at);) {
        vectors->needed_size += vector_row_size_max(at.table->dimensions);
        document_charge(context, vectors->state != SEARCH_VECTORS_DROPPED ? ensure_row(&at) : 1);
    }
}

void search_vectors_remove(const struct document_context *context, struct search_index *index,
                           struct search_document *document)
{
    struct search_vectors *vectors = &index->vectors;
    for (struct iterator at = {.index = index, .document = document}; next_vector(&at);) {
        vectors->needed_size -= vector_row_size_max(at.table->dimensions);
        if (vectors->state != SEARCH_VECTORS_DROPPED && has_row(&at))
            vector_table_remove(at.table, at.vector);
        vectors->removal_count++;
        document_charge(context, row_units(at.table));
    }
}

uint64_t search_vectors_size(const struct search_index *index)
{
    uint64_t size = 0;
    for (uint32_t i = 0; index->vectors.tables != NULL && i < index->schema.field_count; i++)
        size += vector_table_size(&index->vectors.tables[i]);
    return size;
}

/* ---- dropping and filling -------------------------------------------------------------------- */

bool search_vectors_drop(struct search_index *index, uint64_t count)
{
    struct search_vectors *vectors = &index->vectors;
    if (vectors->state == SEARCH_VECTORS_COMPLETE) {
        const uint64_t size = search_vectors_size(index);
        vectors->excess_size = size > vectors->needed_size ? size - vectors->needed_size : 0;
    }
    vectors->state = SEARCH_VECTORS_DROPPED;
    vectors->drop_count++;
    for (uint32_t i = 0; index->vectors.tables != NULL && i < index->schema.field_count; i++) {
        if (!vector_table_free_some(&index->vectors.tables[i], count)) return false;
    }
    return true;
}

void search_vectors_fill(struct search_index *index, int64_t units)
{
    struct search_vectors *vectors = &index->vectors;
    CHECK(vectors->state != SEARCH_VECTORS_COMPLETE);
    if (vectors->state == SEARCH_VECTORS_DROPPED) CHECK(search_vectors_size(index) == 0);
    if (vectors->state == SEARCH_VECTORS_DROPPED || vectors->unfilled_count > index->slot_count)
        vectors->unfilled_count = index->slot_count;
    vectors->state = SEARCH_VECTORS_FILLING;

    for (; vectors->unfilled_count > 0; vectors->unfilled_count--) {
        struct iterator at = {.index = index,
                              .document = index->slots[vectors->unfilled_count - 1].document};
        while (units >= 0 && next_vector(&at)) units -= (int64_t)ensure_row(&at);
        if (units-- < 0) return;
    }
    vectors->state = SEARCH_VECTORS_COMPLETE;
}

void search_vectors_check(const struct search_index *index)
{
    const struct search_vectors *vectors = &index->vectors;
    uint64_t needed_size = 0;
    uint64_t row_count = 0;
    for (uint32_t slot = 0; slot < index->slot_count; slot++) {
        for (struct iterator at = {.index = index, .document = index->slots[slot].document};
             next_vector(&at);) {
            needed_size += vector_row_size_max(at.table->dimensions);
            if (vectors->state == SEARCH_VECTORS_DROPPED) continue;
            /* KNN would miss a vector that has no row. */
            if (slot >= vectors->unfilled_count) CHECK(has_row(&at));
            row_count += has_row(&at);
        }
    }
    CHECK(needed_size == vectors->needed_size);
    if (vectors->state == SEARCH_VECTORS_COMPLETE) CHECK(vectors->unfilled_count == 0);
    if (vectors->state == SEARCH_VECTORS_DROPPED || vectors->tables == NULL) return;

    /* No row points to a freed document. */
    for (uint32_t i = 0; i < index->schema.field_count; i++)
        row_count -= vectors->tables[i].row_count;
    CHECK(row_count == 0);
}
