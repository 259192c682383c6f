#include "node/commands/data/cmd_elements.h"

#include <inttypes.h>

#include "node/engine/shard.h"
#include "node/runtime/glob.h"
#include "node/types/names.h"
#include "node/types/score.h"
#include "node/types/type.h"

#define SCAN_COUNT_DEFAULT 10u
#define MATCH_WINDOW_SIZE (64u * KIB)
#define BULK_SIZE_MIN 6u /* The size of an empty bulk string. */

uint64_t cmd_elements_count(struct eval *eval, uint32_t at, int64_t min, const char *error)
{
    int64_t value = 0;
    if (!slice_int64(eval->args[at], &value) || value < min) task_fail(eval, error);
    return (uint64_t)value;
}

static void put_value(struct eval *eval, struct buf *out, struct slice value)
{
    if (value.size <= ELEMENT_NAME_SIZE_MAX) {
        resp_put_bulk(out, value);
        return;
    }
    buf_printf(out, "$%" PRIu64 "\r\n", value.size);
    task_append(eval, out, value);
    buf_text(out, "\r\n");
}

static void put_element(struct eval *eval, struct buf *out, const struct element *element,
                        uint32_t show)
{
    const bool is_pair = (show & SHOW_PAIR) != 0;
    if (is_pair) resp_put_array(out, 2);
    if ((show & SHOW_NAME) != 0) put_value(eval, out, element->name);
    if ((show & SHOW_VALUE) != 0) put_value(eval, out, element->value);
    /* ZSCAN has no pairs and returns scores as strings even in RESP3. */
    if ((show & SHOW_SCORE) != 0) score_reply(out, element->score, is_pair ? 3 : 2);
}

/* Returns the SHOW_* flags for all parts of an element of @type. */
static uint32_t show_of(enum key_type type)
{
    return SHOW_NAME | (type_table[type].has_value ? SHOW_VALUE : 0) |
           (type_table[type].has_score ? SHOW_SCORE : 0);
}

static uint32_t walk_flags(uint32_t show)
{
    return (show & (SHOW_VALUE | SHOW_SCORE)) != 0 ? 0 : WALK_NAMES;
}

static void put_array(struct eval *eval, uint64_t count, uint32_t show)
{
    const bool is_flat = show != SHOW_NAME && (show & SHOW_PAIR) == 0;
    resp_put_array(eval->out, is_flat ? 2 * count : count);
}

void cmd_elements_all(struct eval *eval, struct collection *collection, uint32_t show)
{
    struct element element;
    struct collection_walk *walk = collection_walk(collection, 0, collection_count(collection),
                                                   walk_flags(show));
    while (collection_next(walk, &element)) put_element(eval, eval->out, &element, show);
}

bool cmd_elements_value(struct eval *eval, struct collection *hash, struct slice name,
                        struct element *field)
{
    if (!collection_get(hash, name, field)) {
        resp_put_null(eval->out, eval->protocol);
        return false;
    }
    put_value(eval, eval->out, field->value);
    return true;
}

void cmd_elements_remove(struct eval *eval, enum key_type type, enum metadata_event event)
{
    int64_t count = 0;
    struct collection *collection = collection_open(eval, eval->args[1], type);
    collection_event(collection, event);
    for (uint32_t i = 2; i < eval->count; i++)
        count += collection_remove(collection, eval->args[i]);
    resp_put_int(eval->out, count);
}

/* ---- scans ---------------------------------------------------------------------------------------------- */

struct scan {
    uint64_t cursor;
    int64_t count;
    const struct slice *pattern; /* NULL: every name */
    uint32_t show;
};

/* Parses like strtoul(), as Redis does: clients that store cursors in signed integers send negative ones. */
static bool parse_cursor(struct slice text, uint64_t *cursor)
{
    const bool has_sign = text.size > 1 && (text.data[0] == '-' || text.data[0] == '+');
    *cursor = 0;
    if (text.size > KIB) return false;
    for (uint64_t i = has_sign; i < text.size; i++) {
        const uint8_t digit = (uint8_t)(text.data[i] - '0');
        if (digit > 9 || __builtin_mul_overflow(*cursor, 10, cursor) ||
            __builtin_add_overflow(*cursor, digit, cursor)) {
            return false;
        }
    }
    if (has_sign && text.data[0] == '-') *cursor = -*cursor;
    return true;
}

static bool read_scan_options(struct eval *eval, enum key_type type, struct scan *scan)
{
    for (uint32_t at = 3; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_next = at + 1 < eval->count;
        if (slice_equal_fold(word, "count") && has_next) {
            if (!eval_int(eval, ++at, &scan->count)) return false;
            if (scan->count < 1) return eval_syntax_error(eval);
        } else if (slice_equal_fold(word, "match") && has_next) {
            if (!eval_pattern_fits(eval, eval->args[++at])) return false;
            scan->pattern = glob_is_every(eval->args[at]) ? NULL : &eval->args[at];
        } else if (slice_equal_fold(word, "noscores") && type_table[type].has_score) {
            scan->show = SHOW_NAME;
        } else if (slice_equal_fold(word, "novalues")) {
            if (!type_table[type].has_value)
                return eval_error(eval, "ERR NOVALUES option can only be used in HSCAN");
            scan->show = SHOW_NAME;
        } else {
            return eval_syntax_error(eval);
        }
    }
    return true;
}

/* May pause, because a name can be as large as a value. */
static bool matches(struct eval *eval, struct slice pattern, struct slice name)
{
    for (struct glob_progress progress = {0};;) {
        uint64_t steps = 0;
        const bool is_match = glob_match_some(pattern, name, MATCH_WINDOW_SIZE, &progress, &steps);
        task_work(eval, steps / WORK_STEPS_PER_UNIT);
        if (!progress.is_pending) return is_match;
    }
}

