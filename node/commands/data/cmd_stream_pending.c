/* cmd_stream_pending.c - delivered entries that are not acknowledged: XACK, XNACK, XPENDING, XCLAIM, XAUTOCLAIM. */
#include "node/commands/data/cmd_stream.h"
#include "node/engine/blocking.h"

#define SYNTAX_TEXT "ERR syntax error"
#define AUTOCLAIM_COUNT 100
#define AUTOCLAIM_ATTEMPTS 10u /* Entries scanned per unit of COUNT. */

/* Looks up the group args[2] of the stream args[1]. */
static struct group group_of(const struct entries *stream)
{
    struct eval *eval = stream->eval;
    struct group group;
    if (stream_groups_find(stream, eval->args[2], &group)) return group;
    eval_errorf(eval, "NOGROUP No such key '%.*s' or consumer group '%.*s'",
                STREAM_NAME(eval->args[1]), STREAM_NAME(eval->args[2]));
    task_abort(eval);
}

void cmd_xack(struct eval *eval)
{
    struct group group;
    struct pending pending;
    int64_t count = 0;
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    eval_note_source(eval, eval->args[1], stream_entries_exist(&stream));
    if (stream_groups_find(&stream, eval->args[2], &group)) {
        const struct stream_id *ids = cmd_stream_ids(eval, 3, eval->count - 3);
        for (uint32_t i = 0; i < eval->count - 3; i++) {
            if (!stream_groups_find_pending(&group, ids[i], &pending)) continue;
            stream_groups_remove_pending(&group, &pending);
            count++;
        }
    }
    resp_put_int(eval->out, count);
}

/* ---- XNACK ------------------------------------------------------------------------------------------------ */

struct nack {
    enum { NACK_SILENT, NACK_FAIL, NACK_FATAL, NACK_MODES } mode;
    uint32_t first, count;  /* The arguments that are ids. */
    int64_t delivery_count; /* Negative: RETRYCOUNT was not given. */
    bool is_forced;
};

/* Returns the number of ids that follow the argument @at. */
static uint32_t read_id_count(struct eval *eval, uint32_t at)
{
    int64_t count = 0;
    if (!slice_int64(eval->args[at], &count) || count < 1 || count > INT32_MAX)
        task_fail(eval, "ERR numids must be a positive integer");
    if (count >= eval->count - at) task_fail(eval, "ERR number of IDs doesn't match numids");
    return (uint32_t)count;
}

static struct nack read_nack(struct eval *eval)
{
    static const char *const modes[NACK_MODES] = {"silent", "fail", "fatal"};
    struct nack nack = {.delivery_count = -1};
    while (nack.mode < NACK_MODES && !slice_equal_fold(eval->args[3], modes[nack.mode]))
        nack.mode++;
    if (nack.mode == NACK_MODES) task_fail(eval, "ERR mode must be SILENT, FAIL, or FATAL");

    for (uint32_t at = 4; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        task_work(eval, 1);
        if (slice_equal_fold(word, "force")) {
            nack.is_forced = true;
        } else if (has_more && slice_equal_fold(word, "ids")) {
            nack.count = read_id_count(eval, ++at);
            nack.first = at + 1;
            at += nack.count;
        } else if (has_more && slice_equal_fold(word, "retrycount")) {
            nack.delivery_count = cmd_stream_int(eval, ++at, NULL);
            if (nack.delivery_count < 0)
                task_fail(eval, "ERR Invalid RETRYCOUNT value, must be >= 0");
        } else {
            eval_errorf(eval, "ERR Unrecognized XNACK option '%.*s'", STREAM_NAME(word));
            task_abort(eval);
        }
    }
    if (nack.count == 0) task_fail(eval, SYNTAX_TEXT ", expected IDS keyword");
    return nack;
}

static uint64_t count_after_nack(const struct nack *nack, uint64_t count)
{
    if (nack->delivery_count >= 0) return (uint64_t)nack->delivery_count;
    if (nack->mode == NACK_FATAL) return INT64_MAX;
    return count - (nack->mode == NACK_SILENT && count > 0);
}

