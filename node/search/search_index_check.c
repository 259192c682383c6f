/* search_index_check.c - verifies the invariants of one search index (search_index.h). It changes nothing. */
#include "node/search/search_index.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

/* What the counters of an index must be. */
struct totals {
    uint64_t document_count, word_count, posting_count;
    uint64_t size, extra_size, partial_count, field_ttl_count, ttl_count;
    uint64_t occurrence_counts[SCHEMA_FIELDS_MAX];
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
    CHECK(index->slot_count == index->entries.count + index->slot_ids.free_count);

    for (uint32_t i = 0; i < index->slot_count; i++) {
        const struct search_entry *entry = index->slots[i].entry;
        const struct search_document *document = index->slots[i].document;
        if (entry == NULL) CHECK(document == NULL);
        if (entry == NULL) continue;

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
static void check_values(const struct search_index *index, const struct search_document *document,
                         struct totals *totals)
{
    const uint32_t *ids = search_occurrences_of(document);
    uint64_t count = 0;
    for (uint32_t field = 0; field < search_value_count(document); field++) {
        const struct search_value *value = &document->values[field];
        if (!value->is_present) continue;
        CHECK(document->data_offset + value->offset + value->size <= search_data_end(document));
        CHECK(value->first == count);
        count += value->count;
        totals->occurrence_counts[field] += value->count;
        CHECK(count <= document->occurrence_count);

        for (uint32_t i = value->first; i < count; i++) {
            if (ids[i] != SEARCH_GAP) CHECK(search_term_at(index, ids[i])->bytes[0] == field + 1);
        }
    }
    CHECK(count == document->occurrence_count);
}

/* A query would miss a document that its term does not list, or give it a wrong score. @counts has a zero for each
 * id, also afterwards. */
static void check_postings(const struct search_index *index, const struct search_document *document,
                           uint32_t *counts, struct totals *totals)
{
    const uint32_t *ids = search_occurrences_of(document);
    const uint32_t slot = document->entry->slot;
    for (uint32_t i = 0; i < document->occurrence_count; i++)
        counts[ids[i]] += ids[i] != SEARCH_GAP;
    for (uint32_t i = 0; i < document->occurrence_count; i++) {
        const uint32_t count = counts[ids[i]];
        if (count == 0) continue;
        const struct postings_run run = postings_seek(&search_term_at(index, ids[i])->postings,
                                                      slot);
        CHECK(run.at < run.end);
        CHECK(run.at->slot == slot);
        CHECK(run.at->frequency ==
              (count < POSTINGS_FREQUENCY_MAX ? count : POSTINGS_FREQUENCY_MAX));
        counts[ids[i]] = 0;
        totals->posting_count++;
    }
}

static void check_document(const struct search_index *index, const struct search_document *document,
                           struct totals *totals)
{
    CHECK(slice_equal(search_document_key(document), search_key_of(document->entry)));
    if (index->lengths != NULL || document->word_count > 0)
        CHECK(index->lengths != NULL &&
              index->lengths[document->entry->slot] == document->word_count);
    check_values(index, document, totals);

    totals->extra_size += search_document_extra_size(&index->schema, document);
    totals->document_count++;
    totals->word_count += document->word_count;
    totals->partial_count += document->field_count < schema_declared_count(&index->schema);
    totals->field_ttl_count += search_has_field_ttl(document);
    totals->ttl_count += search_has_ttl(document);
    totals->size += SEARCH_ALLOCATION_SIZE + search_document_size(document);
}

/* Returns the number of postings in the dictionary. */
static uint64_t check_terms(const struct search_index *index, struct totals *totals)
{
    struct keydir_cursor cursor;
    uint64_t posting_count = 0;
    uint64_t retired_count = 0;
    if (index->terms == NULL) return 0;

    for (const struct keydir_entry *entry = keydir_seek(index->terms, (struct slice){0}, &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct search_term *term = search_term_of(entry);
        CHECK(slice_equal(search_term_bytes(term), keydir_entry_key(entry)));
        CHECK(search_term_at(index, term->id) == term);
        CHECK(term->tally == 0);

        /* Only the history frees a term. */
        if (term->postings.count == 0)
            CHECK(search_history_at(&index->history, term->postings.spare - 1)->term == term);
        retired_count += term->postings.count == 0;
        posting_count += term->postings.count;
        if (term->postings.count > 0)
            totals->size += search_term_size(term) + postings_check(&term->postings);
    }
    CHECK(retired_count == index->table.retired_count);
    CHECK(keydir_count(index->terms) == index->table.ids.end - index->table.ids.free_count);
    return posting_count;
}

void search_index_check(const struct search_index *index, bool is_being_changed)
{
    check_entries(index, is_being_changed);

    /* The fiber may have paused with half of a document's postings in place. */
    if (is_being_changed) return;
    CHECK(!index->is_changing);
    search_stems_check(index);

    struct totals totals = {0};
    uint32_t *counts = mem_zero((index->table.ids.end + 1ull) * sizeof *counts);
    for (uint32_t i = 0; i < index->slot_count; i++) {
        const struct search_slot slot = index->slots[i];
        if (slot.entry == NULL) continue;
        totals.size += SEARCH_ALLOCATION_SIZE + sizeof *slot.entry + slot.entry->key_size;
        if (slot.document == NULL) continue;
        CHECK(slot.document->entry == slot.entry);
        check_document(index, slot.document, &totals);
        check_postings(index, slot.document, counts, &totals);
    }
    mem_free(counts);

    /* Each posting of a document is in its term. With equal totals, no term has one of a replaced document. */
    const uint64_t listed_count = check_terms(index, &totals);
    CHECK(listed_count == totals.posting_count);
    CHECK(index->posting_count == totals.posting_count);
    search_vectors_check(index);

    /* Scores depend on these counts, and the memory limit on the size. An error in them would grow with each write. */
    CHECK(index->document_count == totals.document_count);
    CHECK(index->word_count == totals.word_count);
    CHECK(index->size == totals.size);
    CHECK(index->extra_size == totals.extra_size);
    CHECK(index->partial_count == totals.partial_count);
    CHECK(index->field_ttl_count == totals.field_ttl_count);
    CHECK(index->ttl_count == totals.ttl_count);
    CHECK(memcmp(index->occurrence_counts, totals.occurrence_counts,
                 sizeof totals.occurrence_counts) == 0);
}