/* Replaces @found with the elements of one step, and counts them. Returns false, after lowering scan.count, if more
 * elements follow the first @size_max bytes. */
static bool scan_step(struct eval *eval, struct collection *collection, struct scan *scan,
                      uint64_t size_max, struct buf *found, uint64_t *count)
{
    struct element element;
    uint64_t next = 0;
    struct collection_walk *walk = collection_scan(collection, scan->cursor, (uint64_t)scan->count,
                                                   walk_flags(scan->show), &next);
    found->size = *count = 0;
    for (int64_t visited = 0; collection_next(walk, &element); visited++) {
        if (found->size >= size_max) {
            scan->count = visited;
            return false;
        }
        if (scan->pattern == NULL || matches(eval, *scan->pattern, element.name)) {
            put_element(eval, found, &element, scan->show);
            ++*count;
        }
    }
    scan->cursor = next;
    return true;
}

void cmd_elements_scan(struct eval *eval, enum key_type type)
{
    struct scan scan = {.count = SCAN_COUNT_DEFAULT, .show = show_of(type)};
    if (!parse_cursor(eval->args[2], &scan.cursor)) task_fail(eval, "ERR invalid cursor");
    struct collection *collection = collection_open(eval, eval->args[1], type);
    /* As in Redis, the options are not validated if the key is missing. */
    if (collection_count(collection) > 0 && !read_scan_options(eval, type, &scan)) return;
    struct buf *found = task_buf(eval);
    uint64_t count = 0;
    if (!scan_step(eval, collection, &scan, shard_reply_limit(eval->shard) / 4, found, &count))
        (void)scan_step(eval, collection, &scan, UINT64_MAX, found, &count); /* It has no limit. */
    resp_put_array(eval->out, 2);
    resp_put_decimal(eval->out, scan.cursor);
    put_array(eval, count, scan.show);
    task_append(eval, eval->out, buf_slice(found));
}

/* ---- random elements ------------------------------------------------------------------------------------- */

/* Robert Floyd's algorithm, which draws once for each rank. */
uint64_t *cmd_elements_sample(struct eval *eval, uint64_t total, uint64_t count)
{
    struct names taken = {.eval = eval};
    uint64_t *ranks = task_alloc(eval, count * sizeof *ranks);
    for (uint64_t i = 0; i < count; i++) {
        const uint64_t highest = total - count + i;
        ranks[i] = shard_random(eval->shard) % (highest + 1);
        while (!names_add(&taken, slice_of(&ranks[i], sizeof *ranks))) ranks[i] = highest;
    }
    return ranks;
}

static void put_at(struct eval *eval, struct collection *collection, uint64_t rank, uint32_t show)
{
    const struct element element = walk_flags(show) == WALK_NAMES
                                       ? collection_name_at(collection, rank)
                                       : collection_at(collection, rank);
    put_element(eval, eval->out, &element, show);
}

static void put_random(struct eval *eval, struct collection *collection, uint32_t show)
{
    put_at(eval, collection, shard_random(eval->shard) % collection_count(collection), show);
}

static void reply_repeating(struct eval *eval, struct collection *collection, uint64_t count,
                            uint32_t show)
{
    if (count > shard_reply_limit(eval->shard) / BULK_SIZE_MIN) {
        task_fail(eval,
                  "TOOBIG the reply would be longer than output-limit: request fewer elements");
    }
    put_array(eval, count, show);
    for (uint64_t i = 0; i < count; i++) put_random(eval, collection, show);
}

static void reply_distinct(struct eval *eval, struct collection *collection, uint64_t count,
                           uint32_t show)
{
    const uint64_t total = collection_count(collection);
    put_array(eval, count < total ? count : total, show);
    if (count >= total) {
        cmd_elements_all(eval, collection, show);
        return;
    }
    const uint64_t *ranks = cmd_elements_sample(eval, total, count);
    for (uint64_t i = 0; i < count; i++) put_at(eval, collection, ranks[i], show);
}

static bool read_random_options(struct eval *eval, enum key_type type, int64_t *count,
                                uint32_t *show)
{
    if (type == KEY_SET && eval->count > 3) return eval_syntax_error(eval);
    if (!eval_int(eval, 2, count)) return false;
    if (*count == INT64_MIN) {
        return eval_errorf(eval,
                           "ERR value is out of range, value must between %" PRId64 " and %" PRId64,
                           -INT64_MAX, INT64_MAX);
    }
    if (eval->count == 3) return true;
    const char *option = type_table[type].has_value ? "withvalues" : "withscores";
    if (eval->count > 4 || !slice_equal_fold(eval->args[3], option)) return eval_syntax_error(eval);
    if (imaxabs(*count) > INT64_MAX / 2) return eval_error(eval, "ERR value is out of range");
    *show = show_of(type) | (eval->protocol == 3 ? SHOW_PAIR : 0);
    return true;
}

void cmd_elements_random(struct eval *eval, enum key_type type)
{
    int64_t count = 0;
    uint32_t show = SHOW_NAME;
    const bool has_count = eval->count > 2;
    if (has_count && !read_random_options(eval, type, &count, &show)) return;
    struct collection *collection = collection_open(eval, eval->args[1], type);
    const bool is_empty = collection_count(collection) == 0;
    if (!has_count && is_empty) {
        resp_put_null(eval->out, eval->protocol);
    } else if (!has_count) {
        put_random(eval, collection, show);
    } else if (is_empty) {
        resp_put_array(eval->out, 0);
    } else if (count < 0) {
        reply_repeating(eval, collection, (uint64_t)-count, show);
    } else {
        reply_distinct(eval, collection, (uint64_t)count, show);
    }
}
