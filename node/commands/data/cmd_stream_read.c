/* cmd_stream_read.c - XREAD and XREADGROUP: blocking and non-blocking reads of new stream entries. */
#include "node/commands/data/cmd_stream.h"
#include "node/engine/blocking.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_guard.h"

#define SYNTAX_TEXT "ERR syntax error"
#define ONLY_TEXT " option is only supported by XREADGROUP. You called XREAD instead."
#define MEANINGLESS_TEXT(id)                                                                       \
    "ERR The " id " ID is meaningless in the context of XREADGROUP: you want to read the history " \
    "of this consumer by specifying a proper ID, or use the > ID to get new messages. The " id     \
    " ID would just return an empty result set."
#define SEEN_STEP_MS 50 /* The minimum interval between log writes for a consumer's empty polls. */

struct source {
    struct entries stream;
    struct group group;
    struct stream_id after; /* In a group, STREAM_ID_MAX stands for >: undelivered entries. */
};

struct read {
    struct eval *eval;
    bool is_grouped, has_group, is_noack, blocks;
    struct slice group, consumer;
    uint64_t limit, timeout_ms;
    int64_t now_ms;
    const struct slice *keys; /* The ids follow the keys. */
    uint32_t key_count;
    struct source *sources;
};

/* ---- arguments -------------------------------------------------------------------------------------------- */

static void read_timeout(struct read *read, uint32_t at)
{
    struct eval *eval = read->eval;
    if (eval->is_scripted) {
        eval_errorf(eval, "ERR %.*s command is not allowed with BLOCK option from scripts",
                    STREAM_NAME(eval->args[0]));
        task_abort(eval);
    }
    const int64_t ms = cmd_stream_int(eval, at, "ERR timeout is not an integer or out of range");
    if (ms < 0) task_fail(eval, "ERR timeout is negative");
    if ((uint64_t)ms > INT64_MAX - eval->now.wall_ms)
        task_fail(eval, "ERR timeout is out of range");
    read->blocks = true;
    read->timeout_ms = (uint64_t)ms;
}

/* Returns the position of the first key. getkeys.c uses the same rule. */
static uint32_t read_options(struct read *read)
{
    struct eval *eval = read->eval;
    for (uint32_t at = 1; at < eval->count; at++) {
        const struct slice word = eval->args[at];
        const uint32_t left = eval->count - at - 1;
        if (left >= 2 && slice_equal_fold(word, "group")) {
            if (!read->is_grouped) task_fail(eval, "ERR The GROUP" ONLY_TEXT);
            read->has_group = true;
            read->group = eval->args[++at];
            read->consumer = eval->args[++at];
        } else if (left >= 1 && slice_equal_fold(word, "count")) {
            const int64_t count = cmd_stream_int(eval, ++at, NULL);
            read->limit = count > 0 ? (uint64_t)count : UINT64_MAX;
        } else if (left >= 1 && slice_equal_fold(word, "streams")) {
            return at + 1;
        } else if (left >= 1 && slice_equal_fold(word, "block")) {
            read_timeout(read, ++at);
        } else if (slice_equal_fold(word, "noack")) {
            if (!read->is_grouped) task_fail(eval, "ERR The NOACK" ONLY_TEXT);
            read->is_noack = true;
        } else {
            break;
        }
    }
    task_fail(eval, SYNTAX_TEXT);
}

static void read_arguments(struct read *read)
{
    struct eval *eval = read->eval;
    const uint32_t first = read_options(read);
    if ((eval->count - first) % 2 != 0) {
        eval_errorf(eval,
                    "ERR Unbalanced '%s' list of streams: for each stream key an ID or '%c' must "
                    "be specified.",
                    eval->command->name, read->is_grouped ? '>' : '$');
        task_abort(eval);
    }
    if (read->is_grouped && !read->has_group)
        task_fail(eval, "ERR Missing GROUP option for XREADGROUP");
    read->keys = eval->args + first;
    read->key_count = (eval->count - first) / 2;
    if (read->blocks && read->key_count > BLOCKING_KEYS_MAX) {
        eval_errorf(eval, "TOOBIG a command waits for at most %u keys", BLOCKING_KEYS_MAX);
        task_abort(eval);
    }
}

