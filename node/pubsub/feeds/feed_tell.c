/* feed_tell.c - reads the log for one feed and encodes the matching events as messages. */
#include "node/pubsub/feeds/feed_inner.h"
#include "node/runtime/context.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/memory/memory.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/session/session.h"
#include "storage/prewrite.h"

#define WAY_STEPS_MAX                                                                              \
    64u /* changes of the expiry between a value and what became of it that are read one by one */
#define ROW_ITEMS 6u

/* ---- what it holds ------------------------------------------------------------------------------------------- */

static void set_reader(struct core *core, struct feed *feed, bool is_reader)
{
    if (feed->is_reader == is_reader) return;
    feed->is_reader = is_reader;
    if (is_reader) {
        core->feeds->readers++;
    } else {
        core->feeds->readers--;
        store_records_close(core->shard->store, &feed->records);
        store_records_close(core->shard->store, &feed->before);
    }
}

static void close_past(struct feed *feed)
{
    if (feed->past != NULL) store_past_close(feed->past);
    feed->past = NULL;
    fetch_end(feed->fetch);
    feed->fetch = NULL;
    feed->past_from.size = 0;
    feed->past_to.size = 0;
}

static void close_assemblies(struct core *core, struct feed *feed)
{
    assembly_close(core, &feed->assembled);
    assembly_close(core, &feed->assembled_previous);
}

/* False: too many feeds read from the disk. They may be waiting for what this feed's assemblies hold. */
static bool become_reader(struct core *core, struct feed *feed)
{
    if (core->feeds->readers < FEED_READERS_MAX) set_reader(core, feed, true);
    if (!feed->is_reader) close_assemblies(core, feed);
    return feed->is_reader;
}

/* Releases the values of one row. */
static void forget_values(struct core *core, struct feed *feed)
{
    close_past(feed);
    close_assemblies(core, feed);
    unpacking_forget(&feed->value);
    unpacking_forget(&feed->previous);
}

/* Long messages that are not whole yet are what takes memory: a few at a time. False: not now. */
static bool become_maker(struct core *core, struct feed *feed)
{
    if (feed->is_builder) return true;
    feed->wants_builder = core->feeds->makers >= FEED_MAKERS_MAX;
    if (feed->wants_builder) return false;
    feed->is_builder = true;
    core->feeds->makers++;
    return true;
}

static void stop_making(struct core *core, struct feed *feed)
{
    if (!feed->is_builder) return;
    feed->is_builder = false;
    core->feeds->makers--;
    core->more = true; /* Another may. */
}

/* Forgets what there is of a message; it is made anew from its first event. */
static void begin_anew(struct core *core, struct feed *feed)
{
    if (feed->row_count > 0) {
        feed->position = feed->row_position;
        feed->ordinal = feed->row_ordinal;
    }
    feed->row_count = 0;
    buf_close(&feed->rows);
    change_close(&feed->change);
    forget_values(core, feed);
    stop_making(core, feed);
}

void feed_stop(struct core *core, struct feed *feed)
{
    begin_anew(core, feed);
    feed_gather_close(core, feed);
    buf_close(&feed->past_from);
    buf_close(&feed->past_to);
    set_reader(core, feed, false);
}

/* Records that @feed has sent a message. Feeds that request progress messages are bucketed by interval, and each
 * bucket is ordered by the time of the last message. */
void feed_note_message(struct core *core, struct feed *feed)
{
    feed->last_message_ms = core->now_ms;
    if (feed->progress_ms == 0) return;
    list_remove(&feed->mark);
    list_append(&core->feeds->marks[63 - __builtin_clzll(feed->progress_ms)], &feed->mark);
}

/* ---- messages ---------------------------------------------------------------------------------------------- */

struct buf *feed_message_begin(const struct feed *feed, uint32_t items, const char *name)
{
    struct buf *out = push_begin(feed->push);
    resp_put_push(out, items, feed->push->session->protocol);
    resp_put_text(out, name);
    resp_put_int(out, (int64_t)feed->id);
    return out;
}

