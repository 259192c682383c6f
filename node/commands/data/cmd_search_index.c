/* cmd_search_index.c - the commands that define and describe search indexes, except FT.DROPINDEX
 * (node/transactions/cmd_search_drop.c). */
#include "node/commands/catalog.h"
#include "node/commands/command.h"
#include "node/commands/data/cmd_search.h"
#include "node/commands/index_admission.h"
#include "node/commands/index_flushes.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership_guard.h"
#include "node/search/search_alias.h"
#include "node/search/search_open.h"
#include "node/session/user.h"

#define INDEXES_MAX 512u /* Of one database. Each write compares its key with their prefixes. */

/* Counts the applied indexes of the database, and appends their names unless @out is NULL. */
static uint64_t list_indexes(const struct eval *eval, struct buf *out)
{
    struct buf key = {0};
    struct keydir_cursor cursor;
    uint64_t count = 0;
    const struct slice prefix = schema_key(&key, eval->selected, slice_text(""));
    for (const struct keydir_entry *entry =
             keydir_seek(store_keys(eval->shard->store), prefix, &cursor);
         entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix);
         entry = keydir_next(&cursor), count++) {
        if (out != NULL) resp_put_bulk(out, schema_key_name(keydir_entry_key(entry)));
    }
    buf_close(&key);
    return count;
}

void cmd_ft_list(struct eval *eval)
{
    resp_put_set(eval->out, list_indexes(eval, NULL), eval->protocol);
    (void)list_indexes(eval, eval->out);
}

static void charge(void *work, uint64_t units)
{
    work_charge(work, units);
}

/* This cannot pause, but its work counts toward the end of the iteration. */
static bool parse(const struct eval *eval, struct arena *arena, struct slice definition,
                  struct schema *schema, char error[ARGUMENTS_ERROR_SIZE])
{
    const struct document_context context = {arena, charge, &eval->shard->work};
    return schema_parse(&context, definition, schema, error);
}

static bool selector_covers(const struct user_selector *selector, const struct schema *schema,
                            uint8_t need)
{
    for (uint32_t i = 0; i < schema->prefix_count; i++) {
        if (!user_has_prefix(selector, schema->prefixes[i], need)) return false;
    }
    return true;
}

bool cmd_search_permits(struct eval *eval, struct slice definition, uint8_t need)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct arena arena = {0};
    struct schema schema;
    const struct user *user = eval->session->user;
    const uint32_t place = catalog_index(eval->command, NULL);
    bool permits = user != NULL && user->is_unrestricted;
    if (!permits && user != NULL && parse(eval, &arena, definition, &schema, error)) {
        for (uint32_t i = 0; i < user->selector_count && !permits; i++) {
            const struct user_selector *selector = &user->selectors[i];
            permits = user_has_command(selector, place) &&
                      user_has_database(selector, eval->selected) &&
                      selector_covers(selector, &schema, need);
        }
    }
    arena_close(&arena, &eval->shard->jobs.to_free);
    if (!permits)
        eval_errorf(eval,
                    "NOPERM this needs %s permission for all keys with the prefixes of the index: "
                    "nothing was changed",
                    need == USER_READ ? "read" : "write");
    return permits;
}

/* In Redis, a flush drops the indexes, and test suites then create them again. Here it keeps them, so that undoing the
 * flush restores everything. Both work if such an index may be replaced. */
static bool is_replaceable(struct eval *eval, struct item *item)
{
    struct slice stored;
    if (!eval_value(eval, item, &stored)) return false;
    struct reader reader = reader_of(stored);
    (void)reader_u8(&reader);
    const uint64_t created_index = reader_u64(&reader);
    if (!index_flushes_follow(eval, created_index)) return eval_error(eval, "Index already exists");
    return cmd_search_permits(eval, stored, USER_READ);
}

/* An index takes over the searches of an alias with its name, so it needs the permission to change that alias. */
static bool may_hide_alias(struct eval *eval, struct slice name)
{
    struct buf key = {0};
    const struct indexer_index *index = search_alias_target(
        eval, search_alias_key(&key, eval->selected, name));
    buf_close(&key);
    return index == NULL || cmd_search_permits(eval, index->definition, USER_READ);
}

