/* doctor_transactions.c - findings about transactions across shards. Each shard creates its own. */
#include "node/monitoring/doctor_inner.h"

#include <inttypes.h>

#include "node/engine/shard.h"
#include "node/monitoring/vitals.h"
#include "node/runtime/context.h"
#include "storage/store_past.h"

#define CROSS_SHARD_RATE 50u /* commands per second */
#define CROSS_SHARD_PERCENT 20u
#define LOCK_WAIT_RATE 20u /* per second */
#define UNRESOLVED_MS 10000u

/* An open finding has half the threshold. */
static bool reaches(const struct core *core, enum doctor_kind kind, uint64_t value,
                    uint64_t threshold)
{
    return value >= (doctor_open_ms(core, kind, NULL) > 0 ? threshold / 2 : threshold);
}

static void check_share(struct core *core, struct doctor *doctor, const struct shard *shard)
{
    const struct distributed_stats *stats = &shard->distributed.stats;
    const uint64_t count = vitals_counter_delta(stats->read_count + stats->write_count,
                                                &doctor->cross_shard_count);
    const uint64_t all = vitals_counter_delta(shard->read_count + shard->write_count,
                                              &doctor->executed_count);
    const uint64_t rate = count * 1000 / doctor->elapsed_ms;
    const uint64_t percent = count < all ? count * 100 / all : 100;
    if (!reaches(core, DOCTOR_CROSS_SHARD, rate, CROSS_SHARD_RATE) ||
        !reaches(core, DOCTOR_CROSS_SHARD, percent, CROSS_SHARD_PERCENT))
        return;
    doctor_observe(core, DOCTOR_CROSS_SHARD, FINDING_NOTE, NULL, 0,
                   "`KV.SLOWLOG` on this member shows the slow ones. " FINDING_ADVICE_COLOCATE,
                   "%" PRIu64 " commands per second, %" PRIu64
                   " %% of the shard's commands, also use other shards, which is slower.",
                   rate, percent);
}

/* Findings are also logged and served over HTTP, so they must not name keys. */
static void check_contention(struct core *core, struct doctor *doctor, const struct shard *shard)
{
    const uint64_t count = vitals_counter_delta(shard->distributed.stats.lock_wait_count,
                                                &doctor->lock_wait_count);
    const uint64_t rate = count * 1000 / doctor->elapsed_ms;
    if (!reaches(core, DOCTOR_CONTENDED, rate, LOCK_WAIT_RATE)) return;
    doctor_observe(core, DOCTOR_CONTENDED, FINDING_NOTE, NULL, 0,
                   "`INFO contention` on this member names the keys. " FINDING_ADVICE_COLOCATE,
                   "Commands wait %" PRIu64
                   " times per second for keys that cross-shard transactions have locked.",
                   rate);
}

/* Intents have no timestamp. Their age counts from a check, until all that existed at that check are resolved. */
static void check_intents(struct core *core, struct doctor *doctor, const struct shard *shard)
{
    struct intent_id id;
    char text[FINDING_SIZE_TEXT];
    uint64_t oldest = UINT64_MAX;
    uint32_t coordinator = 0;
    for (uint32_t left = shard->intents.databases; left != 0; left &= left - 1) {
        struct intent_walk walk = intent_walk(shard->store, (uint32_t)__builtin_ctz(left),
                                              ELEMENT_INTENT);
        while (intent_next_id(&walk, &id)) {
            if (keydir_info(walk.entry).revision >= oldest) continue;
            oldest = keydir_info(walk.entry).revision;
            coordinator = intent_id_shard(&id);
        }
    }
    if (oldest > doctor->intent_revision) {
        doctor->intent_revision = store_newest_revision(shard->store);
        doctor->intent_age_ms = 0;
        return;
    }
    doctor->intent_age_ms += doctor->elapsed_ms;
    if (doctor->intent_age_ms < UNRESOLVED_MS || !shard_ready(shard)) return;
    doctor_observe(core, DOCTOR_UNRESOLVED, FINDING_CRITICAL, NULL, doctor->intent_age_ms,
                   "It resolves automatically once both shards have a quorum and free disk space, "
                   "and their leaders reach each other. `kvctl shard list` shows their nodes.",
                   "A transaction that shard %u coordinates has been unresolved for %s, so "
                   "commands on its keys wait or fail.",
                   coordinator, finding_time_text(doctor->intent_age_ms, text));
}

static void check_violations(struct core *core, const struct shard *shard)
{
    const uint64_t count = shard->distributed.stats.violation_count;
    if (count == 0) return;
    doctor_observe(core, DOCTOR_LOCKED_KEY_CHANGED, FINDING_CRITICAL, NULL, 0,
                   "Run `kvctl check`, and search this member's log for `locked_key_changed`. "
                   "Restarting the member clears this finding.",
                   "%" PRIu64 " changes of committed transactions found their key modified or "
                   "deleted, and may be lost.",
                   count);
}

void doctor_check_transactions(struct core *core, struct doctor *doctor)
{
    const struct shard *shard = core->shard;
    check_share(core, doctor, shard);
    check_contention(core, doctor, shard);
    check_intents(core, doctor, shard);
    check_violations(core, shard);
}
