/* search_match_score.c - see search_match_inner.h. docs/reference/search-queries.md has the formulas. */
#include "node/search/search_match_inner.h"

#define TANH_STRETCH 4
#define INFLECTION_DIVISOR 5 /* Of the weight of a field. */

/* ---- statistics ------------------------------------------------------------------------------ */

static bool is_scored_leaf(const struct search_match *match, uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    return node->is_scored_tag || search_is_text(match, node);
}

static void bind_scored_leaves(struct search_match *match)
{
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (is_scored_leaf(match, at)) search_match_bind(match, at);
    }
}

static uint64_t statistic_of(const struct search_match *match, uint32_t at, uint32_t form)
{
    return 2 + (uint64_t)form * match->query->node_count + at;
}

static void count_forms(const struct search_match *match, const struct search_binding *binding,
                        int64_t count, uint64_t *statistics)
{
    for (uint32_t form = 0; form < SEARCH_FORMS; form++) {
        if ((binding->forms >> form & 1) != 0)
            statistics[statistic_of(match, binding->leaf, form)] += (uint64_t)count;
    }
}

/* A document counts once for each of its distinct terms that match. A phrase counts as its first word. */
static void count_leaf(struct search_match *match, uint32_t at, uint64_t *statistics)
{
    const struct search_step *step = &match->steps[at];
    for (uint32_t i = 0; i < step->binding_count; i++) {
        const struct search_binding *binding = search_binding_at(match, step->first_binding + i);
        count_forms(match, binding, binding->count, statistics);
        charge(match, 2);
        if (match->query->nodes[at].kind == SEARCH_PHRASE) return;
    }
}

/* Undoes the changes of the postings between the match's position and the binding of each term. */
static void undo_deltas(struct search_match *match, uint64_t *statistics)
{
    const struct search_history *history = &match->index->history;
    const uint64_t end = history->delta_end;
    for (uint64_t position = search_history_first_delta(history, match->position); position < end;
         position++) {
        const struct search_delta delta = search_history_delta(history, position);
        for (uint32_t next = search_match_first_hashed(match, delta.term_id); next != 0;) {
            const struct search_binding *binding = search_binding_at(match, next - 1);
            if (binding->id == delta.term_id && position < binding->delta_position &&
                is_scored_leaf(match, binding->leaf))
                count_forms(match, binding, delta.is_removal ? 1 : -1, statistics);
            next = binding->next_hashed;
            match->steps_done++;
        }
        charge(match, 1);
    }
}

static void count_documents(struct search_match *match, uint64_t *statistics)
{
    const struct search_history *history = &match->index->history;
    const uint64_t end = history->end;
    statistics[0] += match->index->document_count;
    statistics[1] += match->index->word_count;
    for (uint64_t position = match->position; position < end; position++) {
        const struct search_change *change = search_history_at(history, position);
        statistics[0] += (uint64_t)((change->removed != NULL) - (change->added != NULL));
        if (change->removed != NULL) statistics[1] += change->removed->word_count;
        if (change->added != NULL) statistics[1] -= change->added->word_count;
        charge(match, STEPS_PER_DOCUMENT);
    }
}

void search_match_count(struct search_match *match, uint64_t *statistics)
{
    bind_scored_leaves(match);
    count_documents(match, statistics);
    for (uint32_t at = 0; at < match->query->node_count; at++) {
        if (is_scored_leaf(match, at)) count_leaf(match, at, statistics);
    }
    undo_deltas(match, statistics);
}

static double idf_of(enum search_scorer scorer, double total, double found)
{
    if (search_is_standard(scorer)) return log(1 + (total - found + 0.5) / (found + 0.5));
    return scorer == SEARCH_DISMAX ? 1 : logb(1 + total / fmax(found, 1));
}

/* As in Redis, a word has one frequency in all fields. It would otherwise score most where it is rarest. */
static bool combines_fields(const struct search_match *match, uint32_t at)
{
    return match->query->nodes[at].joins_fields &&
           match->index->schema.version >= SCHEMA_VERSION_2 && match->steps[at - 1].is_scored;
}

