#include "tests/sim/check_past.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/engine/slots/migration_record.h"
#include "node/replication/readindex.h"
#include "node/resp/resp.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/format/metadata.h"
#include "storage/format/reserved.h"
#include "storage/index/keydir.h"
#include "storage/store.h"
#include "storage/store_past.h"
#include "tests/sim/sim.h"

#define CHANGE_HEADER_SIZE 24u
#define PREVIOUS_OFFSET 24u /* In an encoded effect. */

void check_past_close(struct check_past *past)
{
    for (uint32_t i = 0; i < SPACE_COUNT; i++) {
        if (past->keys[i] != NULL) keydir_destroy(past->keys[i]);
    }
    check_chunks_close(&past->chunks);
    buf_close(&past->arrivals);
    buf_close(&past->changes);
    buf_close(&past->stamps);
}

static struct keydir *keys_of(struct check_past *past, uint16_t space)
{
    if (past->keys[space] == NULL) past->keys[space] = keydir_create(1);
    return past->keys[space];
}

/* What the effect names as the revision before it must be that: old values are found by it. */
static void check_previous(struct sim *sim, struct check_past *past, uint64_t revision,
                           const struct effect *effect)
{
    struct keydir *keys = keys_of(past, effect->space);
    const struct keydir_entry *entry = effect->kind == EFFECT_FLUSH
                                           ? NULL
                                           : keydir_find(keys, effect->key);
    uint64_t before = entry != NULL ? keydir_info(entry).revision : 0;
    if (revision_index(before) == revision_index(revision)) before = (before & UINT16_MAX) + 1;
    /* The sweeper may come second. */
    const bool is_late = effect->kind == EFFECT_DELETE && entry == NULL;
    if (before != effect->previous_revision && !is_late) {
        sim_fail(sim,
                 "change %" PRIu64 " of key %.*s names %" PRIu64 " as the one before it, not "
                 "%" PRIu64,
                 revision, (int)effect->key.size, (const char *)effect->key.data,
                 effect->previous_revision, before);
    }
    if (effect->kind == EFFECT_PUT) {
        keydir_put(keys, effect->key, slice_of("", 0), 0, revision, 0, (struct place){.file = 1},
                   NULL);
    } else if (effect->kind == EFFECT_FLUSH) {
        keydir_clear(keys);
        keydir_clear(keys_of(past, space_of_elements(space_database(effect->space))));
    } else if (effect->kind == EFFECT_DELETE) {
        (void)keydir_remove(keys, effect->key, NULL); /* As above. */
    } else {
        (void)keydir_expire(keys, effect->key, revision, 0); /* It exists, as was checked. */
    }
}

static void add_change(struct check_past *past, struct effect effect, uint64_t revision,
                       uint64_t position)
{
    const struct slice value = check_chunks_value(&past->chunks, &effect);
    buf_u64(&past->changes, revision);
    buf_u64(&past->changes, hash64(value.data, value.size));
    buf_u64(&past->changes, position);
    effect.value = (struct slice){0};
    effect.flags &= (uint8_t)~EFFECT_FLAG_LZ4;
    effect_encode(&effect, &past->changes);
}

/* A large transaction is one command, at the revision of its commit record. */
static void add_write_set(struct sim_shard *shard, uint64_t position)
{
    struct effect effect;
    uint8_t joined = 0;
    shard->past.commit = position;
    shard->past.unrolled = shard->past.changes.size;
    for (uint64_t offset = 0; check_large_next(&shard->large, &offset, &effect);) {
        check_chunks_note(&shard->past.chunks, &effect);
        if (effect.space != 0) continue;
        effect.flags = (uint8_t)((effect.flags & ~EFFECT_FLAG_JOINED) | joined);
        joined = EFFECT_FLAG_JOINED;
        add_change(&shard->past, effect, UINT64_MAX, position);
    }
}

