#include "node/search/search_index.h"

#include <stddef.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/element.h"

#define TERM_OVERHEAD_SIZE 160u /* Of a new term, with its entry in the dictionary. */
#define COPIED_KEY_SIZE_MAX 48u
#define RARE_POSTINGS_MAX 32u
#define POSTINGS_STEP 16u
#define POSTING_SIZE 9u /* With its share of the spare capacity. */
#define ENTRY_OVERHEAD_SIZE 128u
#define COUNTED_TERMS 65536u
#define NEW_TERM_UNITS (4u + STEMMER_UNITS)
#define POINTER_SIZE sizeof(void *)

/* A full node must be able to index its keys again after an upgrade, so these cannot grow. */
STATIC_CHECK(sizeof(struct search_value) <= 24, "as in release 0.4");
STATIC_CHECK(sizeof(struct search_occurrence) <= 16, "as in release 0.4");
STATIC_CHECK(sizeof(struct search_term) <= 32, "as in release 0.4");
STATIC_CHECK(sizeof(struct search_entry) <= 40, "as in release 0.4");
STATIC_CHECK(sizeof(struct search_document) <= 56, "as in release 0.4, with a revision");

/* mem_size() would depend on the allocator's history, and replicas should agree on when they are full. */
static void *allocate(struct search_index *index, uint64_t size)
{
    index->size += size + SEARCH_ALLOCATION_SIZE;
    return mem_alloc(size);
}

static void discount(struct search_index *index, uint64_t size)
{
    CHECK(index->size >= size + SEARCH_ALLOCATION_SIZE);
    index->size -= size + SEARCH_ALLOCATION_SIZE;
}

static void release(struct search_index *index, void *memory, uint64_t size)
{
    discount(index, size);
    mem_free(memory);
}

/* For memory that a replaced document may refer to. */
static void retire(struct search_index *index, void *memory, uint64_t size)
{
    discount(index, size);
    search_history_add(&index->history,
                       (struct search_change){.revision = index->revision, .retired = memory},
                       size);
}

/* ---- terms ----------------------------------------------------------------------------------- */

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

struct search_term *search_term_of(const struct keydir_entry *entry)
{
    struct search_term *term = NULL;
    const struct slice pointer = keydir_info(entry).inline_value;
    CHECK(pointer.data != NULL);
    memcpy(&term, pointer.data, POINTER_SIZE);
    return term;
}

struct search_term *search_term_find(const struct search_index *index, struct slice bytes)
{
    const struct keydir_entry *entry = index->terms != NULL ? keydir_find(index->terms, bytes)
                                                            : NULL;
    return entry != NULL ? search_term_of(entry) : NULL;
}

static struct search_term *add_term(struct search_index *index, struct slice bytes)
{
    struct search_term *term = allocate(index, sizeof *term + bytes.size);
    term->postings = &term->only;
    term->count = term->number = 0;
    term->capacity = 1;
    term->size = (uint16_t)bytes.size;
    memcpy(term->bytes, bytes.data, bytes.size);
    if (index->terms == NULL) index->terms = keydir_create(index->hash_seed);
    keydir_put(index->terms, bytes, slice_of(&term, POINTER_SIZE), 0, 0, 0, (struct place){0},
               NULL);
    search_stems_add(index, term);
    return term;
}

static void free_postings(struct search_index *index, struct search_term *term)
{
    if (term->capacity > 1) release(index, term->postings, term->capacity * POINTER_SIZE);
}

static void resize_postings(struct search_index *index, struct search_term *term, uint32_t capacity)
{
    CHECK(capacity > 1);
    CHECK(capacity >= term->count);

    if (term->capacity == 1) {
        term->postings = allocate(index, capacity * POINTER_SIZE);
        term->postings[0] = term->only;
    } else {
        term->postings = mem_resize(term->postings, capacity * POINTER_SIZE);
        index->size += capacity * POINTER_SIZE - term->capacity * POINTER_SIZE;
    }
    term->capacity = capacity;
}

void search_term_reserve(struct search_index *index, struct search_term *term, uint32_t count)
{
    if (count > term->capacity) resize_postings(index, term, count);
}

/* ---- documents ------------------------------------------------------------------------------- */

static uint64_t size_of(const struct search_document *document)
{
    return document->occurrences_offset +
           document->occurrence_count * sizeof(struct search_occurrence) + document->key_size;
}

void search_draft_add_known(struct search_draft *draft, const struct search_term *term)
{
    uint8_t *end = buf_extend(&draft->terms, sizeof(uint16_t) + POINTER_SIZE);
    put_u16(end, SEARCH_KNOWN_TERM);
    memcpy(end + sizeof(uint16_t), &term, POINTER_SIZE);
}

