/* cmd_doctor.c - KV.DOCTOR: the findings of this node and of the members that it hears from. */
#include "node/engine/eval.h"
#include "node/engine/shard.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/monitoring/backup_status.h"
#include "node/monitoring/doctor.h"
#include "node/monitoring/doctor_zones.h"
#include "node/monitoring/events.h"
#include "node/monitoring/flush_list.h"
#include "node/monitoring/health.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/shard_view.h"
#include "node/monitoring/undo_status.h"
#include "node/replication/bus/shard_status.h"
#include "node/replication/bus/topology.h"
#include "node/replication/membership/member_shards.h"
#include "node/runtime/context.h"
#include "node/sharding/global/option_overrides.h"
#include "storage/base/mem.h"

static void put_finding(struct eval *eval, const struct finding *finding)
{
    resp_put_map(eval->out, 6, eval->protocol);
    eval_field(eval, "code", finding->code);
    eval_field(eval, "severity", finding_severity_name(finding->severity));
    eval_field(eval, "member", finding->member);
    eval_field_int(eval, "since_ms", finding->since_ms);
    eval_field(eval, "what", finding->what);
    eval_field(eval, "advice", finding->advice);
}

static void put_backup_status(struct eval *eval)
{
    const uint64_t age_ms = backup_status_age_ms(eval->core);
    eval_field_int(eval, "backup_missing", backup_status_is_missing(eval->core));
    resp_put_text(eval->out, "backup_age_ms");
    resp_put_int(eval->out, age_ms != BACKUP_STATUS_NONE ? (int64_t)age_ms : -1);
}

/* Lists the flush events, newest first. */
static void put_flushes(struct eval *eval)
{
    struct flush_report *reports = mem_alloc(EVENTS_MAX * sizeof *reports);
    const size_t count = flush_list_collect(eval->core, reports);
    resp_put_text(eval->out, "flushes");
    resp_put_array(eval->out, count);
    for (size_t i = 0; i < count; i++) {
        const struct flush_report flush = reports[i];
        resp_put_map(eval->out, 7 + (flush.shard >= 0), eval->protocol);
        eval_field_int(eval, "time_ms", flush.time_ms);
        eval_field_int(eval, "before_time_ms", flush.before_time_ms);
        eval_field_int(eval, "databases", flush.databases);
        if (flush.shard >= 0) eval_field_int(eval, "shard", (uint64_t)flush.shard);
        eval_field_int(eval, "revision_before", flush.revision_before);
        eval_field(eval, "text", flush.text);
        eval_field(eval, "undo_state", undo_status_flush_name(flush.undo.state));
        eval_field_int(eval, "undo_until_ms", flush.undo.until_ms);
    }
    mem_free(reports);
}

static void put_zones(struct eval *eval)
{
    struct zone_verdict verdict = {.tolerance = ZONE_TOLERANCE_UNKNOWN};
    if (eval->shard->id == 0 && eval->shard->store != NULL) doctor_zones_get(eval->core, &verdict);
    eval_field(eval, "zone_tolerance", doctor_zones_name(verdict.tolerance));
    eval_field(eval, "member_without_zone", verdict.member);
    resp_put_text(eval->out, "zone_failures");
    resp_put_array(eval->out, verdict.failure_count);
    for (uint32_t i = 0; i < verdict.failure_count; i++) {
        const struct zone_failure *failure = &verdict.failures[i];
        resp_put_map(eval->out, 2, eval->protocol);
        eval_field(eval, "zone", failure->zone);
        resp_put_text(eval->out, "shards");
        resp_put_array(eval->out, (uint64_t)__builtin_popcountll(failure->shards));
        for (uint64_t left = failure->shards; left != 0; left &= left - 1)
            resp_put_int(eval->out, __builtin_ctzll(left));
    }
}

/* Maps the name of each member that gives up its leaderships to the reason. */
static void put_unfit_leaders(struct eval *eval)
{
    const struct peers *peers = eval->core->peers;
    uint64_t nodes[PEERS_MAX + 1];
    uint32_t count = 0;
    for (uint32_t i = 0; i <= peers->count; i++) {
        nodes[count] = i < peers->count ? peers->list[i].identity.node_id : peers->self.node_id;
        count += health_unfit_reason(eval->core, nodes[count]) != NULL;
    }

    resp_put_text(eval->out, "unfit_leaders");
    resp_put_map(eval->out, count, eval->protocol);
    for (uint32_t i = 0; i < count; i++)
        eval_field(eval, peers_name(peers, nodes[i]), health_unfit_reason(eval->core, nodes[i]));
}

/* Only the leader of a shard reports its keys. */
static bool are_shards_current(const struct core *core)
{
    const struct shard_map *map = topology_map(core);
    for (uint32_t id = 1; map != NULL && id < SHARDS_MAX; id++)
        if (map->shards[id].state == SHARD_ACTIVE &&
            (shard_status_leader(core, id) == 0 || shard_view_leader(core, id) == NULL))
            return false;
    return true;
}

void cmd_kv_doctor(struct eval *eval)
{
    const struct findings *findings = doctor_findings(eval->core);
    const struct findings *unsettled = doctor_unfiltered(eval->core);
    const bool has_shards = eval->shard->id == 0 && member_shards_exist(topology_map(eval->core));
    resp_put_map(eval->out, 15 + has_shards, eval->protocol);
    eval_field(eval, "node", eval->core->identity->name);
    eval_field_int(eval, "time_ms", eval->core->wall_ms);
    resp_put_text(eval->out, "findings");
    resp_put_array(eval->out, findings->count);
    for (uint32_t i = 0; i < findings->count; i++) put_finding(eval, &findings->list[i]);
    resp_put_text(eval->out, "consequences");
    resp_put_array(eval->out, unsettled->count - findings->count);
    for (uint32_t i = 0; i < unsettled->count; i++) {
        const struct finding *finding = &unsettled->list[i];
        if (findings_find(findings, finding->code, finding->member) == NULL)
            put_finding(eval, finding);
    }
    put_backup_status(eval);
    put_flushes(eval);
    if (has_shards) {
        const int32_t tolerance = shard_view_fault_tolerance(eval->core);
        eval_field_int(eval, "fault_tolerance", tolerance > 0 ? (uint64_t)tolerance : 0);
    }
    eval_field_int(eval, "undo_since_ms",
                   eval->shard->id == 0 ? undo_status_get(eval->core).since_ms : 0);
    put_zones(eval);
    put_unfit_leaders(eval);
    eval_field_int(eval, "current", readiness_is_current(eval->core));
    eval_field_int(eval, "shards_current", are_shards_current(eval->core));

    struct json json = {.out = eval->out,
                        .form = eval->protocol == 3 ? JSON_AS_RESP3 : JSON_AS_RESP2};
    resp_put_text(eval->out, "overrides");
    option_overrides_put(eval->core, &json);
}
