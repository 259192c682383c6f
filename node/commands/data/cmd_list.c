/* cmd_list.c - list commands. The pop commands are in cmd_pop.c. */
#include "node/commands/data/cmd_elements.h"
#include "node/commands/data/cmd_pop.h"
#include "node/engine/notices.h"
#include "node/types/collection_search.h"

static struct collection *open_list(struct eval *eval)
{
    return collection_open(eval, eval->args[1], KEY_LIST);
}

static int64_t read_int(struct eval *eval, uint32_t at)
{
    int64_t value = 0;
    if (!eval_int(eval, at, &value)) task_abort(eval);
    return value;
}

static void reply_count(struct eval *eval, const struct collection *list)
{
    resp_put_int(eval->out, (int64_t)collection_count(list));
}

void cmd_llen(struct eval *eval)
{
    reply_count(eval, open_list(eval));
}

/* ---- pushes ----------------------------------------------------------------------------------------------- */

static void push(struct eval *eval, enum pop_end end, bool creates)
{
    struct collection *list = open_list(eval);
    if (creates || collection_count(list) > 0) {
        cmd_pop_push(list, end, eval->args + 2, eval->count - 2);
    }
    reply_count(eval, list);
}

CMD_VARIANT(cmd_lpush, push, POP_FRONT, true);
CMD_VARIANT(cmd_rpush, push, POP_BACK, true);
CMD_VARIANT(cmd_lpushx, push, POP_FRONT, false);
CMD_VARIANT(cmd_rpushx, push, POP_BACK, false);

/* ---- by index --------------------------------------------------------------------------------------------- */

/* A negative index counts from the tail. The result may be out of range. */
static int64_t rank_of(const struct collection *list, int64_t index)
{
    return index < 0 ? index + (int64_t)collection_count(list) : index;
}

/* Parses argument 2 as an index. Returns false if it is out of range. */
static bool read_rank(struct eval *eval, const struct collection *list, uint64_t *rank)
{
    *rank = (uint64_t)rank_of(list, read_int(eval, 2));
    return *rank < collection_count(list);
}

