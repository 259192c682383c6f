#include "node/commands/index_flushes.h"

#include "node/commands/command.h"
#include "node/engine/cluster_version.h"
#include "node/engine/eval_reserved.h"
#include "node/engine/shard.h"
#include "node/search/schema.h"
#include "storage/store_changes.h"

#define MARK_KEY RESERVED_PREFIX "index-flush:"
#define INSTALLED_KEY RESERVED_PREFIX "global" /* See node/sharding/global/global_keys.h. */

void index_flushes_exchange(struct eval *eval);

struct position {
    uint64_t cluster_id, index;
};

struct mark {
    char key[sizeof MARK_KEY];
    uint8_t value[sizeof(struct position)];
};

static struct slice key_of(struct mark *mark, uint8_t database)
{
    memcpy(mark->key, MARK_KEY, sizeof MARK_KEY);
    mark->key[sizeof MARK_KEY - 1] = (char)database;
    return slice_of(mark->key, sizeof MARK_KEY);
}

/* Short values are stored in the keydir, so this never waits for the disk. */
static struct position read_position(struct eval *eval, struct slice key)
{
    const struct item item = eval_reserved_find(eval, key);
    if (!item.has_value || item.is_packed || item.value.size != sizeof(struct position))
        return (struct position){0};
    return (struct position){get_u64(item.value.data), get_u64(item.value.data + 8)};
}

static struct position current_position(struct eval *eval)
{
    if (eval->shard->id == 0)
        return (struct position){.index = store_last_index(eval->shard->store) + 1};
    return read_position(eval, slice_of(INSTALLED_KEY, sizeof INSTALLED_KEY - 1));
}

/* Returns 0 without a mark. A restore may have lowered the log indexes since it was stored. */
static uint64_t marked_index(struct eval *eval, uint8_t database)
{
    struct mark mark;
    const struct position now = current_position(eval);
    const struct position stored = read_position(eval, key_of(&mark, database));
    return stored.cluster_id == now.cluster_id && stored.index <= now.index ? stored.index : 0;
}

static bool has_indexes(const struct shard *shard, uint8_t database)
{
    struct buf key = {0};
    struct keydir_cursor cursor;
    const struct slice prefix = schema_key(&key, database, slice_text(""));
    const struct keydir_entry *entry = keydir_seek(store_keys(shard->store), prefix, &cursor);
    const bool found = entry != NULL && slice_has_prefix(keydir_entry_key(entry), prefix);
    buf_close(&key);
    return found;
}

/* Fills in @mark, and returns true if it must be stored. */
static bool prepare(struct eval *eval, uint8_t database, struct position position,
                    struct mark *mark)
{
    if (!has_indexes(eval->shard, database) || position.index <= marked_index(eval, database) ||
        !cluster_version_has(eval->shard, WIRE_LEVEL_FINALIZE))
        return false;
    put_u64(mark->value, position.cluster_id);
    put_u64(mark->value + 8, position.index);
    return eval_reserved_find(eval, key_of(mark, database)).exists ||
           eval_reserved_room(eval, true, sizeof mark->value);
}

static void raise_mark(struct eval *eval, uint8_t database, struct position position)
{
    struct mark mark;
    if (!prepare(eval, database, position, &mark)) return;
    const struct slice key = key_of(&mark, database);
    eval_add(eval,
             (struct effect){.kind = EFFECT_PUT,
                             .previous_revision = eval_reserved_find(eval, key).previous,
                             .key = key,
                             .value = slice_of(mark.value, sizeof mark.value)},
             false);
}

void index_flushes_note(struct eval *eval)
{
    const struct position position = current_position(eval);
    for (uint8_t database = 0; database < SPACE_DATABASES; database++) {
        if (database == eval->selected || eval->command->databases == USES_ALL_DBS)
            raise_mark(eval, database, position);
    }
}

bool index_flushes_note_job(struct eval *job, uint32_t databases)
{
    struct mark mark;
    bool is_stored = false;
    if (databases == 0 || !shard_may_delete(job->shard)) return false;
    for (uint8_t database = 0; database < SPACE_DATABASES; database++) {
        if ((databases >> database & 1) == 0 ||
            !prepare(job, database, current_position(job), &mark))
            continue;
        shard_put_own(job->shard, key_of(&mark, database), slice_of(mark.value, sizeof mark.value));
        is_stored = true;
    }
    return is_stored;
}

void index_flushes_exchange(struct eval *eval)
{
    uint8_t reply[INDEX_FLUSHES_SIZE];
    struct reader reader = reader_of(eval->args[1]);
    const uint8_t database = reader_u8(&reader);
    const struct position given = {.index = reader_u64(&reader)};
    if (reader.bad || reader.at != reader.end || database >= SPACE_DATABASES) {
        eval_syntax_error(eval);
        return;
    }
    if (eval->shard->id == 0 && given.index < current_position(eval).index)
        raise_mark(eval, database, given);
    reply[0] = database;
    put_u64(reply + 1, marked_index(eval, database));
    resp_put_bulk(eval->out, slice_of(reply, sizeof reply));
}

bool index_flushes_settle(struct eval *eval)
{
    const struct batches *batches = &eval->shard->batches;
    struct eval current = *eval;
    current.is_applied = false;
    if (batches->flushes[eval->database].number != batches->open->number &&
        marked_index(&current, eval->selected) < current_position(eval).index)
        return true;
    eval_defer(eval, WAIT_APPLY);
    return false;
}

bool index_flushes_follow(struct eval *eval, uint64_t index)
{
    return revision_index(store_flush_revision(eval->shard->store, eval->database)) >= index ||
           marked_index(eval, eval->selected) >= index;
}
