#include "node/types/zrange.h"

#include <math.h>

#include "node/types/score.h"

static bool consume_prefix(struct slice *text, uint8_t prefix)
{
    if (text->size == 0 || text->data[0] != prefix) return false;
    *text = slice_of(text->data + 1, text->size - 1);
    return true;
}

static bool parse_end(enum zrange_by by, struct slice text, bool is_max, struct zrange_end *end)
{
    const bool is_open = by != ZRANGE_BY_RANK && consume_prefix(&text, '(');
    end->is_after = is_max != is_open;
    if (by == ZRANGE_BY_RANK) return slice_int64(text, &end->rank);
    if (by == ZRANGE_BY_SCORE) return score_parse_bound(text, &end->score);
    if (is_open || consume_prefix(&text, '[')) {
        end->name = text;
        return true;
    }
    /* "-" is the position before the empty name. */
    *end = (struct zrange_end){.name = slice_text(""), .is_last = slice_equal_fold(text, "+")};
    return end->is_last || slice_equal_fold(text, "-");
}

struct zrange zrange_parse(struct eval *eval, enum zrange_by by, struct slice min, struct slice max)
{
    static const char *const errors[] = {
        [ZRANGE_BY_RANK] = "ERR value is not an integer or out of range",
        [ZRANGE_BY_SCORE] = "ERR min or max is not a float",
        [ZRANGE_BY_NAME] = "ERR min or max not valid string range item",
    };
    struct zrange range = {.by = by};
    if (!parse_end(by, min, false, &range.min) || !parse_end(by, max, true, &range.max)) {
        task_fail(eval, errors[by]);
    }
    return range;
}

/* ---- counting the members before a bound ------------------------------------------------------------------- */

static uint64_t before_rank(const struct collection *zset, const struct zrange_end *end)
{
    const int64_t count = (int64_t)collection_count(zset);
    const int64_t rank = end->rank < 0 ? end->rank + count : end->rank;
    if (rank < 0) return 0;
    return (uint64_t)(rank < count ? rank + end->is_after : count);
}

static uint64_t before_score(struct collection *zset, const struct zrange_end *end)
{
    if (end->is_after && end->score == HUGE_VAL) return collection_count(zset);
    const double score = end->is_after ? nextafter(end->score, HUGE_VAL) : end->score;
    return collection_rank(zset, score, slice_text(""));
}

static uint64_t before_name_of_any_score(struct collection *zset, const struct zrange_end *end)
{
    uint64_t low = 0;
    uint64_t high = collection_count(zset);
    while (low < high) {
        const uint64_t middle = low + (high - low) / 2;
        const int order = slice_compare(collection_at(zset, middle).name, end->name);
        if (order < 0 || (order == 0 && end->is_after)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static uint64_t before_name(struct collection *zset, const struct zrange_end *end)
{
    const uint64_t count = collection_count(zset);
    if (count == 0 || end->is_last) return count;
    const double score = collection_at(zset, 0).score;
    if (score != collection_at(zset, count - 1).score) {
        return before_name_of_any_score(zset, end);
    }
    const bool skips_match = end->is_after && collection_has(zset, end->name, NULL);
    return collection_rank(zset, score, end->name) + skips_match;
}

static uint64_t before(struct collection *zset, enum zrange_by by, const struct zrange_end *end)
{
    if (by == ZRANGE_BY_RANK) return before_rank(zset, end);
    return by == ZRANGE_BY_SCORE ? before_score(zset, end) : before_name(zset, end);
}

struct zrange_ranks zrange_find(struct collection *zset, const struct zrange *range)
{
    const uint64_t first = before(zset, range->by, &range->min);
    const uint64_t end = before(zset, range->by, &range->max);
    return (struct zrange_ranks){.first = first, .count = end > first ? end - first : 0};
}
