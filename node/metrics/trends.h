/* trends.h - what INFO reports about the past, and no module records: durations of states, rates and peaks.
 *
 * Each core observes its own state once per tick, so the modules pay nothing, and a duration is accurate to a tick. */
#ifndef KV_METRICS_TRENDS_H
#define KV_METRICS_TRENDS_H

#include "node/engine/memory/budget.h"

struct core;

/* Zero-initialized. */
struct trends {
    uint64_t tick_ms; /* 0: there has been none. */
    /* At the first tick. */
    uint64_t startup_size;     /* Allocated, without the key index. */
    uint64_t loaded_index;     /* The end of the log; 0 once that is applied, */
    uint64_t loaded_key_count; /* and the keys then. */
    /* When each state began; 0: it does not hold. */
    uint64_t exceeded_ms, defrag_ms, compaction_ms, install_ms;
    /* The highest used_memory under a limit, by scope (budget.h). */
    uint64_t peaks[BUDGET_CLUSTER + 1];

    /* Once per second. */
    uint64_t second_ms;
    uint64_t job_count, given_up_count; /* Of compaction. */
    uint64_t aborted_count;             /* Since the last completed one. */
    uint64_t peer_input_size, peer_output_size, turn_count, turns_us; /* The counters. */
    uint64_t peer_input_kib_s, peer_output_kib_s;                     /* In hundredths. */
    uint64_t turns_s, turn_us;
};

void trends_tick(struct core *core);
/* Call when the keys of an RDB file are in the log. They then count as loaded at startup. */
void trends_note_load(struct core *core);
/* Returns for how long the state that began at @since_ms has held, or 0. */
uint64_t trends_duration_ms(const struct core *core, uint64_t since_ms);
/* Sums the bytes that this core has exchanged with its present peers. */
void trends_peer_sizes(const struct core *core, uint64_t *input_size, uint64_t *output_size);

#endif
