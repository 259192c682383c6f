#include "tests/sim/check_jobs.h"

#include <inttypes.h>

#include "tests/sim/sim.h"

struct fact {
    uint64_t seen_at;  /* It held at this position or a later one. */
    uint64_t ended_at; /* It had ended at this position or an earlier one. */
};

struct time {
    uint64_t epoch, time_ms;
    struct check_position position;
};

uint64_t check_jobs_add_fact(struct check_jobs *model)
{
    buf_append(&model->facts, &(struct fact){.ended_at = UINT64_MAX}, sizeof(struct fact));
    return model->facts.size / sizeof(struct fact);
}

static void narrow(struct sim *sim, uint64_t number, uint64_t seen_at, uint64_t ended_at)
{
    const struct buf *facts = &sim->jobs.model.facts;
    if (number == 0 || number > facts->size / sizeof(struct fact)) {
        sim_fail(sim, "jobs: a reply has the value v%" PRIu64 ", which nobody wrote", number);
        return;
    }
    struct fact *fact = (struct fact *)facts->data + (number - 1);
    if (seen_at > fact->seen_at) fact->seen_at = seen_at;
    if (ended_at < fact->ended_at) fact->ended_at = ended_at;
    if (fact->seen_at <= fact->ended_at) return;
    sim_fail(sim, "jobs: v%" PRIu64 " had ended at position %" PRIu64 ", and was seen at %" PRIu64,
             number, fact->ended_at, fact->seen_at);
}

void check_jobs_saw(struct sim *sim, uint64_t fact, struct check_position position)
{
    narrow(sim, fact, position.first, UINT64_MAX);
}

void check_jobs_missed(struct sim *sim, uint64_t fact, struct check_position position)
{
    narrow(sim, fact, 0, position.last);
}

static void check_order(struct sim *sim, const struct time *a, const struct time *b)
{
    if (a->position.last >= b->position.first || a->time_ms <= b->time_ms) return;
    sim_fail(sim, "jobs: TIME goes back by %" PRIu64 " ms from position %" PRIu64 " to %" PRIu64,
             a->time_ms - b->time_ms, a->position.last, b->position.first);
}

void check_jobs_time(struct sim *sim, uint64_t epoch, uint64_t time_ms,
                     struct check_position position)
{
    struct buf *times = &sim->jobs.model.times;
    const struct time time = {.epoch = epoch, .time_ms = time_ms, .position = position};
    for (uint64_t i = 0; i < times->size / sizeof time; i++) {
        const struct time *other = (const struct time *)times->data + i;
        if (other->epoch != epoch) continue;
        check_order(sim, other, &time);
        check_order(sim, &time, other);
    }
    buf_append(times, &time, sizeof time);
}

void check_jobs_close(struct check_jobs *model)
{
    buf_close(&model->facts);
    buf_close(&model->times);
}
