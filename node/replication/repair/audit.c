#include "node/replication/repair/audit.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/engine/jobs/job.h"
#include "node/engine/shard.h"
#include "node/replication/repair/integrity.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "raft/replica.h"
#include "storage/base/check.h"

#define ASK_SIZE 24u
#define TELL_SIZE 32u
#define ANSWER_MS 5000u       /* for an answer; */
#define ANSWER_FULL_MS 60000u /* for one that needs a recount */
#define ASK_PAUSE_MS 200u     /* before the first repeated question; doubles */
#define KEEP_MS 1000u         /* for clients to read the result of a KV.CHECK */
#define ENTRIES_MAX 10000u    /* entries after which the next round begins early */
#define SLICE_MS 20u          /* between two slices of a recount that nobody waits for */
#define SLICE_MAX 4000u       /* entries in one slice */
#define SLICE_MIN 200u

static NOINLINE void forget_answers(struct audit_round *round)
{
    for (uint32_t i = 0; i < round->count; i++) {
        round->answers[i].is_here = false;
        round->answers[i].is_known = false;
    }
}

/* What came of it says nothing any more. */
static void round_drop(struct audit_round *round)
{
    if (!round->is_running) return;
    round->is_running = false;
    round->unanswered = round->count;
    forget_answers(round);
}

void audit_void(struct audit *audit)
{
    round_drop(&audit->round);
    audit->is_counting = false;
    audit->counted = AUDIT_UNCOUNTED;
    audit->check_seen = 0;
    for (uint32_t i = 0; i < PEERS_MAX; i++) audit->asked[i].is_open = false;
}

/* ---- recount ------------------------------------------------------------------------------------------ */

static NOINLINE void count_begin(struct shard *shard, bool is_urgent, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    /* What somebody asks for is counted from now on, not from some time before. */
    if (audit->is_counting && !is_urgent) return;
    if (is_urgent) audit->is_urgent = true;
    spaces_rehash_begin(store_spaces(shard->store));
    audit->is_counting = true;
    audit->count_ms = now_ms;
}

/* So many keys at once that all of them are looked at within one interval, as far as that costs little. */
static uint64_t slice_of_keys(const struct shard *shard)
{
    const uint64_t slices = shard->config->check_interval_ms / SLICE_MS + 1;
    const uint64_t count = spaces_sum(store_spaces(shard->store), keydir_count) / slices;
    if (shard->integrity->audit.is_urgent || count > SLICE_MAX) return SLICE_MAX;
    return count < SLICE_MIN ? SLICE_MIN : count;
}

static NOINLINE void count_on(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    uint64_t hash = 0;
    audit->count_ms = now_ms + (audit->is_urgent ? 1 : SLICE_MS);
    struct spaces *spaces = store_spaces(shard->store);
    if (!spaces_rehash(spaces, slice_of_keys(shard), &hash)) return;
    audit->is_counting = false;
    audit->is_urgent = false;
    audit->counted = hash == spaces_hash(spaces) ? AUDIT_RIGHT : AUDIT_WRONG;
    audit->counted_ms = now_ms;
    audit->counts++;
}

/* ---- what is asked of us ------------------------------------------------------------------------------- */

static NOINLINE void tell(struct shard *shard, struct peer *peer, uint64_t round, uint64_t index,
                          uint8_t recount)
{
    uint8_t body[TELL_SIZE] = {0};
    uint64_t hash = 0;
    const bool is_known = store_hash_at(shard->store, index, &hash);
    put_u64(body, round);
    put_u64(body + 8, index);
    put_u64(body + 16, hash);
    body[24] = is_known ? 1 : 0;
    body[25] = recount;
    (void)peer_send(shard->peers, peer, WIRE_CHECK_TELL, slice_of(body, sizeof body));
}

static void answer(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    audit->is_asked = false;
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        struct audit_question *asked = &audit->asked[i];
        if (!asked->is_open) continue;
        audit->is_asked = true;
        if (now_ms - asked->ms > ANSWER_FULL_MS) {
            asked->is_open = false;
            continue;
        }
        if (store_applied_index(shard->store) < asked->index) continue;
        if (asked->is_full && audit->counts == asked->counts) continue;
        asked->is_open = false;
        tell(shard, &shard->peers->list[i], asked->round, asked->index, audit->counted);
    }
}

/* ---- the leader's round -------------------------------------------------------------------------------- */

