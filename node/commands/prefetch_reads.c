/* prefetch_reads.c - requests the values of one command. See prefetch.h.
 *
 * Elements and chunks are requested by a dry run: a task that reads the applied state on behalf of a session of its
 * own, whose fetch is the window. The task ends at its first miss, and its reply is discarded. This file therefore need
 * not know how a type is stored. */
#include "node/commands/manual.h"
#include "node/commands/prefetch.h"
#include "node/engine/locks/lock_manager.h"
#include "node/engine/slots/ownership_filter.h"
#include "node/engine/view.h"
#include "node/runtime/context.h"
#include "node/types/bloom_key.h"
#include "node/types/string_key.h"

#define ITEM_UNITS 2
#define READ_UNITS 8
#define DRY_RUN_UNITS 1024
#define DRY_RUN_SIZE (256u * KIB) /* Of the values that are in memory. */
#define OPTIONS_MAX 8u            /* The arguments among which an option is expected. */

/* One item of a command. */
struct probe {
    struct eval eval;
    struct prefetch_scan *scan;
    const struct command *command;
    struct getkeys_part call;
    enum command_reads_kind kind;
    uint32_t key_at;
    struct slice key, name;
    enum key_type type;
    uint64_t skip_count, count; /* Elements, from one end. */
};

/* The command of which each dry run is a part, so that none blocks or becomes a job. */
static const struct command dry_command = {.name = "prefetch", .flags = CMD_READ | CMD_NO_TOUCH};

/* ---- dry runs --------------------------------------------------------------------------------- */

static void read_chunks(struct probe *probe)
{
    struct string_key *string = string_key_open(&probe->eval, probe->key);
    const uint64_t size = string_key_size(string);
    const uint32_t offset_at = probe->command->reads.first;
    int64_t offset = probe->kind == READS_BACK ? (int64_t)size - 1 : 0;
    uint8_t byte = 0;
    if (probe->kind == READS_ALL) {
        string_key_reply(string, 0, size < DRY_RUN_SIZE ? size : DRY_RUN_SIZE);
    } else if (probe->kind == READS_FRONT || probe->kind == READS_BACK ||
               (probe->kind >= READS_BIT && offset_at < probe->call.count &&
                slice_int64(probe->call.args[offset_at], &offset))) {
        if (probe->kind == READS_BIT) offset /= 8;
        if ((uint64_t)offset < size) string_key_read(string, (uint64_t)offset, &byte, 1);
    }
}

/* Opening a filter reads its parameters. */
static void read_filter(struct probe *probe)
{
    struct bloom_key *filter = bloom_key_open(&probe->eval, probe->key);
    if (filter != NULL && probe->kind == READS_NAMES)
        (void)bloom_key_has(filter, (struct bloom_items){.next = &probe->name, .count = 1});
}

static void read_elements(struct probe *probe)
{
    struct collection *collection = collection_open(&probe->eval, probe->key, probe->type);
    const uint64_t count = collection_count(collection);
    const bool is_back = probe->kind == READS_BACK;
    struct element element;
    if (probe->kind == READS_NAMES || probe->kind == READS_FIELDS) {
        if (probe->type == KEY_LIST) return;
        /* Only the reads matter. */
        (void)(probe->kind == READS_NAMES ? collection_has : collection_get)(collection,
                                                                             probe->name, &element);
    } else if (probe->kind < READS_BIT && probe->skip_count < count) {
        struct collection_walk *walk = collection_walk(
            collection, is_back ? count - 1 - probe->skip_count : probe->skip_count,
            probe->kind == READS_ALL ? count : probe->count, is_back ? WALK_REVERSE : 0);
        while (collection_next(walk, &element)) continue;
    }
}

