/* doctor_waits.c - a node looks at what keeps its clients waiting again and again: stalls, and scripts.
 *
 * Each has a bit for each of the last looks, the newest one lowest: whether it happened then. */
#include <stdio.h>

#include "node/core_inner.h"
#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/stalls.h"

#define WINDOW ((UINT64_C(1) << 60) - 1) /* a minute */
#define LATELY ((UINT64_C(1) << 20) - 1) /* What has begun holds while it was seen in these. */
#define STALLS 5u
#define SCRIPT_LOOKS 8u /* more than one script takes that runs into the usual limit */

/* For how long it has come again and again, at least 1; 0: it has not. What is over is forgotten. */
static uint64_t repeats_ms(const struct core *core, enum doctor_kind kind, uint64_t *looks,
                           uint32_t count)
{
    const bool is_held = doctor_held_ms(core, kind, NULL) > 0;
    *looks &= is_held && (*looks & LATELY) == 0 ? 0 : WINDOW;
    if (*looks == 0 || (!is_held && (uint32_t)__builtin_popcountll(*looks) < count)) return 0;
    return (uint64_t)(63 - __builtin_clzll(*looks)) * 1000 + 1;
}

void doctor_note_script(struct core *core, const struct stalls_command *script, bool is_ended)
{
    struct doctor *doctor = core->doctor;
    const bool has_name = script->client_name[0] != 0;
    doctor->script_looks |= 1;
    doctor->has_ended_script |= is_ended;
    (void)snprintf(doctor->script, sizeof doctor->script, "%.32s of client %.64s%s%.64s%s",
                   script->name, script->client, has_name ? " (" : "", script->client_name,
                   has_name ? ")" : "");
}

static void look_at_scripts(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const uint64_t age_ms = repeats_ms(core, DOCTOR_SCRIPTS, &doctor->script_looks, SCRIPT_LOOKS);
    if (doctor->script_looks == 0) doctor->has_ended_script = false;
    doctor->script_looks <<= 1;
    if (age_ms == 0) return;
    doctor_see(core,
               (struct doctor_sight){
                   DOCTOR_SCRIPTS, FINDING_WARNING, NULL, age_ms,
                   "Stop that client, or mend its script, which the log of this member names. "
                   "`SCRIPT KILL` ends those that run now. A lower script-time-limit shortens the "
                   "waits."},
               "Scripts keep %s, and commands that change their keys wait meanwhile. The last one "
               "is the command %s.",
               doctor->has_ended_script ? "running into their limits"
                                        : "running for more than a second",
               doctor->script);
}

/* Another finding of this node says it better. */
static bool is_explained(const struct core *core, enum stall_cause cause)
{
    if (cause == STALL_COMMAND) return doctor_held_ms(core, DOCTOR_SCRIPTS, NULL) > 0;
    return cause == STALL_DISK && (doctor_held_ms(core, DOCTOR_DISK_SLOW, NULL) > 0 ||
                                   doctor_held_ms(core, DOCTOR_DISK_HANGS, NULL) > 0);
}

static void look_at_stalls(struct core *core)
{
    static const char *const advices[STALL_NO_LEADER] = {
        [STALL_PROCESSOR] = "Look at the load of its machine, at swapping, at a container's limit "
                            "of processor time, and at pauses of a virtual machine.",
        [STALL_COMMAND] = "`SLOWLOG GET` on this member has the arguments. Let that client ask for "
                          "less at once.",
        [STALL_WORK] = "Look for large values, and at `SLOWLOG GET` on this member.",
        [STALL_DISK] = "Look at the disk and at what else uses it: `iostat -x 1`, `dmesg`.",
        [STALL_MAJORITY] = "Read the logs of the late members, and look at the network to them."};
    struct doctor *doctor = core->doctor;
    const struct stalls_past *past = &core->stalls->past;
    const uint64_t news = past->count - doctor->held_count;
    char advice[FINDING_TEXT_SIZE];
    doctor->held_count = past->count;
    doctor->held_looks <<= 1;
    /* Each takes a bit of its own, also when one line of the log tells of many. */
    for (uint64_t i = 0; i < news && i < STALLS; i++) doctor->held_looks |= doctor->held_looks + 1;
    if (is_explained(core, past->cause)) doctor->held_looks = 0;
    const uint64_t age_ms = repeats_ms(core, DOCTOR_STALLS, &doctor->held_looks, STALLS);
    if (age_ms == 0) return;
    const bool leads = shard_ready(&core->shard);
    const bool is_machine = past->cause == STALL_PROCESSOR || past->cause == STALL_DISK;
    (void)snprintf(advice, sizeof advice, "%s%s", advices[past->cause],
                   leads && is_machine && peers_other_voters(&core->peers) > 0
                       ? " Meanwhile let another member lead: `kvctl leader transfer NAME`."
                       : "");
    doctor_see(
        core, (struct doctor_sight){DOCTOR_STALLS, FINDING_WARNING, NULL, age_ms, advice},
        "It was held up at least %u times within a minute, and %s. The last time %s.", STALLS,
        leads ? "it leads: clients of all members feel that" : "its clients feel that", past->text);
}

void doctor_look_waits(struct core *core)
{
    look_at_scripts(core);
    look_at_stalls(core);
}
