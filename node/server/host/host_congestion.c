#include "node/server/host/host_congestion.h"

#define SCALE UINT64_C(256) /* Of the window. */
#define WINDOW_STEP (SCALE / 4)
#define SLACK_US 1000u /* A shorter delay is as likely to come from the CPU scheduler. */
#define TRUSTED_COUNT 4096u
#define SUSPECT_COUNT 256u
#define DRAIN_COUNT 4u /* Beyond the reads that are already outstanding. */
/* On a faster device even the minimal window keeps the CPUs busy, and only makes each read costlier. */
#define FAST_READ_US 500u
#define LAG_HOLD_FACTOR 16u
#define LAG_HOLD_US_MAX 250000u

#define IDLE_US 2000000u
#define FAST_PIECE_US 1000u
#define PIECE_SIZE_MAX (1u * MIB)
#define HIGH_LATENCY_US 8000u /* The largest piece then takes little longer than the smallest. */
#define PRESSURE_MAX 64u
#define PRESSURE_STEP 16u
#define PRESSURE_AGE_US 200000u
#define PAUSE_FACTOR 3u /* At full pressure, as a multiple of the request's latency. */
/* Compaction, pre-zeroing and a follower that catches up must outpace the log, or they would never finish. */
#define CREDIT_FACTOR 4u
#define CREDIT_SIZE_MAX (16u * MIB)

static uint64_t clamp(uint64_t value, uint64_t low, uint64_t high)
{
    if (value < low) return low;
    return value > high ? high : value;
}

/* Gives @sample a weight of 1 / @count. */
static void average(uint64_t *mean, uint64_t sample, uint64_t count)
{
    *mean = *mean == 0 ? sample : (*mean * (count - 1) + sample) / count;
}

void host_congestion_init(struct host_congestion *congestion)
{
    *congestion = (struct host_congestion){.window = SCALE * HOST_CONGESTION_WINDOW_MAX,
                                           .piece_us = FAST_PIECE_US};
}

/* ---- the foreground -------------------------------------------------------------------------- */

static uint64_t target_us(uint64_t baseline_us)
{
    return baseline_us + clamp(baseline_us, SLACK_US, UINT64_MAX);
}

/* Returns true if the operation was slow. */
static bool note_foreground(struct host_congestion *congestion, uint64_t latency_us,
                            uint64_t baseline_us, uint64_t now_us)
{
    const bool is_slow = latency_us > target_us(baseline_us);
    congestion->foreground_time_us = now_us;
    if (is_slow) {
        congestion->slow_time_us = now_us;
        congestion->pressure = (uint32_t)clamp(congestion->pressure + PRESSURE_STEP, 0,
                                               PRESSURE_MAX);
    } else if (congestion->pressure > 0) {
        congestion->pressure--;
    }
    return is_slow;
}

uint32_t host_congestion_window(const struct host_congestion *congestion, uint64_t now_us)
{
    const bool is_lagging = congestion->is_lag_repeated && now_us < congestion->lag_end_us;
    return congestion->drain_count > 0 || is_lagging ? HOST_CONGESTION_WINDOW_MIN
                                                     : (uint32_t)(congestion->window / SCALE);
}

/* A single long iteration is no overload, and neither is a lag that is short beside the device's latency. */
void host_congestion_note_lag(struct host_congestion *congestion, uint64_t lag_us, uint64_t now_us)
{
    const uint64_t baseline_us = congestion->read_baseline_us;
    if (baseline_us < FAST_READ_US) return;
    if (lag_us < HOST_CONGESTION_LAG_US_MIN || lag_us < 2 * baseline_us) return;

    const uint64_t end_us = now_us + clamp(LAG_HOLD_FACTOR * lag_us, 0, LAG_HOLD_US_MAX);
    congestion->is_lag_repeated = now_us < congestion->lag_end_us;
    if (end_us > congestion->lag_end_us) congestion->lag_end_us = end_us;
}

/* A baseline that is too high would sustain itself, because it allows a queue that hides the true latency. So the
 * queue is drained now and then. That happens soon after a steep rise, which may have been a stall. */
