#include "node/sharding/global/global.h"

#include "node/engine/shard.h"
#include "node/monitoring/monitors.h"
#include "node/runtime/context.h"
#include "node/runtime/net.h"
#include "node/runtime/sharding.h"
#include "node/sharding/global/global_inner.h"
#include "node/sharding/global/global_options.h"
#include "storage/base/mem.h"

#define MONITOR_RENEW_MS 500u

/* The first byte of a message from core 0 to another core of its node. These send only MONITOR lines back. */
enum kind { KIND_OPTIONS = 1, KIND_RESET_STATS, KIND_MONITOR_ON, KIND_MONITOR_OFF };

struct global *global_of(struct core *core)
{
    struct sharding *sharding = core->sharding;
    if (sharding->global == NULL) {
        sharding->global = mem_zero(sizeof *sharding->global);
        list_init(&sharding->global->changes);
    }
    return sharding->global;
}

static void send_to_cores(struct core *core, enum kind kind, struct slice payload)
{
    const struct net *net = core->net;
    struct bus_address to = bus_self(core);
    struct buf body = {0};
    if (to.shard != 0 || !core->shard->is_sharded || net->shard_state == NULL) return;
    buf_u8(&body, (uint8_t)kind);
    buf_append(&body, payload.data, payload.size);
    for (to.shard = 1; to.shard < SHARDS_MAX; to.shard++) {
        if (net->shard_state(net->context, to.shard) == NET_SHARD_RUNNING)
            bus_send(core, to, BUS_GLOBAL, buf_slice(&body));
    }
    buf_close(&body);
}

void global_share_options(struct core *core)
{
    send_to_cores(core, KIND_OPTIONS, slice_of(core->config, sizeof(struct config)));
}

void global_reset_stats(struct core *core)
{
    send_to_cores(core, KIND_RESET_STATS, slice_text(""));
}

static void share_monitors(struct core *core, struct global *global)
{
    const bool is_used = monitors_are_used(core);
    if (is_used ? core->now_ms < global->monitor_ms : global->monitor_ms == 0) return;
    global->monitor_ms = is_used ? core->now_ms + MONITOR_RENEW_MS : 0;
    send_to_cores(core, is_used ? KIND_MONITOR_ON : KIND_MONITOR_OFF, slice_text(""));
}

uint64_t global_turn(struct core *core)
{
    if (core->shard->id != 0) return UINT64_MAX;
    share_monitors(core, global_of(core));
    global_change_reap(core, false);
    return global_sync_turn(core);
}

static void apply_options(struct core *core, const uint8_t *bytes)
{
    struct config *fresh = mem_copy(bytes, sizeof *fresh);
    global_options_apply(core, fresh);
    mem_free(fresh);
}

void global_receive(struct core *core, const struct bus_message *message)
{
    if (message->from.node != message->to.node) return;
    if (message->to.shard == 0) {
        monitors_relay(core, message->body);
        return;
    }
    switch ((enum kind)message->body.data[0]) {
    case KIND_OPTIONS: apply_options(core, message->body.data + 1); break;
    case KIND_RESET_STATS: global_options_reset_stats(core); break;
    case KIND_MONITOR_ON: monitors_enable(core); break;
    case KIND_MONITOR_OFF: monitors_close(core); break;
    }
}

void global_close(struct core *core)
{
    struct global *global = core->sharding->global;
    if (global == NULL) return;
    global_change_reap(core, true);
    for (uint32_t i = 0; i < SHARDS_MAX; i++) rpc_close(&global->targets[i].rpc);
    mem_free(global);
    core->sharding->global = NULL;
}
