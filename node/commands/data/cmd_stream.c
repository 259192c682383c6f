/* cmd_stream.c - the entries of streams: adding, ranges, trimming. */
#include "node/commands/data/cmd_stream.h"

#include "node/engine/shard.h"
#include "node/types/number.h"
#include "node/types/stream_dedup.h"
#include "node/types/stream_references.h"
#include "storage/base/limits.h"

#define ID_TEXT "ERR Invalid stream ID specified as stream command argument"
#define SYNTAX_TEXT "ERR syntax error"
#define LIMIT_BLOCKS 100u /* The most blocks that ~ trims without an explicit LIMIT. */

/* ---- shared helpers -------------------------------------------------------------------------------------- */

uint64_t cmd_stream_block_count(const struct eval *eval)
{
    return eval->shard->config->stream_block_count;
}

int64_t cmd_stream_int(struct eval *eval, uint32_t at, const char *error)
{
    int64_t number = 0;
    if (slice_int64(eval->args[at], &number)) return number;
    task_fail(eval, error != NULL ? error : "ERR value is not an integer or out of range");
}

static struct stream_id id_of(struct eval *eval, struct slice text, uint64_t sequence)
{
    struct stream_id id;
    if (!stream_id_parse(text, sequence, &id)) task_fail(eval, ID_TEXT);
    return id;
}

struct stream_id cmd_stream_id(struct eval *eval, uint32_t at)
{
    return id_of(eval, eval->args[at], 0);
}

struct stream_id *cmd_stream_ids(struct eval *eval, uint32_t at, uint32_t count)
{
    struct stream_id *ids = task_alloc(eval, count * sizeof *ids);
    task_work(eval, count / 8);
    for (uint32_t i = 0; i < count; i++) ids[i] = cmd_stream_id(eval, at + i);
    return ids;
}

struct stream_id cmd_stream_any_id(struct eval *eval, uint32_t at, uint64_t sequence)
{
    if (cmd_stream_is(eval->args[at], '-')) return (struct stream_id){0};
    if (cmd_stream_is(eval->args[at], '+')) return STREAM_ID_MAX;
    return id_of(eval, eval->args[at], sequence);
}

struct stream_id cmd_stream_bound(struct eval *eval, uint32_t at, bool is_high)
{
    const struct slice text = eval->args[at];
    const uint64_t sequence = is_high ? UINT64_MAX : 0;
    if (text.size < 2 || text.data[0] != '(') return cmd_stream_any_id(eval, at, sequence);
    struct stream_id id = id_of(eval, slice_of(text.data + 1, text.size - 1), sequence);
    if (is_high && !stream_id_previous(&id)) task_fail(eval, "ERR invalid end ID for the interval");
    if (!is_high && !stream_id_next(&id)) task_fail(eval, "ERR invalid start ID for the interval");
    return id;
}

void cmd_stream_put_id(struct eval *eval, struct stream_id id)
{
    char text[STREAM_ID_TEXT_SIZE];
    resp_put_bulk(eval->out, stream_id_text(id, text));
}

void cmd_stream_put_entry(const struct entries *stream, const struct stream_entries_entry *entry)
{
    cmd_stream_begin_entry(stream, entry, 0);
}

void cmd_stream_begin_entry(const struct entries *stream, const struct stream_entries_entry *entry,
                            uint32_t extra_count)
{
    struct eval *eval = stream->eval;
    struct slice rest = entry->value;
    struct slice string;
    uint64_t count = 0;
    if (!stream_read_count(&rest, &count)) collection_raw_fail(stream->collection);
    resp_put_array(eval->out, 2 + extra_count);
    cmd_stream_put_id(eval, entry->id);
    resp_put_array(eval->out, count);
    for (uint64_t i = 0; i < count; i++) {
        if (!stream_read_string(&rest, &string)) collection_raw_fail(stream->collection);
        if (i % 8 == 0) task_work(eval, 1);
        resp_put_bulk(eval->out, string);
    }
}

