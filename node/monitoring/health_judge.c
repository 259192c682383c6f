#include "node/monitoring/health_judge.h"

#include <stdlib.h>

#include "storage/base/check.h"

#define FACTOR 4u
#define DELAY_US_MIN 5000u
#define READ_US_MIN 10000u
#define WRITE_US_MIN 20000u
#define SLOW_DISK_US 50000u /* Such a disk should not lead, even if it has never been faster. */
#define CONFIRM_ROUNDS 2u
#define TRANSFER_ROUNDS 3u
#define CONNECT_ROUNDS 4u   /* Nodes notice a start at different times. */
#define ATTRIBUTE_ROUNDS 5u /* Packet loss at the other end may show on one of its links first. */
#define REPROBE_ROUNDS 6u   /* By then, the other nodes have probed the shard again. */
#define RELIEF_ROUNDS 6u    /* A transfer, and the time until most samples are from after it. */

static uint64_t minus(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static int compare(const void *left, const void *right)
{
    const uint64_t a = *(const uint64_t *)left;
    const uint64_t b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

/* Without values, the result is so high that nothing is slow in comparison. */
static uint64_t upper_median(uint64_t *values, uint32_t count)
{
    if (count == 0) return UINT32_MAX;
    qsort(values, count, sizeof *values, compare);
    return values[count / 2];
}

/* ---- links ------------------------------------------------------------------------------------ */

static const struct health_link *link_to(const struct health_report *report, uint64_t node)
{
    for (uint32_t i = 0; i < report->link_count; i++) {
        if (report->links[i].node == node) return &report->links[i];
    }
    return NULL;
}

/* A node that nobody reaches is down, which is no fault of its links. */
static struct health_verdict judge_broken_links(const struct health_evidence *evidence)
{
    const struct health_report *self = evidence->reports[0];
    for (uint32_t i = 0; i < self->link_count; i++) {
        uint32_t reached_count = 0;
        uint32_t missed_count = 0;
        if (self->links[i].silent_count < HEALTH_DOWN_ROUNDS) continue;

        for (uint32_t k = 1; k < evidence->count; k++) {
            const struct health_link *link = link_to(evidence->reports[k], self->links[i].node);
            if (link == NULL) continue;
            reached_count += link->silent_count == 0;
            missed_count += link->silent_count >= HEALTH_DOWN_ROUNDS;
        }
        /* If most others miss that node too, the fault is at its end. */
        if (reached_count > missed_count)
            return (struct health_verdict){.level = HEALTH_IMPAIRED,
                                           .cause = HEALTH_LINK_DOWN,
                                           .subject = self->links[i].node};
    }
    return (struct health_verdict){0};
}

/* The part of the round trip between two nodes that distance does not explain. A node that runs in bursts measures
 * only while it runs, so the worse direction counts. */
static struct health_latency delay_between(const struct health_report *a,
                                           const struct health_report *b)
{
    const struct health_link *links[] = {link_to(a, b->node), link_to(b, a->node)};
    struct health_latency delay = {0};
    for (uint32_t i = 0; i < 2; i++) {
        if (links[i] == NULL) continue;
        const struct health_latency trip = links[i]->round_trip;
        const uint64_t usual_us = 2 * (uint64_t)trip.baseline_us;
        const uint64_t sustained_us = minus(trip.sustained_us, usual_us + a->work_us + b->work_us);
        const uint64_t peak_us = minus(trip.peak_us, trip.baseline_us);
        if (sustained_us > delay.sustained_us) delay.sustained_us = (uint32_t)sustained_us;
        if (peak_us > delay.peak_us) delay.peak_us = (uint32_t)peak_us;
    }
    return delay;
}

static uint64_t delay_among_others(const struct health_evidence *evidence, uint32_t at)
{
    uint64_t delays_us[PEERS_MAX * PEERS_MAX / 2];
    uint32_t count = 0;
    for (uint32_t i = 0; i < evidence->count; i++) {
        for (uint32_t k = 0; i != at && k < i; k++) {
            const struct health_link *link = link_to(evidence->reports[i],
                                                     evidence->reports[k]->node);
            /* A new link has too few samples to serve as a reference. */
            if (k == at || link == NULL || link->round_trip.sustained_us == 0) continue;
            delays_us[count++] = delay_between(evidence->reports[i], evidence->reports[k]).peak_us;
        }
    }
    return upper_median(delays_us, count);
}

/* The sustained delay for which @own or the network is responsible. */
static uint64_t delay_of_end(const struct health_report *own, const struct health_report *other)
{
    return minus(delay_between(own, other).sustained_us, other->wait_us);
}

/* Returns a bit for each report to whose node the link from report @at is slow. */
static uint32_t slow_links_of(const struct health_evidence *evidence, uint32_t at)
{
    const uint64_t other_us = delay_among_others(evidence, at);
    uint32_t slow = 0;
    for (uint32_t i = 0; i < evidence->count; i++) {
        const uint64_t us = delay_of_end(evidence->reports[at], evidence->reports[i]);
        if (i != at && us >= DELAY_US_MIN && us > FACTOR * other_us) slow |= 1u << i;
    }
    return slow;
}

/* On a quiet link, packet loss may delay too few echoes to be sustained. */
static bool has_spikes_on_most_links(const struct health_evidence *evidence)
{
    const uint64_t other_us = delay_among_others(evidence, 0);
    uint32_t count = 0;
    for (uint32_t i = 1; i < evidence->count; i++) {
        const struct health_report *self = evidence->reports[0];
        const struct health_report *peer = evidence->reports[i];
        const uint64_t us = minus(delay_between(self, peer).peak_us,
                                  (uint64_t)self->work_us + peer->work_us + self->wait_us +
                                      peer->wait_us);
        count += us >= DELAY_US_MIN && us / FACTOR > other_us;
    }
    return 2 * count >= evidence->count;
}

/* A slow link is the fault of the end that has more of them, or else of both. */
static struct health_verdict judge_slow_links(const struct health_evidence *evidence)
{
    const uint32_t slow = slow_links_of(evidence, 0);
    const int count = __builtin_popcount(slow);
    for (uint32_t i = 1; i < evidence->count; i++) {
        if ((slow >> i & 1) == 0 || __builtin_popcount(slow_links_of(evidence, i)) > count)
            continue;
        struct health_verdict verdict = {
            .level = HEALTH_IMPAIRED,
            .cause = HEALTH_LINK_SLOW,
            .subject = evidence->reports[i]->node,
            .own_us = delay_of_end(evidence->reports[0], evidence->reports[i]),
            .other_us = delay_among_others(evidence, 0)};
        if (2 * (uint32_t)count >= evidence->count || has_spikes_on_most_links(evidence)) {
            verdict.level = HEALTH_SICK;
            verdict.cause = HEALTH_NETWORK_SLOW;
        }
        if (minus(verdict.own_us, evidence->reports[0]->wait_us) < DELAY_US_MIN)
            verdict.cause = HEALTH_CPU_STARVED;
        return verdict;
    }
    return (struct health_verdict){0};
}

/* ---- disks and replicas ----------------------------------------------------------------------- */

static struct health_verdict judge_disk(const struct health_evidence *evidence, bool is_read)
{
    uint64_t others_us[PEERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 1; i < evidence->count; i++) {
        const struct health_report *report = evidence->reports[i];
        const uint64_t peak_us = is_read ? report->reads.peak_us : report->writes.peak_us;
        if (peak_us != 0) others_us[count++] = peak_us;
    }

    const struct health_report *self = evidence->reports[0];
    const struct health_latency own = is_read ? self->reads : self->writes;
    const uint64_t other_us = upper_median(others_us, count);
    const bool is_slow = own.sustained_us >= SLOW_DISK_US;
    const bool has_degraded = own.sustained_us >= (is_read ? READ_US_MIN : WRITE_US_MIN) &&
                              own.sustained_us / FACTOR > own.baseline_us;
    if (own.sustained_us / FACTOR <= other_us || !(is_slow || has_degraded))
        return (struct health_verdict){0};

    /* A follower executes some reads itself, but it forwards all writes. */
    return (struct health_verdict){.level = is_read && is_slow && has_degraded ? HEALTH_SICK
                                                                               : HEALTH_IMPAIRED,
                                   .cause = is_read ? HEALTH_READS_SLOW : HEALTH_WRITES_SLOW,
                                   .own_us = own.sustained_us,
                                   .other_us = other_us};
}

/* The main thread takes the samples, so they include its work. A slow disk is a cause of its own. */
static struct health_verdict judge_threads(const struct health_evidence *evidence)
{
    CHECK(evidence->count > 0);
    uint64_t others_us[PEERS_MAX];
    for (uint32_t i = 1; i < evidence->count; i++)
        others_us[i - 1] = evidence->reports[i]->threads.peak_us;

    const struct health_report *self = evidence->reports[0];
    const uint64_t explained_us = (uint64_t)self->work_us + self->reads.peak_us +
                                  self->writes.peak_us;
    const uint64_t own_us = minus(self->threads.sustained_us, explained_us);
    const uint64_t other_us = upper_median(others_us, evidence->count - 1);
    if (own_us < HEALTH_THREAD_US_MIN || own_us <= FACTOR * other_us)
        return (struct health_verdict){0};
    return (struct health_verdict){
        .level = HEALTH_SICK, .cause = HEALTH_CPU_STARVED, .own_us = own_us, .other_us = other_us};
}

static struct health_verdict sick_if(bool is_sick, enum health_cause cause, uint64_t shards)
{
    if (!is_sick) return (struct health_verdict){0};
    return (struct health_verdict){.level = HEALTH_SICK, .cause = cause, .subject = shards};
}

uint64_t health_judge_served_elsewhere(const struct health_evidence *evidence)
{
    uint64_t served = 0;
    for (uint32_t i = 1; i < evidence->count; i++) served |= evidence->reports[i]->served;
    return served;
}

uint64_t health_judge_unanswered(const struct health_evidence *evidence,
                                 const struct health_verdict *verdict)
{
    const uint64_t own = evidence->reports[0]->unanswered;
    /* After a transfer, the other nodes take a moment to report that their probes succeed. */
    uint64_t blamed = verdict->cause == HEALTH_SHARD_UNREACHABLE ? own & verdict->subject : 0;
    for (uint64_t left = own | evidence->led_idle; left != 0; left &= left - 1) {
        const uint64_t bit = UINT64_C(1) << __builtin_ctzll(left);
        uint32_t count = 0;
        for (uint32_t i = 0; i < evidence->count; i++)
            count += (evidence->reports[i]->unanswered & bit) != 0;

        if (2 * count < evidence->count) blamed |= own & bit;
        /* What most nodes have in common is the leader. If it executes other commands, it is only overloaded. */
        if (2 * count > evidence->count) blamed |= evidence->led_idle & bit;
    }
    return blamed;
}

struct health_verdict health_judge(const struct health_evidence *evidence)
{
    /* A shard that fails on all nodes says nothing about this one. */
    const uint64_t failing = evidence->failing & health_judge_served_elsewhere(evidence);

    /* Within a level, an earlier symptom may explain a later one. */
    const struct health_verdict symptoms[] = {
        sick_if(evidence->unreadable != 0, HEALTH_READS_HANG, evidence->unreadable),
        sick_if(evidence->stuck != 0 || evidence->has_stuck_thread, HEALTH_THREAD_STUCK,
                evidence->stuck),
        sick_if(evidence->is_crashing, HEALTH_CRASH_LOOP, 0),
        judge_broken_links(evidence),
        judge_slow_links(evidence),
        judge_disk(evidence, true),
        judge_disk(evidence, false),
        judge_threads(evidence),
        sick_if(failing != 0, HEALTH_SHARD_UNREACHABLE, failing)};
    struct health_verdict worst = {0};
    for (uint32_t i = 0; i < sizeof symptoms / sizeof symptoms[0]; i++) {
        if (symptoms[i].level > worst.level) worst = symptoms[i];
    }
    return worst;
}

/* ---- verdicts --------------------------------------------------------------------------------- */

static bool is_latency(enum health_cause cause)
{
    return cause >= HEALTH_CPU_STARVED;
}

static uint32_t rounds_to_confirm(enum health_cause cause)
{
    if (cause == HEALTH_CRASH_LOOP) return 1;
    if (cause == HEALTH_LINK_SLOW) return ATTRIBUTE_ROUNDS;
    if (cause == HEALTH_SHARD_UNREACHABLE) return REPROBE_ROUNDS;
    return cause == HEALTH_LINK_DOWN ? CONNECT_ROUNDS : CONFIRM_ROUNDS;
}

static bool was_relieved_elsewhere(const struct health_evidence *evidence, enum health_cause cause)
{
    for (uint32_t i = 1; i < evidence->count; i++) {
        if (evidence->reports[i]->relieved == cause) return true;
    }
    return false;
}

static void recover(struct health_state *state)
{
    const enum health_cause cause = state->verdict.cause;
    if (is_latency(cause) && state->clean_count == 0 && state->episode_count <= RELIEF_ROUNDS)
        state->relieved = cause;
    state->symptom_count = 0;
    state->clean_count++;
    /* During the transfer that this verdict causes, the shard serves no node, which hides the symptom. */
    if (cause == HEALTH_SHARD_UNREACHABLE && state->clean_count <= TRANSFER_ROUNDS) return;

    if (state->clean_count > CONFIRM_ROUNDS) state->symptom = HEALTH_NO_CAUSE;
    if (state->clean_count > HEALTH_HOLD_ROUNDS) state->relieved = HEALTH_NO_CAUSE;
    if (state->clean_count > HEALTH_HOLD_ROUNDS + HEALTH_PROBATION_ROUNDS) {
        *state = (struct health_state){0};
    } else if (cause != HEALTH_NO_CAUSE &&
               (!is_latency(cause) || state->clean_count > HEALTH_HOLD_ROUNDS)) {
        state->verdict = (struct health_verdict){.level = HEALTH_PROBATION};
    }
}

void health_judge_advance(struct health_state *state, const struct health_evidence *evidence)
{
    const struct health_verdict symptom = health_judge(evidence);
    struct health_verdict *verdict = &state->verdict;
    state->episode_count = verdict->cause != HEALTH_NO_CAUSE ? state->episode_count + 1 : 0;
    if (symptom.level == HEALTH_GOOD) {
        recover(state);
        return;
    }

    state->symptom = symptom.cause;
    state->clean_count = 0;
    state->relieved = HEALTH_NO_CAUSE;
    if (++state->symptom_count < rounds_to_confirm(symptom.cause)) return;
    if (verdict->cause == HEALTH_NO_CAUSE && is_latency(symptom.cause) &&
        was_relieved_elsewhere(evidence, symptom.cause))
        state->excused = symptom.cause;

    /* Under packet loss, the number of slow links varies. Readiness must not flap with it. */
    const bool is_milder = is_latency(verdict->cause) && symptom.level < verdict->level;
    state->milder_count = is_milder ? state->milder_count + 1 : 0;
    if (is_milder && state->milder_count <= HEALTH_HOLD_ROUNDS) return;
    *verdict = symptom.cause != state->excused ? symptom : (struct health_verdict){0};
}

bool health_judge_may_withdraw(const struct health_evidence *evidence,
                               const struct health_verdict *verdict)
{
    /* While shard 0 serves no node, the other shards keep nodes ready. */
    const uint64_t served = evidence->reports[0]->served | health_judge_served_elsewhere(evidence);
    const uint64_t needed = (served & 1) != 0 ? 1 : served;
    uint32_t usable_count = 0;
    for (uint32_t i = 1; i < evidence->count; i++) {
        const struct health_report *report = evidence->reports[i];
        usable_count += report->level < HEALTH_SICK && report->cause != verdict->cause &&
                        (report->served & needed) != 0;
    }
    /* Slow nodes still carry load, which would overwhelm a minority. */
    return is_latency(verdict->cause) ? 2 * usable_count >= evidence->count : usable_count > 0;
}
