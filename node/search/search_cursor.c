#include "node/search/search_cursor.h"

#include "node/acl/login.h"
#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/runtime/reply_scan.h"
#include "node/runtime/sharding.h"
#include "node/search/search.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DEFAULT_BATCH_COUNT 1000u
#define IDLE_MS_MAX 300000u
#define BATCH_SIZE (4u * MIB) /* A batch ends with the row that reaches this. */
#define ID_BITS 53u           /* A JavaScript number holds no more. */
#define CORES_MAX ((uint64_t)SHARDS_MAX * SHARD_MAP_NODES_MAX)

STATIC_CHECK(CORES_MAX == 2048, "the layout of an id");

/* The reply of an aggregation. It has one value for each row. */
struct result {
    uint8_t protocol;
    struct slice header; /* RESP2: the total. RESP3: all that precedes the array of rows. */
    struct slice rows;
};

struct cursor {
    struct list link;
    uint64_t id, owner;
    uint8_t database;
    struct search_cursor_options options;
    uint64_t used_ms;
    uint64_t term; /* At its creation. */
    struct buf bytes;
    struct result unread; /* Borrows from `bytes`. */
};

struct search_cursors {
    struct list all;
    uint64_t drawn_count; /* Of ids. */
};

#define EACH_CURSOR(item, core) LIST_EACH(struct cursor, item, &cursors_of(core)->all, link)

static struct search_cursors *cursors_of(struct core *core)
{
    if (core->cursors == NULL) {
        core->cursors = mem_zero(sizeof *core->cursors);
        list_init(&core->cursors->all);
    }
    return core->cursors;
}

static struct cursor *find(struct core *core, uint64_t id)
{
    EACH_CURSOR(cursor, core)
    {
        if (cursor->id == id) return cursor;
    }
    return NULL;
}

static void destroy(struct cursor *cursor)
{
    list_remove(&cursor->link);
    buf_close(&cursor->bytes);
    mem_free(cursor);
}

static uint64_t add_hash(uint64_t hash, struct slice bytes)
{
    return bytes.size > 0 ? hash64_seeded(bytes.data, bytes.size, hash) : hash + 1;
}

/* Identifies the user along with the permissions that have selected the rows. Passwords do not count: each node has
 * its own hashes of those of local users. */
static uint64_t owner_of(const struct session *session)
{
    const struct user *user = session->user;
    uint64_t hash = add_hash(session->login->created_version, slice_text(login_name(session)));
    if (user == NULL || user->is_unrestricted) return hash;
    for (uint32_t i = 0; i < user->selector_count; i++) {
        const struct user_selector *selector = &user->selectors[i];
        hash = add_hash(hash + selector->denied_databases, buf_slice(&selector->key_rules));
        hash = add_hash(hash, slice_of(selector->commands, sizeof selector->commands));
    }
    return hash;
}

/* ---- batches --------------------------------------------------------------------------------- */

static struct slice take_value(struct slice *values)
{
    uint64_t size = 0;
    CHECK(reply_scan(&(struct reply_scan){0}, *values, &size) == RESP_OK);
    const struct slice value = slice_of(values->data, size);
    *values = slice_of(values->data + size, values->size - size);
    return value;
}

static uint64_t take_length(struct slice *values, enum resp_kind kind)
{
    struct reader reader = reader_of(*values);
    const uint64_t length = reply_read_number(&reader, kind);
    CHECK(!reader.bad);
    *values = slice_of(reader.at, (uint64_t)(reader.end - reader.at));
    return length;
}

static struct result result_of(struct slice reply, uint8_t protocol)
{
    struct result result = {.protocol = protocol, .rows = reply};
    if (protocol == 2) {
        (void)take_length(&result.rows, RESP_ARRAY); /* Each batch has its own. */
        result.header = take_value(&result.rows);
        return result;
    }

    /* The rows are the last value of the map. */
    struct slice name = {0};
    for (uint64_t left = 2 * take_length(&result.rows, RESP_MAP); left > 1; left--)
        name = take_value(&result.rows);
    CHECK(slice_equal(name, slice_text("+results\r\n")));
    result.header = slice_of(reply.data, reply.size - result.rows.size);
    (void)take_length(&result.rows, RESP_ARRAY);
    return result;
}