/* A peer that is busy recounting still answers heartbeats; a hung one only keeps its connection open. */
static bool is_hung(const struct peer *peer, uint64_t now_ms)
{
    return peer->heard_ms != 0 && now_ms >= peer->heard_ms + ANSWER_MS;
}

/* Asks those who have not answered. One in quarantine is waited for, and asked when that is over. */
static void ask(struct shard *shard, uint64_t now_ms)
{
    struct audit_round *round = &shard->integrity->audit.round;
    uint8_t body[ASK_SIZE] = {0};
    put_u64(body, round->number);
    put_u64(body + 8, round->index);
    for (uint32_t i = 0; i + 1 < round->count; i++) {
        struct audit_answer *one = &round->answers[i];
        struct peer *peer = peers_find(shard->peers, one->node_id);
        if (one->is_here) continue;
        one->is_asked = peer != NULL && peer->is_connected &&
                        !(round->is_full && is_hung(peer, now_ms));
        if (!one->is_asked || peer->quarantined) continue;
        body[16] = round->is_full && one->recount == AUDIT_UNCOUNTED ? 1 : 0;
        (void)peer_send(shard->peers, peer, WIRE_CHECK_ASK, slice_of(body, sizeof body));
    }
    round->ask_ms = now_ms + round->pause_ms;
    round->pause_ms *= 2;
}

NOINLINE bool audit_begin(struct shard *shard, bool is_full, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    struct audit_round *round = &audit->round;
    if (round->is_running && (round->is_full || !is_full)) return false;
    *round = (struct audit_round){.number = round->number + 1,
                                  .index = store_applied_index(shard->store),
                                  .started_ms = now_ms,
                                  .counts = audit->counts,
                                  .is_running = true,
                                  .is_full = is_full,
                                  .pause_ms = ASK_PAUSE_MS};
    for (uint32_t i = 0; i < shard->peers->count; i++) {
        const struct peer *peer = &shard->peers->list[i];
        if (!peer_exists(peer)) continue;
        round->answers[round->count++] = (struct audit_answer){
            .node_id = peer->identity.node_id, .is_voter = (peer->votes & PEER_VOTES_NEWEST) != 0};
    }
    round->answers[round->count++] = (struct audit_answer){
        .node_id = shard->peers->self.node_id, .is_asked = true, .is_voter = true};
    ask(shard, now_ms);
    if (is_full) count_begin(shard, true, now_ms);
    audit->rounds_total++;
    return true;
}

static NOINLINE void answer_self(struct shard *shard)
{
    struct audit_round *round = &shard->integrity->audit.round;
    struct audit_answer *own = &round->answers[round->count - 1];
    const bool is_counted = shard->integrity->audit.counts > round->counts;
    if (own->is_here || (round->is_full && !is_counted)) return;
    own->is_here = true;
    own->is_known = store_hash_at(shard->store, round->index, &own->hash);
    own->recount = shard->integrity->audit.counted;
}

/* Asks again. When everybody answered and some do not know what they had, they are asked for what they have now. */
static NOINLINE void ask_again(struct shard *shard, uint64_t now_ms)
{
    struct audit_round *round = &shard->integrity->audit.round;
    bool is_missing = false;
    for (uint32_t i = 0; i < round->count; i++) {
        if (round->answers[i].is_asked && !round->answers[i].is_here) is_missing = true;
    }
    if (!is_missing) {
        round->index = store_applied_index(shard->store);
        forget_answers(round);
    }
    ask(shard, now_ms);
}

static NOINLINE bool is_complete(const struct audit_round *round)
{
    for (uint32_t i = 0; i < round->count; i++) {
        const struct audit_answer *one = &round->answers[i];
        if (one->is_asked && !(one->is_here && one->is_known)) return false;
    }
    return true;
}

/* The hash that more than half of all voters gave. */
static void find_majority(struct audit_round *round)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < round->count; i++) voters += round->answers[i].is_voter;
    for (uint32_t i = 0; i < round->count; i++) {
        uint32_t same = 0;
        for (uint32_t k = 0; k < round->count; k++) {
            const struct audit_answer *other = &round->answers[k];
            if (!other->is_voter || !other->is_known) continue;
            if (other->hash == round->answers[i].hash) same++;
        }
        if (!round->answers[i].is_known || same <= voters / 2) continue;
        round->has_majority = true;
        round->hash = round->answers[i].hash;
    }
}

