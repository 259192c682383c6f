/* search_match_score.c - see search_match_inner.h. docs/reference/search-queries.md has the formulas. */
#include <math.h>

#include "node/search/search_match_inner.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define BM25_K1 1.2
#define BM25_B 0.75
#define TANH_STRETCH 4
#define INFLECTION_DIVISOR 5 /* Of the weight of a field. */

/* ---- statistics ------------------------------------------------------------------------------ */

static uint64_t statistic_of(const struct search_match *match, uint32_t at, uint32_t form)
{
    return 2 + (uint64_t)form * match->query->node_count + at;
}

static void count_forms(const struct search_match *match, uint32_t at, uint32_t forms,
                        int64_t count, uint64_t *statistics)
{
    for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
        if ((forms >> form & 1) != 0) statistics[statistic_of(match, at, form)] += (uint64_t)count;
    }
}

/* Adds the share of @document, which may be NULL, times @sign. */
static void count_document(struct search_match *match, const struct search_document *document,
                           int64_t sign, uint64_t *statistics)
{
    if (document == NULL) return;
    statistics[0] += (uint64_t)sign;
    statistics[1] += (uint64_t)(sign * document->word_count);
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const struct search_node *node = &match->query->nodes[at];
        if (!search_has_words(match, node) || !document->values[node->field].is_present) continue;
        const struct search_value *value = &document->values[node->field];
        const struct search_occurrence *occurrence = search_occurrences_of(document) + value->first;
        task_work(match->eval, 1 + value->count / STEPS_PER_UNIT);
        for (uint32_t i = 0; i < value->count; i++, occurrence++) {
            if (occurrence->posting == SEARCH_REPEATED) continue;
            count_forms(match, at, search_match_forms(match, node, occurrence->term), sign,
                        statistics);
        }
    }
}

/* A document counts once for each of its distinct terms that match. */
static void count_leaf(struct search_match *match, uint32_t at, uint64_t *statistics)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_step *step = &match->steps[at];
    uint64_t *exact_count = &statistics[statistic_of(match, at, SEARCH_FORM_EXACT)];
    if (node->kind == SEARCH_PHRASE) {
        const struct search_term *first = search_term_find(match->index, node->terms[0]);
        if (first != NULL) *exact_count += first->count;
    } else if (search_is_range(node->kind)) {
        struct search_walk walk = {0};
        for (const struct search_term *term; (term = search_match_walk(match, node, &walk));)
            *exact_count += term->count;
    } else {
        for (uint32_t i = 0; i < step->term_count; i++) {
            charge(match, STEPS_PER_TERM);
            count_forms(match, at, step->terms[i].forms, step->terms[i].term->count, statistics);
        }
    }
}

void search_match_count(struct search_match *match, uint64_t *statistics)
{
    const struct search_history *history = &match->index->history;
    for (uint32_t at = search_history_seek(history, match->revision); at < history->count; at++) {
        count_document(match, search_history_at(history, at)->removed, 1, statistics);
        count_document(match, search_history_at(history, at)->added, -1, statistics);
    }
    statistics[0] += match->index->document_count;
    statistics[1] += match->index->word_count;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (search_has_words(match, &match->query->nodes[at])) count_leaf(match, at, statistics);
    }
}

static bool is_standard(enum search_scorer scorer)
{
    return scorer == SEARCH_BM25STD || scorer == SEARCH_BM25STD_TANH;
}

static double idf_of(enum search_scorer scorer, double total, double found)
{
    if (is_standard(scorer)) return log(1 + (total - found + 0.5) / (found + 0.5));
    return scorer == SEARCH_DISMAX ? 1 : logb(1 + total / fmax(found, 1));
}

/* As in Redis, a word has one frequency in all fields. It would otherwise score most where it is rarest. */
static bool combines_fields(const struct search_match *match, uint32_t at)
{
    return match->query->nodes[at].joins_fields &&
           match->index->schema.version >= SCHEMA_VERSION_2 && match->steps[at - 1].is_scored;
}

void search_match_use_statistics(struct search_match *match, const uint64_t *statistics)
{
    const double total = (double)statistics[0];
    match->average_length = statistics[1] > 0 ? (double)statistics[1] / total : 1;
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        const struct search_node *node = &match->query->nodes[at];
        struct search_step *step = &match->steps[at];
        if (search_has_words(match, node)) {
            for (uint32_t form = 0; form < (node->kind == SEARCH_WORD ? SEARCH_FORMS : 1); form++)
                step->found[form] = statistics[statistic_of(match, at, form)];
        } else if (combines_fields(match, at)) {
            for (uint32_t form = 0; form < SEARCH_FORMS; form++)
                step->found[form] = step[-1].found[form] +
                                    match->steps[node[-1].first - 1].found[form];
        } else {
            continue;
        }
        step->is_scored = true;
        for (uint32_t form = 0; form < SEARCH_FORMS; form++)
            step->idf[form] = idf_of(match->query->scorer, total,
                                     fmin((double)step->found[form], total));
    }
}

/* ---- leaves ---------------------------------------------------------------------------------- */

