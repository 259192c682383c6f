#include "node/search/search_index.h"

#include <stddef.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"
#include "storage/format/element.h"

#define TERM_OVERHEAD_SIZE 160u /* Of a new term, with its entry in the dictionary. */
#define COPIED_KEY_SIZE_MAX 48u
#define RARE_POSTINGS_MAX 32u
#define RECENT_TERMS 1024u
#define NEW_TERM_UNITS (4u + STEMMER_UNITS)
#define POINTER_SIZE sizeof(void *)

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
    term->count = 0;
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

/* ---- documents ------------------------------------------------------------------------------- */

static uint64_t size_of(const struct search_document *document)
{
    return document->occurrences_offset +
           document->occurrence_count * sizeof(struct search_occurrence) + document->key_size;
}

/* Consumes one of search_draft.terms. */
static struct slice next_term(const uint8_t **terms)
{
    const struct slice bytes = slice_of(*terms + sizeof(uint16_t), get_u16(*terms));
    *terms = bytes.data + bytes.size;
    return bytes;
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
    resize_postings(index, term, 2 * term->capacity);
}

static void link_terms(const struct document_context *context, struct search_index *index,
                       struct search_document *document, const uint8_t *terms)
{
    struct search_occurrence *occurrence = search_occurrences_of(document);
    for (uint32_t i = 0; i < document->occurrence_count; i++, occurrence++) {
        const struct slice bytes = next_term(&terms);
        *occurrence = (struct search_occurrence){
            .posting = SEARCH_REPEATED,
            .offset = (uint32_t)((uint8_t *)occurrence - (uint8_t *)document)};
        if (bytes.size == 0) continue;
        struct search_term *term = search_term_find(index, bytes);
        document_charge(context, term != NULL ? 1 : NEW_TERM_UNITS);
        if (term == NULL) term = add_term(index, bytes);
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
        document_charge(context, 1);
        if (occurrence->posting >= SEARCH_UNLINKED) continue;
        remove_posting(index, occurrence);
        if (term->count == 0) {
            search_stems_remove(index, term);
            (void)keydir_remove(index->terms, search_term_bytes(term), NULL);
            free_postings(index, term);
            retire(index, term, sizeof *term + term->size);
        } else if (term->count < term->capacity / 4) {
            resize_postings(index, term, term->capacity / 2);
        }
    }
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

struct search_entry *search_index_find(const struct search_index *index, struct slice key)
{
    const uint64_t hash = hash64_seeded(key.data, key.size, index->hash_seed);
    HASHTABLE_EACH(struct search_entry, entry, &index->entries, hash, link) {
        if (slice_equal(search_key_of(entry), key)) return entry;
    }
    return NULL;
}

struct search_entry *search_index_entry(struct search_index *index, struct slice key)
{
    struct search_entry *entry = search_index_find(index, key);
    if (entry != NULL) return entry;
    const uint64_t hash = hash64_seeded(key.data, key.size, index->hash_seed);
    entry = allocate(index, sizeof *entry + key.size);
    *entry = (struct search_entry){.slot = index->slot_count, .key_size = (uint32_t)key.size};
    memcpy(entry->key, key.data, key.size);
    hashtable_insert(&index->entries, &entry->link, hash);
    if (index->slot_count == index->slot_capacity) resize_slots(index, 2 * index->slot_count + 4);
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
    return draft->data.size + 2 * draft->terms.size +
           (uint64_t)draft->head->occurrence_count * TERM_OVERHEAD_SIZE +
           search_stems_cost_max(draft->head->word_count, draft->terms.size);
}

static uint64_t new_term_cost(const struct search_index *index, struct slice bytes)
{
    return TERM_OVERHEAD_SIZE + 2 * bytes.size +
           (search_stems_may_have(&index->schema, bytes) ? search_stems_cost_max(1, bytes.size)
                                                         : 0);
}

uint64_t search_index_cost(const struct document_context *context, const struct search_index *index,
                           const struct search_draft *draft)
{
    /* The hashes of the terms that have been counted. One that has been displaced is counted again. */
    const uint64_t size = RECENT_TERMS * sizeof(uint64_t);
    uint64_t *recent = memset(arena_alloc(context->arena, size), 0, size);
    uint64_t cost = draft->data.size;
    const uint8_t *terms = draft->terms.data;
    for (uint32_t i = 0; i < draft->head->occurrence_count; i++) {
        const struct slice bytes = next_term(&terms);
        const uint64_t hash = hash64_seeded(bytes.data, bytes.size, index->hash_seed);
        document_charge(context, 1);
        cost += sizeof(struct search_occurrence);
        if (recent[hash % RECENT_TERMS] == hash) continue;
        recent[hash % RECENT_TERMS] = hash;
        cost += search_term_find(index, bytes) != NULL ? 2 * POINTER_SIZE
                                                       : new_term_cost(index, bytes);
    }
    return cost;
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
    CHECK(index->replaced == NULL); /* No earlier call is paused. */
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
    index->slots[entry->slot].document = document;
    index->failure_count += (uint64_t)has_failed - (uint64_t)entry->has_failed;
    entry->has_failed = has_failed;
    if (document != NULL) {
        document->entry = entry;
        index->document_count++;
        index->word_count += document->word_count;
        link_terms(context, index, document, draft->terms.data);
    }
    if (replaced != NULL) {
        CHECK(index->document_count > 0);
        CHECK(index->word_count >= replaced->word_count);
        index->document_count--;
        index->word_count -= replaced->word_count;
        unlink_terms(context, index, replaced);
        discount(index, size_of(replaced));
        index->replaced = NULL;
    }
    if (document != NULL || has_failed || entry->is_queued) return;
    remove_entry(index, entry);
    retire(index, entry, sizeof *entry + entry->key_size);
}

uint64_t search_index_size(const struct search_index *index)
{
    return index->size + index->slot_capacity * sizeof *index->slots +
           index->entries.used * POINTER_SIZE + search_stems_size(&index->stems) +
           (index->terms != NULL ? keydir_used(index->terms) : 0);
}

bool search_index_free_some(struct search_index *index, uint64_t count)
{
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
    return true;
}
