#include "node/engine/idle.h"

#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/store_reopen.h"

#define TIMELINE_MAX 1024u
#define STAMP_FINE 0x8000u
#define FINE_COUNT 0x8000u   /* Nine hours. */
#define COARSE_COUNT 0x7FFFu /* 388 days. */
#define FINE_AGE_MAX_S (4u * 3600)
#define AGE_MAX_S (365u * 86400)
#define PASS_MS (3600u * 1000) /* A stamp gets five chances before it wraps around. */
#define PASS_KEYS_MAX 8192u    /* Per tick and database. */
#define HEADER_SIZE 4u
/* Per tick. Each reported key costs every peer a lookup. A leader's reports matter only after a failover. */
#define LEADER_REPORT_SIZE_MAX (16u * KIB)
#define REPORT_SIZE_MAX (256u * KIB)
#define PAUSE_MS 5000u             /* Without reports, after there were too many. */
#define QUEUED_SIZE_MAX (4u * MIB) /* A peer with a longer send queue gets no reports. */

/* The entries up to index were applied by time_ms. */
struct point {
    uint64_t index;
    uint64_t time_ms;
};

struct idle_state {
    uint64_t now_s; /* Since the start of the node. */
    uint64_t tick_ms, horizon_ms;
    uint64_t ranks[SPACE_DATABASES]; /* Where the pass continues. */
    /* Reports. */
    struct buf report;
    uint64_t report_size_max;
    uint64_t resume_ms; /* When reporting resumes. */
    uint32_t number;    /* Of the last frame. */
    uint32_t links;     /* The peers that were connected at the last tick, a bit for each place. */
    bool has_gap;       /* A lookup since the last tick is not in the report. */
    struct {
        uint64_t node;
        uint32_t number;
    } received[PEERS_MAX]; /* By place in peers.list. */
    uint32_t point_count;
    struct point timeline[TIMELINE_MAX]; /* Oldest first. */
};

static uint64_t smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* ---- the timeline ---------------------------------------------------------------------------- */

/* Keeps enough points to know every age to one sixteenth. That is less than 900 points for a century. */
static void thin_timeline(struct idle_state *state, uint64_t now_ms)
{
    struct point *points = state->timeline;
    uint32_t count = 1;
    for (uint32_t i = 1; i + 1 < state->point_count; i++) {
        const uint64_t next_ms = points[i + 1].time_ms;
        if (next_ms - points[count - 1].time_ms > (now_ms - next_ms) / 16)
            points[count++] = points[i];
    }
    points[count++] = points[state->point_count - 1];
    state->point_count = count;
}

static void extend_timeline(const struct shard *shard)
{
    struct idle_state *state = shard->idle.state;
    const struct point now = {.index = store_applied_index(shard->store),
                              .time_ms = shard->core->now_ms};
    if (state->point_count > 0 && state->timeline[state->point_count - 1].index >= now.index)
        return;
    if (state->point_count == TIMELINE_MAX) thin_timeline(state, now.time_ms);
    CHECK(state->point_count < TIMELINE_MAX);
    state->timeline[state->point_count++] = now;
}

