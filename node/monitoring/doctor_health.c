/* doctor_health.c - reports this node's verdict on itself (health.h) as a finding. */
#include <inttypes.h>
#include <stdio.h>

#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/health.h"
#include "node/runtime/context.h"
#include "raft/peer.h"

#define DISK_ADVICE "Check the disk and other processes that use it: `iostat -x 1`, `dmesg`."
#define NETWORK_ADVICE "Check for packet loss and congestion: `ss -ti`, `ip -s link`, `mtr`."

/* doctor_cluster.c reports a link that is down, with the reason. */
static const struct text {
    enum doctor_kind kind;
    const char *what, *advice;
} texts[HEALTH_CAUSES] = {
    [HEALTH_READS_HANG] = {DOCTOR_READS_HANG, "Disk reads hang or fail", DISK_ADVICE},
    [HEALTH_THREAD_STUCK] = {DOCTOR_THREAD_STUCK, "A thread makes no progress",
                             "Check the member's log and disk, and restart it."},
    [HEALTH_CRASH_LOOP] = {DOCTOR_CRASH_LOOP, "The member has crashed repeatedly",
                           "Read the crash reports in its log."},
    [HEALTH_SHARD_UNREACHABLE] =
        {DOCTOR_PROBE_FAILS, "Commands fail on this member, although the shard has a quorum",
         "Check the network between it and the shard's leader. If that works, restart the member."},
    [HEALTH_CPU_STARVED] = {DOCTOR_CPU_STARVED, "A lack of CPU time delays the member's replies by",
                            "Check its CPU quota, steal time, swapping and other processes: "
                            "`vmstat 1`."},
    [HEALTH_NETWORK_SLOW] = {DOCTOR_NETWORK_SLOW, "The network delays the member's replies by",
                             NETWORK_ADVICE},
    [HEALTH_LINK_SLOW] = {DOCTOR_LINK_SLOW, "One link delays the member's replies by",
                          NETWORK_ADVICE},
    [HEALTH_READS_SLOW] = {DOCTOR_READS_SLOW, "The disk is slow: a read takes", DISK_ADVICE},
    [HEALTH_WRITES_SLOW] = {DOCTOR_DISK_SLOW, "The disk is slow: a write with fsync takes",
                            DISK_ADVICE},
};

void doctor_check_health(struct core *core)
{
    const struct health_verdict verdict = health_verdict(core);
    const struct text *text = &texts[verdict.cause];
    char detail[NAME_SIZE_MAX + 96] = "";
    if (text->what == NULL) return;

    if (verdict.own_us != 0) {
        const bool is_link = verdict.cause == HEALTH_LINK_SLOW;
        (void)snprintf(
            detail, sizeof detail, " %" PRIu64 " ms, against %" PRIu64 " ms on other members%s%s",
            verdict.own_us / 1000, verdict.other_us / 1000, is_link ? ". It leads to " : "",
            is_link ? peers_name(core->peers, verdict.subject) : "");
    } else if (verdict.subject != 0) {
        (void)snprintf(detail, sizeof detail, " (shard %d)", __builtin_ctzll(verdict.subject));
    }
    const bool hangs = verdict.cause == HEALTH_READS_HANG || verdict.cause == HEALTH_THREAD_STUCK;
    doctor_observe(core, text->kind, hangs ? FINDING_CRITICAL : FINDING_WARNING, NULL, 0,
                   text->advice, "%s%s.%s", text->what, detail,
                   health_unready_reason(core) != NULL ? " It reports that it is not ready." : "");
}
