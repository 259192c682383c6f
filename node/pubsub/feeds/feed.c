/* feed.c - manages all change feeds: matches changes to feeds, schedules the feeds, and sends progress marks. */
#include "node/pubsub/feeds/feed_inner.h"
#include "node/runtime/context.h"

#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/session/session.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/prewrite.h"

STATIC_CHECK(FEED_PROGRESS_MAX_MS >> FEED_MARKS == 0, "each interval has its list");

void feeds_init(struct feeds *feeds)
{
    list_init(&feeds->all);
    list_init(&feeds->busy);
    list_init(&feeds->concerned);
    for (uint32_t i = 0; i < FEED_MARKS; i++) list_init(&feeds->marks[i]);
}

/* ---- lifecycle -------------------------------------------------------------------------------------------- */

uint64_t feed_oldest(const struct core *core, uint32_t database)
{
    const uint64_t first = store_first_index(core->shard->store);
    const uint64_t kept = first <= 1 ? 0 : revision_of(first, 0) - 1;
    const uint64_t swapped = store_swap_revision(core->shard->store, database);
    return kept > swapped ? kept : swapped;
}

/* Returns the revision up to which all of the feed's events have been sent or gathered. */
static uint64_t read_revision(const struct feeds *feeds, const struct feed *feed)
{
    const bool is_passed = feed->state == FEED_RESTS && feed->told < feeds->seen;
    return is_passed ? feeds->seen : feed->told;
}

/* Moves the shared scan past the applied entries: no feed needs them, or the feeds read them on their own. */
static void scan_from_now(struct core *core)
{
    struct feeds *feeds = core->feeds;
    const uint64_t applied = store_applied_index(core->shard->store);
    if (feeds->records.chunk != NULL) store_records_close(core->shard->store, &feeds->records);
    feeds->next = applied + 1;
    feeds->ordinal = 0;
    feeds->seen = store_newest_revision(core->shard->store);
}

static void set_state(struct feeds *feeds, struct feed *feed, enum feed_state state)
{
    list_remove(&feed->busy);
    feed->state = state;
    if (state == FEED_MATCHED) list_append(&feeds->concerned, &feed->busy);
    if (state == FEED_BEHIND) list_append(&feeds->busy, &feed->busy);
}

uint64_t feed_open(struct core *core, struct push *push, const struct feed_want *want)
{
    struct feeds *feeds = core->feeds;
    struct feed *feed = mem_zero(sizeof *feed);
    CHECK(push->watch_count < FEED_SESSION_MAX);
    list_init(&feed->all);
    list_init(&feed->busy);
    list_init(&feed->own);
    list_init(&feed->mark);
    if (feeds->count == 0) scan_from_now(core);
    feed->feeds = feeds;
    feed->push = push;
    feed->id = ++push->last_watch;
    feed->database = want->database;
    feed->selected = push->session->database;
    feed->is_key = want->is_key;
    feed->part = want->part;
    feed->sought_id = want->sought_id;
    if (feed->part == NULL)
        feed->revisions = ownership_revisions(core->shard, feed->selected, want->database,
                                              want->from);
    struct spans *spans = &feeds->spans[want->database];
    if (want->is_key) {
        spans_add_key(spans, &feed->span, want->from);
    } else if (want->is_prefix) {
        spans_add_prefix(spans, &feed->span, want->from);
    } else {
        spans_add(spans, &feed->span, want->from, want->to);
    }
    feed->has_previous = want->has_previous;
    feed->has_time = want->has_time;
    feed->has_commit = want->has_commit;
    feed->progress_ms = want->progress_ms;
    feed_note_message(core, feed);
    feed->told = want->revision;
    feed->until = want->revision;
    if (want->revision < feeds->seen) {
        /* The entry that is being scanned has not been matched against this feed either. */
        feed->until = revision_of(revision_index(feeds->seen), BATCH_EFFECTS_MAX);
        feed->next = feed_entry_after(want->revision);
        set_state(feeds, feed, FEED_BEHIND);
        core->more = true;
    }
    list_append(&feeds->all, &feed->all);
    list_append(&push->watches, &feed->own);
    feeds->count++;
    push->watch_count++;
    return feed->id;
}