/* Keeps the offsets of the feeds valid after @size bytes were inserted at @offset. */
static void shift_feeds(struct sim *sim, const struct check_past *past, uint64_t offset,
                        uint64_t size)
{
    for (uint32_t i = 0; i < SIM_FEED_CLIENTS; i++) {
        struct sim_feed_client *client = &sim->feeds.clients[i];
        if (client->offset > offset && &client->epoch.shard->past == past) client->offset += size;
    }
}

/* The extension of a lock is a further change of its large transaction. False if @effect is none. */
static bool note_extension(struct sim *sim, struct check_past *past, const struct effect *effect,
                           uint64_t revision)
{
    struct check_past_change next = {0};
    struct buf later = {0};
    if (check_past_change_at(past, past->unrolled, &next) && next.position != past->commit)
        next.effect = (struct effect){0};
    if (!check_large_is_extension(effect, &next.effect)) return false;

    buf_append(&later, past->changes.data + past->unrolled, past->changes.size - past->unrolled);
    past->changes.size = past->unrolled;
    add_change(past, *effect, revision, past->commit);
    shift_feeds(sim, past, past->unrolled, past->changes.size - past->unrolled);
    past->unrolled = past->changes.size;
    buf_append(&past->changes, later.data, later.size);
    buf_close(&later);
    return true;
}

/* check_large.h has verified that @effect is the next one of the write set, apart from deletes of internal keys. */
static void note_rolled(struct sim *sim, struct check_past *past, const struct effect *effect,
                        uint64_t revision)
{
    struct check_past_change change;
    if (prewrite_is_record(effect) || note_extension(sim, past, effect, revision)) return;
    CHECK(check_past_change_at(past, past->unrolled, &change));
    while (!slice_equal(change.effect.key, effect->key) || change.effect.kind != effect->kind) {
        put_u64(past->changes.data + past->unrolled, change.position);
        past->unrolled += change.size;
        CHECK(check_past_change_at(past, past->unrolled, &change));
    }
    uint8_t *at = past->changes.data + past->unrolled;
    put_u64(at, revision);
    put_u64(at + CHANGE_HEADER_SIZE + PREVIOUS_OFFSET, effect->previous_revision);
    past->unrolled += change.size;
}

/* A migration may copy a string's metadata before its chunks, so the value is known only once the copy is complete. */
static void note_arrival(struct sim_shard *shard, const struct effect *put)
{
    struct check_past *past = &shard->past;
    struct migration_record record;
    if (effect_type(put) == KEY_CHUNKED_STRING && !check_owner_shows(shard, put)) {
        buf_u64(&past->arrivals, past->changes.size);
        buf_append(&past->arrivals, put->value.data, METADATA_SUBKEYS_SIZE);
    }
    if (!slice_equal(put->key, migration_record_key()) ||
        !migration_record_decode(put->value, &record) || record.state != MIGRATION_READY)
        return;

    for (uint64_t at = 0; at < past->arrivals.size; at += 8 + METADATA_SUBKEYS_SIZE) {
        const uint8_t *arrival = past->arrivals.data + at;
        const struct effect string = {.kind = EFFECT_PUT,
                                      .flags = EFFECT_FLAGS_OF(KEY_CHUNKED_STRING),
                                      .value = slice_of(arrival + 8, METADATA_SUBKEYS_SIZE)};
        const struct slice value = check_chunks_value(&past->chunks, &string);
        put_u64(past->changes.data + get_u64(arrival) + 8, hash64(value.data, value.size));
    }
    past->arrivals.size = 0;
}