void cmd_xnack(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    struct group group = group_of(&stream);
    const struct nack nack = read_nack(eval);
    const struct stream_id *ids = cmd_stream_ids(eval, nack.first, nack.count);
    struct pending pending;
    int64_t count = 0;
    if (!group.has_index) cmd_stream_require_space(eval);
    stream_groups_index(&group);

    for (uint32_t i = 0; i < nack.count; i++) {
        if (!stream_groups_find_pending(&group, ids[i], &pending) &&
            !(nack.is_forced && stream_entries_get(&stream, ids[i], NULL)))
            continue;
        stream_groups_release(&group, &pending, count_after_nack(&nack, pending.is.delivery_count));
        count++;
    }
    if (count > 0) blocking_signal(eval->shard, eval->database, eval->args[1]);
    resp_put_int(eval->out, count);
}

/* ---- XPENDING --------------------------------------------------------------------------------------------- */

static void put_edge(struct eval *eval, const struct group *group, uint32_t flags)
{
    struct pending pending;
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        stream_groups_all_pending(group, 0), 1, flags, NULL);
    if (stream_groups_next_pending(group, walk, &pending)) {
        cmd_stream_put_id(eval, pending.id);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
}

static void put_summary(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const struct group group = group_of(&stream);
    const uint64_t all = stream_groups_count_pending(stream_groups_all_pending(&group, 0));
    struct consumer consumer;
    uint64_t count = 0;
    resp_put_array(eval->out, 4);
    resp_put_int(eval->out, (int64_t)all);
    put_edge(eval, &group, 0);
    put_edge(eval, &group, WALK_REVERSE);
    if (all == 0) {
        resp_put_null_array(eval->out, eval->protocol);
        return;
    }
    struct collection_raw_walk *walk = stream_groups_walk_consumers(&group, &count);
    const uint64_t begin = eval->out->size;
    resp_put_array(eval->out, count);
    for (count = 0; stream_groups_next_consumer(&group, walk, &consumer);) {
        const uint64_t own = stream_groups_count_pending(
            stream_groups_all_pending(&group, consumer.is.number));
        if (own == 0) continue;
        resp_put_array(eval->out, 2);
        resp_put_bulk(eval->out, consumer.name);
        resp_put_decimal(eval->out, own);
        count++;
    }
    cmd_stream_recount(eval, begin, count);
}

static void put_rows(struct eval *eval, struct stream_groups_range range, uint64_t limit,
                     int64_t idle_ms)
{
    const int64_t now_ms = (int64_t)eval_now(eval).log_ms;
    const uint64_t begin = eval->out->size;
    struct pending pending;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_groups_walk_pending(
        range, idle_ms > 0 ? UINT64_MAX : limit, 0, &count);
    resp_put_array(eval->out, count < limit ? count : limit);
    for (count = 0; count < limit && stream_groups_next_pending(range.group, walk, &pending);) {
        const int64_t own_ms = cmd_stream_idle(now_ms, pending.is.delivered_ms);
        if (own_ms < idle_ms) continue;
        resp_put_array(eval->out, 4);
        cmd_stream_put_id(eval, pending.id);
        resp_put_bulk(eval->out, stream_groups_consumer_name(range.group, pending.is.consumer));
        resp_put_int(eval->out, stream_groups_is_released(&pending) ? -1 : own_ms);
        resp_put_int(eval->out, (int64_t)pending.is.delivery_count);
        count++;
    }
    cmd_stream_recount(eval, begin, count);
}

void cmd_xpending(struct eval *eval)
{
    if (eval->count == 3) {
        put_summary(eval);
        return;
    }
    if (eval->count < 6 || eval->count > 9) task_fail(eval, SYNTAX_TEXT);
    const uint32_t at = slice_equal_fold(eval->args[3], "idle") ? 5 : 3;
    const int64_t idle_ms = at == 5 ? cmd_stream_int(eval, 4, NULL) : 0;
    if (at + 3 > eval->count) task_fail(eval, SYNTAX_TEXT);
    const int64_t limit = cmd_stream_int(eval, at + 2, NULL);
    struct stream_groups_range range = {.low = cmd_stream_bound(eval, at, false)};
    range.high = cmd_stream_bound(eval, at + 1, true);
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const struct group group = group_of(&stream);
    struct consumer consumer = {0};
    if (at + 3 < eval->count &&
        !stream_groups_find_consumer(&group, eval->args[at + 3], &consumer)) {
        resp_put_array(eval->out, 0);
        return;
    }
    range.group = &group;
    range.consumer = consumer.is.number;
    put_rows(eval, range, limit > 0 ? (uint64_t)limit : 0, idle_ms);
}

