/* cmd_zset.c - commands on single members of sorted sets.
 *
 * Where Redis uses a skiplist, a large sorted set is stored as subkeys in the B+-tree of the keydir
 * (node/types/collection.h). */
#include "node/commands/data/cmd_zset.h"

#include <math.h>

#include "node/commands/data/cmd_elements.h"
#include "node/types/score.h"

#define SORTED_TIES_MIN 256u

double cmd_zset_number(struct eval *eval, uint32_t at, const char *error)
{
    double number = 0;
    if (!score_parse(eval->args[at], &number)) task_fail(eval, error);
    task_work(eval, 1 + eval->args[at].size / 64);
    return number;
}

struct collection *cmd_zset_destination(struct eval *eval, struct slice key,
                                        enum metadata_event event)
{
    struct collection *zset = collection_create_result(eval, key, KEY_ZSET);
    collection_event(zset, event);
    return zset;
}

void cmd_zset_put(struct collection *zset, struct slice name, double score)
{
    /* The subkey order cannot represent -0, so -0 is never stored. */
    const struct element member = {.name = name, .score = score == 0 ? 0 : score};
    (void)collection_put(zset, &member);
}

void cmd_zset_reply_begin(struct eval *eval, uint64_t count, bool with_scores)
{
    resp_put_array(eval->out, with_scores && eval->protocol == 2 ? 2 * count : count);
}

void cmd_zset_reply_member(struct eval *eval, struct slice name, double score, bool with_scores)
{
    if (with_scores && eval->protocol == 3) resp_put_array(eval->out, 2);
    resp_put_bulk(eval->out, name);
    if (with_scores) score_reply(eval->out, score, eval->protocol);
}

/* ---- adding --------------------------------------------------------------------------------------------- */

static uint32_t flag_of(struct slice word)
{
    static const char *const names[] = {"nx", "xx", "ch", "gt", "lt", "incr"}; /* In bit order. */
    if (word.size == 0 || word.data[0] <= '9') return 0; /* Usually it is a score. */
    for (uint32_t bit = 0; bit < sizeof names / sizeof names[0]; bit++) {
        if (slice_equal_fold(word, names[bit])) return 1u << bit;
    }
    return 0;
}

uint32_t cmd_zset_flags(struct eval *eval, uint32_t allowed, uint32_t *next)
{
    uint32_t flags = 0;
    for (*next = 2; *next < eval->count; ++*next) {
        const uint32_t flag = flag_of(eval->args[*next]) & allowed;
        if (flag == 0) break;
        flags |= flag;
        task_work(eval, 1);
    }
    return flags;
}

enum outcome { SKIPPED, UNCHANGED, UPDATED, ADDED };

/* Decides the outcome for @member. With INCR, replaces its score with the sum. */
static enum outcome decide(struct eval *eval, struct collection *zset, uint32_t flags,
                           struct zset_member *member)
{
    struct element old;
    if (!collection_has(zset, member->name, &old)) return (flags & ZADD_XX) != 0 ? SKIPPED : ADDED;
    if ((flags & ZADD_NX) != 0) return SKIPPED;
    if ((flags & ZADD_INCR) != 0) member->score += old.score;
    if (isnan(member->score)) task_fail(eval, "ERR resulting score is not a number (NaN)");
    if ((flags & ZADD_GT) != 0 && member->score <= old.score) return SKIPPED;
    if ((flags & ZADD_LT) != 0 && member->score >= old.score) return SKIPPED;
    return member->score == old.score ? UNCHANGED : UPDATED;
}

static void increment(struct eval *eval, uint32_t flags, struct zset_member member)
{
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    collection_event(zset, EVENT_ZINCR);
    if (decide(eval, zset, flags, &member) == SKIPPED) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    cmd_zset_put(zset, member.name, member.score);
    score_reply(eval->out, member.score, eval->protocol);
}

static int compare_names(const void *a, const void *b, void *context)
{
    const struct slice left = ((const struct zset_member *)a)->name;
    const struct slice right = ((const struct zset_member *)b)->name;
    task_work(context, (left.size < right.size ? left.size : right.size) / (4 * KIB));
    return slice_compare(left, right);
}

/* Sorts each long run of equal scores by name, which changes no result. A long member is then found next to the
 * previous one, without a binary search that reads names from disk (node/types/collection_label.c). */
static NOINLINE void sort_ties(struct eval *eval, const struct collection *zset,
                               struct zset_member *members, uint32_t count)
{
    for (uint32_t first = 0, end = 1; end <= count; end++) {
        if (end % 64 == 0) task_work(eval, 1);
        if (end < count && members[end].score == members[first].score) continue;
        if (end - first >= SORTED_TIES_MIN && collection_is_long_name(zset, members[first].name))
            task_sort(eval, members + first, end - first, sizeof *members, compare_names, eval);
        first = end;
    }
}