void cmd_stream_put_range(const struct entries *stream, struct stream_id low, struct stream_id high,
                          uint64_t limit, uint32_t flags)
{
    struct stream_entries_entry entry;
    uint64_t count = 0;
    struct collection_raw_walk *walk = stream_entries_walk(stream, low, high, limit, flags, &count);
    resp_put_array(stream->eval->out, count);
    while (stream_entries_next(walk, &entry)) cmd_stream_put_entry(stream, &entry);
}

void cmd_stream_recount(struct eval *eval, uint64_t begin, uint64_t count)
{
    char text[NUMBER_INT_SIZE];
    struct buf *out = eval->out;
    const struct slice digits = number_int_text((int64_t)count, text);
    uint8_t *first = out->data + begin + 1;
    const uint8_t *end = first;
    while (*end != '\r') end++;
    const uint64_t spare = (uint64_t)(end - first) - digits.size;
    memcpy(first, digits.data, digits.size);
    if (spare > 0) memmove(first + digits.size, end, (uint64_t)(out->data + out->size - end));
    out->size -= spare;
}

/* ---- trimming --------------------------------------------------------------------------------------------- */

struct trim {
    enum { TRIM_NONE, TRIM_MAXLEN, TRIM_MINID } kind;
    bool is_approximate, has_limit;
    uint64_t length;
    struct stream_id id;
    uint64_t limit; /* 0: none */
    enum stream_references_policy policy;
};

static uint64_t read_unsigned(struct eval *eval, uint32_t at, const char *error)
{
    const int64_t number = cmd_stream_int(eval, at, NULL);
    if (number < 0) task_fail(eval, error);
    return (uint64_t)number;
}

/* Parses a trim option and advances *@at to its last argument. Returns false for any other argument. */
static bool read_trim(struct eval *eval, uint32_t *at, struct trim *trim)
{
    const struct slice word = eval->args[*at];
    const uint32_t left = eval->count - *at - 1;
    const enum stream_references_policy policy = stream_references_named(word);
    if (policy != STREAM_POLICY_NONE && trim->policy == STREAM_POLICY_NONE) {
        trim->policy = policy;
        return true;
    }
    if (left == 0) return false;
    if (slice_equal_fold(word, "limit")) {
        trim->limit = read_unsigned(eval, ++*at, "ERR The LIMIT argument must be >= 0.");
        trim->has_limit = true;
        return true;
    }
    const bool by_length = slice_equal_fold(word, "maxlen");
    if (!by_length && !slice_equal_fold(word, "minid")) return false;
    if (trim->kind != TRIM_NONE) {
        task_fail(eval,
                  SYNTAX_TEXT ", MAXLEN and MINID options at the same time are not compatible");
    }
    trim->kind = by_length ? TRIM_MAXLEN : TRIM_MINID;
    trim->is_approximate = left >= 2 && cmd_stream_is(eval->args[*at + 1], '~');
    *at += trim->is_approximate || (left >= 2 && cmd_stream_is(eval->args[*at + 1], '=')) ? 2 : 1;
    if (by_length) trim->length = read_unsigned(eval, *at, "ERR The MAXLEN argument must be >= 0.");
    if (!by_length) trim->id = cmd_stream_id(eval, *at);
    return true;
}

static void check_trim(struct eval *eval, struct trim *trim, bool is_needed)
{
    if (trim->kind == TRIM_NONE && trim->limit > 0) {
        task_fail(eval,
                  SYNTAX_TEXT ", LIMIT cannot be used without specifying a trimming strategy");
    }
    if (trim->kind == TRIM_NONE && is_needed)
        task_fail(eval, SYNTAX_TEXT ", XTRIM must be called with a trimming strategy");
    if (trim->has_limit && !trim->is_approximate)
        task_fail(eval, SYNTAX_TEXT ", LIMIT cannot be used without the special ~ option");
    if (trim->is_approximate && !trim->has_limit)
        trim->limit = LIMIT_BLOCKS * cmd_stream_block_count(eval);
}

/* Returns the number of entries to trim. @incoming is NULL, or the id of an entry that is counted but not yet
 * stored. */
