/* control_load.c - smooths the CPU time of the shards.
 *
 * Every node does this, so that a new controller does not undo what the previous one did. */
#include "node/monitoring/shard_view.h"
#include "node/sharding/control/control_inner.h"

#define SAMPLE_MS 1000u
#define CPU_SAMPLES 16u
#define BUSY_PERCENT 10u
#define PERCENT_PER_WEIGHT 2u

/* The weight follows only large changes, so that noise moves no leader. */
static void sample_shard(struct core *core, uint32_t shard, struct control_load *load)
{
    const struct shard_report *report = shard_view_leader(core, shard);
    /* The thread of shard 0 also routes commands, which is no load of its leader. */
    const bool has_data = report != NULL && report->numbers[SHARD_KEYS] > 0;
    const uint64_t reported = has_data ? report->numbers[SHARD_CPU_PERCENT] : 0;
    load->cpu_sum += (reported < 100 ? (uint32_t)reported : 100) -
                     (load->cpu_sum + CPU_SAMPLES - 1) / CPU_SAMPLES;
    const uint32_t percent = load->cpu_sum / CPU_SAMPLES;
    const uint32_t known = load->weight * PERCENT_PER_WEIGHT;
    const uint32_t change = percent > known ? percent - known : known - percent;
    if (percent < BUSY_PERCENT / 2) {
        load->weight = 0;
    } else if (change >= BUSY_PERCENT && change > known / 4) {
        load->weight = percent / PERCENT_PER_WEIGHT;
    }
}

void control_load_sample(struct core *core)
{
    struct control_root *root = control_of(core)->root;
    root->sample_ms = core->now_ms + SAMPLE_MS;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) sample_shard(core, id, &root->loads[id]);
}
