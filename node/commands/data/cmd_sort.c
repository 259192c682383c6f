/* cmd_sort.c - SORT and SORT_RO. */
#include <math.h>

#include "node/commands/access.h"
#include "node/runtime/context.h"
#include "node/types/collection.h"
#include "node/types/score.h"
#include "node/types/type.h"
#include "storage/format/reserved.h"

/* A BY or GET pattern. It maps an element to the key @front + element + @back, or to a field of that key. */
struct pattern {
    bool is_element; /* # */
    bool has_star;   /* A pattern without * matches no key. */
    struct slice front, back, field;
};

struct sort {
    struct eval *eval;
    struct pattern by;
    struct pattern *gets;
    uint32_t get_count;
    int64_t offset, limit;     /* A negative limit means no limit. */
    const struct slice *store; /* NULL: the result goes to the client. */
    bool is_descending, is_alpha;
    bool keeps_order;
    bool may_look_up; /* The client has passed check_pattern_access(). */
    struct buf *key;
};

struct row {
    struct slice element;
    union {
        double score;
        struct slice text; /* The data is NULL if the BY key is missing. */
    };
};

/* A contiguous range of rows or ranks. */
struct window {
    uint64_t first, count;
};

static const struct pattern identity_pattern = {.is_element = true};

/* ---- arguments -------------------------------------------------------------------------------------------- */

static struct slice between(const uint8_t *from, const uint8_t *to)
{
    return slice_of(from, (uint64_t)(to - from));
}

static struct pattern read_pattern(struct eval *eval, struct slice text)
{
    task_work(eval, 1 + text.size / WORK_BYTES_PER_UNIT);
    /* Redis looks for #, * and -> only before the first zero byte. */
    const uint8_t *zero = text.data + strnlen((const char *)text.data, text.size);
    const uint8_t *end = text.data + text.size;
    if (slice_equal(between(text.data, zero), slice_text("#"))) return identity_pattern;
    const uint8_t *star = memchr(text.data, '*', (uint64_t)(zero - text.data));
    if (star == NULL) return (struct pattern){0};
    struct pattern pattern = {
        .has_star = true, .front = between(text.data, star), .back = between(star + 1, end)};
    const uint8_t *arrow = memmem(star, (uint64_t)(zero - star), "->", 2);
    if (arrow != NULL && arrow + 2 < zero) {
        pattern.back = between(star + 1, arrow);
        pattern.field = between(arrow + 2, end);
    }
    return pattern;
}

/* The keys of a pattern are not known in advance: they may be in any slot and outside the user's key permissions. */
static void check_pattern_access(struct sort *sort, const char *option)
{
    struct eval *eval = sort->eval;
    const bool is_cluster = eval->session->mode == CLIENT_MODE_CLUSTER;
    if (!sort->may_look_up) sort->may_look_up = !is_cluster && access_reads_all(eval);
    if (sort->may_look_up) return;
    eval_errorf(eval, "ERR %s option of SORT denied %s.", option,
                is_cluster ? "in Cluster mode" : "due to insufficient ACL permissions");
    task_abort(eval);
}

/* Returns the number of arguments consumed. */
static uint32_t read_option(struct sort *sort, uint32_t at)
{
    struct eval *eval = sort->eval;
    const struct slice name = eval->args[at];
    const uint32_t left = eval->count - at - 1;
    if (slice_equal_fold(name, "asc") || slice_equal_fold(name, "desc")) {
        sort->is_descending = slice_equal_fold(name, "desc");
        return 1;
    }
    if (slice_equal_fold(name, "alpha")) {
        sort->is_alpha = true;
        return 1;
    }
    if (left >= 2 && slice_equal_fold(name, "limit")) {
        if (!eval_int(eval, at + 1, &sort->offset) || !eval_int(eval, at + 2, &sort->limit))
            task_abort(eval);
        return 3;
    }
    if (left >= 1 && slice_equal_fold(name, "by")) {
        sort->by = read_pattern(eval, eval->args[at + 1]);
        if (sort->by.has_star) check_pattern_access(sort, "BY");
        if (!sort->by.has_star) sort->keeps_order = true;
    } else if (left >= 1 && slice_equal_fold(name, "get")) {
        check_pattern_access(sort, "GET");
        sort->gets[sort->get_count++] = read_pattern(eval, eval->args[at + 1]);
    } else if (left >= 1 && slice_equal_fold(name, "store") &&
               (eval->command->flags & CMD_WRITE) != 0) {
        sort->store = &eval->args[at + 1];
    } else {
        task_fail(eval, "ERR syntax error");
    }
    return 2;
}