static void open_source(const struct read *read, uint32_t i)
{
    struct eval *eval = read->eval;
    struct source *source = &read->sources[i];
    const uint32_t at = eval->count - read->key_count + i;
    /* A client that polls other shards stays blocked if a key gets another type, which only the planner allows. */
    const struct head *head = &eval->session->head;
    if (blocking_is_queued(eval) && head->blocked->is_distributed && !read->is_grouped &&
        !distributed_is_promoted(head) && eval_peek(eval, read->keys[i]).type != KEY_STREAM) {
        ownership_distribute(eval);
        task_abort(eval);
    }
    source->stream = stream_entries_open(eval, read->keys[i]);
    if (read->is_grouped && !stream_groups_find(&source->stream, read->group, &source->group)) {
        eval_errorf(eval,
                    "NOGROUP No such key '%.*s' or consumer group '%.*s' in XREADGROUP with GROUP "
                    "option",
                    STREAM_NAME(read->keys[i]), STREAM_NAME(read->group));
        task_abort(eval);
    }
    if (cmd_stream_is(eval->args[at], '+')) {
        if (read->is_grouped) task_fail(eval, MEANINGLESS_TEXT("+"));
        source->after = stream_entries_edge(&source->stream, WALK_REVERSE);
        if (!stream_id_is_zero(source->after)) CHECK(stream_id_previous(&source->after));
    } else if (cmd_stream_is(eval->args[at], '$')) {
        if (read->is_grouped) task_fail(eval, MEANINGLESS_TEXT("$"));
        const struct slice marks = blocking_marks(eval);
        source->after = marks.size == (uint64_t)read->key_count * STREAM_ID_SIZE
                            ? stream_id_at(marks.data + (uint64_t)i * STREAM_ID_SIZE)
                            : source->stream.metadata->last;
    } else if (cmd_stream_is(eval->args[at], '>')) {
        if (!read->is_grouped) {
            task_fail(eval, "ERR The > ID can be specified only when calling XREADGROUP using the "
                            "GROUP <group> <consumer> option.");
        }
        source->after = STREAM_ID_MAX;
    } else {
        source->after = cmd_stream_id(eval, at);
    }
}

/* ---- one stream; the serve functions return whether they wrote a reply ----------------------------------- */

static void put_head(const struct read *read, uint32_t i, uint64_t count)
{
    struct eval *eval = read->eval;
    if (eval->protocol == 2) resp_put_array(eval->out, 2);
    resp_put_bulk(eval->out, read->keys[i]);
    resp_put_array(eval->out, count);
}

static struct collection_raw_walk *walk_after(const struct read *read, uint32_t i,
                                              struct stream_id id, uint64_t *count)
{
    const uint64_t limit = stream_id_next(&id) ? read->limit : 0;
    return stream_entries_walk(&read->sources[i].stream, id, STREAM_ID_MAX, limit, 0, count);
}

static bool serve_plain(const struct read *read, uint32_t i)
{
    struct stream_entries_entry entry;
    uint64_t count = 0;
    struct collection_raw_walk *walk = walk_after(read, i, read->sources[i].after, &count);
    if (count == 0) return false;
    put_head(read, i, count);
    while (stream_entries_next(walk, &entry))
        cmd_stream_put_entry(&read->sources[i].stream, &entry);
    return true;
}

/* Updates the seen time after an empty read, unless the disk is full. */
static void touch_after_empty_read(const struct read *read, struct consumer *consumer)
{
    if (cmd_stream_idle(read->now_ms, consumer->is.seen_ms) >= SEEN_STEP_MS &&
        !store_nospace(read->eval->shard->store))
        cmd_stream_touch_consumer(consumer, read->now_ms, false);
}

static bool serve_new(const struct read *read, uint32_t i)
{
    struct source *source = &read->sources[i];
    struct group *group = &source->group;
    struct stream_entries_entry entry;
    struct pending pending;
    uint64_t count = 0;
    struct collection_raw_walk *walk = walk_after(read, i, group->is.last, &count);
    if (count == 0 && blocking_is_queued(read->eval)) return false; /* Seen when it blocked. */
    struct consumer consumer;
    (void)cmd_stream_open_consumer(group, read->consumer, read->now_ms, &consumer);
    if (count == 0) {
        touch_after_empty_read(read, &consumer);
        return false;
    }
    const struct stream_id deleted = stream_entries_deleted(&source->stream);
    put_head(read, i, count);
    for (bool is_first = true; stream_entries_next(walk, &entry); is_first = false) {
        cmd_stream_put_entry(&source->stream, &entry);
        stream_groups_advance(group, entry.id, deleted, is_first);
        if (read->is_noack) continue;
        (void)stream_groups_find_pending(group, entry.id,
                                         &pending); /* Found only if the group was rewound. */
        pending.is.delivered_ms = read->now_ms;
        pending.is.delivery_count = 1;
        stream_groups_assign(group, &pending, consumer.is.number);
    }
    stream_groups_put(group);
    cmd_stream_touch_consumer(&consumer, read->now_ms, !read->is_noack);
    return true;
}