static double score_frequency(const struct search_match *match,
                              const struct search_document *document, double factor,
                              double frequency)
{
    if (is_standard(match->query->scorer)) {
        const double length = 1 - BM25_B + BM25_B * document->word_count / match->average_length;
        return factor * frequency * (BM25_K1 + 1) / (frequency + BM25_K1 * length);
    }
    if (match->query->scorer != SEARCH_BM25) return factor * frequency;
    /* Redis has this constant in single precision. */
    return factor * frequency /
           (frequency + (double)(float)BM25_K1 * (1 + match->average_length) / 2);
}

static double score_step(const struct search_match *match, const struct search_document *document,
                         const struct search_step *step, double weight)
{
    double total = 0;
    for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
        if (step->frequencies[form] == 0) continue;
        const double score = score_frequency(match, document, weight * step->idf[form],
                                             step->frequencies[form]);
        total = match->query->scorer == SEARCH_DISMAX ? fmax(total, score) : total + score;
    }
    return total;
}

double search_match_score_leaf(const struct search_match *match,
                               const struct search_document *document, uint32_t at,
                               const uint32_t counts[SEARCH_FORMS])
{
    const struct search_node *node = &match->query->nodes[at];
    for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
        double weight = match->index->schema.fields[node->field].weight;
        if (form == SEARCH_FORM_INFLECTED && weight > 1)
            weight = fmax(floor(weight / INFLECTION_DIVISOR), 1);
        match->steps[at].frequencies[form] = counts[form] * weight;
    }
    return score_step(match, document, &match->steps[at], node->weight);
}

double search_match_score_fields(const struct search_match *match,
                                 const struct search_document *document, uint32_t at)
{
    const struct search_node *last = &match->query->nodes[at - 1];
    const uint32_t operands[] = {last->first - 1, at - 1};
    struct search_step *step = &match->steps[at];
    memset(step->frequencies, 0, sizeof step->frequencies);
    for (uint32_t i = 0; i < 2; i++) {
        for (uint32_t form = 0; match->outcomes[operands[i]].is_match && form < SEARCH_FORMS;
             form++)
            step->frequencies[form] += match->steps[operands[i]].frequencies[form];
    }
    return score_step(match, document, step, last->weight);
}

/* ---- documents ------------------------------------------------------------------------------- */

/* A slot of a hash table with open addressing. */
struct tally {
    uint64_t hash; /* Of the word; 0: the slot is empty. */
    double frequency;
};

static struct tally *create_tallies(struct search_match *match, uint64_t count)
{
    struct tally *tallies = search_match_scratch(match, count * sizeof *tallies);
    for (uint64_t i = 0; i < count; i++) {
        charge(match, 1);
        tallies[i] = (struct tally){0};
    }
    return tallies;
}

static struct tally *find_tally(const struct search_match *match, struct tally *tallies,
                                uint64_t count, const struct search_term *term)
{
    const struct slice word = search_term_text(search_term_bytes(term));
    const uint64_t hash = hash64_seeded(word.data, word.size, match->index->hash_seed) | 1;
    CHECK(count > 0);
    uint64_t slot = hash % count;
    while (tallies[slot].hash != 0 && tallies[slot].hash != hash) slot = (slot + 1) % count;
    tallies[slot].hash = hash;
    return &tallies[slot];
}

/* The weighted frequency of the most frequent word. */
static double greatest_frequency(struct search_match *match, const struct search_document *document)
{
    const struct schema *schema = &match->index->schema;
    const struct search_occurrence *occurrences = search_occurrences_of(document);
    const uint64_t count = 2 * (uint64_t)document->word_count + 1;
    struct tally *tallies = create_tallies(match, count);
    double greatest = 0;
    for (uint32_t field = 0; field < schema->field_count; field++) {
        const struct search_value *value = &document->values[field];
        if (schema->fields[field].kind != SCHEMA_TEXT) continue;
        for (uint32_t i = value->first; i < value->first + value->count; i++) {
            if (occurrences[i].term == NULL) continue;
            charge(match, STEPS_PER_TERM + (uint64_t)occurrences[i].term->size);
            struct tally *tally = find_tally(match, tallies, count, occurrences[i].term);
            tally->frequency += schema->fields[field].weight;
            greatest = fmax(greatest, tally->frequency);
        }
    }
    return greatest;
}

static double document_score(const struct search_match *match,
                             const struct search_document *document)
{
    const struct schema *schema = &match->index->schema;
    const uint32_t last = schema->field_count - 1;
    double score = schema->score;
    if (schema->fields[last].is_score && search_has_value(match->eval, document, last))
        memcpy(&score, search_data_of(document, last).data, sizeof score);
    return score;
}

double search_match_score(struct search_match *match, const struct search_document *document,
                          double sum)
{
    const enum search_scorer scorer = match->query->scorer;
    if (scorer == SEARCH_DOCSCORE) return document_score(match, document);
    /* HAMMING compares payloads, and gives 0 to a document without one. */
    if (sum == 0 || scorer == SEARCH_HAMMING) return 0;

    double score = scorer == SEARCH_DISMAX ? sum : sum * document_score(match, document);
    if (scorer == SEARCH_BM25STD_TANH) score = tanh(score / TANH_STRETCH);
    if (scorer == SEARCH_TFIDF) score /= greatest_frequency(match, document);
    if (scorer == SEARCH_TFIDF_DOCNORM) score /= document->word_count;
    if (!is_standard(scorer) && scorer != SEARCH_DISMAX)
        score /= search_match_spread(match, document);
    /* Huge weights can give infinity times zero. */
    return fmax(score, 0);
}
