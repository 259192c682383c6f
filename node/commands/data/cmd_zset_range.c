/* cmd_zset_range.c - range commands on sorted sets. Each resolves its range to ranks first (node/types/zrange.h), so
 * counting and the LIMIT offset need no iteration. */
#include "node/commands/data/cmd_elements.h"
#include "node/commands/data/cmd_zset.h"
#include "node/types/zrange.h"

struct request {
    bool is_general; /* BYSCORE, BYLEX and REV are options, not a part of the command's name. */
    bool stores;     /* The destination precedes the key. */
    enum zrange_by by;
    bool is_reverse;
    bool with_scores;
    int64_t offset, limit;
};

struct selection {
    struct collection_walk *walk;
    uint64_t count;
};

/* Returns the number of arguments consumed. */
static uint32_t read_option(struct eval *eval, uint32_t at, struct request *request)
{
    const struct slice word = eval->args[at];
    const bool may_choose = request->is_general && request->by == ZRANGE_BY_RANK;
    if (slice_equal_fold(word, "limit") && at + 2 < eval->count) {
        if (!eval_int(eval, at + 1, &request->offset)) task_abort(eval);
        if (!eval_int(eval, at + 2, &request->limit)) task_abort(eval);
        return 3;
    }
    if (!request->stores && slice_equal_fold(word, "withscores")) {
        request->with_scores = true;
    } else if (request->is_general && !request->is_reverse && slice_equal_fold(word, "rev")) {
        request->is_reverse = true;
    } else if (may_choose && slice_equal_fold(word, "byscore")) {
        request->by = ZRANGE_BY_SCORE;
    } else if (may_choose && slice_equal_fold(word, "bylex")) {
        request->by = ZRANGE_BY_NAME;
    } else {
        task_fail(eval, "ERR syntax error");
    }
    return 1;
}

static void read_options(struct eval *eval, uint32_t at, struct request *request)
{
    request->limit = -1;
    for (; at < eval->count; at += read_option(eval, at, request)) task_work(eval, 1);
    if (request->by == ZRANGE_BY_RANK && request->limit != -1) {
        task_fail(eval, "ERR syntax error, LIMIT is only supported in combination with either "
                        "BYSCORE or BYLEX");
    }
    if (request->by == ZRANGE_BY_NAME && request->with_scores) {
        task_fail(eval, "ERR syntax error, WITHSCORES not supported in combination with BYLEX");
    }
    /* As in Redis, "LIMIT 5 -1" is accepted with ranks and ignored. */
    if (request->by == ZRANGE_BY_RANK) request->offset = 0;
}

/* A reverse range gives the upper bound first and counts ranks from the end. */
static struct zrange read_range(struct eval *eval, uint32_t at, const struct request *request)
{
    const struct slice from = eval->args[at];
    const struct slice to = eval->args[at + 1];
    if (!request->is_reverse) return zrange_parse(eval, request->by, from, to);
    struct zrange range = zrange_parse(eval, request->by, to, from);
    range.min.rank = -1 - range.min.rank;
    range.max.rank = -1 - range.max.rank;
    return range;
}

/* A negative @number means no limit. */
static uint64_t at_most(int64_t number, uint64_t all)
{
    return number >= 0 && (uint64_t)number < all ? (uint64_t)number : all;
}

static struct selection select_members(struct eval *eval, struct request *request)
{
    const uint32_t key_at = request->stores ? 2 : 1;
    read_options(eval, key_at + 3, request);
    const struct zrange range = read_range(eval, key_at + 1, request);
    struct collection *zset = collection_open_source(eval, eval->args[key_at], KEY_ZSET);
    const struct zrange_ranks ranks = zrange_find(zset, &range);

    const uint64_t skipped = at_most(request->offset, ranks.count);
    const uint64_t count = at_most(request->limit, ranks.count - skipped);
    const bool descends = request->is_reverse && count > 0;
    const uint64_t rank = ranks.first + (descends ? ranks.count - 1 - skipped : skipped);
    return (struct selection){
        .walk = collection_walk(zset, rank, count, descends ? WALK_REVERSE : 0), .count = count};
}

static void reply_range(struct eval *eval, struct request request)
{
    const struct selection selection = select_members(eval, &request);
    cmd_zset_reply_begin(eval, selection.count, request.with_scores);
    for (struct element member; collection_next(selection.walk, &member);) {
        cmd_zset_reply_member(eval, member.name, member.score, request.with_scores);
    }
}

CMD_VARIANT(cmd_zrange, reply_range, (struct request){.is_general = true});
CMD_VARIANT(cmd_zrevrange, reply_range, (struct request){.by = ZRANGE_BY_RANK, .is_reverse = true});
CMD_VARIANT(cmd_zrangebyscore, reply_range, (struct request){.by = ZRANGE_BY_SCORE});
CMD_VARIANT(cmd_zrevrangebyscore, reply_range,
            (struct request){.by = ZRANGE_BY_SCORE, .is_reverse = true});
CMD_VARIANT(cmd_zrangebylex, reply_range, (struct request){.by = ZRANGE_BY_NAME});
CMD_VARIANT(cmd_zrevrangebylex, reply_range,
            (struct request){.by = ZRANGE_BY_NAME, .is_reverse = true});

void cmd_zrangestore(struct eval *eval)
{
    struct request request = {.is_general = true, .stores = true};
    const struct selection selection = select_members(eval, &request);
    struct collection *destination = cmd_zset_destination(eval, eval->args[1], EVENT_ZRANGESTORE);
    collection_expect_new_names(destination);
    for (struct element member; collection_next(selection.walk, &member);) {
        cmd_zset_put(destination, member.name, member.score);
    }
    resp_put_int(eval->out, (int64_t)selection.count);
}

/* ---- counting and removing ------------------------------------------------------------------------------ */

static void count_range(struct eval *eval, enum zrange_by by)
{
    const struct zrange range = zrange_parse(eval, by, eval->args[2], eval->args[3]);
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    resp_put_int(eval->out, (int64_t)zrange_find(zset, &range).count);
}

CMD_VARIANT(cmd_zcount, count_range, ZRANGE_BY_SCORE);
CMD_VARIANT(cmd_zlexcount, count_range, ZRANGE_BY_NAME);

static void remove_range(struct eval *eval, enum zrange_by by, enum metadata_event event)
{
    const struct zrange range = zrange_parse(eval, by, eval->args[2], eval->args[3]);
    struct collection *zset = collection_open(eval, eval->args[1], KEY_ZSET);
    const struct zrange_ranks ranks = zrange_find(zset, &range);
    collection_event(zset, event);
    if (ranks.count > 0) collection_remove_range(zset, ranks.first, ranks.count);
    resp_put_int(eval->out, (int64_t)ranks.count);
}

CMD_VARIANT(cmd_zremrangebyrank, remove_range, ZRANGE_BY_RANK, EVENT_ZREMRANGEBYRANK);
CMD_VARIANT(cmd_zremrangebyscore, remove_range, ZRANGE_BY_SCORE, EVENT_ZREMRANGEBYSCORE);
CMD_VARIANT(cmd_zremrangebylex, remove_range, ZRANGE_BY_NAME, EVENT_ZREMRANGEBYLEX);