static struct window window_of(const struct sort *sort, uint64_t all)
{
    const uint64_t first = sort->offset > 0 ? (uint64_t)sort->offset : 0;
    if (first >= all) return (struct window){0};
    const bool is_cut = sort->limit >= 0 && (uint64_t)sort->limit < all - first;
    return (struct window){.first = first, .count = is_cut ? (uint64_t)sort->limit : all - first};
}

/* ---- pattern lookup -------------------------------------------------------------------------------------- */

/* Resolves @pattern for @element. @value is valid until the task ends. Returns false if the key or field is missing
 * or the key has the wrong type. */
static bool look_up(const struct sort *sort, const struct pattern *pattern, struct slice element,
                    struct slice *value)
{
    struct eval *eval = sort->eval;
    struct element field;
    const uint64_t size = pattern->front.size + element.size + pattern->back.size;
    task_work(eval, 1 + size / WORK_BYTES_PER_UNIT);
    *value = element;
    if (pattern->is_element) return true;
    if (!pattern->has_star || size == 0 || size > KEY_SIZE_MAX) return false;
    sort->key->size = 0;
    buf_append(sort->key, pattern->front.data, pattern->front.size);
    buf_append(sort->key, element.data, element.size);
    buf_append(sort->key, pattern->back.data, pattern->back.size);
    const struct slice key = buf_slice(sort->key);
    if (reserved_key(key)) return false;
    const struct item item = eval_peek(eval, key);
    if (!item.exists ||
        key_type_visible(item.type) != (pattern->field.size > 0 ? KEY_HASH : KEY_STRING)) {
        eval_note_read(eval, key, item.exists);
        return false;
    }
    if (key_type_is_string(item.type)) {
        eval_note_source(eval, key, true);
        return task_string(eval, key, value);
    }
    struct collection *hash = collection_open_source(eval, task_copy(eval, key), KEY_HASH);
    if (!collection_get(hash, pattern->field, &field)) return false;
    *value = task_copy(eval, field.value);
    return true;
}

/* ---- sorting --------------------------------------------------------------------------------------------- */

static struct row *load(struct eval *eval, struct collection *source, enum key_type type,
                        struct window window, bool is_reverse)
{
    struct element element;
    struct row *rows = task_alloc(eval, window.count * sizeof *rows);
    if (window.count == 0) return rows;
    const uint64_t rank = is_reverse ? collection_count(source) - 1 - window.first : window.first;
    struct collection_walk *walk = collection_walk(source, rank, window.count,
                                                   is_reverse ? WALK_REVERSE : 0);
    for (uint64_t i = 0; collection_next(walk, &element); i++) {
        rows[i] = (struct row){
            .element = task_copy(eval, type_table[type].has_name ? element.name : element.value),
            .text = {0}};
    }
    return rows;
}

static void load_sort_key(const struct sort *sort, struct row *row)
{
    struct slice weight;
    if (!look_up(sort, &sort->by, row->element, &weight)) return;
    if (sort->is_alpha) {
        row->text = weight.size > 0 ? weight : slice_text("");
        return;
    }
    /* Only the strict parser distinguishes infinity from overflow. */
    if (!score_parse_bound(weight, &row->score) ||
        (isinf(row->score) && !score_parse(weight, &row->score))) {
        task_fail(sort->eval, "ERR One or more scores can't be converted into double");
    }
}