void check_past_entry(struct sim *sim, struct sim_shard *shard, const struct record *record)
{
    struct check_past *past = &shard->past;
    struct effect_walk walk;
    struct effect effect;
    if (past->last == 0 && record->index == 1) buf_u64(&past->stamps, 0);
    if (record->index != past->last + 1) past->has_gap = true;
    if (past->has_gap || sim->has_failed) return;
    past->last = record->index;
    buf_u64(&past->stamps, record->stamp_ms);
    if (record->type != RECORD_COMMAND) return;
    effect_walk_open(&walk, record->payload);
    bool has_kept = false; /* Something of the command at hand. */
    while (effect_walk_next(&walk, &effect) == OK) {
        if (!effect_is_change(effect.kind)) continue;
        const uint64_t revision = revision_of(record->index, walk.ordinal);
        check_previous(sim, past, revision, &effect);
        if ((effect.flags & EFFECT_FLAG_ROLLED) == 0) check_chunks_note(&past->chunks, &effect);
        if ((effect.flags & EFFECT_FLAG_JOINED) == 0) has_kept = false;
        if (effect.space != 0) continue;
        if ((effect.flags & EFFECT_FLAG_ROLLED) != 0) {
            note_rolled(sim, past, &effect, revision);
            continue;
        }
        if (!has_kept) effect.flags &= (uint8_t)~EFFECT_FLAG_JOINED;
        has_kept = true;
        if (effect.kind == EFFECT_PUT) {
            offsets_note(&past->offsets, effect.key, effect.value, revision);
            note_arrival(shard, &effect);
        }
        add_change(past, effect, revision, revision);
        if (prewrite_is_commit(&effect)) add_write_set(shard, revision);
    }
}

bool check_past_change_at(const struct check_past *past, uint64_t offset,
                          struct check_past_change *change)
{
    uint64_t size = 0;
    if (offset >= past->changes.size) return false;
    const uint8_t *at = past->changes.data + offset;
    const struct slice rest = slice_of(at + CHANGE_HEADER_SIZE,
                                       past->changes.size - offset - CHANGE_HEADER_SIZE);
    change->revision = get_u64(at);
    change->value = get_u64(at + 8);
    change->position = get_u64(at + 16);
    CHECK(effect_decode_trusted(rest, &change->effect, &size) == OK);
    change->size = CHANGE_HEADER_SIZE + size;
    return true;
}

bool check_past_expires(const struct check_past *past, const struct effect *effect,
                        uint64_t revision, int64_t told)
{
    const struct offsets *offsets = &past->offsets;
    if (effect->kind == EFFECT_DELETE) return told == -1;
    bool fits = told == moment_unix(offsets_at(offsets, revision), effect->expiry_ms);
    for (uint64_t i = 0; !fits && i < offsets->count && i < OFFSETS_COUNT; i++) {
        const int64_t later_ms = offsets->changes[i].offset_ms;
        fits = offsets->changes[i].revision > revision &&
               told == moment_unix(later_ms, effect->expiry_ms);
    }
    return fits;
}

const char *check_past_kind_of(const struct effect *effect)
{
    if (effect->kind == EFFECT_PUT) return "put";
    if (effect->kind == EFFECT_EXPIRE_AT) return "expire-change";
    if (effect->kind == EFFECT_FLUSH) return "flush";
    return (effect->flags & EFFECT_FLAG_EXPIRED) != 0 ? "expired" : "delete";
}

/* ---- questions ------------------------------------------------------------------------------------------ */

/* A revision that some range was told at, or one of the newest changes, also in the middle of a transaction. */
static uint64_t pick_revision(struct sim *sim, const struct check_past *past)
{
    const uint64_t recent = past->last < 300 ? past->last : 300;
    if (past->told_count > 0 && sim_chance(sim, 500)) {
        const uint32_t kept = past->told_count < CHECK_PAST_TOLD_MAX ? past->told_count
                                                                     : CHECK_PAST_TOLD_MAX;
        return past->told[sim_below(sim, kept)];
    }
    if (recent < 2) return 0;
    const uint64_t back = sim_below(sim, 1 + sim_below(sim, recent - 1)); /* more often a little */
    return revision_of(past->last - 1 - back, (uint32_t)sim_below(sim, 3));
}

