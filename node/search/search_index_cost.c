/* search_index_cost.c - bounds the memory that a document adds to an index. See search_index.h. */
#include "node/search/search_index.h"
#include "storage/base/hash.h"

#define TERM_OVERHEAD_SIZE 160u /* Of a new term, with its entry in the dictionary. */
#define POSTING_SIZE 6u         /* With its share of the spare capacity. */
#define ENTRY_OVERHEAD_SIZE 128u
#define COUNTED_TERMS 65536u
/* What release 0.5 takes in addition, or less. */
#define OCCURRENCE_EXCESS_SIZE 12u
#define POSTING_EXCESS_SIZE 3u
#define TERM_SAVED_SIZE 8u

uint64_t search_index_rollback_size(const struct search_index *index)
{
    uint64_t size = index->posting_count * POSTING_EXCESS_SIZE;
    for (uint32_t field = 0; field < index->schema.field_count; field++)
        size += index->occurrence_counts[field] * OCCURRENCE_EXCESS_SIZE;
    const uint64_t saved_size = search_terms_count(index) * TERM_SAVED_SIZE +
                                (index->lengths != NULL ? index->document_count : 0) *
                                    (sizeof *index->lengths + sizeof(double));
    return size > saved_size ? size - saved_size : 0;
}

uint64_t search_index_cost_max(const struct search_draft *draft)
{
    return 2 * draft->data.size + 2 * draft->terms.size +
           (uint64_t)draft->head->occurrence_count * TERM_OVERHEAD_SIZE +
           search_stems_cost_max(draft->head->word_count, draft->terms.size);
}

static uint64_t new_term_cost(const struct search_index *index, struct slice bytes)
{
    return TERM_OVERHEAD_SIZE + 2 * bytes.size +
           (search_stems_may_have(&index->schema, bytes) ? search_stems_cost_max(1, bytes.size)
                                                         : 0);
}

/* What a document with @head and @data_size bytes of data takes, apart from its key and its terms. */
static uint64_t document_cost(const struct search_index *index, const struct search_document *head,
                              uint64_t data_size, bool includes_tables)
{
    const struct schema *schema = &index->schema;
    uint64_t cost = head->data_offset + align_up(data_size, 8) +
                    (head->word_count > 0 ? sizeof(double) : 0) +
                    head->occurrence_count *
                        (sizeof(uint32_t) + (index->counts_as_0_5 ? OCCURRENCE_EXCESS_SIZE : 0));
    for (uint32_t i = 0; includes_tables && i < head->field_count; i++) {
        const uint32_t dimensions = schema->fields[i].vector.dimensions;
        if (schema->fields[i].kind == SCHEMA_VECTOR)
            cost += head->values[i].size / vector_stored_size(dimensions) *
                    vector_row_size_max(dimensions);
    }
    return cost;
}

/* True if @bytes had not been counted. */
static bool count_term(const struct search_counted *counted, struct slice bytes)
{
    const uint64_t size = COUNTED_TERMS * sizeof(uint32_t);
    if (counted->hashes->size == 0) memset(buf_extend(counted->hashes, size), 0, size);
    const uint64_t hash = hash64_seeded(bytes.data, bytes.size, counted->seed);
    uint8_t *place = counted->hashes->data + hash % COUNTED_TERMS * sizeof(uint32_t);
    const bool is_new = get_u32(place) != hash >> 32;
    put_u32(place, (uint32_t)(hash >> 32));
    return is_new;
}

uint64_t search_index_cost(const struct document_context *context, const struct search_index *index,
                           struct slice key, const struct search_draft *draft,
                           struct search_counted *counted)
{
    const struct search_document *old = search_index_find(index, key);
    const uint8_t *terms = draft->terms.data;
    uint64_t cost = document_cost(index, draft->head, draft->data.size, counted->includes_tables);
    for (uint32_t i = 0; i < draft->head->occurrence_count; i++) {
        uint32_t id = 0;
        const struct slice bytes = search_draft_next(&terms, &id);
        if (bytes.size == 0) continue;
        const bool is_first = count_term(counted, bytes);
        document_charge(context, is_first || i % 16 == 0);
        cost += POSTING_SIZE + (index->counts_as_0_5 ? POSTING_EXCESS_SIZE : 0);
        if (!is_first) continue;
        const struct search_term *term = search_term_find(index, bytes);
        if (term == NULL || search_term_is_retired(term))
            counted->size += new_term_cost(index, bytes);
    }
    if (old == NULL) return cost + ENTRY_OVERHEAD_SIZE + 2 * key.size;
    const uint64_t freed = document_cost(index, old, search_data_end(old) - old->data_offset,
                                         counted->includes_tables);
    return cost > freed ? cost - freed : 0;
}
