/* search_match_proximity.c - see search_match_inner.h.
 *
 * As in Redis, positions count the words of all text fields in the order of the schema, without stop words. */
#include "node/search/search_match_inner.h"

/* Visits the words of a document with which one operand has matched. */
struct cursor {
    uint32_t root;     /* Of the operand. */
    uint32_t next_hit; /* The first one that it has not looked at. */
    int64_t position;
    int64_t end; /* After the last word of the hits that have begun. */
};

struct operands {
    struct cursor
        *cursors; /* Of those with words, at their first one, in the order of the query. */
    uint32_t count;
    uint32_t matched_count; /* With or without words. */
};

/* False after the last word. */
static bool advance(struct search_match *match, struct cursor *cursor)
{
    const struct search_tester *tester = match->tester;
    const struct search_hit *hits = (const void *)tester->hits->data;
    const uint32_t count = (uint32_t)(tester->hits->size / sizeof *hits);
    const uint32_t first = cursor->next_hit;
    for (cursor->position++; cursor->next_hit < count; cursor->next_hit++) {
        const struct search_hit hit = hits[cursor->next_hit];
        if (hit.position > cursor->position && cursor->position < cursor->end) break;
        if (tester->operands[hit.leaf] != cursor->root + 1) continue;
        if (hit.position > cursor->position) cursor->position = hit.position;
        if (hit.position + hit.length > cursor->end) cursor->end = hit.position + hit.length;
    }
    charge(match, 2 + cursor->next_hit - first);
    return cursor->position < cursor->end;
}

/* Assigns to the operand @root its leaves that have matched along with all their ancestors. */
static void mark_leaves(const struct search_match *match, uint32_t root)
{
    const struct search_node *nodes = match->query->nodes;
    const struct search_tester *tester = match->tester;
    uint32_t failed_first = UINT32_MAX;
    for (uint32_t at = root + 1; at-- > nodes[root].first;) {
        if (at < failed_first && !tester->outcomes[at].is_match) failed_first = nodes[at].first;
        tester->operands[at] = at < failed_first ? (uint16_t)(root + 1) : 0;
    }
}

static struct operands operands_of(struct search_match *match, uint32_t root)
{
    const struct search_node *nodes = match->query->nodes;
    const struct search_outcome *outcomes = match->tester->outcomes;
    const uint32_t capacity = root - nodes[root].first;
    struct cursor *room = search_match_scratch(match, capacity * sizeof *room);
    struct operands operands = {.cursors = room + capacity};
    charge(match, capacity);
    for (uint32_t at = root; at-- > nodes[root].first;) {
        if (nodes[at].is_merged) continue;
        if (outcomes[at].is_match) {
            struct cursor cursor = {.root = at};
            mark_leaves(match, at);
            operands.matched_count++;
            if (advance(match, &cursor)) {
                *--operands.cursors = cursor;
                operands.count++;
            }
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

bool search_match_is_near(struct search_match *match, uint32_t at)
{
    const struct search_proximity proximity = match->query->nodes[at].proximity;
    const struct operands operands = operands_of(match, at);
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

double search_match_spread(struct search_match *match)
{
    const struct operands operands = operands_of(match, match->query->node_count - 1);
    double squares = 0;
    for (uint32_t i = 1; i < operands.count; i++) {
        const double distance = least_distance(match, operands.cursors[i - 1], operands.cursors[i]);
        squares += distance * distance;
    }
    return squares > 0 ? floor(sqrt(squares)) : fmax(operands.matched_count - 1.0, 1);
}
