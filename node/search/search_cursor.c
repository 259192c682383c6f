#include "node/search/search_cursor.h"

#include "node/acl/login.h"
#include "node/engine/shard.h"
#include "node/metadata/map/shard_map.h"
#include "node/runtime/reply_scan.h"
#include "node/runtime/sharding.h"
#include "node/search/search_result.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define DEFAULT_BATCH_COUNT 1000u
#define IDLE_MS_MAX 300000u
#define ID_BITS 53u /* A JavaScript number holds no more. */
#define CORES_MAX ((uint64_t)SHARDS_MAX * SHARD_MAP_NODES_MAX)

STATIC_CHECK(CORES_MAX == 2048, "the layout of an id");

struct cursor {
    struct list link;
    uint64_t id, owner;
    uint8_t database, protocol;
    struct search_cursor_options options;
    uint64_t used_ms;
    bool is_loading; /* The last read has not returned a batch, and may still be running. */
    uint64_t term;   /* At its creation. */
    struct buf bytes;
    /* These borrow from `bytes`. There are either rows, or keys and a command. */
    struct search_cursor_result unread;
    struct search_cursor_command command;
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

struct batch_rows {
    struct slice bytes;
    uint64_t count;
};

/* Removes up to @count_max values from @rows. The last one is that which reaches @size_max. */
static struct batch_rows take_rows(struct slice *rows, uint64_t count_max, uint64_t size_max)
{
    struct batch_rows batch = {.bytes = slice_of(rows->data, 0)};
    for (; batch.count < count_max && rows->size > 0 && batch.bytes.size < size_max;
         batch.count++) {
        uint64_t size = 0;
        CHECK(reply_scan(&(struct reply_scan){0}, *rows, &size) == RESP_OK);
        batch.bytes.size += size;
        *rows = slice_of(rows->data + size, rows->size - size);
    }
    return batch;
}

/* Appends a reply that lacks only the id of the cursor. */
static void put_batch(struct shard *shard, uint64_t total, struct batch_rows batch, int protocol,
                      struct buf *out)
{
    work_charge(&shard->work, batch.bytes.size / KIB);
    resp_put_array(out, 2);
    search_reply_put_begin(total, batch.count, out, protocol);
    buf_append(out, batch.bytes.data, batch.bytes.size);
}

static bool is_exhausted(const struct search_cursor_result *unread)
{
    return unread->rows.size == 0 && unread->keys.next.number == unread->keys.count;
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

static struct search_cursor_options with_defaults(const struct search_cursor_options *given)
{
    struct search_cursor_options options = {.batch_count = DEFAULT_BATCH_COUNT,
                                            .idle_ms = IDLE_MS_MAX};
    update_options(&options, given);
    return options;
}

uint64_t search_cursor_first_size(const struct search_cursor_options *options, struct slice rows)
{
    return take_rows(&rows, with_defaults(options).batch_count, SEARCH_BATCH_SIZE).bytes.size;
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

uint64_t search_cursor_size_max(const struct shard *shard)
{
    return size_limit(shard) / 4 * 3;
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
    if (size > size_limit(task->shard) || own_size > search_cursor_size_max(task->shard))
        task_fail(task, "OOM the unread rows of cursors exceed their share of memory-limit: load "
                        "fewer fields or rows, or delete other cursors with FT.CURSOR DEL");
}

/* Makes @part borrow from a copy in @bytes, which has the capacity for it. */
static void keep(struct eval *task, struct buf *bytes, struct slice *part)
{
    const struct slice copy = slice_of(bytes->data + bytes->size, part->size);
    CHECK(bytes->size + part->size <= bytes->capacity);
    task_append(task, bytes, *part);
    *part = copy;
}

/* Returns the id of a new cursor with a copy of @unread. */
static uint64_t create(struct eval *task, const struct eval *command,
                       const struct search_cursor_options *options,
                       struct search_cursor_result unread)
{
    struct core *core = task->core;
    const uint64_t owner = owner_of(command->session);
    struct buf *args = task_buf(task);
    for (uint32_t i = 0; unread.keys.count > 0 && i < command->count; i++) {
        buf_u32(args, (uint32_t)command->args[i].size);
        task_append(task, args, command->args[i]);
    }

    struct search_cursor_command kept = {.args = buf_slice(args), .count = command->count};
    const uint64_t size = unread.rows.size + unread.keys.list.size + unread.definition.size +
                          args->size;
    if (size > MEMORY_SMALL_SIZE && !memory_is_available(task->shard, size))
        task_fail(task, MEMORY_OOM_TEXT);
    struct buf *bytes = task_buf(task);
    (void)buf_reserve_exact(bytes, size); /* Growth in steps would leave spare capacity. */
    keep(task, bytes, &unread.rows);
    keep(task, bytes, &unread.keys.list);
    keep(task, bytes, &unread.definition);
    keep(task, bytes, &kept.args);

    /* The task does not pause from here on. */
    require_room(task, owner, size);
    const uint64_t id = draw_id(core, own_location(task));
    struct cursor *cursor = mem_zero(sizeof *cursor);
    *cursor = (struct cursor){.id = id,
                              .owner = owner,
                              .database = command->selected,
                              .protocol = (uint8_t)command->protocol,
                              .options = *options,
                              .used_ms = core->now_ms,
                              .term = task->shard->term,
                              .bytes = *bytes,
                              .unread = unread,
                              .command = kept};
    *bytes = (struct buf){0};
    list_append(&cursors_of(core)->all, &cursor->link);
    return id;
}

void search_cursor_open(struct eval *task, const struct eval *command,
                        const struct search_cursor_options *options,
                        struct search_cursor_result result, struct buf *out)
{
    const struct search_cursor_options chosen = with_defaults(options);
    const bool keeps_keys = result.keys.count > 0;
    const struct batch_rows batch = take_rows(&result.rows, chosen.batch_count,
                                              keeps_keys ? search_batch_size(task->shard)
                                                         : SEARCH_BATCH_SIZE);
    put_batch(task->shard, result.total, batch, command->protocol, out);
    if (keeps_keys) {
        result.rows.size = 0;
        result.keys.next = (struct pair_position){0};
        (void)pair_list_advance(result.keys.list, &result.keys.next, batch.count,
                                UINT64_MAX); /* Only moves. */
    }
    resp_put_int(out, is_exhausted(&result) ? 0 : (int64_t)create(task, command, &chosen, result));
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

/* May destroy @cursor. */
static void reply(struct eval *eval, struct cursor *cursor, struct batch_rows batch)
{
    const bool is_last = is_exhausted(&cursor->unread);
    put_batch(eval->shard, cursor->unread.total, batch, cursor->protocol, eval->out);
    resp_put_int(eval->out, is_last ? 0 : (int64_t)cursor->id);
    cursor->is_loading = false;
    if (is_last) destroy(cursor);
}

bool search_cursor_read(struct eval *eval, uint64_t id, const struct search_cursor_options *options)
{
    struct cursor *cursor = find_own(eval, id);
    if (cursor == NULL || may_have_lost_batch(eval, cursor)) {
        if (cursor != NULL) destroy(cursor);
        eval_error(eval, SEARCH_CURSOR_LOST_TEXT);
        return true;
    }
    if (cursor->protocol != eval->protocol) {
        eval_errorf(eval, "ERR the cursor has RESP%u rows: select that protocol with HELLO",
                    cursor->protocol);
        return true;
    }

    update_options(&cursor->options, options);
    cursor->used_ms = eval->core->now_ms;
    cursor->is_loading = cursor->unread.keys.count > 0;
    if (cursor->is_loading) return false;
    reply(eval, cursor,
          take_rows(&cursor->unread.rows, cursor->options.batch_count, SEARCH_BATCH_SIZE));
    return true;
}

static struct cursor *find_loading(const struct eval *eval, uint64_t id)
{
    struct cursor *cursor = find(eval->core, id);
    CHECK(cursor != NULL);
    CHECK(cursor->is_loading);
    return cursor;
}

struct search_cursor_command search_cursor_put_plan(const struct eval *eval, uint64_t id,
                                                    uint32_t shard_count, struct buf *out)
{
    const struct cursor *cursor = find_loading(eval, id);
    buf_sized(out, cursor->unread.definition);
    search_batch_put_request(eval->shard, &cursor->unread.keys, cursor->options.batch_count,
                             shard_count, cursor->protocol, out);
    return cursor->command;
}

bool search_cursor_put_batch(struct eval *eval, uint64_t id, const struct slice *replies,
                             uint32_t count)
{
    struct cursor *cursor = find_loading(eval, id);
    struct search_batch_keys *keys = &cursor->unread.keys;
    const uint64_t first_number = keys->next.number;
    struct buf rows = {0};
    struct batch_rows batch = {.count = search_batch_take(eval->shard, keys,
                                                          cursor->options.batch_count, replies,
                                                          count, &rows)};
    const bool has_advanced = keys->next.number > first_number;
    batch.bytes = buf_slice(&rows);
    if (has_advanced) reply(eval, cursor, batch);
    buf_close(&rows);
    return has_advanced;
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
        const uint64_t idle_ms = cursor->is_loading ? IDLE_MS_MAX : cursor->options.idle_ms;
        if (core->now_ms - cursor->used_ms >= idle_ms) destroy(cursor);
    }
}

void search_cursor_close_all(struct core *core)
{
    if (core->cursors == NULL) return;
    EACH_CURSOR(cursor, core) destroy(cursor);
    mem_free(core->cursors);
    core->cursors = NULL;
}
