/* planner_fetch.c - commands that run on one shard, with copies of the keys of others (write_set.has_fetched).
 * Changes of a copy are discarded, so the owner of the key which the command writes runs it last. See planner.h. */
#include "node/commands/access.h"
#include "node/commands/getkeys.h"
#include "node/commands/manual.h"
#include "node/transactions/planner/planner_inner.h"
#include "node/transactions/twopc/operation_run.h"
#include "storage/base/check.h"

#define EXPORTS_AT_ONCE 256u
/* A collection is copied if that takes about one slice of work. A larger one is worth two more round trips. */
#define UNITS_PER_COPIED_ELEMENT 16u
#define ROUNDS_MAX 8u /* SORT learns the keys of its GET patterns only after it has sorted. */

/* A key of any database, and its owner. */
struct location {
    uint8_t database;
    struct slice key;
    uint64_t shard;
};

static void put_key(struct buf *out, uint8_t database, struct slice key)
{
    buf_u8(out, database);
    buf_sized(out, key);
}

/* @count_max: as the number of OPERATION_EXPORT. */
static bool export_keys(struct planner *planner, struct slice keys, uint64_t count_max)
{
    struct location batch[EXPORTS_AT_ONCE];
    struct slice reply;
    if (keys.size == 0) return true;
    for (struct reader reader = reader_of(keys); reader.at != reader.end;) {
        uint32_t count = 0;
        for (; count < EXPORTS_AT_ONCE && reader.at != reader.end; count++) {
            struct location *next = &batch[count];
            next->database = reader_u8(&reader) % SPACE_DATABASES;
            next->key = reader_sized(&reader);
            if (reader.bad) operation_give_up(planner->job, planner->job->shard->id);
            next->shard = coordinator_owner(&planner->coordinator, next->database, next->key);
            planner_send(planner, next->shard,
                         (struct operation){.kind = OPERATION_EXPORT,
                                            .flags = OPERATION_SCRIPTED,
                                            .database = next->database,
                                            .number = count_max,
                                            .data = next->key});
        }
        for (uint32_t i = 0; i < count; i++) {
            if (!planner_take(planner, batch[i].shard, &reply)) return false;
            planner_check_copy_size(planner, planner->data.size + reply.size);
            put_key(&planner->data, batch[i].database, batch[i].key);
            buf_sized(&planner->data, reply);
            buf_u8(&planner->export_flags, planner->result_flags & OPERATION_PINNED);
            twopc_link_release(planner->coordinator.links[batch[i].shard]);
        }
    }
    planner->part->hits = planner->part->misses = 0; /* The command counts its own lookups. */
    return true;
}

bool planner_export(struct planner *planner, struct slice keys)
{
    return export_keys(planner, keys, 0);
}

static uint8_t call_flags(const struct planner *planner)
{
    const struct eval *part = planner->part;
    /* The source is exported first. */
    if ((part->command->flags & CMD_MOVES) != 0 && planner->export_flags.size > 0)
        return planner->export_flags.data[0];
    return part->command->plan == PLAN_SORT && !access_reads_all(part) ? OPERATION_RESTRICTED : 0;
}

/* Runs the command @args on the owner of @target, with the imports in planner.data and those of the keys in
 * planner.items. If @export_at is not 0, the reply is the EXPORT of the key at that position. */
static void call_with_fetched(struct planner *planner, struct location target,
                              const struct slice *args, uint32_t count, uint32_t export_at)
{
    struct eval *part = planner->part;
    for (uint32_t round = 0; round < ROUNDS_MAX; round++) {
        if (!planner_export(planner, buf_slice(&planner->items))) return;
        /* This fails unless the shard owns the target, which it would otherwise ask to import. */
        planner_send(planner, target.shard,
                     (struct operation){
                         .kind = OPERATION_WATCH, .database = target.database, .data = target.key});
        planner_add_args(planner, args, count);
        planner_send(planner, target.shard,
                     (struct operation){.kind = OPERATION_CALL_WITH,
                                        .flags = call_flags(planner),
                                        .database = part->selected,
                                        .number = export_at,
                                        .data = buf_slice(&planner->data)});
        (void)planner_receive(planner, target.shard); /* The revision is not needed. */
        const struct operation_result result = planner_receive(planner, target.shard);
        planner->items.size = 0;
        buf_append(&planner->items, result.missing.data, result.missing.size);
        if (result.missing.size > 0) continue;
        planner_account(part, &result);
        planner_reply(planner, result.reply);
        return;
    }
    operation_give_up(planner->job, target.shard);
}

