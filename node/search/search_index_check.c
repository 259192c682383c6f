/* search_index_check.c - verifies the invariants of one search index (search_index.h). It changes nothing. */
#include "node/search/search_index.h"
#include "storage/base/check.h"

/* What the counters of an index must be. */
struct totals {
    uint64_t document_count, word_count, posting_count;
    uint64_t size, extra_size;
};

/* ---- entries --------------------------------------------------------------------------------- */

static bool is_in_table(const struct search_index *index, const struct search_entry *wanted)
{
    HASHTABLE_EACH(const struct search_entry, entry, &index->entries, wanted->link.hash, link) {
        if (entry == wanted) return true;
    }
    return false;
}

/* Builds, stalls and eviction wait until taken_count has reached an earlier queued_count. */
static void check_queue(const struct search_index *index, uint64_t flagged_count)
{
    uint64_t count = 0;
    for (const struct search_entry *entry = index->queue_head; entry != NULL; entry = entry->next) {
        count++;
        CHECK(count <= flagged_count);
        CHECK(entry->is_queued);
        if (entry->next == NULL) CHECK(entry == index->queue_tail);
    }

    /* An entry that has the flag but is not in the queue would never be updated again. */
    CHECK(count == flagged_count);
    CHECK(count == index->queued_count - index->taken_count);
}

static void check_entries(const struct search_index *index, bool is_being_changed)
{
    uint64_t queued_count = 0;
    uint64_t failure_count = 0;
    uint64_t unused_count = 0;
    CHECK(index->slot_count <= index->slot_capacity);
    CHECK(index->slot_count == index->entries.count);

    for (uint32_t i = 0; i < index->slot_count; i++) {
        const struct search_entry *entry = index->slots[i].entry;
        const struct search_document *document = index->slots[i].document;

        /* The next change of the key would replace the document of another key, or add a second one. */
        CHECK(entry->slot == i);
        CHECK(is_in_table(index, entry));

        if (entry->has_failed) CHECK(document == NULL);
        queued_count += entry->is_queued;
        failure_count += entry->has_failed;
        unused_count += document == NULL && !entry->has_failed && !entry->is_queued;
    }
    CHECK(failure_count == index->failure_count);
    check_queue(index, queued_count);

    /* Nothing would free the entry of a deleted key. */
    CHECK(unused_count <= (is_being_changed ? 1 : 0));
}

/* ---- documents and terms --------------------------------------------------------------------- */

/* A query tests a candidate against the occurrences of one field, and reads its data without a bounds check. */
static void check_values(const struct search_index *index, const struct search_document *document)
{
    const struct search_occurrence *occurrences = search_occurrences_of(document);
    uint64_t count = 0;
    for (uint32_t field = 0; field < index->schema.field_count; field++) {
        const struct search_value *value = &document->values[field];
        if (!value->is_present) continue;
        CHECK(document->data_offset + value->offset + value->size <= document->occurrences_offset);
        CHECK(value->first == count);
        count += value->count;
        CHECK(count <= document->occurrence_count);

        for (uint32_t i = value->first; i < count; i++) {
            if (occurrences[i].term != NULL) CHECK(occurrences[i].term->bytes[0] == field + 1);
        }
    }
    CHECK(count == document->occurrence_count);
}

static void check_document(const struct search_index *index, const struct search_document *document,
                           struct totals *totals)
{
    const struct search_occurrence *occurrence = search_occurrences_of(document);
    CHECK(slice_equal(search_document_key(document), search_key_of(document->entry)));
    check_values(index, document);

    /* A query would miss a document that its term does not list. Removing it would remove another one's posting. */
    for (uint32_t i = 0; i < document->occurrence_count; i++, occurrence++) {
        CHECK(search_document_of(occurrence) == document);
        if (occurrence->posting == SEARCH_REPEATED) continue;
        CHECK(occurrence->posting < occurrence->term->count);
        CHECK(occurrence->term->postings[occurrence->posting] == occurrence);
        totals->posting_count++;
    }

    totals->extra_size += search_document_extra_size(&index->schema, document);
    totals->document_count++;
    totals->word_count += document->word_count;
    totals->size += SEARCH_ALLOCATION_SIZE + document->occurrences_offset + document->key_size +
                    document->occurrence_count * sizeof *occurrence;
}

/* Returns the number of postings in the dictionary. */
static uint64_t check_terms(const struct search_index *index, struct totals *totals)
{
    struct keydir_cursor cursor;
    uint64_t posting_count = 0;
    if (index->terms == NULL) return 0;

    for (const struct keydir_entry *entry = keydir_seek(index->terms, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct search_term *term = search_term_of(entry);
        CHECK(slice_equal(search_term_bytes(term), keydir_entry_key(entry)));
        CHECK(term->count > 0); /* Only the removal of its last posting frees a term. */
        CHECK(term->count <= term->capacity);
        CHECK((term->capacity == 1) == (term->postings == &term->only));

        posting_count += term->count;
        totals->size += SEARCH_ALLOCATION_SIZE + sizeof *term + term->size;
        if (term->capacity > 1)
            totals->size += SEARCH_ALLOCATION_SIZE + term->capacity * sizeof(void *);
    }
    return posting_count;
}

void search_index_check(const struct search_index *index, bool is_being_changed)
{
    check_entries(index, is_being_changed);

    /* The fiber may have paused with half of a document's postings in place. No query runs meanwhile. */
    if (is_being_changed) return;
    CHECK(index->replaced == NULL);
    search_stems_check(index);

    struct totals totals = {0};
    for (uint32_t i = 0; i < index->slot_count; i++) {
        const struct search_slot slot = index->slots[i];
        totals.size += SEARCH_ALLOCATION_SIZE + sizeof *slot.entry + slot.entry->key_size;
        if (slot.document == NULL) continue;
        CHECK(slot.document->entry == slot.entry);
        check_document(index, slot.document, &totals);
    }

    /* Each posting of a document is in its term. With equal totals, no term has one that points to a freed document. */
    const uint64_t listed_count = check_terms(index, &totals);
    CHECK(listed_count == totals.posting_count);
    CHECK(index->posting_count == totals.posting_count);
    search_vectors_check(index);

    /* Scores depend on these counts, and the memory limit on the size. An error in them would grow with each write. */
    CHECK(index->document_count == totals.document_count);
    CHECK(index->word_count == totals.word_count);
    CHECK(index->size == totals.size);
    CHECK(index->extra_size == totals.extra_size);
}