static bool use_version(struct eval *eval, enum schema_version version)
{
    if (version == SCHEMA_VERSION_1) return eval_allows_json(eval);
    return eval_requires_level(eval, WIRE_LEVEL_CHUNKS,
                               "ERR VERSION 2 requires that all members run release 0.5 or "
                               "later: " CLUSTER_VERSION_ADVICE);
}

/* A member of release 0.5 would ignore a definition that it cannot parse. False after an error reply. */
static bool allows_paths(struct eval *eval, const struct schema *schema)
{
    for (uint32_t i = 0; i < schema->field_count; i++) {
        if (schema->fields[i].path != NULL && jsonpath_needs_release_0_6(schema->fields[i].path))
            return eval_requires_level(eval, WIRE_LEVEL_FINALIZE,
                                       "ERR this regular expression requires that all members run "
                                       "release 0.6 or later: " CLUSTER_VERSION_ADVICE);
    }
    return true;
}

static void create(struct eval *eval, enum schema_version version, struct slice key,
                   struct slice definition)
{
    /* Earlier definitions are applied, but a flush may be in flight. */
    eval->is_applied = false;
    struct item item = eval_reserved_find(eval, key);
    if (item.exists ? !is_replaceable(eval, &item) : !may_hide_alias(eval, eval->args[1])) return;
    if (!item.exists && list_indexes(eval, NULL) >= INDEXES_MAX) {
        eval_errorf(eval, "TOOBIG a database has at most %u search indexes: drop one", INDEXES_MAX);
    } else if (!eval_reserved_room(eval, !item.exists, definition.size)) {
        eval_error(eval, SEARCH_NO_ROOM_TEXT);
    } else if (use_version(eval, version)) {
        eval_put(eval, key, definition, 0, &item);
        eval_ok(eval);
    }
}

/* With the option VERSION, a copy of an index keeps its behavior. False after an error reply. */
static bool choose_version(struct eval *eval, struct arguments *arguments,
                           enum schema_version *version)
{
    if (!arguments_take(arguments, "VERSION")) {
        *version = cluster_version_has(eval->shard, WIRE_LEVEL_CHUNKS) ? SCHEMA_VERSION_2
                                                                       : SCHEMA_VERSION_1;
        return true;
    }
    *version = arguments_take(arguments, "1") ? SCHEMA_VERSION_1 : SCHEMA_VERSION_2;
    if (*version == SCHEMA_VERSION_1) return true;
    if (!arguments_take(arguments, "2")) return eval_error(eval, "ERR VERSION needs 1 or 2");
    /* This error precedes "Index already exists", after which kvctl drops the index to replace it. */
    return cluster_version_has(eval->shard, WIRE_LEVEL_CHUNKS) || use_version(eval, *version);
}

void cmd_ft_create(struct eval *eval)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct arena arena = {0};
    struct schema schema;
    uint64_t size = 0;
    for (uint32_t i = 2; i < eval->count; i++) size += sizeof(uint32_t) + eval->args[i].size;
    if (eval->args[1].size == 0 || eval->args[1].size > SCHEMA_NAME_SIZE_MAX ||
        size > SCHEMA_SIZE_MAX) {
        eval_errorf(eval,
                    "TOOBIG the name of an index has 1 to %u bytes, and its definition at most %u",
                    SCHEMA_NAME_SIZE_MAX, SCHEMA_SIZE_MAX);
        return;
    }
    struct arguments arguments = {.at = eval->args + 2, .left = eval->count - 2, .error = error};
    enum schema_version version = SCHEMA_VERSION_1;
    if (!choose_version(eval, &arguments, &version)) return;
    /* An acknowledged flush across shards may not be applied here yet, and would seem to follow the index. */
    if (!ownership_await_intents(eval, NULL) || !index_flushes_settle(eval)) return;

    struct buf *definition = arena_buf(&arena);
    work_charge(&eval->shard->work, size / 64);
    /* A flush that is in flight precedes it. */
    schema_encode(version, arguments.at, arguments.left, store_last_index(eval->shard->store) + 1,
                  definition);
    if (!parse(eval, &arena, buf_slice(definition), &schema, error)) {
        eval_error(eval, error);
    } else if (cmd_search_permits(eval, buf_slice(definition), USER_READ) &&
               allows_paths(eval, &schema)) {
        create(eval, version, schema_key(arena_buf(&arena), eval->selected, eval->args[1]),
               buf_slice(definition));
    }
    arena_close(&arena, &eval->shard->jobs.to_free);
}