void feed_message_end(struct core *core, struct feed *feed)
{
    push_end(core, feed->push);
    feed_note_message(core, feed);
}

static enum feed_outcome close_with(struct core *core, struct feed *feed, const char *code,
                                    const char *text, uint64_t oldest)
{
    struct buf *out = feed_message_begin(feed, 5, "kv.closed");
    resp_put_text(out, code);
    resp_put_text(out, text);
    resp_put_int(out, (int64_t)(oldest + feed->revisions.offset));
    feed_message_end(core, feed);
    return OUTCOME_OVER;
}

/* The name by which its client knows the database stands for other keys now. */
static bool is_swapped(const struct core *core, const struct feed *feed)
{
    return feed->told < store_swap_revision(core->shard->store, feed->database);
}

static enum feed_outcome close_compacted(struct core *core, struct feed *feed)
{
    char text[128];
    const uint64_t oldest = feed_oldest(core, feed->database);
    (void)snprintf(text, sizeof text, "revision %" PRIu64 " %s: the oldest is %" PRIu64,
                   feed_resume_revision(feed, feed->told) + feed->revisions.offset,
                   is_swapped(core, feed) ? "precedes a SWAPDB" : "is no longer retained",
                   oldest + feed->revisions.offset);
    core->feeds->compacted++;
    return close_with(core, feed, "COMPACTED", text, oldest);
}

bool feed_has_migrated(struct core *core, const struct feed *feed)
{
    struct shard *shard = core->shard;
    const struct slice key = buf_slice(&feed->span.from);
    if (shard->ownership == NULL || feed->part != NULL) return false;
    if (feed->is_key ? ownership_is_foreign(shard, feed->database, key)
                     : !ownership_is_whole(shard, feed->selected))
        return true;
    return ownership_revisions(shard, feed->selected, feed->database, key).floor !=
           feed->revisions.floor;
}

/* Only the new owner knows its oldest revision, and reports it to a client that tries to resume. */
static enum feed_outcome close_migrated(struct core *core, struct feed *feed)
{
    core->feeds->compacted++;
    return close_with(core, feed, "COMPACTED",
                      "the keys were moved, split or merged: read them again and start a new watch",
                      feed_resume_revision(feed, feed->told));
}

void feed_send(struct core *core, struct feed *feed, uint64_t revision, const struct commit *commit,
               uint32_t count, struct slice rows)
{
    const uint32_t items = 4 + feed->has_time + (feed->has_commit ? COMMIT_ITEMS : 0);
    struct buf *out = feed_message_begin(feed, items, "kv.watch");
    resp_put_int(out, (int64_t)(revision + feed->revisions.offset));
    resp_put_array(out, count);
    buf_append(out, rows.data, rows.size);
    if (feed->has_time) resp_put_int(out, commit->time_ms != 0 ? (int64_t)commit->time_ms : -1);
    if (feed->has_commit) commit_put(core->shard, commit, feed->push->session->protocol, out);
    feed_message_end(core, feed);
    core->feeds->messages++;
    core->feeds->effects += count;
}

static void tell_rows(struct core *core, struct feed *feed)
{
    if (feed->gather.commit != 0) {
        feed_gather_add(core, feed);
    } else {
        feed_send(core, feed, feed->row_revision, &feed->transaction, feed->row_count,
                  buf_slice(&feed->rows));
    }
    feed->told = feed->row_revision;
    feed->row_count = 0;
    feed->rows.size = 0;
    buf_trim(&feed->rows, 64 * KIB);
    stop_making(core, feed);
}

/* ---- events ------------------------------------------------------------------------------------------------ */

static bool is_rolled(const struct effect *effect)
{
    return (effect->flags & EFFECT_FLAG_ROLLED) != 0;
}

