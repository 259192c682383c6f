/* cmd_search_alias.c - the commands that change the aliases of search indexes (node/search/search_alias.h). */
#include "node/commands/data/cmd_search.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/search/search_alias.h"
#include "node/search/search_open.h"
#include "node/session/user.h"

#define ALIASES_MAX 512u /* Of one database. */

enum change { ADD, UPDATE, DELETE };

/* Deletes the keys of the aliases whose index is gone, and returns the number of the others. */
static uint32_t prune(struct eval *eval)
{
    struct buf keys = {0};
    uint32_t count = 0;
    search_alias_list(eval, eval->selected, &keys);
    for (struct reader reader = reader_of(buf_slice(&keys)); reader.at != reader.end;) {
        const struct slice key = reader_sized(&reader);
        work_charge(&eval->shard->work, 1);
        if (search_alias_target(eval, key) != NULL) {
            count++;
            continue;
        }
        const struct item item = eval_reserved_find(eval, key);
        if (item.exists) eval_delete(eval, key, &item);
    }
    buf_close(&keys);
    return count;
}

static const struct indexer_index *find_index(struct eval *eval, struct slice name)
{
    struct buf key = {0};
    const struct indexer_index *index = NULL;
    if (name.size <= SCHEMA_NAME_SIZE_MAX)
        index = indexer_find(eval->core, schema_key(&key, eval->selected, name));
    buf_close(&key);
    return index;
}

/* Returns the index that the alias is to stand for, or NULL after an error reply. FT.ALIASUPDATE accepts the name of
 * an index, since nothing else passes that name on without a gap, and kvctl copies such aliases with it. */
static const struct indexer_index *find_target(struct eval *eval, enum change change)
{
    const struct indexer_index *index = find_index(eval, eval->args[2]);
    if (index == NULL) {
        eval_error(eval, SEARCH_UNKNOWN_TEXT " (or name is an alias itself)");
    } else if (change == ADD && find_index(eval, eval->args[1]) != NULL) {
        eval_error(eval, "Alias conflicts with an existing index name: to take over that name when "
                         "its index is dropped, use FT.ALIASUPDATE");
        return NULL;
    }
    return index;
}

static void put_alias(struct eval *eval, struct slice key, enum change change, bool is_new)
{
    uint8_t room[SEARCH_ALIAS_VALUE_SIZE];
    const struct indexer_index *index = find_target(eval, change);
    if (index == NULL || !cmd_search_permits(eval, index->definition, USER_READ) ||
        !eval_requires_level(eval, WIRE_LEVEL_CHUNKS,
                             "ERR aliases require that all members run release 0.5 or "
                             "later: " CLUSTER_VERSION_ADVICE))
        return;
    const struct slice value = search_alias_value(eval->args[2], index->definition, room);

    if (!eval_reserved_room(eval, is_new, value.size)) {
        eval_error(eval, SEARCH_NO_ROOM_TEXT);
    } else if (is_new && prune(eval) >= ALIASES_MAX) {
        eval_errorf(eval, "TOOBIG a database has at most %u aliases: delete one", ALIASES_MAX);
    } else {
        /* Unlike eval_put(), this never compresses the value, which readers expect in the keydir. */
        const struct effect effect = {.kind = EFFECT_PUT,
                                      .previous_revision = eval_reserved_find(eval, key).previous,
                                      .key = key,
                                      .value = value};
        eval_add(eval, effect, false);
        eval_ok(eval);
    }
}

static void change_alias(struct eval *eval, struct slice key, enum change change)
{
    const struct indexer_index *old = search_alias_target(eval, key);
    if (indexer_lacks_definitions(eval->core)) {
        eval_error(eval, SEARCH_UNREADABLE_TEXT); /* Its aliases would be pruned. */
    } else if (old != NULL && change == ADD) {
        eval_error(eval, "Alias already exists");
    } else if (old == NULL && change == DELETE) {
        eval_error(eval, "Alias does not exist");
    } else if (old != NULL && !cmd_search_permits(eval, old->definition, USER_READ)) {
        return;
    } else if (change == DELETE) {
        const struct item item = eval_reserved_find(eval, key);
        eval_delete(eval, key, &item);
        eval_ok(eval);
    } else {
        put_alias(eval, key, change, old == NULL);
    }
}

static void run(struct eval *eval, enum change change)
{
    struct buf key = {0};
    if (eval->args[1].size == 0 || eval->args[1].size > SCHEMA_NAME_SIZE_MAX) {
        eval_errorf(eval, "TOOBIG an alias has 1 to %u bytes", SCHEMA_NAME_SIZE_MAX);
        return;
    }
    /* Earlier definitions are applied, but a flush or a concurrent change may be in flight. */
    eval->is_applied = false;
    change_alias(eval, search_alias_key(&key, eval->selected, eval->args[1]), change);
    buf_close(&key);
}

void cmd_ft_aliasadd(struct eval *eval)
{
    run(eval, ADD);
}

void cmd_ft_aliasupdate(struct eval *eval)
{
    run(eval, UPDATE);
}

void cmd_ft_aliasdel(struct eval *eval)
{
    run(eval, DELETE);
}
