/* health_judge.h - decides from measurements whether this node is sick. The functions are pure.
 *
 * A latency counts only if it is far above that of most other nodes. It makes a node unready only if it is also far
 * above the node's own baseline, so that distance or slower hardware is no fault. */
#ifndef KV_MONITORING_HEALTH_JUDGE_H
#define KV_MONITORING_HEALTH_JUDGE_H

#include "node/monitoring/health_report.h"

#define HEALTH_HOLD_ROUNDS 8u       /* A verdict on a latency outlasts its symptom by this. */
#define HEALTH_PROBATION_ROUNDS 30u /* Then the node is on probation. */
#define HEALTH_THREAD_US_MIN 20000u /* Shorter delays of a thread are usual on a shared CPU. */

struct health_evidence {
    const struct health_report
        *reports[PEERS_MAX + 1]; /* The current ones; this node's is first. */
    uint32_t count;
    /* Sets of the replicas that this node uses, by shard. */
    uint64_t failing;      /* Their probe gets no read index, or see health_judge_unanswered(). */
    uint64_t led_idle;     /* They lead, and execute no commands. */
    uint64_t unreadable;   /* Their disk reads hang or fail. */
    uint64_t stuck;        /* Their thread does not report. */
    bool has_stuck_thread; /* According to the host. */
    bool is_crashing;
};

struct health_verdict {
    enum health_level level;
    enum health_cause cause;
    uint64_t subject;          /* The other node of a link, or else a set of shards. */
    uint64_t own_us, other_us; /* The latencies that were compared. */
};

/* All zero: healthy. Counts are of rounds, which take a second. */
struct health_state {
    struct health_verdict verdict;
    enum health_cause
        symptom; /* Of the last few rounds: nodes notice a common fault at different times. */
    enum health_cause relieved; /* See struct health_report. */
    enum health_cause excused;  /* It has moved here with the leadership, so it is load. */
    uint32_t symptom_count;     /* In a row. */
    uint32_t clean_count;       /* In a row. */
    uint32_t milder_count;      /* In a row, with a symptom that is milder than the verdict. */
    uint32_t episode_count;     /* Since the verdict has had a cause. */
};

/* Returns a bit for each shard whose probe succeeds on another node. */
uint64_t health_judge_served_elsewhere(const struct health_evidence *evidence);
/* Returns a bit for each shard whose probe commands fail because of this node, which has @verdict so far. */
uint64_t health_judge_unanswered(const struct health_evidence *evidence,
                                 const struct health_verdict *verdict);
/* Returns the worst symptom at this moment. */
struct health_verdict health_judge(const struct health_evidence *evidence);
/* Call once per round. Turns a lasting symptom into a verdict, and ends that with hysteresis. */
void health_judge_advance(struct health_state *state, const struct health_evidence *evidence);
/* True if the other nodes can take the clients of this one, which is sick. */
bool health_judge_may_withdraw(const struct health_evidence *evidence,
                               const struct health_verdict *verdict);

#endif