static bool is_wanted(const struct feed *feed, const struct effect *effect)
{
    if (is_rolled(effect) ? feed->gather.commit == 0 : feed->gather.reread != 0) return false;
    if (effect->space != space_of_keys(feed->database) || !feed_is_public(effect)) return false;
    if (effect->kind == EFFECT_FLUSH) return feed->sought_id == 0;
    return span_has(&feed->span, effect->key) &&
           (feed->part == NULL || token_part_has_key(feed->part, effect->key));
}

bool feed_ends_search(const struct migration_record *record, uint64_t id)
{
    return record->id > id || (record->id == id && record->state >= MIGRATION_OWNED);
}

/* True if @effect changes the slots of a subfeed, or ends its search. */
static bool is_cutover(const struct feed *feed, const struct effect *effect)
{
    struct migration_record record;
    if (!feed_is_migration(effect) || !migration_record_decode(effect->value, &record))
        return false;
    if (feed->sought_id != 0) return feed_ends_search(&record, feed->sought_id);
    const bool is_owned = token_part_has(feed->part, record.range.first);
    return record.range.database == feed->selected &&
           record.state == (is_owned ? MIGRATION_RELEASED : MIGRATION_OWNED);
}

/* Sends @effect as a message of its own if it is a cutover, and returns true in that case. */
static bool pass_cutover(struct core *core, struct feed *feed, const struct effect *effect,
                         uint64_t revision)
{
    if (effect->kind == EFFECT_FLUSH && effect->space == RESERVED_SPACE)
        feed->rewrite_index = revision_index(revision);
    if (!is_cutover(feed, effect)) return false;
    if (feed->row_count > 0) tell_rows(core, feed);
    if (feed->gather.reread != 0) return false;
    /* A search that finds a copy of the record has missed the original. */
    const bool is_copy = feed->sought_id != 0 && feed->rewrite_index == revision_index(revision);
    resp_put_bulk(&feed->rows, is_copy ? slice_text("") : effect->value);
    feed->row_count = 1;
    feed->row_revision = revision;
    feed->is_rolled = false;
    tell_rows(core, feed);
    return true;
}

static void put_slots(struct feed *feed)
{
    struct buf text = {0};
    token_part_format(feed->part, &text);
    resp_put_bulk(&feed->rows, buf_slice(&text));
    buf_close(&text);
}

static uint64_t offset_of(const struct core *core, const struct feed *feed, struct slice key)
{
    if (feed->part == NULL || key.size == 0) return feed->revisions.offset;
    return ownership_revisions(core->shard, feed->selected, feed->database, key).offset;
}

/* The value of the only key of feed.past. ERR_NOT_FOUND: it was not there, or was a collection.
 * ERR_MORE: compaction has moved it, and a new past must find it. */
static enum err value_in_past(struct core *core, struct feed *feed, enum key_type *type,
                              struct slice *value)
{
    struct shard *shard = core->shard;
    struct past_walk walk;
    const struct keydir_entry *entry = NULL;
    enum past_step step = PAST_SKIP;
    past_begin(&feed->past->keys, store_keydir(shard->store, feed->past->space), &walk);
    while (step == PAST_SKIP) step = past_next(&feed->past->keys, &walk, &entry);
    if (step != PAST_KEY) return ERR_NOT_FOUND;
    const struct keydir_info info = keydir_info(entry);
    if (key_type_is_collection(key_type_visible(info.type))) return ERR_NOT_FOUND;
    *type = info.type;
    if (info.is_inline && !info.is_packed) {
        *value = info.inline_value;
        return OK;
    }
    if (info.is_inline) {
        shard->unpacked.size = 0;
        const enum err err = compress_unpack(info.inline_value, &shard->unpacked);
        *value = buf_slice(&shard->unpacked);
        return err;
    }
    const struct fetch_limits limits = {.kept_max = VALUE_SIZE_MAX + KIB,
                                        .total_max = memory_fetch_limits(shard).total_max};
    const enum err err = fetch_value(&shard->fetches, &feed->fetch, shard->store, entry, limits,
                                     value);
    return err == ERR_CORRUPT && !store_past_keeps(feed->past, entry) ? ERR_MORE : err;
}

