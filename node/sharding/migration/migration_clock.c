#include "node/sharding/migration/migration_clock.h"

#include "storage/base/limits.h"

#define CALIBRATION_SAMPLES 3u
#define VERIFIED_MS 4000u /* As long as a node trusts a report of the log time (raft/clock.h). */
#define MARGIN_MS_MIN 4u
#define FAILURES_MAX 6u
/* Copying this much takes up to 5 s, in which clocks that are 200 ppm apart drift by 1 ms. */
#define KEYS_PER_MARGIN_MS 500000u
#define BYTES_PER_MARGIN_MS (256u * MIB)

int64_t migration_clock_margin(uint64_t count, uint64_t size, uint32_t failure_count)
{
    const uint64_t margin_ms = MARGIN_MS_MIN + count / KEYS_PER_MARGIN_MS +
                               size / BYTES_PER_MARGIN_MS;
    return (
        int64_t)(margin_ms << 2 * (failure_count < FAILURES_MAX ? failure_count : FAILURES_MAX));
}

void migration_clock_sample(struct migration_clock *clock, uint64_t sent_ms, uint64_t target_ms,
                            uint64_t received_ms)
{
    /* Both clocks are rounded down to a millisecond. */
    const int64_t upper_ms = (int64_t)(target_ms - sent_ms) + 1;
    const int64_t lower_ms = (int64_t)(target_ms - received_ms) - 1;
    if (!migration_clock_is_calibrated(clock)) {
        if (clock->sample_count == 0 || upper_ms + clock->margin_ms < clock->shift_ms)
            clock->shift_ms = upper_ms + clock->margin_ms;
        clock->sample_count++;
    }
    if (upper_ms <= clock->shift_ms) clock->verified_ms = received_ms;
    clock->has_drifted |= lower_ms > clock->shift_ms;
}

bool migration_clock_is_calibrated(const struct migration_clock *clock)
{
    return clock->sample_count == CALIBRATION_SAMPLES;
}

bool migration_clock_is_verified(const struct migration_clock *clock, uint64_t now_ms)
{
    return !clock->has_drifted && now_ms <= clock->verified_ms + VERIFIED_MS;
}
