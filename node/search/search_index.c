#include "node/search/search_index.h"

#include <stddef.h>

#include "node/search/search_index_link.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define COPIED_KEY_SIZE_MAX 48u

/* A full node must be able to index its keys again after an upgrade, so these cannot grow. */
STATIC_CHECK(sizeof(struct search_value) <= 24, "as in release 0.4");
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

/* ---- documents ------------------------------------------------------------------------------- */

void search_draft_add_known(struct search_draft *draft, uint32_t id)
{
    uint8_t *end = buf_extend(&draft->terms, sizeof(uint16_t) + sizeof id);
    put_u16(end, SEARCH_KNOWN_TERM);
    put_u32(end + sizeof(uint16_t), id);
}

void search_draft_close(struct search_draft *draft)
{
    buf_close(&draft->head_room);
    buf_close(&draft->data);
    buf_close(&draft->terms);
}

uint64_t search_document_extra_size(const struct schema *schema,
                                    const struct search_document *document)
{
    uint64_t size = sizeof document->revision;
    for (uint32_t i = 0; i < search_value_count(document); i++) {
        const struct search_value *value = &document->values[i];
        if (value->has_expiry) size += sizeof value->source_hash;
        if (value->has_stop_words)
            size += align_up(sizeof(uint32_t) + search_stop_words_of(document, value).size, 8);
        if (i < document->field_count && schema->fields[i].kind == SCHEMA_VECTOR)
            size += value->size / vector_stored_size(schema->fields[i].vector.dimensions) *
                    sizeof(struct stored_vector);
    }
    return size;
}

/* Returns a document without its occurrences and its greatest frequency. */
static struct search_document *create_document(struct search_index *index,
                                               const struct search_draft *draft,
                                               struct search_entry *entry)
{
    struct search_document head = *draft->head;
    head.entry = entry;
    head.key_size = entry->key_size <= COPIED_KEY_SIZE_MAX ? (uint8_t)entry->key_size : 0;
    head.occurrences_offset = (uint32_t)(align_up(head.data_offset + draft->data.size, 8) +
                                         (head.word_count > 0 ? sizeof(double) : 0));
    struct search_document *document = allocate(index, search_document_size(&head));
    *document = head;
    memcpy(document->values, draft->head->values, head.data_offset - sizeof head);
    uint8_t *data = (uint8_t *)document + head.data_offset;
    if (draft->data.size > 0) memcpy(data, draft->data.data, draft->data.size);
    memset(data + draft->data.size, 0, -draft->data.size % 8); /* Checkpoints include it. */
    memcpy(search_occurrences_of(document) + head.occurrence_count, entry->key, head.key_size);
    return document;
}

/* Adds the share of @document, which may be NULL, to the counters. A @factor of UINT64_MAX subtracts it. */
static void count_document(struct search_index *index, const struct search_document *document,
                           uint64_t factor)
{
    if (document == NULL) return;
    index->document_count += factor;
    index->word_count += factor * document->word_count;
    index->partial_count += factor *
                            (document->field_count < schema_declared_count(&index->schema));
    index->field_ttl_count += factor * search_has_field_ttl(document);
    index->ttl_count += factor * search_has_ttl(document);
    index->extra_size += factor * search_document_extra_size(&index->schema, document);
    for (uint32_t field = 0; field < document->field_count; field++)
        index->occurrence_counts[field] += factor * document->values[field].count;
}

/* ---- entries --------------------------------------------------------------------------------- */

static void fit_slots(struct search_index *index)
{
    const uint32_t capacity = id_pool_capacity(&index->slot_ids, index->slot_capacity);
    index->slot_count = index->slot_ids.end;
    if (capacity == index->slot_capacity) return;
    index->slots = mem_resize(index->slots, capacity * sizeof *index->slots);
    if (index->lengths != NULL)
        index->lengths = mem_resize(index->lengths, capacity * sizeof *index->lengths);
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
    return entry != NULL ? index->slots[entry->slot].document : NULL;
}

struct search_entry *search_index_entry(struct search_index *index, struct slice key)
{
    uint64_t hash = 0;
    struct search_entry *entry = find_entry(index, key, &hash);
    if (entry != NULL) return entry;
    entry = allocate(index, sizeof *entry + key.size);
    *entry = (struct search_entry){.slot = id_pool_take(&index->slot_ids),
                                   .key_size = (uint32_t)key.size};
    memcpy(entry->key, key.data, key.size);
    hashtable_insert(&index->entries, &entry->link, hash);
    fit_slots(index);
    index->slots[entry->slot] = (struct search_slot){.entry = entry};
    return entry;
}