static void ask_range(struct sim *sim, struct check_past_question *question, char words[128])
{
    static const struct {
        const char *from;
        const char *to;
    } ranges[] = {{"", ""}, {"b", "d"}, {"", "b"}, {"o", ""}};
    const uint64_t at = sim_chance(sim, 500) ? 0 : sim_below(sim, sizeof ranges / sizeof ranges[0]);
    question->from = ranges[at].from;
    question->to = ranges[at].to;
    question->is_reverse = sim_chance(sim, 300);
    if (sim_chance(sim, 300)) question->limit = 1 + sim_below(sim, 20);
    int size = snprintf(words, 128, "KV.RANGE %s %s%s", *question->from == 0 ? "?" : question->from,
                        *question->to == 0 ? "?" : question->to,
                        question->is_reverse ? " REVERSE" : "");
    if (question->limit != UINT64_MAX) {
        size += snprintf(words + size, 128 - (size_t)size, " LIMIT %" PRIu64, question->limit);
    }
    if (question->revision == 0) {
        (void)snprintf(words + size, 128 - (size_t)size, " REVISION");
    } else {
        (void)snprintf(words + size, 128 - (size_t)size, " AT %" PRIu64,
                       question->revision + question->epoch.offset);
    }
}

void check_past_ask(struct sim *sim, uint32_t node, const char *key,
                    struct check_past_question *question, char words[128])
{
    const struct check_epoch epoch = check_owner_epoch(sim, key);
    uint64_t revision = epoch.shard != NULL ? pick_revision(sim, &epoch.shard->past) : 0;
    if (revision < epoch.floor) revision = epoch.floor;
    *question = (struct check_past_question){.limit = UINT64_MAX,
                                             .epoch = epoch,
                                             .version = sim->owners.version,
                                             .floor = epoch.shard != NULL ? epoch.shard->log.last
                                                                          : 0,
                                             .node = node,
                                             .life = sim->nodes[node].life};
    if (sim->nodes[node].core != NULL)
        question->deferred_count = sim->nodes[node].core->readindex->deferred_count;
    (void)snprintf(question->key, sizeof question->key, "%s", key);
    if (sim_chance(sim, 400)) {
        question->revision = sim_chance(sim, 500) ? revision : 0;
        ask_range(sim, question, words);
    } else if (revision != 0 && sim_chance(sim, 500)) {
        question->kind = CHECK_PAST_KEY;
        question->revision = revision;
        (void)snprintf(words, 128, "KV.GET %s AT %" PRIu64, key, revision + epoch.offset);
    } else {
        question->kind = CHECK_PAST_HISTORY;
        if (sim_chance(sim, 500)) question->limit = 1 + sim_below(sim, 5);
        const int size = snprintf(words, 128, "KV.HISTORY %s", key);
        if (question->limit == UINT64_MAX) return;
        (void)snprintf(words + size, 128 - (size_t)size, " COUNT %" PRIu64, question->limit);
    }
}

/* ---- ranges --------------------------------------------------------------------------------------------- */

/* The keys at @revision; a value is the hash of one. */
static struct keydir *model_at(const struct check_past *past, uint64_t revision)
{
    struct keydir *keys = keydir_create(1);
    struct check_past_change change;
    for (uint64_t at = 0; check_past_change_at(past, at, &change); at += change.size) {
        const struct effect *effect = &change.effect;
        if (change.position > revision) break;
        if (effect->kind == EFFECT_PUT) {
            keydir_put(keys, effect->key, slice_of(past->changes.data + at + 8, 8), 0,
                       change.revision, effect->expiry_ms, (struct place){.file = 1}, NULL);
        } else if (effect->kind == EFFECT_DELETE) {
            (void)keydir_remove(keys, effect->key, NULL); /* The sweeper may come second. */
        } else if (effect->kind == EFFECT_FLUSH) {
            keydir_clear(keys);
        } else {
            (void)keydir_expire(keys, effect->key, change.revision, effect->expiry_ms);
        }
    }
    return keys;
}

/* The @at-th moment that a node may take for that of @revision; false: there are no more. The first is the right one.
 * After a start a node may know only a later offset of the wall clock (storage/offsets.h). */
