#include "node/search/search_terms.h"

#include <stddef.h>

#include "node/search/search_index.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/element.h"

#define ENTRY_OVERHEAD_SIZE 46u /* Of a keydir, with the pointer and the tables. */

STATIC_CHECK(SEARCH_TERM_SIZE_MAX + sizeof(uint64_t) < 1u << 11, "search_term.size");
STATIC_CHECK(SEARCH_OCCURRENCES_MAX < 1u << 21, "search_term.tally");

/* ---- bytes ----------------------------------------------------------------------------------- */

uint64_t search_term_begin(struct buf *out, uint32_t field)
{
    buf_u8(out, (uint8_t)(field + 1)); /* Only reserved keys begin with 0. */
    return out->size - 1;
}

void search_term_end(struct buf *out, uint64_t begin)
{
    if (out->size - begin <= SEARCH_TERM_SIZE_MAX) return;
    const uint64_t hash = hash64(out->data + begin, out->size - begin);
    out->size = begin + SEARCH_TERM_SIZE_MAX;
    buf_u64(out, hash);
}

void search_term_number(struct buf *out, uint32_t field, double number)
{
    (void)search_term_begin(out, field);
    buf_u64(out, __builtin_bswap64(element_score_order(number)));
}

double search_term_geo_score(struct slice bytes)
{
    /* The ordered form of a number that is not negative differs only in its sign bit. */
    const uint64_t bits = element_number(bytes.data + 1) & INT64_MAX;
    double score = 0;
    memcpy(&score, &bits, sizeof score);
    return score;
}

/* ---- the dictionary -------------------------------------------------------------------------- */

struct search_term *search_term_find(const struct search_index *index, struct slice bytes)
{
    const struct keydir_entry *entry = index->terms != NULL ? keydir_find(index->terms, bytes)
                                                            : NULL;
    return entry != NULL ? search_term_of(entry) : NULL;
}

static uint64_t allocated_size(uint64_t size)
{
    const uint64_t whole = offsetof(struct search_term, bytes) + size;
    return whole > sizeof(struct search_term) ? whole : sizeof(struct search_term);
}

uint64_t search_term_size(const struct search_term *term)
{
    return SEARCH_ALLOCATION_SIZE + allocated_size(term->size);
}

/* About what @term takes in the dictionary and in the stems. */
static uint64_t entries_size(const struct search_term *term)
{
    const uint64_t size = term->size;
    return ENTRY_OVERHEAD_SIZE + size + (term->is_inflected ? ENTRY_OVERHEAD_SIZE + 2 * size : 0);
}

static void fit_table(struct search_terms *table)
{
    const uint32_t capacity = id_pool_capacity(&table->ids, table->capacity);
    if (capacity != table->capacity)
        table->by_id = mem_resize(table->by_id, capacity * sizeof(void *));
    table->capacity = capacity;
    table->version++;
}

static struct search_term *add(struct search_index *index, struct slice bytes)
{
    struct search_terms *table = &index->table;
    struct search_term *term = mem_alloc(allocated_size(bytes.size));
    *term = (struct search_term){.postings.spare = 0,
                                 .id = (id_pool_take(&table->ids) + 1) & INT32_MAX,
                                 .size = bytes.size & 0x7FFu};
    memcpy(term->bytes, bytes.data, bytes.size);
    index->size += search_term_size(term);
    fit_table(table);
    table->by_id[term->id - 1] = term;

    if (index->terms == NULL) index->terms = keydir_create(index->hash_seed);
    keydir_put(index->terms, bytes, slice_of(&term, sizeof(void *)), 0, 0, 0, (struct place){0},
               NULL);
    term->is_inflected = search_stems_add(index, term);
    return term;
}

static void end_retirement(struct search_index *index, struct search_term *term)
{
    term->postings.spare = 0;
    index->table.retired_count--;
    index->table.retired_size -= entries_size(term);
}

struct search_term *search_terms_use(struct search_index *index, struct slice bytes, bool *is_new)
{
    struct search_term *term = search_term_find(index, bytes);
    *is_new = term == NULL;
    if (term == NULL) return add(index, bytes);
    if (search_term_is_retired(term)) {
        end_retirement(index, term);
        index->size += search_term_size(term);
    }
    return term;
}

void search_terms_retire(struct search_index *index, struct search_term *term)
{
    const struct search_change change = {
        .revision = index->revision, .term = term, .has_term = true};
    CHECK(term->postings.count == 0);
    search_history_add(&index->history, change, search_term_size(term) + entries_size(term));
    term->postings.spare = index->history.end;
    index->size -= search_term_size(term);
    index->table.retired_count++;
    index->table.retired_size += entries_size(term);
}

void search_terms_drop(struct search_index *index, struct search_term *term)
{
    struct search_terms *table = &index->table;
    if (term->postings.count > 0 || term->postings.spare != search_history_begin(&index->history))
        return;

    end_retirement(index, term);
    search_stems_remove(index, term);
    CHECK(keydir_remove(index->terms, search_term_bytes(term), NULL));
    table->by_id[term->id - 1] = NULL;
    id_pool_release(&table->ids, term->id - 1u);
    fit_table(table);
    mem_free(term);
}

uint64_t search_terms_count(const struct search_index *index)
{
    return index->terms != NULL ? keydir_count(index->terms) - index->table.retired_count : 0;
}

uint64_t search_terms_size(const struct search_index *index)
{
    const uint64_t size = search_stems_size(&index->stems) +
                          index->table.capacity * sizeof(void *) +
                          (index->terms != NULL ? keydir_used(index->terms) : 0);
    return size > index->table.retired_size ? size - index->table.retired_size : 0;
}

bool search_terms_free_some(struct search_index *index, uint64_t count)
{
    struct search_terms *table = &index->table;
    for (; count > 0 && table->ids.end > 0; count--) {
        struct search_term *term = table->by_id[--table->ids.end];
        if (term == NULL) continue;
        search_stems_remove(index, term);
        postings_close(&term->postings, &index->size);
        index->size -= search_term_size(term);
        mem_free(term);
    }
    if (table->ids.end > 0) return false;
    search_stems_close(&index->stems);
    id_pool_close(&table->ids);
    mem_free(table->by_id);
    return true;
}