static void run_with_fetched(struct planner *planner, struct location target)
{
    call_with_fetched(planner, target, planner->part->args, planner->part->count, 0);
}

static struct location location_of(const struct planner *planner, uint32_t i)
{
    return (struct location){planner->part->selected, planner->part->args[planner->keys[i].at],
                             planner->keys[i].shard};
}

/* Lists the keys of the part, from @first on, that @shard does not own in planner.items. */
static void list_foreign_keys(struct planner *planner, uint32_t first, uint64_t shard)
{
    planner->items.size = 0;
    for (uint32_t i = first; i < planner->key_count; i++) {
        const struct location source = location_of(planner, i);
        if (source.shard != shard) put_key(&planner->items, source.database, source.key);
    }
}

/* ---- large sources --------------------------------------------------------------------------- */

/* Returns the position of the largest import in planner.data that has a count instead of a value, or UINT32_MAX. */
static uint32_t find_largest(const struct planner *planner)
{
    uint32_t largest = UINT32_MAX;
    uint64_t count_max = 0;
    struct reader imports = reader_of(buf_slice(&planner->data));
    for (uint32_t i = 0; imports.at != imports.end; i++) {
        (void)reader_u8(&imports);
        (void)reader_sized(&imports);
        struct reader reply = reader_of(reader_sized(&imports));
        const uint64_t count = reply.at[0] == RESP_INT ? reply_read_number(&reply, RESP_INT) : 0;
        if (count <= count_max) continue;
        count_max = count;
        largest = i;
    }
    return largest;
}

/* Stores the result in the part's reply, which is an EXPORT. The owner of the destination runs the same command, so
 * that it emits the right event, with that result as its only source. */
static void store_result(struct planner *planner, struct location source)
{
    struct eval *part = planner->part;
    const struct command *command = part->command;
    const struct location target = location_of(planner, 0);
    const struct slice result = slice_of(part->out->data + planner->begin,
                                         part->out->size - planner->begin);
    if (result.data[0] == RESP_ERROR) return;
    planner_check_copy_size(planner, result.size);
    planner->data.size = 0;
    put_key(&planner->data, source.database, source.key);
    buf_sized(&planner->data, result);
    part->out->size = planner->begin;
    struct slice args[6] = {part->args[0], target.key};
    uint32_t count = 2;
    if (command->key_count_arg != 0) args[count++] = slice_text("1");
    args[count++] = source.key;
    if (command->plan == PLAN_RANGE_STORE) {
        args[count++] = slice_text("0");
        args[count++] = slice_text("-1");
    } else if (command->plan == PLAN_SORT) {
        CHECK(command->key_count_arg == 0);
        args[1] = source.key;
        args[2] = slice_text("by");
        args[count++] = slice_text("nosort");
        args[count++] = slice_text("store");
        args[count++] = target.key;
    } else if (command->key_count_arg == 0 && planner->key_count == 2) {
        run_with_fetched(planner, target); /* A geospatial search needs its options (cmd_geo.c). */
        return;
    }
    call_with_fetched(planner, target, args, count, 0);
}

