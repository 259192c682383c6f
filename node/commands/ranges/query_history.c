/* query_history.c - KV.HISTORY: what became of one key, read from the log, backwards. */
#include <inttypes.h>

#include "node/commands/ranges/query_inner.h"
#include "node/engine/shard.h"
#include "storage/base/limits.h"
#include "storage/format/compress.h"
#include "storage/prewrite.h"

#define UNIT_SIZE (16u * KIB)
#define ROW_ITEMS 4u

/* A change of the key in an entry. The position and ordinal are as struct effect_walk counts. */
struct change_at {
    uint64_t position;
    uint32_t ordinal;
    uint64_t revision; /* Where it takes effect: a rolled effect does so at its commit record. */
    struct commit commit;
};

/* A row: revision, what it was, the value or nil, when it expires by the wall clock, or -1; then what change.h says,
 * but for what query.change has left of it. The value of @effect is unpacked. @record is zeroed if its entry is not
 * retained. With WITHTIME, the row is the second item of a pair whose first is the Unix time, or -1 if unknown.
 * end_row() appends the items of WITHCOMMIT to that pair. */
static enum err put_row(struct query *query, struct eval *eval, const struct record *record,
                        const struct effect *effect, const struct change_at *at, int64_t *budget)
{
    struct buf *out = &query->gathered;
    const struct slice payload = record->payload;
    const bool is_collection = change_is_of_collection(effect);
    const uint64_t revision = payload.size > 0 ? revision_of(record->index, at->ordinal)
                                               : at->revision;
    const int64_t offset_ms = store_offset(eval->shard->store,
                                           payload.size > 0 ? revision : UINT64_MAX);
    struct slice value = is_collection ? slice_text("") : effect->value;
    /* The chunks of a key that has migrated may be newer than its metadata. */
    const uint64_t read_at = revision == query->key_revision ? query->revision : revision;
    const enum err err = change_is_chunked(effect)
                             ? query_assemble(query, eval, read_at, &value, budget)
                             : OK;
    /* The packer has moved the chunks meanwhile, and the log no longer reaches back to the start of this read. */
    if (err == ERR_NOT_FOUND && query->assembly.revision < read_at) {
        assembly_close(eval->core, &query->assembly);
        return ERR_MORE;
    }
    const bool is_omitted = assembly_is_omitted(err);
    if (err != OK && !is_omitted) return err;

    if (query->options.has_time) {
        resp_put_array(out, 2 + (query->options.has_commit ? COMMIT_ITEMS : 0));
        resp_put_int(out, at->commit.time_ms != 0 ? (int64_t)at->commit.time_ms : -1);
    }
    resp_put_array(out, ROW_ITEMS + (is_omitted ? CHANGE_ITEMS : change_extra_items(effect)));
    resp_put_int(out, (int64_t)ownership_show(query->revisions, at->revision));
    resp_put_text(out, effect_word(effect));
    if (effect->kind == EFFECT_PUT && !is_omitted) {
        resp_put_bulk(out, contents_value(effect_type(effect), value));
    } else {
        resp_put_null(out, eval->protocol);
    }
    resp_put_int(out,
                 moment_unix(offset_ms, effect->kind == EFFECT_DELETE ? 0 : effect->expiry_ms));
    if (effect->kind == EFFECT_PUT) contents_put_tag(out, effect_type(effect), effect->value);
    if (is_omitted) change_put_omitted(out, query->assembly.metadata.string_size);
    assembly_close(eval->core, &query->assembly);
    *budget -= 1 + (int64_t)(effect->value.size / KIB);
    if (!is_collection) return OK;
    query->change.revision = revision;
    query->change.to = (struct contents){.out = out,
                                         .type = effect_type(effect),
                                         .protocol = eval->protocol,
                                         .offset_ms = offset_ms};
    return change_begin(eval->core, &query->change, payload, effect->value, budget);
}

static void end_row(struct query *query, const struct eval *eval, const struct change_at *at)
{
    if (query->options.has_commit)
        commit_put(eval->shard, &at->commit, eval->protocol, &query->gathered);
    query->done++;
}

static bool is_too_long(const struct query *query, const struct eval *eval)
{
    return query->gathered.size > shard_reply_limit(eval->shard);
}

/* ERR_MORE, ERR_AGAIN: call it again for the rest. */
static enum err put_effect(struct query *query, struct eval *eval, const struct record *record,
                           struct effect effect, const struct change_at *at, int64_t *budget)
{
    struct shard *shard = eval->shard;
    if ((effect.flags & EFFECT_FLAG_LZ4) != 0) {
        shard->unpacked.size = 0;
        if (compress_unpack(effect.value, &shard->unpacked) != OK) return ERR_CORRUPT;
        effect.value = buf_slice(&shard->unpacked);
    }
    if (!change_has_more(&query->change)) {
        query->row_offset = query->gathered.size;
        const enum err err = put_row(query, eval, record, &effect, at, budget);
        if (err != OK) return err;
    }
    return change_continue(eval->core, &query->change, record->payload, budget);
}