static void propose_check(struct shard *shard, uint64_t now_ms)
{
    struct buf record = {0};
    uint64_t index = 0;
    (void)buf_extend(&record, RECORD_HEADER_SIZE);
    effect_encode_numbers(EFFECT_CHECK, shard->integrity->audit.round.index,
                          shard->integrity->audit.round.hash, &record);
    const enum err err = replica_submit(shard->replica, &record, false,
                                        jobs_stamp_ms(&shard->jobs, shard->now), now_ms, &index);
    buf_close(&record);
    if (err != OK) shard->integrity->audit.next_ms = now_ms; /* The next round says it again. */
}

static NOINLINE void judge(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    struct audit_round *round = &audit->round;
    CHECK(round->count > 0);
    const struct audit_answer *own = &round->answers[round->count - 1];
    round->is_running = false;
    if (round->is_full) audit->kept_ms = now_ms + KEEP_MS;
    find_majority(round);
    const bool is_certain = round->has_majority || own->is_known;
    const uint64_t expected = round->has_majority ? round->hash : own->hash;
    bool is_hash = false;
    for (uint32_t i = 0; i < round->count; i++) {
        const struct audit_answer *one = &round->answers[i];
        const bool differs = is_certain && one->is_known && one->hash != expected;
        if (!one->is_known) round->unanswered++;
        if (differs || one->recount == AUDIT_WRONG) round->different++;
        if (!differs) continue;
        is_hash = true;
        logger_write(
            shard->core, CONFIG_ERROR, "states_differ",
            "STATES DIFFER: %s has state hash %016" PRIx64 " at index %" PRIu64 ", %s %016" PRIx64,
            peers_name(shard->core->peers, one->node_id), one->hash, round->index,
            round->has_majority ? "the majority" : "this node, without a quorum,", expected);
    }
    if (!is_hash) return;
    if (round->has_majority) propose_check(shard, now_ms);
}

static void advance_round(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    struct audit_round *round = &audit->round;
    const uint64_t applied = store_applied_index(shard->store);
    if (!shard_ready(shard)) {
        round_drop(round);
        audit->next_ms = now_ms + shard->config->check_interval_ms;
        return;
    }
    if (round->is_running) {
        answer_self(shard);
        const uint64_t patience = round->is_full ? ANSWER_FULL_MS : ANSWER_MS;
        if (is_complete(round) || now_ms - round->started_ms >= patience) {
            judge(shard, now_ms);
        } else if (now_ms >= round->ask_ms) {
            ask_again(shard, now_ms);
        }
        return;
    }
    if (shard->config->check_interval_ms == 0 || peers_others(shard->peers) == 0) return;
    const bool is_due = now_ms >= audit->next_ms || applied - audit->last_index >= ENTRIES_MAX;
    if (!is_due || now_ms < audit->kept_ms) return;
    audit->next_ms = now_ms + shard->config->check_interval_ms;
    if (applied == audit->last_index) return; /* Nothing happened since: nobody is troubled. */
    audit->last_index = applied;
    (void)audit_begin(shard, false, now_ms);
}

/* ---- what follows --------------------------------------------------------------------------------------- */

/* A CHECK was applied: is what we had at that index what most nodes had? */
static COLD void look_at_check(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    struct damage_fault fault;
    char what[DAMAGE_WHAT_SIZE];
    const struct witness_check check = store_checked(shard->store);
    audit->check_seen = check.entry_index;
    audit->differences_total++;
    const bool is_other = check.is_known && check.own_hash != check.hash;
    logger_write(shard->core, CONFIG_ERROR, "states_differ",
                 "STATES DIFFER: at index %" PRIu64
                 " not all nodes had the same keys; this node is %s",
                 check.index,
                 is_other ? "one that differs"
                          : (check.is_known ? "not one of them" : "too new to compare"));
    if (!is_other) return;
    (void)snprintf(what, sizeof what,
                   "the keys differ from those of the majority at index %" PRIu64 ": state hash "
                   "%016" PRIx64 ", not %016" PRIx64,
                   check.index, check.own_hash, check.hash);
    damage_fault_set(&fault, DAMAGE_STATE, "memory", 0, what);
    loss_enter(shard, &fault, now_ms);
}

static COLD void look_at_count(struct shard *shard, uint64_t now_ms)
{
    struct damage_fault fault;
    shard->integrity->audit.differences_total++;
    damage_fault_set(&fault, DAMAGE_STATE, "memory", 0,
                     "the in-memory index is corrupt: check the machine's RAM");
    loss_enter(shard, &fault, now_ms);
}