static void remove_entry(struct search_index *index, struct search_entry *entry)
{
    CHECK(entry->slot < index->slot_count);
    CHECK(index->slots[entry->slot].entry == entry);

    index->slots[entry->slot] = (struct search_slot){0};
    hashtable_remove(&index->entries, &entry->link);
    id_pool_release(&index->slot_ids, entry->slot);
    fit_slots(index);
}

void search_index_queue(struct search_index *index, struct slice key)
{
    search_index_queue_entry(index, search_index_entry(index, key));
}

void search_index_queue_entry(struct search_index *index, struct search_entry *entry)
{
    CHECK(!index->is_being_freed);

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

/* ---- changes --------------------------------------------------------------------------------- */

/* Does not pause, so a search finds each slot either unchanged or in the history. */
static void swap_documents(struct search_index *index, uint32_t slot,
                           struct search_document *replaced, struct search_document *document)
{
    const struct search_change change = {.revision = index->revision,
                                         .removed = replaced,
                                         .added = document,
                                         .retired = replaced,
                                         .slot = slot};
    index->is_changing = true;
    index->changing_position = index->history.end;
    search_history_add(&index->history, change,
                       replaced != NULL ? search_document_size(replaced) : 0);
    if (replaced != NULL) discount(index, search_document_size(replaced));
    count_document(index, replaced, UINT64_MAX);
    count_document(index, document, 1);

    index->pending = NULL;
    index->slots[slot].document = document;
    if (document == NULL) return;
    if (index->lengths == NULL && document->word_count > 0)
        index->lengths = mem_zero(index->slot_capacity * sizeof *index->lengths);
    if (index->lengths != NULL) index->lengths[slot] = document->word_count;
}

void search_index_put(const struct document_context *context, struct search_index *index,
                      struct search_entry *entry, const struct search_draft *draft, bool has_failed)
{
    CHECK(index->pending == NULL); /* No earlier call is paused. */
    CHECK(!index->is_changing);
    CHECK(index->slots[entry->slot].entry == entry);
    if (has_failed) CHECK(draft == NULL);

    struct search_document *replaced = index->slots[entry->slot].document;
    struct search_document *document = draft != NULL ? create_document(index, draft, entry) : NULL;
    struct search_link link = {.context = context,
                               .index = index,
                               .slot = entry->slot,
                               .removed = replaced,
                               .added = document};
    index->pending = document;
    search_link_prepare(&link, draft);
    index->failure_count += (uint64_t)has_failed - (uint64_t)entry->has_failed;
    entry->has_failed = has_failed;
    if (replaced != NULL || document != NULL) {
        swap_documents(index, entry->slot, replaced, document);
        search_link_update_postings(&link);
        if (document != NULL) search_vectors_add(context, index, document);
        search_vectors_remove(context, index, replaced);
        index->is_changing = false;
    }
    if (document != NULL || has_failed || entry->is_queued) return;
    remove_entry(index, entry);
    retire(index, entry, sizeof *entry + entry->key_size);
}

void search_index_drop_change(struct search_index *index)
{
    if (index->is_changing) CHECK(search_history_begin(&index->history) < index->changing_position);
    const struct search_change change = search_history_drop(&index->history);
    if (change.has_term) {
        search_terms_drop(index, change.term);
    } else {
        mem_free(change.retired);
    }
}

void search_index_extend(struct search_index *index, const struct schema *schema)
{
    const uint32_t old_count = schema_declared_count(&index->schema);
    CHECK(schema_declared_count(schema) > old_count);
    index->schema = *schema;
    index->partial_count = index->document_count;
    search_vectors_extend(index, old_count);
}

uint64_t search_index_size(const struct search_index *index)
{
    const uint64_t slot_size = sizeof *index->slots +
                               (index->lengths != NULL ? sizeof *index->lengths : 0);
    return index->size + search_terms_size(index) + search_vectors_size(index) +
           index->slot_capacity * slot_size + index->entries.used * sizeof(void *);
}

bool search_index_free_some(struct search_index *index, uint64_t count)
{
    index->is_being_freed = true;
    index->is_changing = false;
    if (!search_vectors_drop(index, count)) return false;
    for (; count > 0 && index->slot_count > 0; count--) {
        const struct search_slot last = index->slots[index->slot_count - 1];
        if (last.document != NULL)
            release(index, last.document, search_document_size(last.document));
        remove_entry(index, last.entry);
        release(index, last.entry, sizeof *last.entry + last.entry->key_size);
    }
    for (; count > 0 && index->history.count > 0; count--) search_index_drop_change(index);
    if (index->slot_count > 0 || index->history.count > 0 || !search_terms_free_some(index, count))
        return false;
    buf_close(&index->tallies);
    mem_free(index->pending);
    mem_free(index->slots);
    mem_free(index->lengths);
    mem_free(index->vectors.tables);
    return true;
}