/* What @key was before @revision, although the entry that made it so is not in the log any more. */
static enum err previous_in_files(struct core *core, struct feed *feed, struct slice key,
                                  uint64_t revision, enum key_type *type, struct slice *value,
                                  int64_t *budget)
{
    struct store *store = core->shard->store;
    if (feed->past == NULL) {
        buf_append(&feed->past_from, key.data, key.size);
        buf_append(&feed->past_to, key.data, key.size);
        buf_u8(&feed->past_to, 0);
        feed->past = store_past_open_previous(store, space_of_keys(feed->database), revision,
                                              feed->search_at, buf_slice(&feed->past_from),
                                              buf_slice(&feed->past_to));
        if (feed->past == NULL) {
            close_past(feed);
            return ERR_AGAIN; /* There are too many at this moment. */
        }
    }
    if (fetch_waits(feed->fetch)) return ERR_AGAIN;
    enum err err = store_past_step(feed->past, budget);
    if (err == ERR_AGAIN && !store_past_waits(feed->past)) return ERR_MORE;
    if (err != OK) return err;

    err = value_in_past(core, feed, type, value);
    if (err == ERR_MORE) close_past(feed);
    return err;
}

/* The entry @index for stored_previous(). */
static enum err read_before(struct core *core, struct feed *feed, uint64_t index,
                            struct record *record)
{
    struct store *store = core->shard->store;
    struct place place;
    if (!store_records_near(store, index)) {
        if (!become_reader(core, feed)) return ERR_AGAIN;
        core->feeds->disk_reads++;
    }
    const enum err err = store_records_read(store, &feed->before, index, index, record, &place);
    return err == OK && record->type != RECORD_COMMAND ? ERR_CORRUPT : err;
}

/* What the key held before: the put that the effect names, or that the change of the expiry names which it names.
 * ERR_NOT_FOUND: nothing, a collection, or it is not kept any more. ERR_AGAIN: it is being read. */
static enum err stored_previous(struct core *core, struct feed *feed, struct slice payload,
                                const struct effect *effect, uint64_t revision, enum key_type *type,
                                struct slice *value, int64_t *budget)
{
    if (effect->kind == EFFECT_FLUSH) return ERR_NOT_FOUND;
    if (feed->search_from != revision) {
        feed->search_from = revision;
        feed->search_at = places_previous(effect, revision_index(revision));
        feed->search_steps = 0;
    }
    while (feed->search_at != 0) {
        struct effect before;
        struct record record = {.payload = payload, .type = RECORD_COMMAND};
        const uint64_t at = feed->search_at;
        const uint64_t index = revision_index(at);
        enum err err = OK;
        if (index < store_first_index(core->shard->store) || feed->search_steps == WAY_STEPS_MAX) {
            return previous_in_files(core, feed, effect->key, revision, type, value, budget);
        }
        if (index != revision_index(revision)) err = read_before(core, feed, index, &record);
        uint64_t steps = 0;
        if (err == OK) {
            err = places_effect(&core->feeds->places, index, record.payload,
                                (uint32_t)(at & 0xffff), &before, &steps);
        }
        *budget -= 1 + (int64_t)(steps / WORK_SKIPS_PER_FEED_UNIT);
        if (err != OK) return err;
        if (before.kind == EFFECT_PUT &&
            !key_type_is_collection(key_type_visible(effect_type(&before)))) {
            *type = effect_type(&before);
            return unpacking_value(core, &feed->previous, &before, at, value, budget);
        }
        if (before.kind != EFFECT_EXPIRE_AT) break;
        feed->search_at = places_previous(&before, index);
        feed->search_steps++;
    }
    return ERR_NOT_FOUND;
}

