/* feed.c - manages all change feeds: matches changes to feeds, schedules the feeds, and sends progress marks. */
#include "node/clients/feed_inner.h"
#include "node/core_inner.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"

STATIC_CHECK(FEED_PROGRESS_MAX_MS >> FEED_MARKS == 0, "each interval has its list");

void feeds_init(struct feeds *feeds)
{
    list_init(&feeds->all);
    list_init(&feeds->busy);
    list_init(&feeds->concerned);
    for (uint32_t i = 0; i < FEED_MARKS; i++) list_init(&feeds->marks[i]);
}

/* ---- life ------------------------------------------------------------------------------------------------- */

uint64_t feed_oldest(const struct core *core, uint32_t database)
{
    const uint64_t first = store_first_index(core->shard.store);
    const uint64_t kept = first <= 1 ? 0 : revision_of(first, 0) - 1;
    const uint64_t swapped = store_swap_revision(core->shard.store, database);
    return kept > swapped ? kept : swapped;
}

/* Up to where all that is for it was told. */
static uint64_t told_of(const struct feeds *feeds, const struct feed *feed)
{
    const bool is_passed = feed->state == FEED_RESTS && feed->told < feeds->seen;
    return is_passed ? feeds->seen : feed->told;
}

/* What was applied is of no interest, or others look at it. */
static void look_from_now(struct core *core)
{
    struct feeds *feeds = &core->feeds;
    const uint64_t applied = store_applied_index(core->shard.store);
    if (feeds->records.chunk != NULL) store_records_close(core->shard.store, &feeds->records);
    feeds->next = applied + 1;
    feeds->ordinal = 0;
    feeds->seen = store_newest_revision(core->shard.store);
}

/* The entry with the first change behind @revision. The first entry of all has number 1. */
static uint64_t entry_behind(uint64_t revision)
{
    const uint64_t index = revision_index(revision + 1);
    return index > 0 ? index : 1;
}

static void enter(struct feeds *feeds, struct feed *feed, enum feed_state state)
{
    list_remove(&feed->busy);
    feed->state = state;
    if (state == FEED_CONCERNED) list_append(&feeds->concerned, &feed->busy);
    if (state == FEED_BEHIND) list_append(&feeds->busy, &feed->busy);
}