static bool serve_history(const struct read *read, uint32_t i)
{
    struct eval *eval = read->eval;
    const struct source *source = &read->sources[i];
    struct consumer consumer;
    (void)cmd_stream_open_consumer(&source->group, read->consumer, read->now_ms, &consumer);
    struct stream_groups_range range = stream_groups_all_pending(&source->group,
                                                                 consumer.is.number);
    struct pending pending;
    uint64_t count = 0;
    range.low = source->after;
    CHECK(stream_id_next(&range.low));
    struct collection_raw_walk *walk = stream_groups_walk_pending(range, read->limit, 0, &count);
    put_head(read, i, count);
    while (stream_groups_next_pending(&source->group, walk, &pending)) {
        struct stream_entries_entry entry = {.id = pending.id};
        if (!stream_entries_get(&source->stream, entry.id, &entry.value)) {
            resp_put_array(eval->out, 2);
            cmd_stream_put_id(eval, entry.id);
            resp_put_null_array(eval->out, eval->protocol);
            continue;
        }
        cmd_stream_put_entry(&source->stream, &entry);
        pending.is.delivered_ms = read->now_ms;
        pending.is.delivery_count++;
        stream_groups_assign(&source->group, &pending, consumer.is.number);
    }
    if (count == 0) touch_after_empty_read(read, &consumer);
    if (count > 0) cmd_stream_touch_consumer(&consumer, read->now_ms, false);
    return true;
}

static bool serve(const struct read *read, uint32_t i)
{
    struct source *source = &read->sources[i];
    if (!read->is_grouped) return serve_plain(read, i);
    /* A stream may be named twice. */
    if (i > 0) CHECK(stream_groups_find(&source->stream, read->group, &source->group));
    return stream_id_compare(source->after, STREAM_ID_MAX) == 0 ? serve_new(read, i)
                                                                : serve_history(read, i);
}

/* ---- all streams ----------------------------------------------------------------------------------------- */

/* Returns the start id of each stream, to preserve the meaning of $ while blocked. Empty if no id is $. */
static struct slice marks_of(const struct read *read)
{
    const uint64_t size = (uint64_t)read->key_count * STREAM_ID_SIZE;
    uint8_t *marks = task_alloc(read->eval, size);
    bool is_needed = false;
    for (uint64_t i = 0; i < read->key_count; i++) {
        stream_id_put(marks + i * STREAM_ID_SIZE, read->sources[i].after);
        is_needed |= cmd_stream_is(read->keys[read->key_count + i], '$');
    }
    return slice_of(marks, is_needed ? size : 0);
}

static void block_client(const struct read *read)
{
    const struct blocking_request request = {.type = KEY_STREAM,
                                             .keys = read->keys,
                                             .key_count = read->key_count,
                                             .timeout_ms = read->timeout_ms,
                                             .group = read->is_grouped ? &read->group : NULL,
                                             .marks = marks_of(read)};
    /* A newly created consumer must exist while the client is blocked. */
    if (collection_settle(read->eval)) blocking_wait(read->eval, &request);
}

void cmd_stream_reply_start(struct eval *eval)
{
    struct source source;
    struct read read = {
        .eval = eval, .is_grouped = (eval->command->flags & CMD_WRITE) != 0, .sources = &source};
    uint8_t id[STREAM_ID_SIZE];
    read_arguments(&read);
    open_source(&read, 0);
    stream_id_put(id, source.after);
    resp_put_bulk(eval->out, slice_of(id, sizeof id));
}

/* Also XREADGROUP. */
void cmd_xread(struct eval *eval)
{
    struct read read = {.eval = eval,
                        .is_grouped = (eval->command->flags & CMD_WRITE) != 0,
                        .limit = UINT64_MAX,
                        .now_ms = (int64_t)eval_now(eval).log_ms};
    const uint64_t begin = eval->out->size;
    uint32_t served = 0;
    read_arguments(&read);
    read.sources = task_alloc(eval, read.key_count * sizeof *read.sources);
    for (uint32_t i = 0; i < read.key_count; i++) open_source(&read, i);
    if (eval->protocol == 2) resp_put_array(eval->out, read.key_count);
    if (eval->protocol != 2) resp_put_map(eval->out, read.key_count, eval->protocol);
    for (uint32_t i = 0; i < read.key_count; i++) served += serve(&read, i);
    if (served > 0) {
        if (served < read.key_count) cmd_stream_recount(eval, begin, served);
        return;
    }
    eval->out->size = begin;
    if (read.blocks) block_client(&read);
    resp_put_null_array(eval->out, eval->protocol);
}