/* Consumes one of search_draft.terms. Returns no bytes for a gap, and for a term that is @known. */
static struct slice next_term(const uint8_t **terms, struct search_term **known)
{
    const struct slice bytes = slice_of(*terms + sizeof(uint16_t), get_u16(*terms));
    *known = NULL;
    if (bytes.size != SEARCH_KNOWN_TERM) {
        *terms = bytes.data + bytes.size;
        return bytes;
    }
    memcpy(known, bytes.data, POINTER_SIZE);
    *terms = bytes.data + POINTER_SIZE;
    return slice_of(bytes.data, 0);
}

static void remove_posting(struct search_index *index, struct search_occurrence *occurrence)
{
    struct search_term *term = occurrence->term;
    CHECK(occurrence->posting < term->count);
    CHECK(term->postings[occurrence->posting] == occurrence);

    struct search_occurrence *last = term->postings[--term->count];
    term->postings[occurrence->posting] = last;
    last->posting = occurrence->posting;
    occurrence->posting = SEARCH_UNLINKED;
    index->posting_count--;
}

/* Makes room in the full postings of @term. Most terms are rare, and must not grow because a document is rewritten. */
static void make_room(struct search_index *index, struct search_term *term)
{
    const struct search_document *replaced = index->replaced;
    for (uint32_t i = 0; replaced != NULL && term->count <= RARE_POSTINGS_MAX && i < term->count;
         i++) {
        if ((uintptr_t)term->postings[i] - (uintptr_t)replaced >= size_of(replaced)) continue;
        remove_posting(index, term->postings[i]);
        return;
    }
    /* Doubling would let one small write take much memory, when many terms are full at once. */
    resize_postings(index, term,
                    term->capacity + (term->capacity < POSTINGS_STEP
                                          ? term->capacity
                                          : POSTINGS_STEP + term->capacity / 16));
}

static struct search_term *find_or_add_term(const struct document_context *context,
                                            struct search_index *index, struct slice bytes)
{
    struct search_term *term = search_term_find(index, bytes);
    document_charge(context, term != NULL ? 1 : NEW_TERM_UNITS);
    return term != NULL ? term : add_term(index, bytes);
}

static void link_terms(const struct document_context *context, struct search_index *index,
                       struct search_document *document, const uint8_t *terms)
{
    struct search_occurrence *occurrence = search_occurrences_of(document);
    for (uint32_t i = 0; i < document->occurrence_count; i++, occurrence++) {
        struct search_term *term = NULL;
        const struct slice bytes = next_term(&terms, &term);
        *occurrence = (struct search_occurrence){
            .posting = SEARCH_REPEATED,
            .offset = (uint32_t)((uint8_t *)occurrence - (uint8_t *)document)};
        if (bytes.size > 0) term = find_or_add_term(context, index, bytes);
        document_charge(context, i % 8 == 7);
        if (term == NULL) continue;
        occurrence->term = term;
        /* An earlier occurrence in this document is the term's last posting. */
        if (term->count > 0 &&
            (uintptr_t)term->postings[term->count - 1] - (uintptr_t)document < occurrence->offset)
            continue;
        if (term->count == term->capacity) make_room(index, term);
        CHECK(term->count < term->capacity);
        occurrence->posting = term->count;
        term->postings[term->count++] = occurrence;
        index->posting_count++;
    }
}

static void unlink_terms(const struct document_context *context, struct search_index *index,
                         const struct search_document *document)
{
    struct search_occurrence *occurrence = search_occurrences_of(document);
    for (uint32_t i = 0; i < document->occurrence_count; i++, occurrence++) {
        struct search_term *term = occurrence->term;
        document_charge(context, occurrence->posting < SEARCH_UNLINKED || i % 32 == 0);
        if (occurrence->posting >= SEARCH_UNLINKED) continue;
        remove_posting(index, occurrence);
        if (term->count == 0) {
            search_stems_remove(index, term);
            (void)keydir_remove(index->terms, search_term_bytes(term), NULL);
            free_postings(index, term);
            retire(index, term, sizeof *term + term->size);
            document_charge(context, STEMMER_UNITS);
        } else if (term->count < term->capacity / 4) {
            resize_postings(index, term, term->capacity / 2);
        }
    }
}