static uint64_t excess_of(const struct entries *stream, const struct trim *trim,
                          const struct stream_id *incoming)
{
    const uint64_t all = stream->metadata->count + (incoming != NULL);
    uint64_t excess = 0;
    if (trim->kind == TRIM_MAXLEN && all > trim->length) excess = all - trim->length;
    if (trim->kind == TRIM_MINID) {
        excess = stream_entries_count_before(stream, trim->id) +
                 (incoming != NULL && stream_id_compare(*incoming, trim->id) < 0);
    }
    if (trim->limit > 0 && excess > trim->limit) excess = trim->limit;
    /* As in Redis, DELREF and ACKED do not trim by blocks. */
    if (!trim->is_approximate || trim->policy > STREAM_KEEPREF || excess == all) return excess;
    /* Blocks are counted from the first entry that was ever added. */
    const uint64_t beyond = (stream->metadata->added_count - all + excess) %
                            cmd_stream_block_count(stream->eval);
    return excess > beyond ? excess - beyond : 0;
}

/* Deletes up to @excess of the oldest entries that the policy releases, and returns their number. Must precede any
 * other change. */
static uint64_t trim_stored(const struct entries *stream, const struct trim *trim,
                            const struct stream_references *references, uint64_t excess)
{
    struct stream_entries_entry entry;
    struct stream_id high = trim->kind == TRIM_MINID ? trim->id : STREAM_ID_MAX;
    uint64_t count = 0;
    if (excess > stream->metadata->count) excess = stream->metadata->count;
    if (excess == 0) return 0;
    if (references->group_count == 0) {
        collection_raw_trim(stream->collection, excess);
        return excess;
    }
    if (trim->kind == TRIM_MINID) CHECK(stream_id_previous(&high)); /* An entry is below it. */
    if (stream_id_compare(references->last, high) < 0) high = references->last;
    struct collection_raw_walk *walk = stream_entries_walk(
        stream, (struct stream_id){0}, high, trim->policy == STREAM_ACKED ? UINT64_MAX : excess,
        WALK_NAMES, NULL);
    while (count < excess && stream_entries_next(walk, &entry)) {
        if (!stream_references_release(references, entry.id)) continue;
        stream_entries_remove(stream, entry.id);
        count++;
    }
    return count;
}

void cmd_xtrim(struct eval *eval)
{
    struct trim trim = {0};
    for (uint32_t at = 2; at < eval->count; at++) {
        if (!read_trim(eval, &at, &trim)) task_fail(eval, SYNTAX_TEXT);
    }
    check_trim(eval, &trim, true);
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    const uint64_t excess = excess_of(&stream, &trim, NULL);
    const struct stream_references references = stream_references_open(
        &stream, excess > 0 ? trim.policy : STREAM_KEEPREF);
    const uint64_t count = trim_stored(&stream, &trim, &references, excess);
    if (count > 0) collection_event(stream.collection, EVENT_XTRIM);
    resp_put_int(eval->out, (int64_t)count);
}

/* ---- adding ----------------------------------------------------------------------------------------------- */

/* The id argument of XADD: *, <ms>-* or an explicit id. */
struct id_spec {
    enum { ID_AUTO, ID_AUTO_SEQUENCE, ID_EXPLICIT } kind;
    struct stream_id id;
};

static struct id_spec read_id_spec(struct eval *eval, struct slice text)
{
    if (cmd_stream_is(text, '*')) return (struct id_spec){.kind = ID_AUTO};
    const uint8_t *dash = text.size > 0 ? memchr(text.data, '-', text.size) : NULL;
    const bool is_open = dash != NULL && dash + 2 == text.data + text.size && dash[1] == '*';
    if (is_open) text.size -= 2;
    return (struct id_spec){.kind = is_open ? ID_AUTO_SEQUENCE : ID_EXPLICIT,
                            .id = id_of(eval, text, 0)};
}

/* The last id is in the metadata, so no clock or leader change can move it backwards. */
static struct stream_id new_id(struct eval *eval, struct id_spec id_spec, struct stream_id last)
{
    struct stream_id next = last;
    if (!stream_id_next(&next)) {
        task_fail(eval,
                  "ERR The stream has exhausted the last possible ID, unable to add more items");
    }
    if (id_spec.kind == ID_AUTO)
        return eval_now(eval).wall_ms > last.ms ? (struct stream_id){.ms = eval_now(eval).wall_ms}
                                                : next;
    if (id_spec.kind == ID_AUTO_SEQUENCE && id_spec.id.ms == last.ms)
        id_spec.id.sequence = next.sequence;
    if (stream_id_compare(id_spec.id, last) <= 0) {
        task_fail(eval, "ERR The ID specified in XADD is equal or smaller than the target stream "
                        "top item");
    }
    return id_spec.id;
}