bool cmd_search_creates(const struct command *command)
{
    return command->function == cmd_ft_create;
}

/* Appends the arguments from @first on to @definition. False after an error reply. */
static bool append_fields(struct eval *eval, struct arena *arena, uint32_t first,
                          struct buf *definition)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct schema schema;
    if (!parse(eval, arena, buf_slice(definition), &schema, error)) return eval_error(eval, error);
    const uint32_t old_count = schema_declared_count(&schema);
    const uint64_t first_offset = definition->size + sizeof(uint32_t);

    for (uint32_t i = first; i < eval->count; i++) {
        if (definition->size + sizeof(uint32_t) + eval->args[i].size > SCHEMA_SIZE_MAX)
            return eval_errorf(eval, "TOOBIG the definition of an index has at most %u bytes",
                               SCHEMA_SIZE_MAX);
        buf_sized(definition, eval->args[i]);
    }
    work_charge(&eval->shard->work, definition->size / 32);
    if (!parse(eval, arena, buf_slice(definition), &schema, error)) return eval_error(eval, error);

    /* A word such as SORTABLE would change the last of the old fields. */
    if (schema_declared_count(&schema) > old_count &&
        schema.fields[old_count].identifier.data == definition->data + first_offset)
        return allows_paths(eval, &schema);
    return eval_errorf(eval, "ERR SCHEMA ADD needs a new field, but '%.*s' is an option of fields",
                       ARGUMENTS_SHOW(eval->args[first]));
}

static void alter(struct eval *eval, struct arena *arena, uint32_t first)
{
    struct buf *key = arena_buf(arena);
    struct buf *definition = arena_buf(arena);
    struct slice stored;
    struct item item = search_open_definition(eval, eval->args[1], key);
    if (!item.exists) {
        eval_error(eval, SEARCH_UNKNOWN_TEXT);
        return;
    }
    if (!eval_value(eval, &item, &stored) || !cmd_search_permits(eval, stored, USER_READ)) return;
    buf_append(definition, stored.data, stored.size);
    if (!append_fields(eval, arena, first, definition)) return;

    if (!eval_reserved_room(eval, false, definition->size - stored.size)) {
        eval_error(eval, SEARCH_NO_ROOM_TEXT);
    } else if (eval_requires_level(eval, WIRE_LEVEL_CHUNKS,
                                   "ERR FT.ALTER requires that all members run release 0.5 or "
                                   "later: " CLUSTER_VERSION_ADVICE) &&
               index_admission_alter(eval, buf_slice(key), buf_slice(definition))) {
        eval_put(eval, buf_slice(key), buf_slice(definition), 0, &item);
        eval_ok(eval);
    }
}

void cmd_ft_alter(struct eval *eval)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct arguments arguments = {.at = eval->args + 2, .left = eval->count - 2, .error = error};
    struct arena arena = {0};
    if ((arguments_take(&arguments, "SCHEMA") && arguments_take(&arguments, "ADD")) ||
        arguments_reject(&arguments, "FT.ALTER")) {
        alter(eval, &arena, eval->count - arguments.left);
    } else {
        eval_error(eval, error);
    }
    arena_close(&arena, &eval->shard->jobs.to_free);
}

void cmd_ft_info(struct eval *eval)
{
    struct search search;
    struct buf *state = task_buf(eval);
    if (!search_open_for_info(&search, eval, eval->selected, eval->args[1]))
        task_fail(eval, search.error);
    search_await_writes(&search);
    search_info_encode(&search, state);
    if (!search_info_reply(&search, buf_slice(state), eval->out, eval->protocol))
        task_fail(eval, search.error);
}