uint64_t search_document_extra_size(const struct schema *schema,
                                    const struct search_document *document)
{
    uint64_t size = sizeof document->revision;
    for (uint32_t i = 0; i < schema->field_count; i++) {
        const struct search_value *value = &document->values[i];
        if (value->has_expiry) size += sizeof value->source_hash;
        if (value->has_stop_words)
            size += align_up(sizeof(uint32_t) + search_stop_words_of(document, i).size, 8);
        if (schema->fields[i].kind == SCHEMA_VECTOR)
            size += value->size / vector_stored_size(schema->fields[i].vector.dimensions) *
                    sizeof(struct stored_vector);
    }
    return size;
}

static struct search_document *create_document(struct search_index *index,
                                               const struct search_draft *draft, struct slice key)
{
    struct search_document head = *draft->head;
    head.key_size = key.size <= COPIED_KEY_SIZE_MAX ? (uint8_t)key.size : 0;
    const uint64_t values_size = index->schema.field_count * sizeof(struct search_value);
    head.data_offset = (uint32_t)(sizeof head + values_size);
    head.occurrences_offset = (uint32_t)align_up(head.data_offset + draft->data.size, 8);
    struct search_document *document = allocate(index, size_of(&head));
    *document = head;
    memcpy(document->values, draft->head->values, values_size);
    if (draft->data.size > 0)
        memcpy((uint8_t *)document + head.data_offset, draft->data.data, draft->data.size);
    memcpy(search_occurrences_of(document) + head.occurrence_count, key.data, head.key_size);
    return document;
}

/* ---- entries --------------------------------------------------------------------------------- */

static void resize_slots(struct search_index *index, uint32_t capacity)
{
    index->slots = mem_resize(index->slots, capacity * sizeof *index->slots);
    index->slot_capacity = capacity;
}

static struct search_entry *find_entry(const struct search_index *index, struct slice key,
                                       uint64_t *hash)
{
    *hash = hash64_seeded(key.data, key.size, index->hash_seed);
    HASHTABLE_EACH(struct search_entry, entry, &index->entries, *hash, link) {
        if (slice_equal(search_key_of(entry), key)) return entry;
    }
    return NULL;
}

const struct search_document *search_index_find(const struct search_index *index, struct slice key)
{
    uint64_t hash = 0;
    const struct search_entry *entry = find_entry(index, key, &hash);
    if (entry == NULL) return NULL;
    return entry == index->changing ? index->replaced : index->slots[entry->slot].document;
}

struct search_entry *search_index_entry(struct search_index *index, struct slice key)
{
    uint64_t hash = 0;
    struct search_entry *entry = find_entry(index, key, &hash);
    if (entry != NULL) return entry;
    entry = allocate(index, sizeof *entry + key.size);
    *entry = (struct search_entry){.slot = index->slot_count, .key_size = (uint32_t)key.size};
    memcpy(entry->key, key.data, key.size);
    hashtable_insert(&index->entries, &entry->link, hash);
    if (index->slot_count == index->slot_capacity)
        resize_slots(index, index->slot_count + index->slot_count / 8 + 4);
    index->slots[index->slot_count++] = (struct search_slot){.entry = entry};
    return entry;
}

static void remove_entry(struct search_index *index, struct search_entry *entry)
{
    CHECK(entry->slot < index->slot_count);
    CHECK(index->slots[entry->slot].entry == entry);

    const struct search_slot last = index->slots[--index->slot_count];
    index->slots[entry->slot] = last;
    last.entry->slot = entry->slot;
    hashtable_remove(&index->entries, &entry->link);
    if (index->slot_count + 4 < index->slot_capacity / 4)
        resize_slots(index, index->slot_capacity / 2);
}

void search_index_queue(struct search_index *index, struct slice key)
{
    search_index_queue_entry(index, search_index_entry(index, key));
}

void search_index_queue_entry(struct search_index *index, struct search_entry *entry)
{
    CHECK(!index->is_freeing_terms);

    if (entry->is_queued) return;
    entry->is_queued = true;
    entry->next = NULL;
    *(index->queue_head != NULL ? &index->queue_tail->next : &index->queue_head) = entry;
    index->queue_tail = entry;
    index->queued_count++;
}

struct search_entry *search_index_take(struct search_index *index)
{
    struct search_entry *entry = index->queue_head;
    if (entry == NULL) return NULL;
    CHECK(entry->is_queued);
    CHECK(index->taken_count < index->queued_count);