static bool moment_maybe(const struct check_past *past, uint64_t revision, uint64_t at,
                         struct moment *now)
{
    const struct offsets *offsets = &past->offsets;
    const uint64_t log_ms = get_u64(past->stamps.data + 8 * revision_index(revision));
    *now = moment_of(log_ms, offsets_at(offsets, revision));
    if (at == 0) return true;
    if (at > offsets->count || at > OFFSETS_COUNT) return false;
    if (offsets->changes[at - 1].revision > revision) {
        *now = moment_of(log_ms, offsets->changes[at - 1].offset_ms);
    }
    return true;
}

/* Nodes may differ about whether a key is gone at @revision. */
static bool is_doubtful(const struct check_past *past, uint64_t revision, uint64_t expiry)
{
    struct moment now;
    if ((expiry & EXPIRY_WALL) == 0) return false;
    (void)moment_maybe(past, revision, 0, &now);
    const bool is_gone = moment_passed(now, expiry);
    for (uint64_t at = 1; moment_maybe(past, revision, at, &now); at++) {
        if (moment_passed(now, expiry) != is_gone) return true;
    }
    return false;
}

static struct moment moment_at(const struct check_past *past, uint64_t revision)
{
    return moment_of(get_u64(past->stamps.data + 8 * revision_index(revision)),
                     offsets_at(&past->offsets, revision));
}

static bool is_in_range(const struct check_past_question *question, struct slice key)
{
    if (reserved_key(key)) return false; /* Nobody sees those. */
    if (slice_compare(key, slice_text(question->from)) < 0) return false;
    return *question->to == 0 || slice_compare(key, slice_text(question->to)) < 0;
}

/* The revision that clients see for a key whose last change is at @revision of the log. */
static uint64_t shown(const struct check_past_question *question, uint64_t revision)
{
    return (revision > question->epoch.floor ? revision : question->epoch.floor) +
           question->epoch.offset;
}

/* [key, value, revision] against one key of the model. */
static bool is_same(const struct check_past_question *question, const struct resp_node *row,
                    const struct keydir_info *info)
{
    return slice_equal(row[1].text, info->key) &&
           hash64(row[2].text.data, row[2].text.size) == get_u64(info->inline_value.data) &&
           (uint64_t)row[3].integer == shown(question, info->revision);
}

/* Are all elements of @list arrays of @count? */
static bool is_table(const struct resp_node *list, uint64_t count, uint64_t other_count)
{
    const struct resp_node *row = list + 1;
    if (list->kind != RESP_ARRAY) return false;
    for (uint64_t i = 0; i < list->count; i++, row += row->span) {
        if (row->kind != RESP_ARRAY || (row->count != count && row->count != other_count))
            return false;
    }
    return true;
}

/* A list that ends with an error and nulls: what the range was is not kept any more. */
static bool is_broken_off(const struct resp_node *list)
{
    const struct resp_node *row = list + 1;
    uint32_t errors = 0;
    if (list->kind != RESP_ARRAY) return false;
    for (uint64_t i = 0; i < list->count; i++, row += row->span) {
        if (errors > 0 && row->kind != RESP_NULL) return false;
        errors += row->kind == RESP_ERROR;
    }
    return errors == 1;
}