/* Names the message under construction, as in struct feed_strings. */
static uint64_t message_of(const struct feed *feed, bool has_rolled_rows)
{
    if (has_rolled_rows) return feed->gather.commit;
    return revision_of(feed->next, feed->row_count > 0 ? feed->row_ordinal : feed->ordinal);
}

/* Like assembly_read(), for the row of @effect. */
static enum err assemble(struct core *core, struct feed *feed, struct assembly *assembly,
                         const struct effect *effect, uint64_t revision, struct slice *value,
                         int64_t *budget)
{
    struct feed_strings *strings = &feed->strings[is_rolled(effect)];
    strings->assembled_message = message_of(feed, is_rolled(effect));
    const bool is_omitted = strings->omitting_message == strings->assembled_message;
    const struct assembly_request request = {
        .reader = (feed->push->session->id << 16) + feed->id,
        .database = feed->database,
        .revision = revision,
        .size_max = is_omitted ? 0 : assembly_row_limit(core),
        .holds_memory = feed->assembled_previous.reserved_size > 0};
    return assembly_read(core, assembly, &request, value, budget);
}

/* Returns a revision at which the chunks of the key of @effect still had their previous contents. A command writes
 * them before the key: in the same entry, or during the same roll forward. A later revision is cheaper to read. */
static uint64_t before_chunks(const struct feed *feed, const struct effect *effect,
                              uint64_t revision)
{
    const uint64_t passed = feed->strings[is_rolled(effect)].key_revision;
    const uint64_t previous = places_previous(effect, revision_index(revision));
    uint64_t before = is_rolled(effect) ? feed->gather.commit
                                        : revision_of(revision_index(revision), 0) - 1;
    if (passed > before && passed < revision) before = passed;
    return previous > before ? previous : before;
}

/* Like stored_previous(), but assembles a chunked string. */
static enum err previous_of(struct core *core, struct feed *feed, struct slice payload,
                            const struct effect *effect, uint64_t revision, struct slice *value,
                            int64_t *budget)
{
    struct assembly *assembly = &feed->assembled_previous;
    enum key_type type = KEY_CHUNKED_STRING;
    enum err err = OK;
    if (!assembly_has_begun(assembly))
        err = stored_previous(core, feed, payload, effect, revision, &type, value, budget);
    if (err != OK || type != KEY_CHUNKED_STRING) return err;
    err = assemble(core, feed, assembly, effect, before_chunks(feed, effect, revision), value,
                   budget);
    return err == ERR_TOO_BIG ? ERR_NOT_FOUND : err;
}