uint64_t idle_entry_age_ms(const struct shard *shard, uint64_t index)
{
    const struct idle_state *state = shard->idle.state;
    const uint64_t now_ms = shard->core->now_ms;
    if (state == NULL) return 0;
    uint32_t low = 0;
    for (uint32_t high = state->point_count; low < high;) {
        const uint32_t middle = (low + high) / 2;
        if (state->timeline[middle].index < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < state->point_count ? now_ms - state->timeline[low].time_ms : 0;
}

/* ---- stamps ---------------------------------------------------------------------------------- */

/* No other part of an entry changes outside the keydir, and the keydir never reads this one. */
static void set_stamp(const struct keydir_entry *entry, uint16_t stamp)
{
    ((struct keydir_entry *)(uintptr_t)entry)->access = stamp;
}

static uint64_t age_of_stamp(uint16_t stamp, uint64_t now_s)
{
    if (stamp == 0) return UINT64_MAX;
    if ((stamp & STAMP_FINE) != 0) return (now_s - stamp) % FINE_COUNT;
    const uint64_t units = (now_s / IDLE_COARSE_S + COARSE_COUNT - (stamp - 1u)) % COARSE_COUNT;
    return units * IDLE_COARSE_S + now_s % IDLE_COARSE_S;
}

/* Rounds the time of an old stamp up, so that converting it again changes nothing. */
static void convert(const struct keydir_entry *entry, uint64_t now_s)
{
    const uint64_t age_s = age_of_stamp(entry->access, now_s);
    if (entry->access == 0 || age_s < FINE_AGE_MAX_S) return;
    const uint64_t time_s = now_s - smaller(smaller(age_s, AGE_MAX_S), now_s);
    const uint16_t stamp = (uint16_t)(1 +
                                      (time_s + IDLE_COARSE_S - 1) / IDLE_COARSE_S % COARSE_COUNT);
    if (stamp != entry->access) set_stamp(entry, stamp);
}

/* Deletes can make a pass skip keys. If five passes skip one, it only seems less idle than it is. */
static void continue_pass(const struct shard *shard, uint64_t elapsed_ms)
{
    struct idle_state *state = shard->idle.state;
    SPACES_EACH(space, store_spaces(shard->store)->made & SPACES_OF_KEYS) {
        const struct keydir *keys = store_keydir(shard->store, space);
        uint64_t *rank = &state->ranks[space_database(space)];
        uint64_t left = smaller(1 + keydir_count(keys) * elapsed_ms / PASS_MS, PASS_KEYS_MAX);
        struct keydir_cursor cursor;
        if (*rank >= keydir_count(keys)) *rank = 0;
        for (const struct keydir_entry *entry = keydir_at(keys, *rank, &cursor);
             entry != NULL && left-- > 0; entry = keydir_next(&cursor), ++*rank)
            convert(entry, state->now_s);
    }
}

uint64_t idle_seconds(const struct shard *shard, const struct keydir_entry *entry)
{
    const struct idle_state *state = shard->idle.state;
    if (state == NULL) return 0;
    const uint64_t written_ms = idle_entry_age_ms(shard, revision_index(entry->revision));
    const uint64_t known_ms = shard->core->now_ms - state->horizon_ms;
    return smaller(smaller(written_ms, known_ms) / 1000, age_of_stamp(entry->access, state->now_s));
}

/* ---- lookups and their reports --------------------------------------------------------------- */

static const struct keydir_entry *find(const struct shard *shard, uint32_t database,
                                       struct slice key)
{
    const struct keydir *keys = store_spaces(shard->store)->keydirs[space_of_keys(database)];
    return keys != NULL ? keydir_find(keys, key) : NULL;
}

static NOINLINE void report(struct shard *shard, uint8_t database, struct slice key)
{
    struct idle_state *state = shard->idle.state;
    if (reserved_key(key)) return;
    if (state->report.size + key.size > state->report_size_max ||
        shard->core->now_ms < state->resume_ms) {
        state->has_gap = true;
        shard->idle.is_reporting = false;
        return;
    }
    uint8_t *at = buf_extend(&state->report, 1 + sizeof(uint32_t) + key.size);
    at[0] = database;
    put_u32(at + 1, (uint32_t)key.size);
    memcpy(at + 1 + sizeof(uint32_t), key.data, key.size);
}

NOINLINE void idle_note(const struct eval *eval, const struct keydir_entry *entry)
{
    struct shard *shard = eval->shard;
    if ((eval->command->flags & CMD_NO_TOUCH) != 0 || eval->session == NULL ||
        (eval->session->no_touch && !traits_has(eval->command, TRAIT_TOUCHES)))
        return;
    /* A snapshot has copies of the entries that have changed since. */
    if (shard->snapshot != NULL) entry = find(shard, eval->database, keydir_entry_key(entry));
    if (entry == NULL) return;
    set_stamp(entry, shard->idle.stamp);
    if (shard->idle.is_reporting) report(shard, eval->database, keydir_entry_key(entry));
}

static void send_report(const struct shard *shard)
{
    struct idle_state *state = shard->idle.state;
    const uint64_t now_ms = shard->core->now_ms;
    if (state->has_gap) {
        state->number++;
        state->report.size = HEADER_SIZE; /* The horizon covers these keys. */
        if (now_ms >= state->resume_ms) state->resume_ms = now_ms + PAUSE_MS;
    }
    put_u32(state->report.data, ++state->number);
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        struct peer *peer = &shard->peers->list[i];
        if (!peer->is_connected || peer->level < WIRE_LEVEL_FINALIZE ||
            peer_queued(peer) > QUEUED_SIZE_MAX)
            continue;
        /* The next number reveals a loss. */
        (void)peer_send(shard->peers, peer, WIRE_ACCESSES, buf_slice(&state->report));
    }
}

static void begin_report(struct shard *shard)
{
    struct idle_state *state = shard->idle.state;
    state->has_gap = false;
    state->report.size = 0;
    buf_trim(&state->report, LEADER_REPORT_SIZE_MAX);
    buf_u32(&state->report, 0);
    state->report_size_max = shard->was_ready ? LEADER_REPORT_SIZE_MAX : REPORT_SIZE_MAX;
    shard->idle.is_reporting = peers_others(shard->peers) > 0;
}

/* A peer that has missed frames must learn of that even if no further key is read. */
static bool has_new_link(const struct shard *shard)
{
    struct idle_state *state = shard->idle.state;
    const uint32_t before = state->links;
    state->links = 0;
    for (uint32_t i = 0; i < shard->peers->count; i++)
        state->links |= (uint32_t)shard->peers->list[i].is_connected << i;
    return (state->links & ~before) != 0 && state->number != 0;
}

enum err idle_receive(struct shard *shard, uint64_t from, struct slice body)
{
    struct idle_state *state = shard->idle.state;
    const struct peer *peer = peers_find(shard->peers, from);
    struct reader reader = reader_of(body);
    const uint32_t number = reader_u32(&reader);
    if (reader.bad || body.size > REPORT_SIZE_MAX + KIB) return ERR_CORRUPT;
    while (reader.at != reader.end) {
        const uint8_t database = reader_u8(&reader);
        const struct slice key = reader_sized(&reader);
        if (reader.bad || database >= SPACE_DATABASES || !eval_key_can_exist(key))
            return ERR_CORRUPT;
        const struct keydir_entry *entry = shard->store != NULL ? find(shard, database, key) : NULL;
        if (entry != NULL) set_stamp(entry, shard->idle.stamp);
    }

    if (state == NULL || peer == NULL) return OK;
    const uint64_t place = (uint64_t)(peer - shard->peers->list);
    const bool is_next = state->received[place].node == from &&
                         number == state->received[place].number + 1;
    if (!is_next && number != 1) state->horizon_ms = shard->core->now_ms;
    state->received[place].node = from;
    state->received[place].number = number;
    return OK;
}

/* ---- life cycle ------------------------------------------------------------------------------ */

void idle_tick(struct shard *shard)
{
    const uint64_t now_ms = shard->core->now_ms;
    if (shard->idle.state == NULL) {
        shard->idle.state = mem_zero(sizeof *shard->idle.state);
        shard->idle.state->tick_ms = shard->idle.state->horizon_ms = now_ms;
    }
    struct idle_state *state = shard->idle.state;
    const bool is_linked = has_new_link(shard);
    if (state->has_gap || state->report.size > HEADER_SIZE || is_linked) send_report(shard);
    begin_report(shard);
    /* An older leader does not report its reads. */
    const struct peer *leader = peers_find(shard->peers, replica_leader(shard->replica));
    if (leader != NULL && leader->level < WIRE_LEVEL_FINALIZE) state->horizon_ms = now_ms;
    if (store_is_placeholder(shard->store)) state->horizon_ms = now_ms;

    state->now_s = (now_ms - shard->core->started_ms) / 1000;
    shard->idle.stamp = (uint16_t)(STAMP_FINE | state->now_s % FINE_COUNT);
    extend_timeline(shard);
    if (state->now_s >= FINE_AGE_MAX_S) continue_pass(shard, now_ms - state->tick_ms);
    state->tick_ms = now_ms;
}

void idle_forget(struct shard *shard)
{
    if (shard->idle.state != NULL) shard->idle.state->horizon_ms = shard->core->now_ms;
}

void idle_close(struct idle *idle)
{
    if (idle->state != NULL) buf_close(&idle->state->report);
    mem_free(idle->state);
    *idle = (struct idle){0};
}