/* Runs the part on the owner of its largest source, unless all foreign ones are small. */
static void compute_at_largest(struct planner *planner, bool stores)
{
    const struct eval *part = planner->part;
    const struct location target = location_of(planner, 0);
    const uint32_t first = stores ? 1 : 0;
    const uint64_t count_max = 1 + part->shard->config->slice_units / UNITS_PER_COPIED_ELEMENT;
    list_foreign_keys(planner, first, target.shard);
    if (!export_keys(planner, buf_slice(&planner->items), count_max)) return;
    if (find_largest(planner) == UINT32_MAX) {
        planner->items.size = 0;
        run_with_fetched(planner, target);
        return;
    }
    planner->data.size = 0;
    list_foreign_keys(planner, first, SHARD_NONE);
    if (!export_keys(planner, buf_slice(&planner->items), count_max)) return;
    const uint32_t position = find_largest(planner);
    const struct location largest = position != UINT32_MAX ? location_of(planner, first + position)
                                                           : target;
    const bool moves_result = stores && largest.shard != target.shard;
    planner->data.size = 0;
    if (moves_result) { /* The old value is imported only if it is also a source. */
        put_key(&planner->data, target.database, target.key);
        buf_sized(&planner->data, (struct slice){0});
    }
    list_foreign_keys(planner, first, largest.shard);
    call_with_fetched(planner, largest, part->args, part->count,
                      moves_result ? planner->keys[0].at : 0);
    if (moves_result) store_result(planner, largest);
}

/* True for a SORT that stores a part of its source, and reads no other key. */
static bool is_limited_sort(const struct planner *planner)
{
    const struct eval *part = planner->part;
    bool has_limit = false;
    if (part->command->plan != PLAN_SORT || planner->key_count != 2) return false;
    for (uint32_t at = 2; at < part->count; at++) {
        if (at == planner->keys[0].at) continue;
        if (manual_lists("by get", part->args[at])) return false;
        has_limit |= slice_equal_fold(part->args[at], "limit");
    }
    return has_limit;
}

void planner_compute(struct planner *planner)
{
    const struct command *command = planner->part->command;
    if (getkeys_stores(command)) { /* The destination comes first, as in the other commands. */
        const struct planner_key source = planner->keys[0];
        planner->keys[0] = planner->keys[planner->key_count - 1];
        planner->keys[planner->key_count - 1] = source;
    }
    const bool is_read = (command->flags & CMD_WRITE) == 0 && command->plan == PLAN_COMPUTE;
    if (is_read || command->plan == PLAN_FILTER_STORE || command->plan == PLAN_RANGE_STORE ||
        is_limited_sort(planner)) {
        compute_at_largest(planner, !is_read);
        return;
    }
    const struct location target = location_of(planner, 0);
    list_foreign_keys(planner, 0, target.shard);
    run_with_fetched(planner, target);
}

/* ---- RENAME, RENAMENX, COPY, MOVE ------------------------------------------------------------ */

/* The command rejects invalid arguments before it looks at a key, so any result will do for those. */
static uint8_t target_database(const struct planner *planner)
{
    const struct eval *part = planner->part;
    uint32_t number_at = planner->key_count == 1 ? 2 : 0;
    int64_t number = 0;
    for (uint32_t at = 3; at + 1 < part->count; at++) {
        if (slice_equal_fold(part->args[at], "db")) number_at = ++at;
    }
    const bool is_named = number_at != 0 && slice_int64(part->args[number_at], &number) &&
                          (uint64_t)number < SPACE_DATABASES;
    return is_named ? (uint8_t)number : part->selected;
}

void planner_transfer(struct planner *planner)
{
    struct eval *part = planner->part;
    const struct location source = location_of(planner, 0);
    struct location target = location_of(planner, planner->key_count - 1);
    target.database = target_database(planner);
    target.shard = coordinator_owner(&planner->coordinator, target.database, target.key);
    if (source.shard == target.shard) {
        planner_forward(planner, source.shard);
        return;
    }
    put_key(&planner->items, source.database, source.key);
    run_with_fetched(planner, target);
    const struct slice reply = slice_of(part->out->data + planner->begin,
                                        part->out->size - planner->begin);
    if ((part->command->flags & CMD_MOVES) == 0 || reply.data[0] == RESP_ERROR ||
        slice_equal(reply, slice_text(":0\r\n")))
        return;
    /* The source's shard runs the command too, as if the target were absent, and so emits the right event. */
    part->out->size = planner->begin;
    planner->data.size = 0;
    put_key(&planner->data, target.database, target.key);
    buf_sized(&planner->data, (struct slice){0});
    run_with_fetched(planner, source);
}