    index->queue_head = entry->next;
    index->taken_count++;
    entry->is_queued = false;
    return entry;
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
static uint64_t document_cost(const struct schema *schema, const struct search_document *head,
                              uint64_t data_size, bool includes_tables)
{
    uint64_t cost = sizeof *head + schema->field_count * sizeof *head->values +
                    align_up(data_size, 8) +
                    head->occurrence_count * sizeof(struct search_occurrence);
    for (uint32_t i = 0; includes_tables && i < schema->field_count; i++) {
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
    uint64_t cost = document_cost(&index->schema, draft->head, draft->data.size,
                                  counted->includes_tables);
    for (uint32_t i = 0; i < draft->head->occurrence_count; i++) {
        struct search_term *known = NULL;
        const struct slice bytes = next_term(&terms, &known);
        if (bytes.size == 0) continue;
        const bool is_first = count_term(counted, bytes);
        document_charge(context, is_first || i % 16 == 0);
        cost += POSTING_SIZE;
        if (is_first && search_term_find(index, bytes) == NULL)
            counted->size += new_term_cost(index, bytes);
    }
    if (old == NULL) return cost + ENTRY_OVERHEAD_SIZE + 2 * key.size;
    const uint64_t freed = document_cost(
        &index->schema, old, old->occurrences_offset - old->data_offset, counted->includes_tables);
    return cost > freed ? cost - freed : 0;
}

void search_draft_close(struct search_draft *draft)
{
    buf_close(&draft->head_room);
    buf_close(&draft->data);
    buf_close(&draft->terms);
}

/* The new document comes first, so that the terms which both have stay in the dictionary. */
void search_index_put(const struct document_context *context, struct search_index *index,
                      struct search_entry *entry, const struct search_draft *draft, bool has_failed)
{
    CHECK(index->changing == NULL); /* No earlier call is paused. */
    CHECK(index->slots[entry->slot].entry == entry);
    if (has_failed) CHECK(draft == NULL);

    struct search_document *document = draft != NULL
                                           ? create_document(index, draft, search_key_of(entry))
                                           : NULL;
    struct search_document *replaced = index->slots[entry->slot].document;
    const struct search_change change = {
        .revision = index->revision, .removed = replaced, .added = document, .retired = replaced};
    if (replaced != NULL || document != NULL)
        search_history_add(&index->history, change, replaced != NULL ? size_of(replaced) : 0);
    index->replaced = replaced;
    index->changing = entry;
    index->slots[entry->slot].document = document;
    index->failure_count += (uint64_t)has_failed - (uint64_t)entry->has_failed;
    entry->has_failed = has_failed;
    if (document != NULL) {
        document->entry = entry;
        index->document_count++;
        index->word_count += document->word_count;
        link_terms(context, index, document, draft->terms.data);
        index->extra_size += search_document_extra_size(&index->schema, document);
        search_vectors_add(context, index, document);
    }
    if (replaced != NULL) {
        CHECK(index->document_count > 0);
        CHECK(index->word_count >= replaced->word_count);
        index->document_count--;
        index->word_count -= replaced->word_count;
        unlink_terms(context, index, replaced);
        search_vectors_remove(context, index, replaced);
        index->extra_size -= search_document_extra_size(&index->schema, replaced);
        discount(index, size_of(replaced));
        index->replaced = NULL;
    }
    index->changing = NULL;
    if (document != NULL || has_failed || entry->is_queued) return;
    remove_entry(index, entry);
    retire(index, entry, sizeof *entry + entry->key_size);
}

uint64_t search_index_size(const struct search_index *index)
{
    return index->size + search_stems_size(&index->stems) + search_vectors_size(index) +
           index->slot_capacity * sizeof *index->slots + index->entries.used * POINTER_SIZE +
           (index->terms != NULL ? keydir_used(index->terms) : 0);
}

bool search_index_free_some(struct search_index *index, uint64_t count)
{
    if (!search_vectors_drop(index, count)) return false;
    for (; count > 0 && index->slot_count > 0; count--) {
        const struct search_slot last = index->slots[index->slot_count - 1];
        if (last.document != NULL) release(index, last.document, size_of(last.document));
        remove_entry(index, last.entry);
        release(index, last.entry, sizeof *last.entry + last.entry->key_size);
    }
    for (; count > 0 && index->history.count > 0; count--) search_history_drop(&index->history);
    if (index->slot_count > 0 || index->history.count > 0) return false;
    if (!index->is_freeing_terms && index->terms != NULL)
        index->next_term = keydir_seek(index->terms, (struct slice){0}, &index->cursor);
    index->is_freeing_terms = true;
    for (; count > 0 && index->next_term != NULL; count--) {
        struct search_term *term = search_term_of(index->next_term);
        search_stems_remove(index, term);
        free_postings(index, term);
        release(index, term, sizeof *term + term->size);
        index->next_term = keydir_next(&index->cursor);
    }
    if (index->next_term != NULL) return false;
    search_stems_close(&index->stems);
    mem_free(index->slots);
    mem_free(index->vectors.tables);
    return true;
}