/* Encodes the arguments from @at on as the value of an entry. */
static struct slice value_of(struct eval *eval, uint32_t at)
{
    uint64_t size = 0;
    for (uint32_t i = at; i < eval->count; i++) size += eval->args[i].size;
    if (!eval_value_fits(eval, size)) task_abort(eval);
    task_work(eval, (eval->count - at) / 16 + size / KIB);
    /* The capacity covers the worst case, so the buffer never grows. */
    size += (eval->count - at + 1ull) * STREAM_NUMBER_SIZE_MAX;
    struct buf value = {.data = task_alloc(eval, size), .capacity = size};
    stream_put_count(&value, eval->count - at);
    for (uint32_t i = at; i < eval->count; i++) stream_put_string(&value, eval->args[i]);
    return buf_slice(&value);
}

static void add(const struct entries *stream, const struct stream_entries_entry *entry,
                const struct trim *trim)
{
    struct metadata *metadata = stream->metadata;
    metadata->last = entry->id;
    metadata->added_count++;
    const uint64_t excess = excess_of(stream, trim, &entry->id);
    const struct stream_references references = stream_references_open(
        stream, excess > 0 ? trim->policy : STREAM_KEEPREF);
    collection_event(stream->collection, EVENT_XADD);
    const uint64_t count = trim_stored(stream, trim, &references, excess);
    const bool is_trimmed = count < excess &&
                            (trim->kind == TRIM_MAXLEN ||
                             stream_id_compare(entry->id, trim->id) < 0) &&
                            stream_references_release(&references, entry->id);
    stream_entries_change(stream, count > 0 || is_trimmed ? EVENT_XTRIM : EVENT_XADD);
    if (!is_trimmed) stream_entries_append(stream, entry);
}

/* Adds the entry whose fields begin at @at, unless it is a duplicate. Returns the id of the original. */
static NOINLINE struct stream_id add_once(const struct entries *stream, struct cmd_stream_idmp idmp,
                                          uint32_t at, const struct trim *trim)
{
    struct eval *eval = stream->eval;
    struct stream_entries_entry entry = {.value = value_of(eval, at)};
    if (idmp.id.size == 0)
        idmp.id = stream_dedup_content_id(eval, eval->args + at, eval->count - at);
    const struct stream_dedup_name name = stream_dedup_name(eval, idmp.producer, idmp.id);
    struct stream_dedup dedup = stream_dedup_open(stream);
    if (stream_dedup_find(&dedup, &name, &entry.id)) {
        dedup.counters.duplicate_count++;
        stream_dedup_put_counters(&dedup);
        return entry.id;
    }

    entry.id = new_id(eval, (struct id_spec){.kind = ID_AUTO}, stream->metadata->last);
    add(stream, &entry, trim);
    stream_dedup_add(&dedup, &name, entry.id);
    return entry.id;
}

void cmd_xadd(struct eval *eval)
{
    struct cmd_stream_idmp idmp = {0};
    struct trim trim = {0};
    struct id_spec id_spec = {0};
    bool creates = true;
    uint32_t at = 2;
    for (; at < eval->count && !cmd_stream_is(eval->args[at], '*'); at++) {
        if (slice_equal_fold(eval->args[at], "nomkstream")) {
            creates = false;
        } else if (!read_trim(eval, &at, &trim) && !cmd_stream_read_idmp(eval, &at, &idmp)) {
            break;
        }
    }
    if (at < eval->count) id_spec = read_id_spec(eval, eval->args[at]);
    if (idmp.producer.size > 0 && id_spec.kind != ID_AUTO)
        task_fail(eval, SYNTAX_TEXT ", IDMP/IDMPAUTO can be used only with auto-generated IDs");
    check_trim(eval, &trim, false);
    if (at + 3 > eval->count || (eval->count - at) % 2 == 0)
        task_fail(eval, "ERR wrong number of arguments for 'xadd' command");
    if (id_spec.kind == ID_EXPLICIT && stream_id_is_zero(id_spec.id))
        task_fail(eval, "ERR The ID specified in XADD must be greater than 0-0");
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    if (!creates && !stream_entries_exist(&stream)) {
        resp_put_null(eval->out, eval->protocol);
        return;
    }
    if (idmp.producer.size > 0) {
        cmd_stream_put_id(eval, add_once(&stream, idmp, at + 1, &trim));
        return;
    }
    struct stream_entries_entry entry = {.id = new_id(eval, id_spec, stream.metadata->last)};
    entry.value = value_of(eval, at + 1);
    add(&stream, &entry, &trim);
    cmd_stream_put_id(eval, entry.id);
}