void cmd_lindex(struct eval *eval)
{
    uint64_t rank = 0;
    struct collection *list = open_list(eval);
    if (collection_count(list) > 0 && read_rank(eval, list, &rank)) {
        resp_put_bulk(eval->out, collection_at(list, rank).value);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

void cmd_lset(struct eval *eval)
{
    uint64_t rank = 0;
    struct collection *list = open_list(eval);
    if (collection_count(list) == 0) task_fail(eval, "ERR no such key");
    if (!read_rank(eval, list, &rank)) task_fail(eval, "ERR index out of range");
    collection_event(list, EVENT_LSET);
    collection_set(list, rank, eval->args[3]);
    eval_ok(eval);
}

struct range {
    struct collection *list;
    uint64_t rank, count;
};

/* Parses the arguments: key start stop. */
static struct range open_range(struct eval *eval)
{
    const int64_t start = read_int(eval, 2);
    const int64_t stop = read_int(eval, 3);
    struct collection *list = open_list(eval);
    int64_t first = rank_of(list, start);
    int64_t last = rank_of(list, stop);
    if (first < 0) first = 0;
    if (last > rank_of(list, -1)) last = rank_of(list, -1);
    if (first > last) return (struct range){.list = list};
    return (struct range){
        .list = list, .rank = (uint64_t)first, .count = (uint64_t)(last - first) + 1};
}

void cmd_lrange(struct eval *eval)
{
    struct element element;
    const struct range range = open_range(eval);
    struct collection_walk *walk = collection_walk(range.list, range.rank, range.count, 0);
    resp_put_array(eval->out, range.count);
    while (collection_next(walk, &element)) resp_put_bulk(eval->out, element.value);
}

void cmd_ltrim(struct eval *eval)
{
    const struct range range = open_range(eval);
    collection_event(range.list, EVENT_LTRIM);
    if (range.count > 0 && range.count == collection_count(range.list))
        notices_add(eval, eval->args[1], EVENT_LTRIM);
    collection_keep_range(range.list, range.rank, range.count);
    eval_ok(eval);
}

/* ---- by value --------------------------------------------------------------------------------------------- */

/* Returns the magnitude of argument @at. Its sign selects the end to search from. */
static uint64_t read_directed(struct eval *eval, uint32_t at, bool *is_reverse)
{
    const int64_t value = read_int(eval, at);
    if (value == INT64_MIN) {
        task_fail(eval, "ERR value is out of range, value must between -9223372036854775807 and "
                        "9223372036854775807");
    }
    *is_reverse = value < 0;
    return (uint64_t)(value < 0 ? -value : value);
}

void cmd_linsert(struct eval *eval)
{
    const bool is_after = slice_equal_fold(eval->args[2], "after");
    if (!is_after && !slice_equal_fold(eval->args[2], "before"))
        task_fail(eval, "ERR syntax error");
    struct collection *list = open_list(eval);
    const struct collection_matches pivot = collection_search(
        list, (struct collection_search){.value = eval->args[3], .wanted = 1});
    if (pivot.count == 0) {
        resp_put_int(eval->out, collection_count(list) > 0 ? -1 : 0);
        return;
    }
    collection_event(list, EVENT_LINSERT);
    collection_insert(list, pivot.ranks[0] + is_after, eval->args[4]);
    reply_count(eval, list);
}

static void reverse(struct eval *eval, struct collection_matches matches)
{
    for (uint64_t i = 0; i < matches.count / 2; i++) {
        const uint64_t rank = matches.ranks[i];
        matches.ranks[i] = matches.ranks[matches.count - 1 - i];
        matches.ranks[matches.count - 1 - i] = rank;
        if (i % 64 == 0) task_work(eval, 1);
    }
}

void cmd_lrem(struct eval *eval)
{
    struct collection_search search = {.value = eval->args[3]};
    search.wanted = read_directed(eval, 2, &search.is_reverse);
    struct collection *list = open_list(eval);
    const struct collection_matches matches = collection_search(list, search);
    if (search.is_reverse) reverse(eval, matches);
    if (matches.count > 0) {
        collection_event(list, EVENT_LREM);
        collection_remove_ranks(list, matches.ranks, matches.count);
    }
    resp_put_int(eval->out, (int64_t)matches.count);
}

/* Returns whether COUNT was given. */
static bool read_lpos_options(struct eval *eval, struct collection_search *search)
{
    bool has_count = false;
    for (uint32_t at = 3; at < eval->count; at += 2) {
        const struct slice name = at + 1 < eval->count ? eval->args[at] : slice_text("");
        if (slice_equal_fold(name, "rank")) {
            const uint64_t rank = read_directed(eval, at + 1, &search->is_reverse);
            if (rank == 0) {
                task_fail(eval,
                          "ERR RANK can't be zero: use 1 to start from the first match, 2 from "
                          "the second ... or use negative to start from the end of the list");
            }
            search->skipped = rank - 1;
        } else if (slice_equal_fold(name, "count")) {
            search->wanted = cmd_elements_count(eval, at + 1, 0, "ERR COUNT can't be negative");
            has_count = true;
        } else if (slice_equal_fold(name, "maxlen")) {
            search->compared = cmd_elements_count(eval, at + 1, 0, "ERR MAXLEN can't be negative");
        } else {
            task_fail(eval, "ERR syntax error");
        }
    }
    return has_count;
}

void cmd_lpos(struct eval *eval)
{
    struct collection_search search = {.value = eval->args[2], .wanted = 1};
    const bool has_count = read_lpos_options(eval, &search);
    const struct collection_matches matches = collection_search(open_list(eval), search);
    if (has_count) resp_put_array(eval->out, matches.count);
    if (!has_count && matches.count == 0) resp_put_null(eval->out, eval->protocol);
    for (uint64_t i = 0; i < matches.count; i++) {
        task_work(eval, 1);
        resp_put_int(eval->out, (int64_t)matches.ranks[i]);
    }
}