/* Reduces XREAD to the stream of @probe, because it would stop at the first that misses. */
static void read_stream(struct probe *probe)
{
    struct eval *eval = &probe->eval;
    const struct getkeys_run keys = getkeys_movable(eval->command, eval->args, eval->count);
    if (keys.first > OPTIONS_MAX) return;
    struct slice *args = task_alloc(eval, (keys.first + 2) * sizeof *args);
    memcpy(args, eval->args, keys.first * sizeof *args);
    args[keys.first] = probe->key;
    args[keys.first + 1] = eval->args[probe->key_at + keys.end - keys.first];
    eval->args = args;
    eval->count = keys.first + 2;
    eval->command->function(eval);
}

static void run_probe(struct eval *eval)
{
    struct probe *probe = LIST_ITEM(eval, struct probe, eval);
    if (probe->kind == READS_BY_DRY_RUN) {
        if (getkeys_of_streams(eval->command)) {
            read_stream(probe);
        } else {
            eval->command->function(eval);
        }
    } else if (probe->type == KEY_CHUNKED_STRING) {
        read_chunks(probe);
    } else if (probe->type == KEY_BLOOM) {
        read_filter(probe);
    } else if (probe->type != KEY_STREAM) {
        read_elements(probe);
    }
}

static struct session *dry_session_of(struct prefetch_scan *scan)
{
    if (scan->dry_session == NULL)
        scan->dry_session = session_create(SESSION_PARTICIPANT, 0, NULL, scan->shard->core->now_ms);
    struct session *session = scan->dry_session;
    session->user = scan->session->user;
    session->database = scan->database;
    session->no_touch = true;
    session->unread.admitted = 1; /* The output limits of clients do not apply. */
    session->out.size = 0;
    return session;
}

static void dry_run(struct probe *probe)
{
    struct prefetch_scan *scan = probe->scan;
    struct shard *shard = scan->shard;
    struct session *session = dry_session_of(scan);
    struct eval *eval = &probe->eval;
    const struct eval whole = eval_begin(shard, session, &dry_command, probe->call.args,
                                         probe->call.count);
    *eval = whole;
    eval->whole = &whole;
    eval->is_local = true;
    eval->gone = (struct moment){0}; /* Expiry is left to the command. */
    if (probe->kind == READS_BY_DRY_RUN) eval->command = probe->command;
    CHECK((eval->command->flags & CMD_WRITE) == 0);
    if (lock_check_read(eval, probe->key) != 0) return;

    /* A crash is blamed on the queued command, not on the head. */
    struct eval blamed = whole;
    blamed.command = probe->command;
    struct prefetch_window shared = {.values = scan->session->head.fetch};
    const struct work_budget work = shard->work;
    const uint32_t countdown = shard->touches.countdown;
    const uint64_t change_count = shard->batches.change_count;
    session->head.fetch = scan->window->values;
    session->prefetch = &shared;
    shard->work.work_left = DRY_RUN_UNITS;
    shard->work.value_left = DRY_RUN_SIZE;
    shard->touches.countdown = UINT32_MAX; /* This is not an access. */
    shard->core->serving_part = &blamed;

    task_run(eval, run_probe);

    CHECK(shard->batches.change_count == change_count);
    CHECK(session->head.fetch == scan->window->values);
    CHECK(session->head.task.restart == NULL); /* It is in no lock queue. */
    scan->units -= DRY_RUN_UNITS - (shard->work.work_left > 0 ? shard->work.work_left : 0);
    scan->units -= (int64_t)((DRY_RUN_SIZE - shard->work.value_left) / KIB);
    shard->core->serving_part = NULL;
    shard->touches.countdown = countdown;
    shard->work = work;
    session->prefetch = NULL;
    session->head = (struct head){0};
}

/* ---- items ------------------------------------------------------------------------------------ */