static void feed_free(struct core *core, struct feed *feed)
{
    feed_stop(core, feed);
    list_remove(&feed->all);
    list_remove(&feed->busy);
    list_remove(&feed->own);
    list_remove(&feed->mark);
    spans_remove(&core->feeds->spans[feed->database], &feed->span);
    core->feeds->count--;
    feed->push->watch_count--;
    mem_free(feed->part);
    mem_free(feed);
}

bool feed_close(struct core *core, struct push *push, uint64_t id)
{
    LIST_EACH(struct feed, feed, &push->watches, own) {
        if (feed->id != id) continue;
        feed_free(core, feed);
        return true;
    }
    return false;
}

bool feed_all_pass(const struct push *push, bool (*may)(const struct user *user, uint32_t database,
                                                        struct slice from, struct slice to))
{
    LIST_EACH(const struct feed, feed, &push->watches, own) {
        if (!may(push->session->user, feed->selected, buf_slice(&feed->span.from),
                 buf_slice(&feed->span.to)))
            return false;
    }
    return true;
}

void feed_drop_all(struct core *core, struct push *push)
{
    LIST_EACH(struct feed, feed, &push->watches, own) feed_free(core, feed);
}

/* ---- scheduling ---------------------------------------------------------------------------------------------- */

static void advance(struct core *core, struct feed *feed, int64_t *budget)
{
    struct feeds *feeds = core->feeds;
    const enum feed_outcome outcome = feed_run(core, feed, budget);
    if (outcome == OUTCOME_OVER) {
        feed_free(core, feed);
        return;
    }
    set_state(feeds, feed, outcome == OUTCOME_IDLE ? FEED_RESTS : FEED_BEHIND);
    if (outcome != OUTCOME_MORE) return;
    core->more = true;
    if (!feed->is_builder) return;
    /* A partly built message is finished first in the next iteration. */
    list_remove(&feed->busy);
    list_append(feeds->busy.next, &feed->busy);
}

/* ---- matching ------------------------------------------------------------------------------------------------ */

/* Records that the effect at @revision matches @feed. */
static void match_feed(struct feeds *feeds, struct feed *feed, uint64_t revision)
{
    if (revision <= feed->told) return; /* The feed starts after this effect. */
    if (feed->state == FEED_BEHIND) {
        /* The feed may catch up before the whole command has been scanned. */
        feed->until = revision_of(revision_index(revision), BATCH_EFFECTS_MAX);
        return;
    }
    if (feed->state == FEED_RESTS) {
        set_state(feeds, feed, FEED_MATCHED);
        feed->told = revision - 1;
        feed->next = feeds->next;
        feed->position = feeds->position;
        feed->ordinal = feeds->ordinal;
        feed->strings[0].key_revision = feeds->key_revision;
    }
    feed->until = revision;
}

/* Matches a flush, or a change of the database mapping (SWAPDB), which may end feeds. */
static void match_databases(struct core *core, const struct effect *effect, uint64_t revision)
{
    LIST_EACH(struct feed, feed, &core->feeds->all, all) {
        const bool is_match = effect->kind == EFFECT_FLUSH
                                  ? space_database(effect->space) == feed->database
                                  : store_swap_revision(core->shard->store, feed->database) >=
                                        revision;
        if (is_match) match_feed(core->feeds, feed, revision);
    }
}

/* A caught-up feed that is not gathering has no use for rolled effects. */
static bool is_ignored(const struct feed *feed, const struct effect *effect)
{
    return (effect->flags & EFFECT_FLAG_ROLLED) != 0 && feed->state == FEED_RESTS &&
           feed->gather.commit == 0;
}