/* Where the entry changes the key, the oldest first, but for what was told before. */
static enum err find_changes(const struct query *query, const struct store *store,
                             const struct record *record, struct buf *places)
{
    struct commit_cursor cursor = {0};
    struct effect_walk walk;
    struct effect effect;
    enum err err = OK;
    effect_walk_open(&walk, record->payload);
    for (;;) {
        struct change_at at = {.position = walk.position};
        err = effect_walk_next(&walk, &effect);
        if (err != OK || (query->has_below && walk.ordinal >= query->below)) break;
        at.ordinal = walk.ordinal;
        if (!effect_is_change(effect.kind) || effect.space != space_of_keys(query->database))
            continue;
        const bool is_key = effect.kind == EFFECT_FLUSH ||
                            slice_equal(effect.key, buf_slice(&query->from));
        if (!is_key) continue;
        at.revision = revision_of(record->index, at.ordinal);
        if (query->options.has_time) at.commit = commit_find(store, &cursor, record, at.ordinal);
        buf_append(places, &at, sizeof at);
    }
    return err == OK || err == ERR_NOT_FOUND ? OK : ERR_CORRUPT;
}

/* Moves the rolled effect @at to its commit record. ERR_MORE: that must be sought first. */
static enum err move_to_commit(struct query *query, struct change_at *at)
{
    if (query->large_revision == 0 || query->large_revision > at->revision) {
        query->search_revision = at->revision;
        return ERR_MORE;
    }
    at->commit = query->large;
    if (query->large.revision != 0) at->revision = query->large_revision;
    return OK;
}

/* The rows of one entry, the newest first: one may change a key thousands of times. @previous: what the oldest of them
 * says the key had before; UINT64_MAX when there is none. ERR_MORE: call it again later. */
static enum err entry_rows(struct query *query, struct eval *eval, const struct record *record,
                           uint64_t *previous, int64_t *budget)
{
    struct buf places = {0};
    enum err err = find_changes(query, eval->shard->store, record, &places);
    *previous = UINT64_MAX;
    for (uint64_t left = places.size / sizeof(struct change_at); err == OK && left > 0; left--) {
        struct change_at at;
        struct effect_walk walk;
        struct effect effect;
        if (query->done == query->options.limit || is_too_long(query, eval)) break;
        if (*budget <= 0) {
            err = ERR_MORE;
            break;
        }
        memcpy(&at, places.data + (left - 1) * sizeof at, sizeof at);
        effect_walk_open(&walk, record->payload);
        walk.position = at.position;
        walk.ordinal = at.ordinal - 1;
        err = effect_walk_next(&walk, &effect);
        if (err == OK && (effect.flags & EFFECT_FLAG_ROLLED) != 0) err = move_to_commit(query, &at);
        if (err == OK) err = put_effect(query, eval, record, effect, &at, budget);
        if (err != OK) break;
        end_row(query, eval, &at);
        query->below = at.ordinal;
        query->has_below = true;
        *previous = effect.kind == EFFECT_FLUSH ? 0 : effect.previous_revision;
    }
    buf_close(&places);
    if (err != ERR_MORE && err != ERR_AGAIN) query->has_below = false;
    return err;
}

/* Earlier entries are not retained, or precede the arrival of the key's slot. */
static uint64_t first_index(const struct query *query, const struct store *store)
{
    const uint64_t arrived = revision_index(query->revisions.floor) + 1;
    return arrived > store_first_index(store) ? arrived : store_first_index(store);
}

/* What the present says: where the newest change is, or, when that is not kept any more, what it was. */
static enum err look_at_present(struct query *query, struct eval *eval, int64_t *budget)
{
    struct store *store = eval->shard->store;
    const struct keydir_entry *entry = keydir_find(
        store_keydir(store, space_of_keys(query->database)), buf_slice(&query->from));
    struct slice value;
    const struct keydir_info info = entry != NULL ? keydir_info(entry) : (struct keydir_info){0};
    /* The key may have changed between two slices. */
    if (info.revision != query->key_revision) assembly_close(eval->core, &query->assembly);
    query->key_revision = info.revision;
    query->revision = store_newest_revision(store);
    if (entry == NULL) return OK;
    if (revision_index(info.revision) >= first_index(query, store)) {
        if (revision_index(info.revision) < query->next) {
            query->next = revision_index(info.revision);
        }
        return OK;
    }
    enum err err = eval_entry_try(eval, entry, &value);
    if (err != OK) return err;
    const struct effect put = {.kind = EFFECT_PUT,
                               .flags = EFFECT_FLAGS_OF(info.type),
                               .expiry_ms = info.expiry_ms,
                               .value = value};
    const struct change_at at = {.revision = info.revision};
    query->next = 0;
    err = put_row(query, eval, &(struct record){0}, &put, &at, budget);
    if (err == OK) end_row(query, eval, &at);
    return err;
}

