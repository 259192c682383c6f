#include "raft/clock.h"

#define WINDOW_MS 2000u

static void begin(struct clock *clock, uint64_t term, int64_t offset_ms, uint64_t now_ms)
{
    *clock = (struct clock){
        .term = term, .offset_ms = {offset_ms}, .has_offset = {true}, .window_ms = now_ms};
}

void clock_resume(struct clock *clock, uint64_t term, uint64_t stamp_ms, uint64_t now_ms)
{
    const int64_t offset_ms = (int64_t)(stamp_ms - now_ms);
    if (clock->has_offset[0] && term <= clock->term) return;
    begin(clock, term, offset_ms, now_ms);
    clock->is_resumed = true;
}

void clock_report(struct clock *clock, uint64_t term, uint64_t log_ms, uint64_t now_ms)
{
    const int64_t offset_ms = (int64_t)(log_ms - now_ms);
    if (clock->leads || term < clock->term) return;
    if (term > clock->term || !clock->has_offset[0]) {
        begin(clock, term, offset_ms, now_ms);
        return;
    }
    clock->is_resumed = false;
    if (now_ms - clock->window_ms >= WINDOW_MS) {
        clock->offset_ms[1] = clock->offset_ms[0];
        clock->has_offset[1] = true;
        clock->offset_ms[0] = offset_ms;
        clock->window_ms = now_ms;
    } else if (offset_ms > clock->offset_ms[0]) {
        clock->offset_ms[0] = offset_ms;
    }
}

void clock_defer_report(struct clock *clock, uint64_t term, uint64_t log_ms)
{
    if (clock->heard_ms != 0 && term < clock->heard_term) return;
    if (term > clock->heard_term || log_ms > clock->heard_ms) clock->heard_ms = log_ms;
    clock->heard_term = term;
}

void clock_turn(struct clock *clock, uint64_t now_ms)
{
    const uint64_t log_ms = clock->heard_ms;
    clock->heard_ms = 0;
    if (log_ms != 0) clock_report(clock, clock->heard_term, log_ms, now_ms);
}

uint64_t clock_estimate(const struct clock *clock, uint64_t now_ms)
{
    if (!clock->has_offset[0]) return 0;
    int64_t offset_ms = clock->offset_ms[0];
    if (clock->has_offset[1] && clock->offset_ms[1] > offset_ms) offset_ms = clock->offset_ms[1];
    return now_ms + (uint64_t)offset_ms;
}

bool clock_is_reported(const struct clock *clock)
{
    return clock->has_offset[0] && !clock->is_resumed;
}

void clock_lead(struct clock *clock, uint64_t term, uint64_t stamp_ms, uint64_t now_ms,
                uint64_t wall_ms)
{
    uint64_t log_ms = clock_estimate(clock, now_ms);
    if (log_ms < stamp_ms) log_ms = stamp_ms;
    const bool is_reported = clock_is_reported(clock);
    if (!is_reported && log_ms < wall_ms && wall_ms < CLOCK_LOG_MAX) log_ms = wall_ms;
    if (log_ms == 0) log_ms = 1;
    begin(clock, term, (int64_t)(log_ms - now_ms), now_ms);
    clock->leads = true;
}

void clock_lead_provisionally(struct clock *clock, uint64_t term, uint64_t log_ms, uint64_t now_ms)
{
    begin(clock, term, (int64_t)(log_ms - now_ms), now_ms);
    clock->leads = clock->is_resumed = true;
}

void clock_confirm(struct clock *clock)
{
    clock->is_resumed = false;
}

void clock_follow(struct clock *clock)
{
    clock->leads = false;
}

uint64_t clock_now(struct clock *clock, uint64_t stamp_ms, uint64_t now_ms)
{
    uint64_t log_ms = clock_estimate(clock, now_ms);
    if (log_ms < stamp_ms) log_ms = stamp_ms;
    if (log_ms < clock->last_ms) log_ms = clock->last_ms;
    clock->last_ms = log_ms;
    return log_ms;
}