/* Returns the applied entry of @key, or NULL if a command would not read it. */
static const struct keydir_entry *find_entry(const struct prefetch_scan *scan, struct slice key)
{
    const struct shard *shard = scan->shard;
    const uint8_t database = store_databases(shard->store)[scan->database];
    if (!eval_key_can_exist(key) || reserved_key(key) || ownership_is_foreign(shard, database, key))
        return NULL;
    const struct item item = view_find(shard, space_of_keys(database), key, false);
    if (!item.exists || moment_passed(shard->now, item.expiry_ms)) return NULL;
    if (item.entry != NULL) return item.entry;

    /* A write in flight replaces the key's own value, but leaves most subkeys. */
    const struct keydir_entry *entry = view_entry(shard, space_of_keys(database), key);
    return entry != NULL && keydir_info(entry).is_inline ? entry : NULL;
}

static bool has_subkeys(const struct keydir_info *info)
{
    struct metadata metadata;
    if (info->type == KEY_CHUNKED_STRING) return true;
    return key_type_is_collection(info->type) && metadata_decode(info->inline_value, &metadata) &&
           (metadata.flags & METADATA_SUBKEYS) != 0;
}

static void request(struct probe *probe, const struct keydir_entry *entry)
{
    struct prefetch_scan *scan = probe->scan;
    const struct keydir_info info = keydir_info(entry);
    probe->type = (enum key_type)info.type;
    /* Only tasks read other types than strings. */
    if (probe->kind != READS_KEY && (probe->command->flags & CMD_TASK) == 0 &&
        !key_type_is_string(info.type))
        return;
    if (!info.is_inline) {
        if (probe->kind != READS_SIZE || info.is_packed)
            fetch_prefetch(scan->window->values, scan->session->head.fetch, scan->shard->store,
                           entry);
    } else if (probe->kind > READS_KEY && has_subkeys(&info)) {
        if ((probe->command->flags & CMD_POPS) != 0) {
            probe->skip_count = scan->popped == entry ? scan->popped_count : 0;
            scan->popped = entry;
            scan->popped_count = probe->skip_count + probe->count;
        }
        dry_run(probe);
    }
}

/* Examines the next item. Returns true if its key exists. */
static bool visit(struct probe *probe)
{
    struct prefetch_scan *scan = probe->scan;
    const uint64_t read_count = scan->shard->fetches.count;
    if (scan->item++ < scan->cursor) return false;
    const struct keydir_entry *entry = find_entry(scan, probe->key);
    if (entry != NULL) request(probe, entry);

    scan->units -= ITEM_UNITS + (int64_t)(probe->key.size / WORK_BYTES_PER_UNIT) +
                   READ_UNITS * (int64_t)(scan->shard->fetches.count - read_count);
    if (fetch_is_full(scan->window->values)) scan->item--; /* It did not fit. */
    scan->is_over = scan->units <= 0 || fetch_is_full(scan->window->values);
    return entry != NULL;
}

void prefetch_key(struct prefetch_scan *scan, struct slice key)
{
    (void)visit(
        &(struct probe){.scan = scan, .kind = READS_KEY, .key = key}); /* It may be absent. */
}

/* ---- the columns of the table ----------------------------------------------------------------- */

enum command_reads_kind prefetch_reads_of(const struct command *command)
{
    if (command->reads.kind != READS_DEFAULT) return command->reads.kind;
    if (command->kind == COMMAND_SCRIPT) return READS_KEY;
    if ((command->flags & CMD_TASK) == 0) return READS_NOTHING;
    const bool has_one_key = command->key_first != 0 && command->key_first == command->key_last;
    return has_one_key && (command->flags & CMD_READ) != 0 ? READS_BY_DRY_RUN : READS_KEY;
}

/* Returns the position of the first of the @options from @first on, or 0. */
static uint32_t find_option(struct getkeys_part call, uint32_t first, const char *options)
{
    for (uint32_t at = first; at < call.count && at < first + OPTIONS_MAX; at++) {
        if (manual_lists(options, call.args[at])) return at;
    }
    return 0;
}

