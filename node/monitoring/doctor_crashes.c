/* doctor_crashes.c - findings about this node's last crash, and about requests that are blocked after one. */
#include "node/engine/shard.h"
#include "node/monitoring/doctor_inner.h"
#include "node/replication/forwarding/poison.h"
#include "node/runtime/context.h"
#include "node/runtime/exit_history.h"

#define WARNING_MS 3600000u
#define NOTE_MS 86400000u

static void check_last_crash(struct core *core)
{
    const struct exit_record *crash = exit_history_last_crash(core->net->exits);
    if (crash == NULL) return;
    const uint64_t age_ms = exit_history_age_ms(crash, core->wall_ms);
    if (age_ms >= NOTE_MS) return;

    /* The node may have stayed down for long, so only the severity goes by the restart. */
    const uint64_t crashed_ms = crash->time_ms < core->wall_ms ? core->wall_ms - crash->time_ms : 0;
    doctor_observe(core, DOCTOR_CRASHED, age_ms < WARNING_MS ? FINDING_WARNING : FINDING_NOTE, NULL,
                   crashed_ms,
                   "Run `kvctl debug bundle FILE`, and attach the file to a bug report.",
                   "The node has restarted after a crash: %.*s. Unclean exits in the last day: %u.",
                   (int)strcspn(crash->report, "\n"), crash->report,
                   exit_history_count(core->net->exits, core->wall_ms, NOTE_MS));
}

static void check_blocked(struct core *core)
{
    for (uint32_t i = core->poison->count; i-- > 0;) {
        const struct poison_entry *entry = &core->poison->list[i];
        /* Shard 0 has all other entries too. It gets no suspect of a node that hangs but stays connected. */
        if (core->shard->id != 0 && entry->kind != POISON_SUSPECT) continue;
        if (!poison_is_active(core, entry)) continue;
        doctor_observe(
            core, DOCTOR_BLOCKED, FINDING_WARNING, "", 0,
            "Stop the client that gets the error, and restart any node that is down. The block "
            "ends "
            "at most 5 minutes after its return, or with `kvctl debug unblock`.",
            "The command '%s' has crashed or hung a node. Identical requests fail with CRASHED.",
            entry->fingerprint.name);
        return;
    }
}

void doctor_check_crashes(struct core *core)
{
    if (core->shard->id == 0) check_last_crash(core);
    check_blocked(core);
}