static int compare_bytes(const struct sort *sort, struct slice a, struct slice b)
{
    const uint64_t size = a.size < b.size ? a.size : b.size;
    if (size >= 4 * KIB) task_work(sort->eval, size / (4 * KIB));
    return slice_compare(a, b);
}

static int compare_rows(const void *one, const void *other, void *context)
{
    const struct sort *sort = context;
    const struct row *a = sort->is_descending ? other : one;
    const struct row *b = sort->is_descending ? one : other;
    if (sort->is_alpha) {
        if (a->text.data == NULL || b->text.data == NULL)
            return (a->text.data != NULL) - (b->text.data != NULL);
        return compare_bytes(sort, a->text, b->text);
    }
    if (a->score != b->score) return a->score < b->score ? -1 : 1;
    return compare_bytes(sort, a->element, b->element);
}

/* Returns the rows in @window, in the requested order. */
static const struct row *sorted_rows(struct sort *sort, struct collection *source,
                                     enum key_type type, struct window window)
{
    if (sort->keeps_order) {
        if (type != KEY_SET) return load(sort->eval, source, type, window, sort->is_descending);
        if (sort->store == NULL && !sort->eval->is_scripted)
            return load(sort->eval, source, type, window, false);
        /* A set is unordered, but a stored or scripted result must be deterministic. */
        sort->by = identity_pattern;
        sort->is_alpha = true;
    }
    const uint64_t count = collection_count(source);
    struct row *rows = load(sort->eval, source, type, (struct window){.count = count}, false);
    for (uint64_t i = 0; i < count; i++) load_sort_key(sort, &rows[i]);
    task_sort(sort->eval, rows, count, sizeof *rows, compare_rows, sort);
    return rows + window.first;
}

/* ---- the result ------------------------------------------------------------------------------------------- */

/* Appends the row to @target, or to the reply if @target is NULL. */
static void put_row(const struct sort *sort, const struct row *row, struct collection *target)
{
    for (uint32_t i = 0; i < sort->get_count; i++) {
        struct slice value;
        const bool is_found = look_up(sort, &sort->gets[i], row->element, &value);
        if (target != NULL) {
            collection_insert(target, collection_count(target), is_found ? value : slice_text(""));
        } else if (is_found) {
            resp_put_bulk(sort->eval->out, value);
        } else {
            resp_put_null(sort->eval->out, sort->eval->protocol);
        }
    }
}

/* Also SORT_RO. */
void cmd_sort(struct eval *eval)
{
    struct sort sort = {.eval = eval, .by = identity_pattern, .limit = -1, .key = task_buf(eval)};
    sort.gets = task_alloc(eval, eval->count / 2 * sizeof *sort.gets);
    for (uint32_t at = 2; at < eval->count;) at += read_option(&sort, at);
    if (sort.get_count == 0) sort.gets[sort.get_count++] = identity_pattern;

    const struct item item = eval_peek(eval, eval->args[1]);
    const enum key_type type = item.type == KEY_SET || item.type == KEY_ZSET ? item.type : KEY_LIST;
    struct collection *source = collection_open_source(eval, eval->args[1], type);
    const struct window window = window_of(&sort, collection_count(source));
    const struct row *rows = sorted_rows(&sort, source, type, window);

    struct collection *target = NULL;
    if (sort.store != NULL) {
        target = collection_create_result(eval, *sort.store, KEY_LIST);
        if (window.count > 0) collection_event(target, EVENT_SORTSTORE);
        resp_put_int(eval->out, (int64_t)(window.count * sort.get_count));
    } else {
        resp_put_array(eval->out, window.count * sort.get_count);
    }
    for (uint64_t i = 0; i < window.count; i++) put_row(&sort, &rows[i], target);
}