/* Looks for the commit record in one more entry. ERR_AGAIN: that is being read. */
static enum err search_commit(struct query *query, struct store *store, int64_t *budget)
{
    const uint64_t index = revision_index(query->search_revision);
    const uint64_t first = first_index(query, store);
    struct commit_cursor cursor = {0};
    struct effect_walk walk;
    struct record record;
    struct place place;
    const enum err err = index < first ? ERR_NOT_FOUND
                                       : store_records_read(store, &query->records, index, first,
                                                            &record, &place);
    query->large = (struct commit){0};
    query->large_revision = err == ERR_NOT_FOUND;
    if (err == OK && record.type == RECORD_COMMAND) {
        effect_walk_open(&walk, record.payload);
        *budget -= walk.count + (int64_t)(record.payload.size / UNIT_SIZE);
        for (struct effect effect; effect_walk_next(&walk, &effect) == OK;) {
            const uint64_t revision = revision_of(index, walk.ordinal);
            if (revision > query->search_revision || !prewrite_is_commit(&effect)) continue;
            query->large_revision = revision;
            query->large = commit_find(store, &cursor, &record, walk.ordinal);
        }
    }
    if (err != OK && err != ERR_NOT_FOUND) return err;
    --*budget;
    query->search_revision = query->large_revision != 0 ? 0 : revision_of(index, 0) - 1;
    return OK;
}

static enum query_result finish(struct query *query, struct eval *eval)
{
    /* The entry of a row that was begun is not kept any more. */
    if (change_has_more(&query->change)) query->gathered.size = query->row_offset;
    resp_put_array(eval->out, query->done);
    buf_append(eval->out, query->gathered.data, query->gathered.size);
    return QUERY_DONE;
}

static enum query_result fail(struct eval *eval)
{
    return query_error(
        eval,
        "ERR the history could not be read: it is corrupt on this node's disk; see the node's log");
}

enum query_result query_history(struct query *query, struct eval *eval, int64_t *budget)
{
    struct store *store = eval->shard->store;
    query->is_blocked = false;
    if (query->epoch != eval->shard->fetches.epoch) {
        query->epoch = eval->shard->fetches.epoch;
        query->records = (struct store_records){0};
        query->gathered.size = 0;
        change_close(&query->change);
        assembly_close(eval->core, &query->assembly);
        query->done = 0;
        query->is_log_opened = false;
        query->has_below = false;
    }
    if (!query->is_log_opened) {
        query->large_revision = query->search_revision = 0;
        if (query_restart_if_migrated(query, eval)) return QUERY_AGAIN;
        if (query_is_locked(query)) return query_wait_for_locks(query);
        query->next = store_applied_index(store);
        const enum err err = look_at_present(query, eval, budget);
        query->is_blocked = err == ERR_AGAIN;
        if (err == ERR_AGAIN || err == ERR_MORE) return QUERY_MORE;
        if (err != OK && err != ERR_NOT_FOUND) return fail(eval);
        query->is_log_opened = true;
    }
    while (*budget > 0 && query->search_revision != 0) {
        const enum err err = search_commit(query, store, budget);
        if (err != OK) return err == ERR_AGAIN ? QUERY_MORE : fail(eval);
    }
    while (*budget > 0) {
        struct record record;
        struct place place;
        uint64_t previous = UINT64_MAX;
        const uint64_t first = first_index(query, store);
        if (query->done >= query->options.limit || query->next < first) return finish(query, eval);
        enum err err = store_records_read(store, &query->records, query->next, first, &record,
                                          &place);
        if (err == OK && record.type == RECORD_COMMAND) {
            err = entry_rows(query, eval, &record, &previous, budget);
            *budget -= record.payload.size > 0 ? (int64_t)get_u32(record.payload.data) : 0;
        }
        query->is_blocked = err == ERR_AGAIN;
        if (err == ERR_AGAIN || err == ERR_MORE) return QUERY_MORE;
        if (err == ERR_NOT_FOUND) return finish(query, eval); /* Retention was faster. */
        if (err != OK) return fail(eval);
        *budget -= 1 + (int64_t)(record.payload.size / UNIT_SIZE);
        if (is_too_long(query, eval)) {
            return query_error(eval,
                               "TOOBIG the reply would be longer than output-limit: use COUNT");
        }
        const bool has_jump = previous != UINT64_MAX && revision_index(previous) > 0;
        query->next = has_jump ? revision_index(previous) : query->next - 1;
    }
    return QUERY_MORE;
}