/* ---- XLEN, XRANGE, XSETID -------------------------------------------------------------------------------- */

void cmd_xlen(struct eval *eval)
{
    resp_put_int(eval->out, (int64_t)stream_entries_open(eval, eval->args[1]).metadata->count);
}

static void range(struct eval *eval, uint32_t flags)
{
    const bool is_reverse = flags == WALK_REVERSE;
    const struct stream_id low = cmd_stream_bound(eval, is_reverse ? 3 : 2, false);
    const struct stream_id high = cmd_stream_bound(eval, is_reverse ? 2 : 3, true);
    int64_t limit = INT64_MAX;
    for (uint32_t at = 4; at < eval->count; at += 2) {
        if (at + 1 == eval->count || !slice_equal_fold(eval->args[at], "count"))
            task_fail(eval, SYNTAX_TEXT);
        limit = cmd_stream_int(eval, at + 1, NULL);
    }
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    if (limit <= 0 && stream_entries_exist(&stream)) {
        resp_put_null_array(eval->out, eval->protocol);
    } else {
        cmd_stream_put_range(&stream, low, high, (uint64_t)limit, flags);
    }
}

void cmd_xrange(struct eval *eval)
{
    range(eval, 0);
}

void cmd_xrevrange(struct eval *eval)
{
    range(eval, WALK_REVERSE);
}

#define BELOW_TEXT "ERR The ID specified in XSETID is smaller than "

void cmd_xsetid(struct eval *eval)
{
    const struct stream_id last = cmd_stream_id(eval, 2);
    struct stream_id deleted = {0};
    uint64_t added_count = UINT64_MAX;
    for (uint32_t at = 3; at < eval->count; at += 2) {
        if (at + 1 < eval->count && slice_equal_fold(eval->args[at], "entriesadded")) {
            added_count = read_unsigned(eval, at + 1, "ERR entries_added must be positive");
        } else if (at + 1 < eval->count && slice_equal_fold(eval->args[at], "maxdeletedid")) {
            deleted = cmd_stream_id(eval, at + 1);
            if (stream_id_compare(last, deleted) < 0)
                task_fail(eval, BELOW_TEXT "the provided max_deleted_entry_id");
        } else {
            task_fail(eval, SYNTAX_TEXT);
        }
    }
    const struct entries stream = stream_entries_open(eval, eval->args[1]);
    if (!stream_entries_exist(&stream)) task_fail(eval, "ERR no such key");
    if (stream_id_compare(last, stream_entries_deleted(&stream)) < 0)
        task_fail(eval, BELOW_TEXT "current max_deleted_entry_id");
    if (stream_id_compare(last, stream_entries_edge(&stream, WALK_REVERSE)) < 0)
        task_fail(eval, BELOW_TEXT "the target stream top item");
    if (added_count < stream.metadata->count) {
        task_fail(eval, "ERR The entries_added specified in XSETID is smaller than the target "
                        "stream length");
    }
    stream_entries_change(&stream, EVENT_XSETID);
    if (stream_id_compare(last, stream.metadata->last) < 0) stream_groups_reindex(&stream, last);
    stream.metadata->last = last;
    if (added_count != UINT64_MAX) stream.metadata->added_count = added_count;
    if (!stream_id_is_zero(deleted)) stream_entries_note_deleted(&stream, deleted);
    eval_ok(eval);
}