/* ---- claims ----------------------------------------------------------------------------------------------- */

struct claim {
    struct eval *eval;
    struct group group;
    struct consumer consumer;
    int64_t now_ms, idle_ms, delivered_ms;
    int64_t delivery_count; /* Negative: RETRYCOUNT was not given. */
    bool is_forced, ids_only;
    struct buf *claimed; /* struct stream_id */
};

static struct claim claim_of(struct eval *eval, const char *error)
{
    const int64_t now_ms = (int64_t)eval_now(eval).log_ms;
    return (struct claim){.eval = eval,
                          .now_ms = now_ms,
                          .idle_ms = cmd_stream_int(eval, 4, error),
                          .delivered_ms = now_ms,
                          .delivery_count = -1,
                          .claimed = task_buf(eval)};
}

/* Returns false if the entry has not been idle for long enough. */
static bool claim_entry(struct claim *claim, struct pending *pending)
{
    if (pending->is.consumer == 0) {
        pending->is.delivery_count = 1;
    } else if (cmd_stream_idle(claim->now_ms, pending->is.delivered_ms) < claim->idle_ms) {
        return false;
    }
    uint64_t count = claim->ids_only ? pending->is.delivery_count
                                     : stream_groups_next_count(pending);
    if (claim->delivery_count >= 0) count = (uint64_t)claim->delivery_count;
    stream_groups_assign(
        &claim->group, pending,
        (struct stream_pending){claim->consumer.is.number, claim->delivered_ms, count});
    buf_append(claim->claimed, &pending->id, sizeof pending->id);
    return true;
}

/* @ids is an array of struct stream_id. */
static void put_ids(const struct entries *stream, const struct buf *ids, bool with_fields)
{
    struct stream_entries_entry entry;
    resp_put_array(stream->eval->out, ids->size / sizeof entry.id);
    for (uint64_t at = 0; at < ids->size; at += sizeof entry.id) {
        memcpy(&entry.id, ids->data + at, sizeof entry.id);
        if (with_fields) {
            CHECK(stream_entries_get(stream, entry.id, &entry.value));
            cmd_stream_put_entry(stream, &entry);
        } else {
            task_work(stream->eval, 1);
            cmd_stream_put_id(stream->eval, entry.id);
        }
    }
}

static void end_claim(struct claim *claim)
{
    cmd_stream_touch_consumer(&claim->consumer, claim->now_ms, claim->claimed->size > 0);
    put_ids(claim->group.stream, claim->claimed, !claim->ids_only);
}

/* A delivery time before 1970 or in the future is replaced by the current time. */
static void set_age(struct claim *claim, int64_t age_ms, uint64_t wall_ms)
{
    claim->delivered_ms = claim->now_ms - (age_ms < 0 || (uint64_t)age_ms > wall_ms ? 0 : age_ms);
}

/* Returns the LASTID value. */
static struct stream_id read_claim_options(struct claim *claim, uint32_t at)
{
    struct eval *eval = claim->eval;
    const uint64_t wall_ms = eval_now(eval).wall_ms;
    struct stream_id last = {0};
    for (; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const bool has_more = at + 1 < eval->count;
        if (slice_equal_fold(word, "force")) {
            claim->is_forced = true;
        } else if (slice_equal_fold(word, "justid")) {
            claim->ids_only = true;
        } else if (has_more && slice_equal_fold(word, "idle")) {
            set_age(claim,
                    cmd_stream_int(eval, ++at, "ERR Invalid IDLE option argument for XCLAIM"),
                    wall_ms);
        } else if (has_more && slice_equal_fold(word, "time")) {
            const int64_t ms = cmd_stream_int(eval, ++at,
                                              "ERR Invalid TIME option argument for XCLAIM");
            set_age(claim, ms < 0 ? 0 : (int64_t)wall_ms - ms, wall_ms);
        } else if (has_more && slice_equal_fold(word, "retrycount")) {
            claim->delivery_count = cmd_stream_int(
                eval, ++at, "ERR Invalid RETRYCOUNT option argument for XCLAIM");
        } else if (has_more && slice_equal_fold(word, "lastid")) {
            last = cmd_stream_id(eval, ++at);
        } else {
            eval_errorf(eval, "ERR Unrecognized XCLAIM option '%.*s'", STREAM_NAME(word));
            task_abort(eval);
        }
    }
    return last;
}

