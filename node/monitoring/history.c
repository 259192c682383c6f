#include "node/monitoring/history.h"

#include "storage/base/check.h"

static uint32_t index_of(const struct history *history, uint32_t back)
{
    CHECK(back < history->count);
    return (history->newest + HISTORY_POINTS - back) % HISTORY_POINTS;
}

static void clear(struct history_point *point)
{
    for (uint32_t i = 0; i < HISTORY_LINES; i++) point->values[i] = HISTORY_GAP;
}

void history_advance(struct history *history, uint64_t now_ms)
{
    const uint64_t step = now_ms / HISTORY_STEP_MS;
    if (history->count > 0 && step <= history->step) return;
    const uint64_t elapsed = history->count > 0 ? step - history->step : 1;
    for (uint32_t i = 0; i < elapsed && i < HISTORY_POINTS; i++) {
        history->newest = (history->newest + 1) % HISTORY_POINTS;
        clear(&history->points[history->newest]);
        if (history->count < HISTORY_POINTS) history->count++;
    }
    history->step = step;
    history->sample_count = history->commands = history->errors = 0;
    history->requests = (struct histogram){.counts = {0}};
}

void history_add(struct history *history, const struct history_point *now)
{
    uint64_t *values = history->points[index_of(history, 0)].values;
    history->sample_count++;
    history->commands += now->values[HISTORY_COMMANDS];
    history->errors += now->values[HISTORY_ERRORS];
    /* Round up so that a single error is visible. */
    values[HISTORY_COMMANDS] = (history->commands + history->sample_count - 1) /
                               history->sample_count;
    values[HISTORY_ERRORS] = (history->errors + history->sample_count - 1) / history->sample_count;
    values[HISTORY_DISK] = now->values[HISTORY_DISK];
    values[HISTORY_MEMORY] = now->values[HISTORY_MEMORY];
}

void history_add_requests(struct history *history, const struct histogram *requests)
{
    uint64_t *values = history->points[index_of(history, 0)].values;
    histogram_add(&history->requests, requests);
    values[HISTORY_P50] = histogram_percentile_us(&history->requests, 50);
    values[HISTORY_P99] = histogram_percentile_us(&history->requests, 99);
}

const struct history_point *history_at(const struct history *history, uint32_t back)
{
    return &history->points[index_of(history, back)];
}

void history_import(struct history *history, uint32_t back, const struct history_point *point)
{
    CHECK(back > 0);
    CHECK(back < HISTORY_POINTS);
    while (history->count <= back) {
        history->count++;
        clear(&history->points[index_of(history, history->count - 1)]);
    }
    if (point->values[HISTORY_COMMANDS] == HISTORY_GAP) return;
    history->points[index_of(history, back)] = *point;
}