/* One row of the message, but for what feed.change has left of it. ERR_AGAIN, ERR_MORE: not now, nothing happened. */
static enum err put_row(struct core *core, struct feed *feed, struct slice payload,
                        const struct effect *effect, uint64_t revision, int64_t *budget)
{
    struct buf *rows = &feed->rows;
    const int protocol = feed->push->session->protocol;
    const uint64_t begin_size = rows->size;
    const bool is_collection = change_is_of_collection(effect);
    struct slice value = {0};
    enum err err = OK;
    if (feed->has_previous) {
        /* Before anything is copied: it may have to be waited for. */
        err = previous_of(core, feed, payload, effect, revision, &value, budget);
        if (err != OK && err != ERR_NOT_FOUND) return err;
    }
    value = effect->value;
    err = change_is_chunked(effect)
              ? assemble(core, feed, &feed->assembled, effect, revision, &value, budget)
              : OK;
    const bool is_omitted = assembly_is_omitted(err);
    if (err != OK && !is_omitted) return err;
    err = OK;

    resp_put_array(rows, ROW_ITEMS + (is_omitted ? CHANGE_ITEMS : change_extra_items(effect)));
    resp_put_text(rows, effect_word(effect));
    if (effect->kind == EFFECT_FLUSH) {
        resp_put_null(rows, protocol);
    } else {
        resp_put_bulk(rows, effect->key);
    }
    if (is_collection) {
        resp_put_text(rows, "");
    } else if (effect->kind == EFFECT_PUT && !is_omitted) {
        if (!change_is_chunked(effect))
            err = unpacking_value(core, &feed->value, effect, revision, &value, budget);
        if (err == OK) resp_put_bulk(rows, contents_value(effect_type(effect), value));
    } else if (effect->kind == EFFECT_FLUSH && feed->part != NULL) {
        put_slots(feed);
    } else {
        resp_put_null(rows, protocol);
    }
    resp_put_int(rows, (int64_t)(revision + offset_of(core, feed, effect->key)));
    if (err == OK && feed->has_previous) {
        err = previous_of(core, feed, payload, effect, revision, &value, budget);
        if (err == OK) resp_put_bulk(rows, value);
    }
    if (err == ERR_NOT_FOUND || !feed->has_previous) resp_put_null(rows, protocol);
    if (err != OK && err != ERR_NOT_FOUND) {
        rows->size = begin_size;
        return err;
    }
    const bool has_expiry = effect->kind == EFFECT_PUT || effect->kind == EFFECT_EXPIRE_AT;
    const int64_t offset_ms = store_offset(core->shard->store, revision);
    resp_put_int(rows, has_expiry ? moment_unix(offset_ms, effect->expiry_ms) : -1);
    if (effect->kind == EFFECT_PUT) contents_put_tag(rows, effect_type(effect), effect->value);
    if (is_omitted) change_put_omitted(rows, feed->assembled.metadata.string_size);
    forget_values(core, feed);
    if (feed->row_count++ == 0) {
        feed->row_position = feed->position;
        feed->row_ordinal = feed->ordinal;
    }
    feed->row_revision = revision;
    feed->is_rolled = is_rolled(effect);
    *budget -= (int64_t)((rows->size - begin_size) / KIB);
    if (!is_collection) return OK;
    feed->change.revision = revision;
    feed->change.to = (struct contents){
        .out = rows, .type = effect_type(effect), .protocol = protocol, .offset_ms = offset_ms};
    return change_begin(core, &feed->change, payload, effect->value, budget);
}

bool feed_is_full(const struct core *core, const struct feed *feed)
{
    const struct session *session = feed->push->session;
    const uint64_t pause_size = output_limit_is_half_full(core) ? 1 : FEED_PAUSE_SIZE;
    return session->closing || session->head.query != NULL || session->replies.message_count > 0 ||
           session_end(session) - session->sent >= pause_size;
}

/* A feed that is still gathering sends nothing, so a slow client does not hold it back. */
static bool must_pause(const struct core *core, const struct feed *feed)
{
    return (feed->gather.commit == 0 || feed->gather.is_complete) && feed_is_full(core, feed);
}

static bool is_too_big(const struct core *core, const struct feed *feed)
{
    const struct config *config = core->config;
    return feed->rows.size + (feed->is_rolled ? feed->gather.rows.size : 0) >
           shard_reply_limit(core->shard) + config->max_value_size - 2ull * FEED_PAUSE_SIZE;
}

/* Restarts a message that is too long, without its chunked strings. False if that cannot shorten it. */
static bool omit_strings(struct core *core, struct feed *feed)
{
    struct feed_strings *strings = &feed->strings[feed->is_rolled];
    const uint64_t message = message_of(feed, feed->is_rolled);
    if (strings->assembled_message != message || strings->omitting_message == message) return false;
    strings->omitting_message = message;
    begin_anew(core, feed);
    if (feed->is_rolled) feed_gather_restart(core, feed);
    return true;
}

static void pass_effect(struct feed *feed, const struct effect *effect, uint64_t revision)
{
    if (feed_is_public(effect)) feed->strings[is_rolled(effect)].key_revision = revision;
}