/* Moves up to @count_max rows from @result to a reply in @out, which lacks only the id of the cursor. */
static void put_batch(struct shard *shard, struct result *result, uint64_t count_max,
                      struct buf *out)
{
    struct slice batch = slice_of(result->rows.data, 0);
    uint64_t count = 0;
    for (; count < count_max && result->rows.size > 0 && batch.size < BATCH_SIZE; count++)
        batch.size += take_value(&result->rows).size;
    work_charge(&shard->work, batch.size / KIB);

    resp_put_array(out, 2);
    if (result->protocol == 2) resp_put_array(out, 1 + count);
    buf_append(out, result->header.data, result->header.size);
    if (result->protocol == 3) resp_put_array(out, count);
    buf_append(out, batch.data, batch.size);
}

/* ---- opening --------------------------------------------------------------------------------- */

bool search_cursor_parse(struct arguments *arguments, struct search_cursor_options *options)
{
    *options = (struct search_cursor_options){.is_requested = true};
    for (uint32_t i = 0; i < 2; i++) { /* They come in either order. */
        if (arguments_take(arguments, "COUNT") &&
            !arguments_count(arguments, "COUNT", INT64_MAX, &options->batch_count))
            return false;
        if (arguments_take(arguments, "MAXIDLE") &&
            !arguments_count(arguments, "MAXIDLE", INT64_MAX, &options->idle_ms))
            return false;
    }
    return true;
}

static void update_options(struct search_cursor_options *options,
                           const struct search_cursor_options *given)
{
    if (given->batch_count > 0) options->batch_count = given->batch_count;
    if (given->idle_ms > 0)
        options->idle_ms = given->idle_ms < IDLE_MS_MAX ? given->idle_ms : IDLE_MS_MAX;
}

void search_cursor_prepare(struct eval *eval, const struct search_cursor_options *options)
{
    if (options->is_requested && eval->core->sharding->map == NULL) search_require_leader(eval);
}

/* Returns the low bits of the ids of this core. */
static uint64_t own_location(struct eval *task)
{
    const struct sharding *sharding = task->core->sharding;
    if (sharding->map == NULL && task->shard->id == 0) return 0;
    for (uint64_t i = 0; sharding->map != NULL && i < sharding->map->node_count; i++) {
        if (sharding->map->nodes[i].id == sharding->node_id)
            return i * SHARDS_MAX + task->shard->id;
    }
    task_fail(task, "TRYAGAIN this node is joining or leaving the cluster, and keeps no cursors");
}

bool search_cursor_locate(const struct core *core, uint64_t id, uint64_t *node, uint8_t *shard)
{
    const struct shard_map *map = core->sharding->map;
    const uint64_t position = id % CORES_MAX / SHARDS_MAX;
    if (map == NULL || position >= map->node_count) return false;
    *node = map->nodes[position].id;
    *shard = (uint8_t)(id % SHARDS_MAX);
    return true;
}

static uint64_t draw_id(struct core *core, uint64_t location)
{
    for (;;) {
        const uint64_t number = cursors_of(core)->drawn_count++;
        uint64_t bits = hash64_seeded(&number, sizeof number, core->seed); /* For the simulator. */
        if (core->net->random != NULL)
            core->net->random(core->net->context, (uint8_t *)&bits, sizeof bits);
        const uint64_t id = (bits >> (64 - ID_BITS)) / CORES_MAX * CORES_MAX + location;
        if (id != 0 && find(core, id) == NULL) return id;
    }
}

/* Cursors outlive their commands, so they may take only a part of the memory for commands. Core 0 also has those
 * of all split databases. */
static uint64_t size_limit(const struct shard *shard)
{
    return 2 * (shard->id == 0 ? config_buffer_limit(shard->config, UINT64_MAX)
                               : config_shard_buffer_limit(shard->config, UINT64_MAX));
}

static void require_room(struct eval *task, uint64_t owner, uint64_t size)
{
    uint32_t count = 0;
    uint32_t own_count = 0;
    uint64_t own_size = size;
    EACH_CURSOR(cursor, task->core)
    {
        count++;
        own_count += cursor->owner == owner;
        size += cursor->bytes.size;
        if (cursor->owner == owner) own_size += cursor->bytes.size;
    }
    if (count >= SEARCH_CURSORS_MAX || own_count >= SEARCH_CURSORS_MAX / 2)
        task_fail(task, "TOOBIG too many cursors are open: read them to the end, delete them with "
                        "FT.CURSOR DEL, or lower their MAXIDLE");
    if (size > size_limit(task->shard) || own_size > size_limit(task->shard) / 4 * 3)
        task_fail(task, "OOM the unread rows of cursors exceed their share of memory-limit: load "
                        "fewer fields or rows, or delete other cursors with FT.CURSOR DEL");
}