static struct getkeys_run names_of(const struct command_reads *reads, struct getkeys_part call)
{
    struct getkeys_run run = {.first = reads->first, .end = call.count};
    run.step = (uint32_t)(reads->step < 0 ? -reads->step : reads->step);
    if (reads->first == READS_AFTER_FIELDS) run.first = find_option(call, 2, "fields") + 2;
    if (reads->step == 0) run.step = call.count;
    if (reads->step < 0) run.first += (call.count - 1 - run.first) % run.step;
    return run;
}

/* Advances @run past the items that an earlier scan has examined. */
static struct getkeys_run resume(struct prefetch_scan *scan, struct getkeys_run run)
{
    if (scan->item >= scan->cursor || run.first >= run.end) return run;
    uint64_t count = (run.end - run.first - 1) / run.step;
    if (count > scan->cursor - scan->item) count = scan->cursor - scan->item;
    scan->item += count;
    run.first += (uint32_t)count * run.step;
    return run;
}

static void visit_names(struct probe *probe)
{
    struct prefetch_scan *scan = probe->scan;
    const struct getkeys_run names = resume(scan, names_of(&probe->command->reads, probe->call));
    for (uint32_t at = names.first; at < names.end && !scan->is_over; at += names.step) {
        probe->name = probe->call.args[at];
        (void)visit(probe); /* The names of a missing key count as items too. */
    }
}

/* Sets the end and the number of the elements that a pop takes. */
static void parse_pop(struct probe *probe, uint32_t keys_end)
{
    const struct getkeys_part call = probe->call;
    uint32_t count_at = probe->command->reads.first;
    int64_t count = 1;
    if (probe->kind == READS_END) {
        probe->kind = find_option(call, keys_end, "right max") == keys_end ? READS_BACK
                                                                           : READS_FRONT;
        if (find_option(call, keys_end, "count") != 0) count_at = call.count - 1;
    }
    if (count_at != 0 && count_at < call.count && slice_int64(call.args[count_at], &count))
        probe->count = count > 0 && count < INT32_MAX ? (uint64_t)count : 0;
}

static void visit_keys(struct probe *probe, struct getkeys_run keys, uint32_t first_key)
{
    struct prefetch_scan *scan = probe->scan;
    const struct command *command = probe->command;
    const bool pops = (command->flags & CMD_POPS) != 0;
    if (pops && keys.first != 0) parse_pop(probe, keys.end);
    for (uint32_t at = keys.first; at < keys.end && !scan->is_over; at += keys.step) {
        const char *flags = at != first_key && command->other_key_flags != NULL
                                ? command->other_key_flags
                                : command->key_flags;
        if (flags != NULL && strncmp(flags, "OW", 2) == 0) continue;
        if (probe->kind == READS_PATH &&
            (at + 1 == probe->call.count || manual_lists("$ .", probe->call.args[at + 1])))
            continue;
        probe->key_at = at;
        probe->key = probe->call.args[at];
        if (probe->kind == READS_NAMES || probe->kind == READS_FIELDS) {
            visit_names(probe);
        } else if (visit(probe) && pops) {
            if ((command->flags & CMD_MOVES) == 0)
                return;              /* The first key that exists serves it. */
            probe->kind = READS_KEY; /* The destination. */
        }
    }
}

void prefetch_call(struct prefetch_scan *scan, const struct command *command,
                   struct getkeys_part call)
{
    const enum command_reads_kind kind = prefetch_reads_of(command);
    const char *options = command->reads.options;
    if (kind == READS_NOTHING) return;
    if (options != NULL && find_option(call, (uint32_t)-command->arity, options) == 0) return;

    struct probe probe = {.scan = scan, .command = command, .call = call, .kind = kind, .count = 1};
    const struct getkeys_run fixed = getkeys_fixed(command, call.count);
    const struct getkeys_run movable = getkeys_movable(command, call.args, call.count);
    const uint32_t first_key = fixed.first != 0 ? fixed.first : movable.first;
    visit_keys(&probe, fixed, first_key);
    visit_keys(&probe, movable, first_key);
}