static void track_read_baseline(struct host_congestion *congestion, uint32_t load,
                                uint64_t latency_us)
{
    const bool is_unloaded = load <= HOST_CONGESTION_WINDOW_MIN;
    const uint64_t before_us = congestion->read_baseline_us;
    if (latency_us < before_us) {
        average(&congestion->read_baseline_us, latency_us, is_unloaded ? 1 : 16);
    } else if (is_unloaded || before_us == 0) {
        average(&congestion->read_baseline_us, latency_us, 2);
    }

    if (congestion->read_baseline_us > before_us + before_us / 2)
        congestion->trusted_count = SUSPECT_COUNT;
    if (congestion->drain_count > 0) {
        congestion->drain_count--;
    } else if (congestion->trusted_count > 0) {
        congestion->trusted_count--;
    } else {
        congestion->drain_count = (uint32_t)clamp(load, 0, HOST_CONGESTION_WINDOW_MAX) +
                                  DRAIN_COUNT;
        congestion->trusted_count = TRUSTED_COUNT;
    }
}

void host_congestion_note_read(struct host_congestion *congestion, uint32_t load,
                               uint64_t latency_us, uint64_t now_us)
{
    uint64_t window = congestion->window;
    track_read_baseline(congestion, load, latency_us);

    /* The read reflects an earlier window. By Little's law, this one would have just met the target. */
    const uint64_t baseline_us = congestion->read_baseline_us;
    const uint64_t ideal = SCALE * load * target_us(baseline_us) / latency_us;
    const bool has_queued = 2 * latency_us > baseline_us + target_us(baseline_us);
    if (note_foreground(congestion, latency_us, baseline_us, now_us)) {
        if (window > ideal) window = clamp(window - window / 16, ideal, window);
    } else if (congestion->drain_count == 0 && (!has_queued || window < ideal)) {
        window += WINDOW_STEP;
    }
    congestion->window = clamp(window, SCALE * HOST_CONGESTION_WINDOW_MIN,
                               SCALE * HOST_CONGESTION_WINDOW_MAX);
}

void host_congestion_note_log_write(struct host_congestion *congestion, uint64_t size,
                                    uint64_t latency_us, uint64_t now_us)
{
    /* The log cannot be drained for a measurement, so its baseline follows the fastest writes. */
    average(&congestion->write_baseline_us, latency_us,
            latency_us < congestion->write_baseline_us ? 8 : 1024);
    (void)note_foreground(congestion, latency_us, congestion->write_baseline_us, now_us);
    average(&congestion->write_size, size, 16);
    congestion->credit_size = clamp(congestion->credit_size + CREDIT_FACTOR * size, 0,
                                    CREDIT_SIZE_MAX);
}

/* ---- long transfers -------------------------------------------------------------------------- */

bool host_congestion_is_contended(const struct host_congestion *congestion, uint64_t now_us)
{
    return congestion->piece_us >= FAST_PIECE_US &&
           now_us < congestion->foreground_time_us + IDLE_US;
}

uint64_t host_congestion_piece_size(const struct host_congestion *congestion, uint64_t now_us)
{
    if (!host_congestion_is_contended(congestion, now_us)) return PIECE_SIZE_MAX;
    if (congestion->read_baseline_us >= HIGH_LATENCY_US) return PIECE_SIZE_MAX;

    /* Pieces alternate with log writes, so small ones would starve behind a log that saturates the device. */
    const uint64_t size = clamp(CREDIT_FACTOR * congestion->write_size, HOST_CONGESTION_PIECE_SIZE,
                                PIECE_SIZE_MAX);
    return size - size % HOST_CONGESTION_PIECE_SIZE;
}

void host_congestion_note_piece(struct host_congestion *congestion, uint64_t size,
                                uint64_t latency_us)
{
    if (size < HOST_CONGESTION_PIECE_SIZE / 2) return;

    /* A volume's burst allowance makes a large piece look fast, but not faster than its latency. */
    const uint64_t piece_us = latency_us * HOST_CONGESTION_PIECE_SIZE / size;
    average(&congestion->piece_us, clamp(piece_us, 2 * congestion->read_baseline_us, UINT64_MAX),
            8);
}

uint64_t host_congestion_pause_us(struct host_congestion *congestion, uint64_t size,
                                  uint64_t latency_us, uint64_t now_us)
{
    size = clamp(size, HOST_CONGESTION_UNIT_SIZE, UINT64_MAX);
    if (congestion->credit_size >= size) {
        congestion->credit_size -= size;
        return 0;
    }
    if (now_us >= congestion->slow_time_us + PRESSURE_AGE_US) return 0;
    return clamp(latency_us * PAUSE_FACTOR * congestion->pressure / PRESSURE_MAX, 0,
                 HOST_CONGESTION_PAUSE_US_MAX);
}