void audit_turn(struct shard *shard, uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    if (loss_quarantined(shard) || replica_installing(shard->replica)) return;
    if (!audit->is_counting && shard->config->check_interval_ms > 0 &&
        now_ms - audit->counted_ms >= shard->config->check_interval_ms) {
        count_begin(shard, false, now_ms);
    }
    if (audit->is_counting && now_ms >= audit->count_ms) count_on(shard, now_ms);
    if (audit->is_asked) answer(shard, now_ms);
    advance_round(shard, now_ms);
    const uint64_t checked = store_checked(shard->store).entry_index;
    if (checked != 0 && checked != audit->check_seen) look_at_check(shard, now_ms);
    if (audit->counted == AUDIT_WRONG) look_at_count(shard, now_ms);
}

uint64_t audit_deadline(const struct shard *shard)
{
    const struct audit *audit = &shard->integrity->audit;
    uint64_t deadline = UINT64_MAX;
    if (loss_quarantined(shard) || replica_installing(shard->replica)) {
        return deadline;
    }
    const uint64_t interval = shard->config->check_interval_ms;
    if (audit->is_counting) {
        deadline = audit->count_ms;
    } else if (interval > 0) {
        deadline = audit->counted_ms + interval;
    }
    const uint64_t end = audit->round.started_ms +
                         (audit->round.is_full ? ANSWER_FULL_MS : ANSWER_MS);
    const uint64_t next = audit->next_ms > audit->kept_ms ? audit->next_ms : audit->kept_ms;
    const uint64_t round = audit->round.is_running
                               ? (audit->round.ask_ms < end ? audit->round.ask_ms : end)
                           : shard_ready(shard) && interval > 0 && peers_others(shard->peers) > 0
                               ? next
                               : UINT64_MAX;
    return round < deadline ? round : deadline;
}

/* ---- frames --------------------------------------------------------------------------------------------- */

static enum err receive_ask(struct shard *shard, const struct peer *peer, struct slice body,
                            uint64_t now_ms)
{
    struct audit *audit = &shard->integrity->audit;
    struct audit_question *asked = &audit->asked[peer - shard->peers->list];
    if (body.size != ASK_SIZE || body.data[16] > 1) return ERR_CORRUPT;
    for (uint32_t i = 17; i < ASK_SIZE; i++) {
        if (body.data[i] != 0) return ERR_CORRUPT;
    }
    const uint64_t round = get_u64(body.data);
    const uint64_t index = get_u64(body.data + 8);
    const bool is_full = body.data[16] == 1;
    /* It is being answered: what is counted for it is not restarted. */
    if (asked->is_open && asked->round == round && asked->index == index &&
        asked->is_full == is_full) {
        return OK;
    }
    *asked = (struct audit_question){.is_open = true,
                                     .round = round,
                                     .index = index,
                                     .is_full = is_full,
                                     .counts = audit->counts,
                                     .ms = now_ms};
    audit->is_asked = true;
    if (is_full) count_begin(shard, true, now_ms);
    return OK;
}

static enum err receive_tell(struct shard *shard, uint64_t from, struct slice body)
{
    struct audit_round *round = &shard->integrity->audit.round;
    if (body.size != TELL_SIZE || body.data[24] > 1 || body.data[25] > AUDIT_WRONG) {
        return ERR_CORRUPT;
    }
    for (uint32_t i = 26; i < TELL_SIZE; i++) {
        if (body.data[i] != 0) return ERR_CORRUPT;
    }
    if (!round->is_running || get_u64(body.data) != round->number) return OK;
    if (get_u64(body.data + 8) != round->index) return OK;
    for (uint32_t i = 0; i < round->count; i++) {
        struct audit_answer *one = &round->answers[i];
        if (one->node_id != from || one->is_here) continue;
        one->recount = body.data[25];
        /* It took over the others' state since it had counted: it is asked to count again. */
        if (round->is_full && one->recount == AUDIT_UNCOUNTED) continue;
        one->is_here = true;
        one->hash = get_u64(body.data + 16);
        one->is_known = body.data[24] == 1;
    }
    return OK;
}

enum err audit_receive(struct shard *shard, const struct wire_frame *frame, uint64_t now_ms)
{
    const struct peer *peer = peers_find(shard->peers, frame->from);
    if (peer == NULL) return ERR_CORRUPT;
    if (reopen_is_active(&shard->integrity->reopen)) return OK; /* The leader asks again. */
    if (frame->type == WIRE_CHECK_ASK) return receive_ask(shard, peer, frame->body, now_ms);
    return receive_tell(shard, frame->from, frame->body);
}