static void check_range(struct sim *sim, const struct check_past_question *question,
                        uint64_t revision, const struct resp_node *list)
{
    struct keydir_cursor cursor;
    struct keydir *keys = model_at(&question->epoch.shard->past, revision);
    const struct moment now = moment_at(&question->epoch.shard->past, revision);
    const bool is_reverse = question->is_reverse;
    const struct resp_node *row = list + 1;
    uint64_t found = 0;
    const struct keydir_entry *entry = is_reverse
                                           ? keydir_seek_last(keys, (struct slice){0}, &cursor)
                                           : keydir_seek(keys, (struct slice){0}, &cursor);
    for (; entry != NULL && found < question->limit && !sim->has_failed;
         entry = is_reverse ? keydir_previous(&cursor) : keydir_next(&cursor)) {
        const struct keydir_info info = keydir_info(entry);
        if (!is_in_range(question, info.key)) continue;
        if (is_doubtful(&question->epoch.shard->past, revision, info.expiry_ms)) {
            if (found == list->count || !is_same(question, row, &info)) continue;
        } else if (moment_passed(now, info.expiry_ms)) {
            continue;
        }
        const bool is_there = found++ < list->count;
        if (is_there && is_same(question, row, &info)) {
            row += row->span;
            continue;
        }
        const struct slice key = is_there ? row[1].text : (struct slice){0};
        sim_fail(sim,
                 "a range at revision %" PRIu64 " of %" PRIu64 " keys: number %" PRIu64
                 " should be %.*s of %" PRIu64 " and is %.*s",
                 revision, (uint64_t)list->count, found, (int)info.key.size,
                 (const char *)info.key.data, info.revision, (int)key.size, (const char *)key.data);
    }
    if (found != list->count) {
        sim_fail(sim, "a range at revision %" PRIu64 " has %" PRIu64 " keys instead of %" PRIu64,
                 revision, (uint64_t)list->count, found);
    }
    keydir_destroy(keys);
}

static bool take_range(struct sim *sim, const struct check_past_question *question,
                       const struct resp_node *reply)
{
    struct check_past *past = &question->epoch.shard->past;
    uint64_t revision = question->revision;
    if (revision == 0) {
        if (reply->kind != RESP_ARRAY || reply->count != 2) return false;
        /* The bank checks the snapshots of split databases. */
        if (reply[1].kind == RESP_BULK) return sim->options.shards;
        revision = (uint64_t)reply[1].integer - question->epoch.offset;
        reply += 2;
        past->told[past->told_count++ % CHECK_PAST_TOLD_MAX] = revision;
        if (revision_index(revision) < question->floor && !sim->is_taken) {
            sim_fail(sim, "a range of now is of entry %" PRIu64 ": %" PRIu64 " was committed",
                     revision_index(revision), question->floor);
        }
    }
    if (is_broken_off(reply)) {
        sim->counts.ranges_gone++;
        return true;
    }
    if (!is_table(reply, 3, 3)) return false;
    if (past->has_gap || revision_index(revision) > past->last) return true;
    sim->counts.ranges++;
    check_range(sim, question, revision, reply);
    return true;
}

/* ---- single keys ---------------------------------------------------------------------------------------- */

static bool concerns(const struct check_past_change *change, const char *key)
{
    return change->effect.kind == EFFECT_FLUSH || slice_equal(change->effect.key, slice_text(key));
}

/* nil, or [value, revision, milliseconds left] */
static bool take_key(struct sim *sim, const struct check_past_question *question,
                     const struct resp_node *reply)
{
    const struct check_past *past = &question->epoch.shard->past;
    const uint64_t revision = question->revision;
    struct check_past_change change;
    struct check_past_change state = {.revision = 0}; /* 0: it does not exist */
    const bool is_nil = reply->kind == RESP_NULL;
    if (!is_nil && (reply->kind != RESP_ARRAY || reply->count != 3)) return false;
    if (past->has_gap || revision_index(revision) > past->last) return true;
    for (uint64_t at = 0; check_past_change_at(past, at, &change); at += change.size) {
        const uint8_t kind = change.effect.kind;
        if (change.position > revision) break;
        if (!concerns(&change, question->key)) continue;
        if (kind == EFFECT_DELETE || kind == EFFECT_FLUSH) state.revision = 0;
        if (kind == EFFECT_EXPIRE_AT && state.revision != 0) {
            state.revision = change.revision;
            state.effect.expiry_ms = change.effect.expiry_ms;
        }
        if (kind == EFFECT_PUT) state = change;
    }
    const uint64_t expiry_ms = state.effect.expiry_ms;
    const bool is_same_value = !is_nil &&
                               (uint64_t)reply[2].integer == shown(question, state.revision) &&
                               hash64(reply[1].text.data, reply[1].text.size) == state.value;
    struct moment now;
    int64_t left = -1;
    bool is_right = false;
    for (uint64_t at = 0; !is_right && moment_maybe(past, revision, at, &now); at++) {
        const bool is_gone = state.revision == 0 || moment_passed(now, expiry_ms);
        left = expiry_ms == 0 || is_gone ? -1 : moment_left(now, expiry_ms);
        is_right = is_gone ? is_nil : is_same_value && reply[3].integer == left;
    }
    sim->counts.past_keys++;
    if (!is_right) {
        sim_fail(sim,
                 "%s at revision %" PRIu64 " is that of %" PRIu64 " with %" PRId64
                 " ms left: it should be that of %" PRIu64 " with %" PRId64,
                 question->key, revision, is_nil ? 0 : (uint64_t)reply[2].integer,
                 is_nil ? 0 : reply[3].integer, state.revision, left);
    }
    return true;
}