uint64_t feed_open(struct core *core, struct push *push, const struct feed_want *want)
{
    struct feeds *feeds = &core->feeds;
    struct feed *feed = mem_zero(sizeof *feed);
    CHECK(push->watch_count < FEED_SESSION_MAX);
    list_init(&feed->all);
    list_init(&feed->busy);
    list_init(&feed->own);
    list_init(&feed->mark);
    if (feeds->count == 0) look_from_now(core);
    feed->push = push;
    feed->id = ++push->last_watch;
    feed->database = want->database;
    struct spans *spans = &feeds->spans[want->database];
    if (want->is_key) {
        spans_add_key(spans, &feed->span, want->from);
    } else if (want->is_prefix) {
        spans_add_prefix(spans, &feed->span, want->from);
    } else {
        spans_add(spans, &feed->span, want->from, want->to);
    }
    feed->has_previous = want->has_previous;
    feed->progress_ms = want->progress_ms;
    feed_spoke(core, feed);
    feed->told = want->revision;
    feed->until = want->revision;
    if (want->revision < feeds->seen) {
        /* Also what is looked at just now was not looked at for it. */
        feed->until = revision_of(revision_index(feeds->seen), BATCH_EFFECTS_MAX);
        feed->next = entry_behind(want->revision);
        enter(feeds, feed, FEED_BEHIND);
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
    spans_remove(&core->feeds.spans[feed->database], &feed->span);
    core->feeds.count--;
    feed->push->watch_count--;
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

bool feed_all_pass(const struct push *push,
                   bool (*may)(const struct user *user, struct slice from, struct slice to))
{
    LIST_EACH(const struct feed, feed, &push->watches, own) {
        if (!may(push->session->user, buf_slice(&feed->span.from), buf_slice(&feed->span.to)))
            return false;
    }
    return true;
}

void feed_drop_all(struct core *core, struct push *push)
{
    LIST_EACH(struct feed, feed, &push->watches, own) feed_free(core, feed);
}

/* ---- turns --------------------------------------------------------------------------------------------------- */

static void advance(struct core *core, struct feed *feed, int64_t *budget)
{
    struct feeds *feeds = &core->feeds;
    const enum feed_outcome outcome = feed_run(core, feed, budget);
    if (outcome == OUTCOME_OVER) {
        feed_free(core, feed);
        return;
    }
    enter(feeds, feed, outcome == OUTCOME_IDLE ? FEED_RESTS : FEED_BEHIND);
    if (outcome != OUTCOME_MORE) return;
    core->more = true;
    if (!feed->is_maker) return;
    /* What is half made is finished first, in the next turn. */
    list_remove(&feed->busy);
    list_append(feeds->busy.next, &feed->busy);
}

/* ---- who is concerned ---------------------------------------------------------------------------------------- */

/* The effect that is looked at, @revision, is for @feed. */
static void concern(struct feeds *feeds, struct feed *feed, uint64_t revision)
{
    if (revision <= feed->told) return; /* It begins behind it. */
    if (feed->state == FEED_BEHIND) {
        /* It may get there before the whole command was looked at. */
        feed->until = revision_of(revision_index(revision), BATCH_EFFECTS_MAX);
        return;
    }
    if (feed->state == FEED_RESTS) {
        enter(feeds, feed, FEED_CONCERNED);
        feed->told = revision - 1;
        feed->next = feeds->next;
        feed->position = feeds->position;
        feed->ordinal = feeds->ordinal;
    }
    feed->until = revision;
}

/* A flush, or a new table of the databases' names, which may end feeds. */
static void concern_databases(struct core *core, const struct effect *effect, uint64_t revision)
{
    LIST_EACH(struct feed, feed, &core->feeds.all, all) {
        const bool is_for_it = effect->kind == EFFECT_FLUSH
                                   ? space_database(effect->space) == feed->database
                                   : store_swap_revision(core->shard.store, feed->database) >=
                                         revision;
        if (is_for_it) concern(&core->feeds, feed, revision);
    }
}

/* How many feeds were looked at for it. */
static uint32_t concern_all(struct core *core, const struct effect *effect, uint64_t revision)
{
    struct feeds *feeds = &core->feeds;
    uint32_t count = 0;
    if (effect->kind == EFFECT_FLUSH ||
        (effect_is_internal(effect) && slice_equal(effect->key, reserved_databases()))) {
        concern_databases(core, effect, revision);
        return feeds->count;
    }
    if (!feed_is_public(effect)) return 0;
    struct span *span = spans_first(&feeds->spans[space_database(effect->space)], effect->key);
    for (; span != NULL; span = spans_next(span, effect->key), count++) {
        concern(feeds, LIST_ITEM(span, struct feed, span), revision);
    }
    return count;
}

/* Goes on in the entry @record, up to the end of a command that concerns somebody. OK: the entry is done. ERR_MORE: it
 * is not. */
static enum err look_at(struct core *core, const struct record *record, int64_t *budget)
{
    struct feeds *feeds = &core->feeds;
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
        *budget -= concern_all(core, &effect, revision) / BUDGET_FEEDS_PER_FEED_UNIT;
        feeds->seen = revision;
    }
}

/* Those whom the last command concerns are told. False: some are left. */
static bool tell_concerned(struct core *core, int64_t *budget)
{
    struct feeds *feeds = &core->feeds;
    while (!list_empty(&feeds->concerned) && *budget > 0) {
        advance(core, LIST_ITEM(feeds->concerned.next, struct feed, busy), budget);
    }
    return list_empty(&feeds->concerned);
}

/* The log cannot be read here: each feed sees for itself what that means for it. */
static void give_up_looking(struct core *core)
{
    struct feeds *feeds = &core->feeds;
    LIST_EACH(struct feed, feed, &feeds->all, all) {
        if (feed->state == FEED_RESTS) {
            feed->told = told_of(feeds, feed);
            feed->next = entry_behind(feed->told);
            feed->ordinal = 0;
        }
        if (feed->state != FEED_BEHIND) enter(feeds, feed, FEED_BEHIND);
        feed->until = store_newest_revision(core->shard.store);
    }
    look_from_now(core);
}

/* Looks at what was applied, once for all feeds that are not behind. */
static void look(struct core *core, int64_t *budget)
{
    struct feeds *feeds = &core->feeds;
    struct store *store = core->shard.store;
    const uint64_t applied = store_applied_index(store);
    while (!feeds->is_whole || tell_concerned(core, budget)) {
        struct record record;
        struct place place;
        feeds->is_whole = false;
        if (feeds->next > applied) return;
        if (*budget <= 0) break;
        enum err err = store_records_read(store, &feeds->records, feeds->next, applied, &record,
                                          &place);
        if (err == ERR_AGAIN) return;
        if (err == OK && record.type == RECORD_COMMAND) err = look_at(core, &record, budget);
        if (err == ERR_MORE) continue;
        if (err != OK) {
            give_up_looking(core);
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

static NOINLINE void tell_feeds(struct core *core)
{
    struct feeds *feeds = &core->feeds;
    int64_t budget = FEED_TURN_UNITS;
    uint32_t count = 0;
    /* Neither those who are behind nor the others wait for each other. */
    const int64_t kept = list_empty(&feeds->busy) ? 0 : budget / 2;
    budget -= kept;
    look(core, &budget);
    budget += kept;
    for (const struct list *at = feeds->busy.next; at != &feeds->busy; at = at->next) count++;
    for (; count > 0 && budget > 0; count--) {
        advance(core, LIST_ITEM(feeds->busy.next, struct feed, busy), &budget);
    }
    if (count > 0) core->more = true;
}

void feeds_turn(struct core *core)
{
    if (core->feeds.count > 0) {
        tell_feeds(core);
    } else {
        look_from_now(core);
    }
}

void feeds_tick(struct core *core)
{
    for (uint32_t i = 0; i < FEED_MARKS; i++) {
        LIST_EACH(struct feed, feed, &core->feeds.marks[i], mark) {
            const uint64_t age_ms = core->now_ms - feed->spoke_ms;
            if (age_ms < 1ull << i) break; /* The remaining feeds sent a message more recently. */
            if (age_ms < feed->progress_ms || feed_is_full(core, feed)) continue;
            struct buf *out = feed_message_begin(feed, 3, "kv.progress");
            resp_put_int(out, (int64_t)told_of(&core->feeds, feed));
            feed_message_end(core, feed);
        }
    }
}

void feeds_close(struct core *core)
{
    store_records_close(core->shard.store, &core->feeds.records);
    chains_close(&core->feeds.chains);
}

void feeds_check(const struct feeds *feeds)
{
    uint32_t count = 0;
    LIST_EACH(const struct feed, feed, &feeds->all, all) {
        count++;
        CHECK((feed->state == FEED_RESTS) == list_empty(&feed->busy));
        if (feed->state == FEED_RESTS) CHECK(feed->told >= feed->until);
        if (feed->state == FEED_RESTS) CHECK(feed->row_count == 0 && !feed->is_reader);
        CHECK(feed->until <= feeds->seen || feed->until <= feed->told ||
              revision_index(feed->until) == revision_index(feeds->seen));
    }
    CHECK(count == feeds->count);
    for (uint32_t i = 0; i < SPACE_DATABASES; i++) spans_check(&feeds->spans[i]);
}

uint64_t feeds_lag(const struct core *core)
{
    const struct feeds *feeds = &core->feeds;
    const uint64_t end = store_applied_index(core->shard.store) + 1;
    uint64_t next = feeds->count > 0 && feeds->next < end ? feeds->next : end;
    LIST_EACH(const struct feed, feed, &feeds->all, all) {
        if (feed->state == FEED_BEHIND && feed->next < next) next = feed->next;
    }
    return end - next;
}