void cmd_xclaim(struct eval *eval)
{
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    eval_note_source(eval, eval->args[1], stream_entries_exist(&stream));
    const struct group group = group_of(&stream);
    struct claim claim = claim_of(eval, "ERR Invalid min-idle-time argument for XCLAIM");
    struct stream_id *ids = task_alloc(eval, (eval->count - 5) * sizeof *ids);
    struct pending pending;
    uint32_t count = 0;
    task_work(eval, eval->count / 8);
    while (5 + count < eval->count && stream_id_parse(eval->args[5 + count], 0, &ids[count]))
        count++;
    const struct stream_id last = read_claim_options(&claim, 5 + count);
    claim.group = group;
    if (stream_id_compare(last, group.is.last) > 0) {
        claim.group.is.last = last;
        stream_groups_put(&claim.group);
    }
    (void)cmd_stream_open_consumer(&claim.group, eval->args[3], claim.now_ms, &claim.consumer);
    for (uint32_t i = 0; i < count; i++) {
        const bool is_pending = stream_groups_find_pending(&group, ids[i], &pending);
        if (!stream_entries_get(&stream, ids[i], NULL)) {
            if (is_pending) stream_groups_remove_pending(&group, &pending);
        } else if (is_pending || claim.is_forced) {
            (void)claim_entry(&claim, &pending); /* The reply lists the claimed ids. */
        }
    }
    /* A blocked XREADGROUP CLAIM expects neither a backdated nor a forced delivery. */
    if (claim.is_forced || claim.delivered_ms < claim.now_ms)
        blocking_signal(eval->shard, eval->database, eval->args[1]);
    end_claim(&claim);
}

/* Returns the COUNT value. */
static uint64_t read_autoclaim_options(struct claim *claim)
{
    struct eval *eval = claim->eval;
    int64_t count = AUTOCLAIM_COUNT;
    for (uint32_t at = 6; at < eval->count; at++) {
        if (at + 1 < eval->count && slice_equal_fold(eval->args[at], "count")) {
            if (!slice_int64(eval->args[++at], &count) || count < 1 ||
                count > INT64_MAX / STREAM_ID_SIZE)
                task_fail(eval, "ERR COUNT must be > 0");
        } else if (slice_equal_fold(eval->args[at], "justid")) {
            claim->ids_only = true;
        } else {
            task_fail(eval, SYNTAX_TEXT);
        }
    }
    return (uint64_t)count;
}

void cmd_xautoclaim(struct eval *eval)
{
    struct claim claim = claim_of(eval, "ERR Invalid min-idle-time argument for XAUTOCLAIM");
    struct stream_groups_range range = stream_groups_all_pending(&claim.group, 0);
    range.low = cmd_stream_bound(eval, 5, false);
    uint64_t left = read_autoclaim_options(&claim);
    uint64_t attempts = left * AUTOCLAIM_ATTEMPTS;
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    eval_note_source(eval, eval->args[1], stream_entries_exist(&stream));
    struct buf *deleted = task_buf(eval);
    struct pending pending;
    claim.group = group_of(&stream);
    (void)cmd_stream_open_consumer(&claim.group, eval->args[3], claim.now_ms, &claim.consumer);
    struct collection_raw_walk *walk = stream_groups_walk_pending(range, attempts + 1, 0, NULL);
    bool has_more = stream_groups_next_pending(&claim.group, walk, &pending);
    for (; has_more && attempts > 0 && left > 0; attempts--) {
        if (stream_entries_get(&stream, pending.id, NULL)) {
            left -= claim_entry(&claim, &pending);
        } else {
            stream_groups_remove_pending(&claim.group, &pending);
            buf_append(deleted, &pending.id, sizeof pending.id);
            left--;
        }
        has_more = stream_groups_next_pending(&claim.group, walk, &pending);
    }
    resp_put_array(eval->out, 3);
    cmd_stream_put_id(eval, has_more ? pending.id : (struct stream_id){0});
    end_claim(&claim);
    put_ids(&stream, deleted, false);
}
