#include "node/search/search_index_link.h"

#include "storage/base/check.h"
#include "storage/base/hash.h"

#define NEW_TERM_UNITS (4u + STEMMER_UNITS)
#define RETIRED_TERM_UNITS (2u + STEMMER_UNITS) /* Also pays for freeing it later. */
#define BATCH_COUNT 32u                         /* Of occurrences whose cache misses overlap. */
#define PREFETCH_COUNT_MAX 1024u
#define KEPT_TALLIES_SIZE (64u * KIB)

struct occurrences {
    const uint32_t *ids;
    uint32_t count;
};

static struct occurrences occurrences_in(const struct search_document *document, uint32_t field)
{
    if (document == NULL) return (struct occurrences){0};
    const struct search_value *value = search_value_of(document, field);
    return (struct occurrences){search_occurrences_of(document) + value->first, value->count};
}

static uint32_t field_count(const struct search_link *link)
{
    const uint32_t removed = link->removed != NULL ? link->removed->field_count : 0;
    const uint32_t added = link->added != NULL ? link->added->field_count : 0;
    return removed > added ? removed : added;
}

static bool is_changed(const struct search_link *link, uint32_t field)
{
    return (link->changed[field / 64] >> field % 64 & 1) != 0;
}

/* ---- the greatest frequency ------------------------------------------------------------------ */

/* A slot of a hash table with open addressing. */
struct tally {
    uint64_t hash; /* Of the word; 0: the slot is empty. */
    double frequency;
};

static struct tally *create_tallies(const struct search_link *link, uint64_t count)
{
    struct tally *tallies = (void *)buf_reserve(&link->index->tallies, count * sizeof *tallies);
    for (uint64_t at = 0; at < count; at += 256) {
        memset(tallies + at, 0, (count - at < 256 ? count - at : 256) * sizeof *tallies);
        document_charge(link->context, 1);
    }
    return tallies;
}

static struct tally *find_tally(const struct search_index *index, struct tally *tallies,
                                uint64_t count, struct slice word)
{
    const uint64_t hash = hash64_seeded(word.data, word.size, index->hash_seed) | 1;
    uint64_t slot = (hash >> 32) * count >> 32;
    while (tallies[slot].hash != 0 && tallies[slot].hash != hash)
        slot = slot + 1 < count ? slot + 1 : 0;
    tallies[slot].hash = hash;
    return &tallies[slot];
}

static uint32_t text_field_count(const struct search_link *link)
{
    uint32_t count = 0;
    for (uint32_t field = 0; field < link->added->field_count; field++)
        count += link->index->schema.fields[field].kind == SCHEMA_TEXT &&
                 occurrences_in(link->added, field).count > 0;
    return count;
}

/* A word has a term for each field, so several fields are counted by the text of their terms. */
static double greatest_frequency(const struct search_link *link)
{
    const struct search_index *index = link->index;
    const uint64_t count = 2 * (uint64_t)link->added->word_count + 1;
    struct tally *tallies = create_tallies(link, count);
    const bool counts_ids = text_field_count(link) == 1;
    double greatest = 0;
    for (uint32_t field = 0; field < link->added->field_count; field++) {
        const struct occurrences words = occurrences_in(link->added, field);
        const double weight = index->schema.fields[field].weight;
        for (uint32_t i = 0; index->schema.fields[field].kind == SCHEMA_TEXT && i < words.count;
             i++) {
            document_charge(link->context, i % 16 == 15);
            if (words.ids[i] == SEARCH_GAP) continue;
            const struct slice word = counts_ids ? slice_of(&words.ids[i], sizeof *words.ids)
                                                 : search_term_text(search_term_bytes(
                                                       search_term_at(index, words.ids[i])));
            struct tally *tally = find_tally(index, tallies, count, word);
            tally->frequency += weight;
            if (tally->frequency > greatest) greatest = tally->frequency;
        }
    }
    buf_trim(&link->index->tallies, KEPT_TALLIES_SIZE);
    return greatest;
}

/* ---- occurrences ----------------------------------------------------------------------------- */