void cmd_zset_add(struct eval *eval, uint32_t flags, struct zset_member *members, uint32_t count)
{
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    collection_event(zset, EVENT_ZADD);
    if (count >= SORTED_TIES_MIN) sort_ties(eval, zset, members, count);
    const uint64_t count_before = collection_count(zset);
    uint64_t changed_count = 0;
    for (uint32_t i = 0; i < count; i++) {
        struct zset_member member = members[i];
        /* Without flags the old score is irrelevant, which saves a lookup. */
        if (flags != 0 && decide(eval, zset, flags, &member) < UPDATED) continue;
        cmd_zset_put(zset, member.name, member.score);
        changed_count++;
    }
    const uint64_t added_count = collection_count(zset) - count_before;
    resp_put_int(eval->out, (int64_t)((flags & ZADD_CH) != 0 ? changed_count : added_count));
}

static void check_flags(struct eval *eval, uint32_t flags, uint32_t word_count)
{
    if (word_count == 0 || word_count % 2 != 0) task_fail(eval, "ERR syntax error");
    if ((flags & ZADD_NX) != 0 && (flags & ZADD_XX) != 0) {
        task_fail(eval, "ERR XX and NX options at the same time are not compatible");
    }
    if (__builtin_popcount(flags & (ZADD_NX | ZADD_GT | ZADD_LT)) > 1) {
        task_fail(eval, "ERR GT, LT, and/or NX options at the same time are not compatible");
    }
    if ((flags & ZADD_INCR) != 0 && word_count > 2) {
        task_fail(eval, "ERR INCR option supports a single increment-element pair");
    }
}

static struct zset_member member_at(struct eval *eval, uint32_t at)
{
    const double score = cmd_zset_number(eval, at, ZSET_NO_FLOAT);
    return (struct zset_member){.name = eval->args[at + 1], .score = score};
}

static void add_with(struct eval *eval, uint32_t flags)
{
    uint32_t first = 0;
    flags |= cmd_zset_flags(eval, UINT32_MAX, &first);
    check_flags(eval, flags, eval->count - first);
    if ((flags & ZADD_INCR) != 0) {
        increment(eval, flags, member_at(eval, first));
        return;
    }
    const uint32_t count = (eval->count - first) / 2;
    struct zset_member *members = task_alloc(eval, count * sizeof *members);
    for (uint32_t i = 0; i < count; i++) members[i] = member_at(eval, first + 2 * i);
    cmd_zset_add(eval, flags, members, count);
}

CMD_VARIANT(cmd_zadd, add_with, 0);
CMD_VARIANT(cmd_zincrby, add_with, ZADD_INCR);
CMD_VARIANT(cmd_zrem, cmd_elements_remove, KEY_ZSET, EVENT_ZREM);

/* ---- reading -------------------------------------------------------------------------------------------- */

void cmd_zcard(struct eval *eval)
{
    const struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    resp_put_int(eval->out, (int64_t)collection_count(zset));
}

void cmd_zscore(struct eval *eval)
{
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    for (uint32_t at = 2; at < eval->count; at++) {
        struct element member;
        if (collection_has(zset, eval->args[at], &member)) {
            score_reply(eval->out, member.score, eval->protocol);
        } else {
            resp_put_null(eval->out, eval->protocol);
        }
    }
}

void cmd_zmscore(struct eval *eval)
{
    resp_put_array(eval->out, eval->count - 2);
    cmd_zscore(eval);
}

static void reply_rank(struct eval *eval, bool is_reverse)
{
    if (eval->count > 4) {
        eval_errorf(eval, "ERR wrong number of arguments for '%s' command", eval->command->name);
        return;
    }
    const bool with_score = eval->count == 4;
    if (with_score && !slice_equal_fold(eval->args[3], "withscore")) {
        task_fail(eval, "ERR syntax error");
    }
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    struct element member;
    if (!collection_has(zset, eval->args[2], &member)) {
        (with_score ? resp_put_null_array : resp_put_null)(eval->out, eval->protocol);
        return;
    }
    const uint64_t rank = collection_rank(zset, member.score, eval->args[2]);
    if (with_score) resp_put_array(eval->out, 2);
    resp_put_int(eval->out, (int64_t)(is_reverse ? collection_count(zset) - 1 - rank : rank));
    if (with_score) score_reply(eval->out, member.score, eval->protocol);
}

CMD_VARIANT(cmd_zrank, reply_rank, false);
CMD_VARIANT(cmd_zrevrank, reply_rank, true);
CMD_VARIANT(cmd_zscan, cmd_elements_scan, KEY_ZSET);
CMD_VARIANT(cmd_zrandmember, cmd_elements_random, KEY_ZSET);
