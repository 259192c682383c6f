/* search_match_proximity.c - see search_match_inner.h.
 *
 * As in Redis, positions count the words of all text fields in the order of the schema, without stop words. */
#include <math.h>

#include "node/search/search_match_inner.h"

#define GAP_LENGTH 99 /* The positions between two values of a field. */

/* Visits the words of a document with which one operand has matched. */
struct cursor {
    const struct search_document *document;
    uint32_t root;         /* Of the operand. */
    uint32_t field, place; /* Of the next occurrence. */
    uint32_t phrase_left;  /* The words of a phrase that are yet to be visited. */
    int64_t position;
};

struct operands {
    struct cursor
        *cursors; /* Of those with words, at their first one, in the order of the query. */
    uint32_t count;
    uint32_t matched_count; /* With or without words. */
};

/* The number of words of the longest leaf that matches at the next occurrence. */
static uint32_t match_length(struct search_match *match, const struct cursor *cursor)
{
    const struct search_node *nodes = match->query->nodes;
    uint32_t longest = 0;
    for (uint32_t at = cursor->root + 1; at-- > nodes[cursor->root].first;) {
        const struct search_node *node = &nodes[at];
        charge(match, STEPS_PER_TERM);
        if (!match->outcomes[at].is_match) {
            at = node->first;
        } else if (node->kind < SEARCH_ALL && node->field == cursor->field &&
                   search_match_forms_at(match, cursor->document, at, cursor->place) != 0) {
            const uint32_t length = node->kind == SEARCH_PHRASE ? node->term_count : 1;
            if (length > longest) longest = length;
        }
    }
    return longest;
}

static bool advance_in_field(struct search_match *match, struct cursor *cursor)
{
    const struct search_value *value = &cursor->document->values[cursor->field];
    const struct search_occurrence *occurrences = search_occurrences_of(cursor->document) +
                                                  value->first;
    while (cursor->place < value->count) {
        const uint32_t length = match_length(match, cursor);
        cursor->position += occurrences[cursor->place++].term != NULL ? 1 : GAP_LENGTH;
        if (length > cursor->phrase_left) cursor->phrase_left = length;
        if (cursor->phrase_left == 0) continue;
        cursor->phrase_left--;
        return true;
    }
    return false;
}

/* False after the last word. */
static bool advance(struct search_match *match, struct cursor *cursor)
{
    const struct schema *schema = &match->index->schema;
    for (; cursor->field < schema->field_count; cursor->field++, cursor->place = 0) {
        charge(match, 1);
        if (schema->fields[cursor->field].kind == SCHEMA_TEXT &&
            search_has_value(match->eval, cursor->document, cursor->field) &&
            advance_in_field(match, cursor))
            return true;
    }
    return false;
}

static struct operands operands_of(struct search_match *match,
                                   const struct search_document *document, uint32_t root)
{
    const struct search_node *nodes = match->query->nodes;
    const uint32_t capacity = root - nodes[root].first;
    struct cursor *room = search_match_scratch(match, capacity * sizeof *room);
    struct operands operands = {.cursors = room + capacity};
    for (uint32_t at = root; at-- > nodes[root].first;) {
        if (nodes[at].is_merged) continue;
        struct cursor cursor = {.document = document, .root = at};
        operands.matched_count += match->outcomes[at].is_match;
        if (match->outcomes[at].is_match && advance(match, &cursor)) {
            *--operands.cursors = cursor;
            operands.count++;
        }
        at = nodes[at].first;
    }
    return operands;
}

/* @span_max is the greatest distance from the first word to the last. */
static bool is_near_in_order(struct search_match *match, struct operands operands, int64_t span_max)
{
    struct cursor *cursors = operands.cursors;
    do {
        charge(match, operands.count);
        for (uint32_t i = 1; i < operands.count; i++) {
            while (cursors[i].position < cursors[i - 1].position) {
                if (!advance(match, &cursors[i])) return false;
            }
        }
        if (cursors[operands.count - 1].position - cursors[0].position <= span_max) return true;
    } while (advance(match, &cursors[0]));
    return false;
}

static bool is_near_in_any_order(struct search_match *match, struct operands operands,
                                 int64_t span_max)
{
    for (;;) {
        struct cursor *first = operands.cursors;
        int64_t end = 0;
        charge(match, operands.count);
        for (struct cursor *at = operands.cursors; at < operands.cursors + operands.count; at++) {
            if (at->position < first->position) first = at;
            if (at->position > end) end = at->position;
        }
        if (end > first->position && end - first->position <= span_max) return true;
        if (!advance(match, first)) return false;
    }
}

bool search_match_is_near(struct search_match *match, const struct search_document *document,
                          uint32_t at)
{
    const struct search_node *node = &match->query->nodes[at];
    const struct search_proximity proximity = node->proximity;
    if (node->is_merged || (!proximity.has_slop && !proximity.is_in_order)) return true;
    const struct operands operands = operands_of(match, document, at);
    if (operands.count < 2) return true;
    const int64_t span_max = proximity.has_slop ? (int64_t)proximity.slop + operands.count - 1
                                                : INT64_MAX;
    return proximity.is_in_order ? is_near_in_order(match, operands, span_max)
                                 : is_near_in_any_order(match, operands, span_max);
}

static double least_distance(struct search_match *match, struct cursor a, struct cursor b)
{
    double least = HUGE_VAL;
    do {
        least = fmin(least, fabs((double)(a.position - b.position)));
    } while (least > 1 && advance(match, a.position < b.position ? &a : &b));
    return least;
}

double search_match_spread(struct search_match *match, const struct search_document *document)
{
    const uint32_t root = match->query->node_count - 1;
    const struct search_node *node = &match->query->nodes[root];
    if (node->kind < SEARCH_AND || node->joins_fields) return 1;
    const struct operands operands = operands_of(match, document, root);
    double squares = 0;
    for (uint32_t i = 1; i < operands.count; i++) {
        const double distance = least_distance(match, operands.cursors[i - 1], operands.cursors[i]);
        squares += distance * distance;
    }
    return squares > 0 ? floor(sqrt(squares)) : fmax(operands.matched_count - 1.0, 1);
}