static void resolve_batch(const struct search_link *link, const uint8_t **terms, uint32_t *ids,
                          uint32_t count)
{
    struct search_index *index = link->index;
    struct slice keys[BATCH_COUNT];
    uint32_t *places[BATCH_COUNT];
    uint32_t key_count = 0;
    uint64_t units = 1;
    for (uint32_t i = 0; i < count; i++) {
        keys[key_count] = search_draft_next(terms, &ids[i]);
        places[key_count] = &ids[i];
        if (keys[key_count].size == 0 && ids[i] != SEARCH_GAP)
            __builtin_prefetch(&index->table.by_id[ids[i] - 1]);
        key_count += keys[key_count].size > 0;
    }

    if (index->terms != NULL && key_count > 1) {
        const struct keydir_entry *guesses[BATCH_COUNT];
        keydir_guess(index->terms, keys, key_count, guesses);
        for (uint32_t i = 0; i < key_count; i++) {
            if (guesses[i] != NULL) __builtin_prefetch(search_term_of(guesses[i]));
        }
    }
    for (uint32_t i = 0; i < key_count; i++) {
        bool is_new = false;
        *places[i] = search_terms_use(index, keys[i], &is_new)->id;
        units += is_new ? NEW_TERM_UNITS : i % 2;
    }
    document_charge(link->context, units);
}

void search_link_prepare(struct search_link *link, const struct search_draft *draft)
{
    const uint32_t count = link->added != NULL ? link->added->occurrence_count : 0;
    const uint8_t *terms = count > 0 ? draft->terms.data : NULL;
    bool has_changed_text = false;
    for (uint32_t at = 0; at < count; at += BATCH_COUNT)
        resolve_batch(link, &terms, search_occurrences_of(link->added) + at,
                      count - at < BATCH_COUNT ? count - at : BATCH_COUNT);

    for (uint32_t field = 0; field < field_count(link); field++) {
        const struct occurrences old = occurrences_in(link->removed, field);
        const struct occurrences new = occurrences_in(link->added, field);
        if (old.count == new.count &&
            (old.count == 0 || memcmp(old.ids, new.ids, old.count * sizeof *old.ids) == 0))
            continue;
        link->changed[field / 64] |= UINT64_C(1) << field % 64;
        for (uint32_t i = 0; i < PREFETCH_COUNT_MAX && i < new.count; i++) {
            if (new.ids[i] != SEARCH_GAP)
                postings_prefetch(&search_term_at(link->index, new.ids[i])->postings);
        }
        has_changed_text |= link->index->schema.fields[field].kind == SCHEMA_TEXT;
    }
    if (link->added == NULL || link->added->word_count == 0) return;
    *search_greatest_frequency(link->added) = has_changed_text || link->removed == NULL
                                                  ? greatest_frequency(link)
                                                  : *search_greatest_frequency(link->removed);
}

/* ---- postings -------------------------------------------------------------------------------- */

static void tally_terms(const struct search_link *link, struct occurrences new)
{
    for (uint32_t i = 0; i < new.count; i++) {
        document_charge(link->context, i % 32 == 31);
        if (new.ids[i] == SEARCH_GAP) continue;
        struct search_term *term = search_term_at(link->index, new.ids[i]);
        if (term->tally++ == 0) postings_prefetch_block(&term->postings);
    }
}

/* Keeps the postings of the terms that the added document has too. */
static void remove_postings(const struct search_link *link, struct occurrences old)
{
    struct search_index *index = link->index;
    for (uint32_t i = 0; i < old.count; i++) {
        document_charge(link->context, i % 8 == 7);
        if (old.ids[i] == SEARCH_GAP) continue;
        struct search_term *term = search_term_at(index, old.ids[i]);
        if (term->tally > 0 || !postings_remove(&term->postings, link->slot, &index->size))
            continue;
        index->posting_count--;
        search_history_add_delta(&index->history, term->id, true);
        if (term->postings.count == 0) search_terms_retire(index, term);
        document_charge(link->context, term->postings.count == 0 ? RETIRED_TERM_UNITS : 1);
    }
}

static void put_postings(const struct search_link *link, struct occurrences new)
{
    struct search_index *index = link->index;
    for (uint32_t i = 0; i < new.count; i++) {
        document_charge(link->context, i % 4 == 3);
        if (new.ids[i] == SEARCH_GAP) continue;
        struct search_term *term = search_term_at(index, new.ids[i]);
        const uint32_t frequency = term->tally;
        term->tally = 0;
        if (frequency == 0 || !postings_put(&term->postings, link->slot, frequency, &index->size))
            continue;
        index->posting_count++;
        search_history_add_delta(&index->history, term->id, false);
    }
}

void search_link_update_postings(const struct search_link *link)
{
    CHECK(link->index->is_changing);
    for (uint32_t field = 0; field < field_count(link); field++) {
        if (!is_changed(link, field)) continue;
        tally_terms(link, occurrences_in(link->added, field));
        remove_postings(link, occurrences_in(link->removed, field));
        put_postings(link, occurrences_in(link->added, field));
    }
}