static void set_weights(const struct schema_field *field, struct search_step *step)
{
    step->weights[SEARCH_FORM_EXACT] = step->weights[SEARCH_FORM_STEM] = field->weight;
    step->weights[SEARCH_FORM_INFLECTED] = field->weight > 1
                                               ? fmax(floor(field->weight / INFLECTION_DIVISOR), 1)
                                               : field->weight;
}

void search_match_use_statistics(struct search_match *match, const uint64_t *statistics)
{
    const struct search_query *query = match->query;
    const double total = (double)statistics[0];
    uint64_t found[SEARCH_FORMS] = {0};  /* By the last leaf. */
    uint64_t joined[SEARCH_FORMS] = {0}; /* By what precedes it. */
    bind_scored_leaves(match);
    match->average_length = statistics[1] > 0 ? (double)statistics[1] / total : 1;
    match->needs_positions |= search_match_uses_spread(match);

    for (uint32_t at = 0; at < query->node_count; at++) {
        const struct search_node *node = &query->nodes[at];
        struct search_step *step = &match->steps[at];
        if (is_scored_leaf(match, at)) {
            memcpy(joined, found, sizeof found);
            memset(found, 0, sizeof found);
            for (uint32_t form = 0; form < (node->kind == SEARCH_WORD ? SEARCH_FORMS : 1); form++)
                found[form] = statistics[statistic_of(match, at, form)];
            set_weights(&match->index->schema.fields[node->field], step);
        } else if (combines_fields(match, at)) {
            /* Its right operand is a leaf, and directly follows the left one. */
            for (uint32_t form = 0; form < SEARCH_FORMS; form++) found[form] += joined[form];
            step[-1].is_joined = step[-2].is_joined = true;
            node--;
        } else {
            continue;
        }
        step->is_scored = true;
        for (uint32_t form = 0; form < SEARCH_FORMS; form++)
            step->factors[form] = node->weight *
                                  idf_of(query->scorer, total, fmin((double)found[form], total));
        charge(match, UINT64_C(2) * STEPS_PER_TERM);
    }
}

/* ---- documents ------------------------------------------------------------------------------- */

bool search_match_uses_spread(const struct search_match *match)
{
    const struct search_query *query = match->query;
    const struct search_node *root = &query->nodes[query->node_count - 1];
    return match->average_length > 0 && query->scorer >= SEARCH_BM25 &&
           query->scorer <= SEARCH_TFIDF_DOCNORM && root->kind >= SEARCH_AND && !root->joins_fields;
}

static double document_score(const struct search_match *match,
                             const struct search_document *document)
{
    const struct schema *schema = &match->index->schema;
    double score = schema->score;
    if (schema->score_field.size == 0) return score;
    const struct search_value *value = &document->values[search_value_count(document) - 1];
    if (search_is_live(match->eval, value))
        memcpy(&score, search_data_of(document, value).data, sizeof score);
    return score;
}

bool search_match_scores_documents(const struct search_match *match)
{
    return match->index->schema.score_field.size > 0 || match->query->scorer == SEARCH_TFIDF ||
           match->query->scorer == SEARCH_TFIDF_DOCNORM;
}

double search_match_score(const struct search_match *match, const struct search_document *document,
                          double sum)
{
    const enum search_scorer scorer = match->query->scorer;
    if (scorer == SEARCH_DOCSCORE) return document_score(match, document);
    /* HAMMING compares payloads, and gives 0 to a document without one. */
    if (sum == 0 || scorer == SEARCH_HAMMING) return 0;

    double score = scorer == SEARCH_DISMAX ? sum : sum * document_score(match, document);
    if (scorer == SEARCH_BM25STD_TANH) score = tanh(score / TANH_STRETCH);
    /* Only a tag can give a score to a document without words. */
    if (scorer == SEARCH_TFIDF && document->word_count > 0)
        score /= *search_greatest_frequency(document);
    if (scorer == SEARCH_TFIDF_DOCNORM && document->word_count > 0) score /= document->word_count;
    /* Huge weights can give infinity times zero. */
    return score > 0 ? score : 0;
}