/* Call for the first effect of a message. */
static void note_commit(struct core *core, struct feed *feed, const struct record *record)
{
    const struct shard *shard = core->shard;
    if (feed->has_commit || (feed->has_time && shard->ownership != NULL)) {
        feed->transaction = commit_find(shard->store, &feed->cursor, record, feed->ordinal);
    } else if (feed->has_time) {
        /* Without resolutions, the time is that of the entry, and the feed need not read it from its beginning. */
        const int64_t offset_ms = store_offset(shard->store,
                                               revision_of(record->index, UINT16_MAX));
        feed->transaction.time_ms = moment_of(record->stamp_ms, offset_ms).wall_ms;
    }
}

/* Handles the commit point of a large transaction or the end of its roll forward. ERR_MORE: it was handled. */
static enum err pass_boundary(struct core *core, struct feed *feed, const struct record *record,
                              const struct effect *effect, uint64_t revision)
{
    if (feed->row_count > 0) tell_rows(core, feed);
    note_commit(core, feed, record);
    if (prewrite_is_end(effect)) {
        feed->gather.is_complete = feed->gather.commit != 0;
    } else if (feed_gather_begin(core, feed, effect, revision) != OK) {
        return ERR_CORRUPT;
    }
    feed->told = revision;
    return ERR_MORE;
}

/* Goes on in the entry @record. OK: it is done. ERR_MORE: the slice is over, or the client has enough. ERR_TOO_BIG: a
 * message would be longer than one may be. */
static enum err tell_entry(struct core *core, struct feed *feed, const struct record *record,
                           int64_t *budget)
{
    struct effect_walk walk;
    struct effect effect;
    enum err err = OK;
    effect_walk_resume(&walk, record->payload, feed->position, feed->ordinal);
    for (;;) {
        feed->position = walk.position;
        feed->ordinal = walk.ordinal + 1;
        err = effect_walk_next(&walk, &effect);
        if (err == ERR_NOT_FOUND) break;
        if (err != OK) return err;
        if (feed->row_count > 0 && (effect.flags & EFFECT_FLAG_JOINED) == 0) {
            tell_rows(core, feed);
            if (must_pause(core, feed)) return ERR_MORE;
        }
        if (--*budget < 0) return ERR_MORE;
        const uint64_t revision = revision_of(record->index, walk.ordinal);
        if (revision <= feed->told) continue;
        if (prewrite_is_commit(&effect) || prewrite_is_end(&effect))
            return pass_boundary(core, feed, record, &effect, revision);
        if (feed->part != NULL && pass_cutover(core, feed, &effect, revision)) return ERR_MORE;
        if (!is_wanted(feed, &effect)) {
            pass_effect(feed, &effect, revision);
            continue;
        }
        /* The event would list slots, from which a client cannot tell which grouped keys to delete. */
        if (effect.kind == EFFECT_FLUSH && feed->part != NULL && feed->part->rules.count > 0)
            return ERR_NOT_FOUND;
        if (feed->row_count == 0) note_commit(core, feed, record);
        if (!change_has_more(&feed->change))
            err = put_row(core, feed, record->payload, &effect, revision, budget);
        if (err == OK) err = change_continue(core, &feed->change, record->payload, budget);
        if (is_too_big(core, feed)) return omit_strings(core, feed) ? ERR_MORE : ERR_TOO_BIG;
        if (err != OK) return err;
        pass_effect(feed, &effect, revision);
        if (revision == feed->until) { /* The rest was looked at: it is for others. */
            tell_rows(core, feed);
            return ERR_MORE;
        }
    }
    if (feed->row_count > 0) tell_rows(core, feed);
    return OK;
}

/* ---- going on ---------------------------------------------------------------------------------------------- */

static enum feed_outcome fail(struct core *core, struct feed *feed, enum err err)
{
    const uint64_t sent = feed_resume_revision(feed, feed->told);
    if (err == ERR_NOT_FOUND) return close_compacted(core, feed);
    if (err == ERR_TOO_BIG) {
        return close_with(core, feed, "TOOBIG",
                          "the changes of a transaction exceed output-limit for one message", sent);
    }
    return close_with(core, feed, "ERR",
                      "the log on this node's disk is corrupt; resume on another node", sent);
}