/* Returns the number of feeds examined. */
static uint32_t match_effect(struct core *core, const struct effect *effect, uint64_t revision)
{
    struct feeds *feeds = core->feeds;
    uint32_t count = 0;
    if (effect->kind == EFFECT_FLUSH ||
        (effect_is_internal(effect) && slice_equal(effect->key, reserved_databases()))) {
        match_databases(core, effect, revision);
        return feeds->count;
    }
    if (effect_is_internal(effect) && slice_equal(effect->key, ownership_marker_key())) {
        LIST_EACH(struct feed, feed, &feeds->all, all) {
            if (feed_has_migrated(core, feed)) match_feed(feeds, feed, revision);
        }
        return feeds->count;
    }
    if (feed_is_migration(effect)) {
        LIST_EACH(struct feed, feed, &feeds->all, all) {
            if (feed->part != NULL) match_feed(feeds, feed, revision);
        }
        return feeds->count;
    }
    if (prewrite_is_commit(effect) || prewrite_is_end(effect)) {
        LIST_EACH(struct feed, feed, &feeds->all, all) {
            if (!is_ignored(feed, effect)) match_feed(feeds, feed, revision);
        }
        return feeds->count;
    }
    if (!feed_is_public(effect)) return 0;
    struct span *span = spans_first(&feeds->spans[space_database(effect->space)], effect->key);
    for (; span != NULL; span = spans_next(span, effect->key), count++) {
        struct feed *feed = LIST_ITEM(span, struct feed, span);
        if (!is_ignored(feed, effect)) match_feed(feeds, feed, revision);
    }
    return count;
}

/* Continues scanning @record up to the end of a command that matches a feed. Returns OK at the end of the entry,
 * and ERR_MORE before it. */
static enum err scan_entry(struct core *core, const struct record *record, int64_t *budget)
{
    struct feeds *feeds = core->feeds;
    struct effect_walk walk;
    struct effect effect;
    effect_walk_resume(&walk, record->payload, feeds->position, feeds->ordinal);
    for (;;) {
        feeds->position = walk.position;
        feeds->ordinal = walk.ordinal + 1;
        const enum err err = effect_walk_next(&walk, &effect);
        if (err == ERR_NOT_FOUND) return OK;
        if (err != OK) return err;
        feeds->is_whole = !list_empty(&feeds->concerned) &&
                          (effect.flags & EFFECT_FLAG_JOINED) == 0;
        if (feeds->is_whole || --*budget < 0) return ERR_MORE;
        const uint64_t revision = revision_of(record->index, walk.ordinal);
        *budget -= match_effect(core, &effect, revision) / WORK_FEEDS_PER_FEED_UNIT;
        feeds->seen = revision;
        if (feed_is_public(&effect)) feeds->key_revision = revision;
    }
}

/* Runs the feeds that the last command matched. Returns false if some remain. */
static bool notify_matched(struct core *core, int64_t *budget)
{
    struct feeds *feeds = core->feeds;
    while (!list_empty(&feeds->concerned) && *budget > 0) {
        advance(core, LIST_ITEM(feeds->concerned.next, struct feed, busy), budget);
    }
    return list_empty(&feeds->concerned);
}

/* Handles a log read error in the shared scan: each feed reads on its own and handles the error itself. */
static void abort_scan(struct core *core)
{
    struct feeds *feeds = core->feeds;
    LIST_EACH(struct feed, feed, &feeds->all, all) {
        if (feed->state == FEED_RESTS) {
            feed->told = read_revision(feeds, feed);
            feed->next = feed_entry_after(feed->told);
            feed->ordinal = 0;
        }
        if (feed->state != FEED_BEHIND) set_state(feeds, feed, FEED_BEHIND);
        feed->until = store_newest_revision(core->shard->store);
    }
    scan_from_now(core);
}