static uint64_t first_index_of(const struct sim_node *node)
{
    const struct store *store = node->core != NULL ? core_store(node->core) : NULL;
    return store != NULL ? store_first_index(store) : 0;
}

/* The index from which the node that has answered keeps all entries; 0: unknown. */
static uint64_t first_kept(const struct sim *sim, const struct check_past_question *question)
{
    const struct sim_node *node = &sim->nodes[question->node];
    uint64_t first = first_index_of(node);
    if (question->version > 0) return 0; /* The router may have used any replica. */
    if (first == 0 || node->life != question->life) return 0;
    if (node->core->readindex->deferred_count == question->deferred_count) return first;

    /* It has lagged, so a leader may have answered. */
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const uint64_t other = first_index_of(&sim->nodes[i]);
        if (other == 0) return 0;
        if (other > first) first = other;
    }
    return first;
}

bool check_past_has_value(const struct check_past *past, const struct resp_node *row,
                          uint64_t count, const struct check_past_change *change, uint64_t hash)
{
    if (row->count == count)
        return row[3].kind == RESP_BULK && hash64(row[3].text.data, row[3].text.size) == hash;
    return row->count == count + 5 && row[3].kind == RESP_NULL &&
           slice_equal(row[count + 4].text, slice_text("untold")) &&
           effect_type(&change->effect) == KEY_CHUNKED_STRING &&
           check_reach_may_omit(&past->reach, change->position);
}

/* [revision, kind, value, expiry]. Of a key whose changes are not kept any more the present is told, as if it had been
 * put when it changed last. */
static bool is_row(const struct check_past *past, const struct resp_node *row,
                   const struct check_past_change *change, uint64_t value, bool is_present)
{
    const struct effect *effect = &change->effect;
    const bool has_value = is_present || effect->kind == EFFECT_PUT;
    const bool is_later = is_present && effect->expiry_ms != 0; /* by the offset of its moment */
    const char *kind = is_present ? "put" : check_past_kind_of(effect);

    if (!is_later && !check_past_expires(past, effect, change->revision, row[4].integer))
        return false;
    if (!slice_equal(row[2].text, slice_text(kind))) return false;
    if (!has_value) return row->count == 4 && row[3].kind == RESP_NULL;
    return check_past_has_value(past, row, 4, change, value);
}

static void fail_history(struct sim *sim, const struct check_past_question *question,
                         uint64_t revision, const char *what)
{
    sim_fail(sim, "the history of %s by n%u: revision %" PRIu64 ".%" PRIu64 " %s", question->key,
             question->node + 1, revision >> 16, revision & 0xffff, what);
}