/* The entry that is next. ERR_AGAIN: it is being read, or others read already. */
static enum err read_next(struct core *core, struct feed *feed, struct record *record)
{
    struct store *store = core->shard->store;
    struct place place;
    if (!store_records_near(store, feed->next) && !feed->is_reader) {
        if (feed->next < store_first_index(store)) return ERR_NOT_FOUND;
        if (!become_reader(core, feed)) return ERR_AGAIN;
    }
    if (feed->is_reader) core->feeds->disk_reads++;
    return store_records_read(store, &feed->records, feed->next, store_applied_index(store), record,
                              &place);
}

/* The slice is over. False: the message was begun and is too long to be kept as well. */
static bool may_hold(struct core *core, struct feed *feed)
{
    const uint64_t size = feed->rows.size + feed->change.offsets.size +
                          feed->assembled.reserved_size + feed->assembled_previous.reserved_size;
    if (size <= FEED_HALF_SIZE || become_maker(core, feed)) return true;
    begin_anew(core, feed);
    set_reader(core, feed, false); /* Others need it in order to become whole. */
    return false;
}

/* The client is not reading, so the feed releases what other feeds may be waiting for. */
static void pause_feed(struct core *core, struct feed *feed)
{
    close_past(feed);
    close_assemblies(core, feed);
    if (feed->is_builder) begin_anew(core, feed);
    if (core->feeds->gatherer == feed) feed_gather_restart(core, feed);
    if (!store_records_waits(&feed->records)) set_reader(core, feed, false);
}

/* Continues in the next entry. OK or ERR_MORE: call again. ERR_AGAIN: the feed must wait. */
static enum err send_next(struct core *core, struct feed *feed, int64_t *budget)
{
    struct record record;
    enum err err = read_next(core, feed, &record);
    if (err == OK && record.type == RECORD_COMMAND) err = tell_entry(core, feed, &record, budget);
    if (err != OK && err != ERR_AGAIN && err != ERR_MORE) return err;
    if (!feed_gather_may_keep(core, feed)) {
        begin_anew(core, feed);
        feed_gather_restart(core, feed);
        set_reader(core, feed, false);
        return ERR_AGAIN;
    }
    if (err != OK) return may_hold(core, feed) ? err : ERR_AGAIN;
    --*budget;
    const uint64_t end_revision = revision_of(feed->next, BATCH_EFFECTS_MAX);
    if (end_revision > feed->told) feed->told = end_revision;
    feed->next++;
    feed->ordinal = 0;
    stop_making(core, feed);
    return OK;
}

enum feed_outcome feed_run(struct core *core, struct feed *feed, int64_t *budget)
{
    const uint64_t applied = store_applied_index(core->shard->store);
    while (feed->told < feed->until || feed->gather.is_complete) {
        if (feed->next > applied) return OUTCOME_WAITS; /* This node reopened an older state. */
        if (must_pause(core, feed)) {
            pause_feed(core, feed);
            return OUTCOME_WAITS;
        }
        if (feed_has_migrated(core, feed)) return close_migrated(core, feed);
        if (is_swapped(core, feed)) return close_compacted(core, feed);
        if (!feed_gather_may_run(feed)) return OUTCOME_WAITS;
        if (feed->wants_builder && !become_maker(core, feed)) return OUTCOME_WAITS;
        if (*budget <= 0) return OUTCOME_MORE;
        if (feed->gather.is_complete) {
            feed_gather_send(core, feed, budget);
            continue;
        }
        const enum err err = send_next(core, feed, budget);
        if (err == ERR_AGAIN) return OUTCOME_WAITS;
        if (err != OK && err != ERR_MORE) return fail(core, feed, err);
    }
    set_reader(core, feed, false);
    return OUTCOME_IDLE;
}