/* Scans the applied entries once for all feeds that are caught up. */
static void scan_log(struct core *core, int64_t *budget)
{
    struct feeds *feeds = core->feeds;
    struct store *store = core->shard->store;
    const uint64_t applied = store_applied_index(store);
    while (!feeds->is_whole || notify_matched(core, budget)) {
        struct record record;
        struct place place;
        feeds->is_whole = false;
        if (feeds->next > applied) return;
        if (*budget <= 0) break;
        enum err err = store_records_read(store, &feeds->records, feeds->next, applied, &record,
                                          &place);
        if (err == ERR_AGAIN) return;
        if (err == OK && record.type == RECORD_COMMAND) err = scan_entry(core, &record, budget);
        if (err == ERR_MORE) continue;
        if (err != OK) {
            abort_scan(core);
            return;
        }
        --*budget;
        feeds->seen = revision_of(feeds->next, BATCH_EFFECTS_MAX);
        feeds->next++;
        feeds->ordinal = 0;
        feeds->is_whole = true;
    }
    core->more = true;
}

static NOINLINE void run_feeds(struct core *core)
{
    struct feeds *feeds = core->feeds;
    int64_t budget = FEED_TURN_UNITS;
    uint32_t count = 0;
    /* Split the budget, so that lagging and caught-up feeds do not starve each other. */
    const int64_t kept = list_empty(&feeds->busy) ? 0 : budget / 2;
    budget -= kept;
    scan_log(core, &budget);
    budget += kept;
    for (const struct list *at = feeds->busy.next; at != &feeds->busy; at = at->next) count++;
    for (; count > 0 && budget > 0; count--) {
        advance(core, LIST_ITEM(feeds->busy.next, struct feed, busy), &budget);
    }
    if (count > 0) core->more = true;
}

void feeds_turn(struct core *core)
{
    if (core->feeds->count > 0) {
        run_feeds(core);
    } else {
        scan_from_now(core);
    }
}

void feeds_tick(struct core *core)
{
    assembly_tick(core, false);
    for (uint32_t i = 0; i < FEED_MARKS; i++) {
        LIST_EACH(struct feed, feed, &core->feeds->marks[i], mark) {
            const uint64_t age_ms = core->now_ms - feed->last_message_ms;
            if (age_ms < 1ull << i) break; /* The remaining feeds sent a message more recently. */
            if (age_ms < feed->progress_ms || feed_is_full(core, feed)) continue;
            struct buf *out = feed_message_begin(feed, 3, "kv.progress");
            const uint64_t revision = read_revision(core->feeds, feed);
            resp_put_int(out,
                         (int64_t)(feed_resume_revision(feed, revision) + feed->revisions.offset));
            feed_message_end(core, feed);
        }
    }
}

void feeds_close(struct core *core)
{
    store_records_close(core->shard->store, &core->feeds->records);
    chains_close(&core->feeds->chains);
    assembly_tick(core, true);
}

void feeds_check(const struct feeds *feeds)
{
    uint32_t count = 0;
    uint64_t gathered_size = 0;
    LIST_EACH(const struct feed, feed, &feeds->all, all) {
        count++;
        gathered_size += feed->gather.size;
        if (feed->state == FEED_RESTS) CHECK(!feed->gather.is_complete);
        if (feed->state == FEED_RESTS && feeds->gatherer == feed) CHECK(feed->gather.commit != 0);
        CHECK((feed->state == FEED_RESTS) == list_empty(&feed->busy));
        if (feed->state == FEED_RESTS) CHECK(feed->told >= feed->until);
        if (feed->state == FEED_RESTS) CHECK(feed->row_count == 0 && !feed->is_reader);
        CHECK(feed->until <= feeds->seen || feed->until <= feed->told ||
              revision_index(feed->until) == revision_index(feeds->seen));
    }
    CHECK(count == feeds->count);
    CHECK(gathered_size == feeds->gathered_size);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) spans_check(&feeds->spans[i]);
}

uint64_t feeds_lag(const struct core *core)
{
    const struct feeds *feeds = core->feeds;
    const uint64_t end = store_applied_index(core->shard->store) + 1;
    uint64_t next = feeds->count > 0 && feeds->next < end ? feeds->next : end;
    LIST_EACH(const struct feed, feed, &feeds->all, all) {
        if (feed->state == FEED_BEHIND && feed->next < next) next = feed->next;
    }
    return end - next;
}