/* Walks the changes of the key from the newest to the oldest beside the rows. */
static void check_history(struct sim *sim, const struct check_past_question *question,
                          const struct resp_node *list, const struct buf *offsets)
{
    const uint64_t first = first_kept(sim, question);
    const struct resp_node *row = list + 1;
    uint64_t told = 0;
    struct check_past_change change;
    for (uint64_t at = offsets->size; at > 0 && told < question->limit; at -= 16) {
        const uint8_t *item = offsets->data + at - 16;
        CHECK(check_past_change_at(&question->epoch.shard->past, get_u64(item), &change));
        const uint64_t index = revision_index(change.revision);
        const bool is_later = revision_index(change.position) > question->floor;
        /* A rolled effect has the revision of its commit record, for as long as that is retained. */
        const bool may_lack_commit = first == 0 || revision_index(change.position) < first;
        const uint64_t revision = told < list->count ? (uint64_t)row[1].integer : 0;
        if (revision == shown(question, change.position) ||
            (may_lack_commit && revision == shown(question, change.revision))) {
            const bool is_gone = list->count == 1 && (first == 0 || index < first);
            if (!is_row(&question->epoch.shard->past, row, &change, get_u64(item + 8), false) &&
                !(is_gone &&
                  is_row(&question->epoch.shard->past, row, &change, get_u64(item + 8), true))) {
                fail_history(sim, question, change.revision, "is told otherwise than it was");
                return;
            }
            row += row->span;
            told++;
        } else if (told == 0 && list->count > 0 && is_later) {
            continue;
        } else if (told < list->count) {
            fail_history(sim, question, change.revision, "is left out");
            return;
        } else if (first != 0 && index >= first && (told > 0 || !is_later)) {
            fail_history(sim, question, change.revision, "is left out, and it is kept");
            return;
        }
    }
    if (told != list->count) {
        fail_history(sim, question, (uint64_t)row[1].integer, "is none of its changes");
    }
}

static bool take_history(struct sim *sim, const struct check_past_question *question,
                         const struct resp_node *reply)
{
    const struct check_past *past = &question->epoch.shard->past;
    struct buf offsets = {0}; /* of each change: u64 offset, u64 hash of the value then */
    struct check_past_change change;
    uint64_t value = 0;
    if (!is_table(reply, 4, 9)) return false;
    if (past->has_gap || sim->is_taken) return true;
    if (reply->count > 0 &&
        revision_index((uint64_t)reply[2].integer - question->epoch.offset) > past->last)
        return true;
    for (uint64_t at = 0; check_past_change_at(past, at, &change); at += change.size) {
        if (!concerns(&change, question->key)) continue;
        if (change.effect.kind == EFFECT_PUT) value = change.value;
        buf_u64(&offsets, at);
        buf_u64(&offsets, value);
    }
    sim->counts.histories += reply->count > 0;
    check_history(sim, question, reply, &offsets);
    buf_close(&offsets);
    return true;
}

static bool has_moved(const struct sim *sim, const struct check_past_question *question)
{
    return question->epoch.shard == NULL || question->version != sim->owners.version;
}

bool check_past_reply(struct sim *sim, const struct check_past_question *question,
                      struct slice reply)
{
    struct resp_reply read = {0};
    if (has_moved(sim, question)) return true;
    bool fits = resp_read(&read, reply) == RESP_OK;
    if (fits && question->kind == CHECK_PAST_RANGE) fits = take_range(sim, question, read.nodes);
    if (fits && question->kind == CHECK_PAST_KEY) fits = take_key(sim, question, read.nodes);
    if (fits && question->kind == CHECK_PAST_HISTORY) {
        fits = take_history(sim, question, read.nodes);
    }
    resp_reply_close(&read);
    return fits;
}

void check_past_gone(struct sim *sim, const struct check_past_question *question, struct slice text)
{
    char line[256];
    if (question->kind == CHECK_PAST_RANGE && question->revision != 0 &&
        sim_reshard_needs_token(sim, text))
        return;
    (void)snprintf(line, sizeof line, "%.*s", (int)text.size, (const char *)text.data);
    const uint64_t oldest = strtoull(strrchr(line, ' ') + 1, NULL, 10);
    if (!has_moved(sim, question) &&
        (question->revision == 0 || oldest <= question->revision + question->epoch.offset)) {
        sim_fail(sim,
                 "revision %" PRIu64 " is refused, and the oldest one that is kept is %" PRIu64,
                 question->revision, oldest);
    }
    sim->counts.ranges_gone++;
}