/* Returns the id of a new cursor with a copy of @unread. */
static uint64_t create(struct eval *task, const struct eval *command,
                       const struct search_cursor_options *options, struct result unread)
{
    struct core *core = task->core;
    const uint64_t owner = owner_of(command->session);
    const uint64_t size = unread.header.size + unread.rows.size;
    if (size > MEMORY_SMALL_SIZE && !memory_is_available(task->shard, size))
        task_fail(task, MEMORY_OOM_TEXT);
    struct buf *bytes = task_buf(task);
    (void)buf_reserve(bytes, size); /* Growth in steps would leave spare capacity. */
    task_append(task, bytes, unread.header);
    task_append(task, bytes, unread.rows);
    unread.header.data = bytes->data;
    unread.rows.data = bytes->data + unread.header.size;

    /* The task does not pause from here on. */
    require_room(task, owner, size);
    const uint64_t id = draw_id(core, own_location(task));
    struct cursor *cursor = mem_zero(sizeof *cursor);
    *cursor = (struct cursor){.id = id,
                              .owner = owner,
                              .database = command->selected,
                              .options = *options,
                              .used_ms = core->now_ms,
                              .term = task->shard->term,
                              .bytes = *bytes,
                              .unread = unread};
    *bytes = (struct buf){0};
    list_append(&cursors_of(core)->all, &cursor->link);
    return id;
}

void search_cursor_open(struct eval *task, const struct eval *command,
                        const struct search_cursor_options *options, struct slice reply,
                        struct buf *out)
{
    struct result result = result_of(reply, (uint8_t)command->protocol);
    struct search_cursor_options chosen = {.batch_count = DEFAULT_BATCH_COUNT,
                                           .idle_ms = IDLE_MS_MAX};
    update_options(&chosen, options);
    put_batch(task->shard, &result, chosen.batch_count, out);
    resp_put_int(out, result.rows.size > 0 ? (int64_t)create(task, command, &chosen, result) : 0);
}

/* ---- reading --------------------------------------------------------------------------------- */

static struct cursor *find_own(const struct eval *eval, uint64_t id)
{
    struct cursor *cursor = find(eval->core, id);
    const bool is_own = cursor != NULL && cursor->database == eval->selected &&
                        cursor->owner == owner_of(eval->session);
    return is_own ? cursor : NULL;
}

/* A leader that steps down discards its replies to reads, and they are sent again. If it is reelected, to continue
 * would skip rows silently. With a shard map, FT.CURSOR is a local command. */
static bool may_have_lost_batch(const struct eval *eval, const struct cursor *cursor)
{
    return eval->core->sharding->map == NULL && cursor->term != eval->shard->term;
}

void search_cursor_read(struct eval *eval, uint64_t id, const struct search_cursor_options *options)
{
    struct cursor *cursor = find_own(eval, id);
    if (cursor == NULL || may_have_lost_batch(eval, cursor)) {
        if (cursor != NULL) destroy(cursor);
        eval_error(eval, SEARCH_CURSOR_LOST_TEXT);
        return;
    }
    if (cursor->unread.protocol != eval->protocol) {
        eval_errorf(eval, "ERR the cursor has RESP%u rows: select that protocol with HELLO",
                    cursor->unread.protocol);
        return;
    }

    update_options(&cursor->options, options);
    cursor->used_ms = eval->core->now_ms;
    put_batch(eval->shard, &cursor->unread, cursor->options.batch_count, eval->out);
    const bool is_exhausted = cursor->unread.rows.size == 0;
    resp_put_int(eval->out, is_exhausted ? 0 : (int64_t)id);
    if (is_exhausted) destroy(cursor);
}

void search_cursor_delete(struct eval *eval, uint64_t id)
{
    struct cursor *cursor = find_own(eval, id);
    if (cursor == NULL) {
        eval_error(eval, "Cursor does not exist");
        return;
    }
    destroy(cursor);
    eval_ok(eval);
}

void search_cursor_tick(struct core *core)
{
    if (core->cursors == NULL) return;
    EACH_CURSOR(cursor, core)
    {
        if (core->now_ms - cursor->used_ms >= cursor->options.idle_ms) destroy(cursor);
    }
}

void search_cursor_close_all(struct core *core)
{
    if (core->cursors == NULL) return;
    EACH_CURSOR(cursor, core) destroy(cursor);
    mem_free(core->cursors);
    core->cursors = NULL;
}
