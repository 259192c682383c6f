#include "node/server/commands/cut_round.h"

#include "node/metadata/map/shard_loss.h"
#include "node/replication/bus/shard_status.h"
#include "node/resp/resp.h"
#include "node/runtime/context.h"
#include "node/runtime/sharding.h"
#include "storage/base/hash.h"

#define TIMEOUT_MS 3000u

void cut_round_close(struct cut_round *round)
{
    for (uint32_t i = 0; i < SHARDS_MAX; i++) rpc_close(&round->shards[i].rpc);
    round->phase = CUT_ROUND_IDLE;
}

/* A shard that is being deleted may never answer. If it still owns slots, their total reveals that. */
static void list_shards(struct core *core, struct cut *cut)
{
    const struct shard_map *map = core->sharding->map;
    *cut = (struct cut){.count = 1};
    for (uint8_t id = 1; map != NULL && id < SHARDS_MAX; id++) {
        const enum shard_state state = map->shards[id].state;
        if (state == SHARD_ACTIVE ||
            (state == SHARD_REMOVING && memchr(map->owners, id, sizeof map->owners) != NULL))
            cut->shards[cut->count++].id = id;
    }
}

static enum err unavailable(uint32_t id, char *message)
{
    return err_say(ERR_AGAIN, message, "shard %u has no reachable leader: %s", id,
                   id != 0 ? SHARD_LOSS_ADVICE : "see kvctl status");
}

static enum err begin_next_phase(struct core *core, struct cut_round *round, char *message)
{
    const enum cut_round_phase phase = ++round->phase;
    const bool is_probe = phase == CUT_ROUND_PROBE || phase == CUT_ROUND_CONFIRM;
    const struct slice args[] = {
        slice_text(is_probe ? CUT_ROUND_PROBE_COMMAND : CUT_ROUND_HOLD_COMMAND),
        slice_text(phase == CUT_ROUND_HOLD ? "on" : "off")};
    if (phase == CUT_ROUND_PROBE) list_shards(core, &round->cut);
    if (phase == CUT_ROUND_RELEASE) round->cut.wall_ms = core->wall_ms;
    for (uint32_t i = 0; i < round->cut.count; i++) {
        const struct bus_address to = shard_status_address(core, round->cut.shards[i].id);
        if (to.node == 0) return unavailable(round->cut.shards[i].id, message);
        rpc_send(core, &round->shards[i].rpc, to, args, is_probe ? 1 : 2);
    }
    return ERR_MORE;
}

static bool decode_report(struct slice bytes, struct cut_round_report *report)
{
    struct resp_reply reply = {0};
    const bool is_valid = resp_read(&reply, bytes) == RESP_OK && reply.nodes->kind == RESP_BULK &&
                          reply.nodes->text.size >= sizeof *report;
    if (is_valid) memcpy(report, reply.nodes->text.data, sizeof *report);
    resp_reply_close(&reply);
    return is_valid;
}

static enum err collect_reports(struct core *core, struct cut_round *round, char *message)
{
    enum err err = OK;
    for (uint32_t i = 0; i < round->cut.count; i++) {
        struct cut_round_shard *shard = &round->shards[i];
        struct slice reply;
        if (shard->rpc.pending_count == 0) continue;
        const enum rpc_result result = rpc_poll(core, &shard->rpc, TIMEOUT_MS, &reply);
        if (result == RPC_WAITING) {
            err = ERR_MORE;
        } else if (result == RPC_FAILED || !decode_report(reply, &shard->reports[round->phase])) {
            return unavailable(round->cut.shards[i].id, message);
        }
    }
    return err;
}

/* Returns why a shard's @reports are not consistent, or NULL. */
static const char *find_conflict(const struct cut_round_report *reports)
{
    const struct cut_round_report *last = &reports[CUT_ROUND_CONFIRM];
    for (uint32_t phase = CUT_ROUND_PROBE; phase < CUT_ROUND_CONFIRM; phase++) {
        if (reports[phase].cluster_id != last->cluster_id || reports[phase].term != last->term)
            return "its leader changed";
    }
    if (reports[CUT_ROUND_PROBE].ownership_hash != last->ownership_hash)
        return "slots were handed over";
    if (reports[CUT_ROUND_HOLD].index != reports[CUT_ROUND_RELEASE].index)
        return "it resumed writing before the slowest shard had answered";
    return last->index < reports[CUT_ROUND_HOLD].index ? "an entry is not committed yet" : NULL;
}

enum err cut_round_conclude(struct cut_round *round, char *message)
{
    struct cut *cut = &round->cut;
    uint64_t slot_count = 0;
    for (uint32_t i = 0; i < cut->count; i++) {
        const struct cut_round_report *reports = round->shards[i].reports;
        const struct cut_round_report *last = &reports[CUT_ROUND_CONFIRM];
        const uint64_t identity[] = {last->cluster_id, last->ownership_hash};
        const char *conflict = find_conflict(reports);
        if (conflict != NULL)
            return err_say(ERR_AGAIN, message, "shard %u: %s", cut->shards[i].id, conflict);
        cut->shards[i].cluster_id = last->cluster_id;
        cut->shards[i].index = reports[CUT_ROUND_HOLD].index;
        cut->ownership_hash = hash64_seeded(identity, sizeof identity, cut->ownership_hash);
        slot_count += last->slot_count;
    }
    if (slot_count == (uint64_t)SPACE_DATABASES * SLOT_COUNT) return OK;
    return err_say(ERR_AGAIN, message, "slots are being handed over: see kvctl shard list");
}

enum err cut_round_step(struct core *core, struct cut_round *round, char *message)
{
    enum err err = collect_reports(core, round, message);
    if (err == OK)
        err = round->phase == CUT_ROUND_CONFIRM ? cut_round_conclude(round, message)
                                                : begin_next_phase(core, round, message);
    if (err == OK) round->phase = CUT_ROUND_IDLE;
    if (err == ERR_AGAIN) cut_round_close(round);
    return err;
}
