#include "tests/sim/sim_host.h"

#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "tests/sim/sim.h"
#include "tests/sim/sim_handoff.h"

#define THREAD_DELAY_MAX (20u * SIM_MS)

static struct sim_node *sibling(const struct sim_node *node, uint8_t shard)
{
    return sim_core(node->sim, shard, node->number);
}

static void schedule(struct sim_node *node)
{
    struct sim *sim = node->sim;
    node->host.is_running = true;
    sim_schedule(sim, sim->now + sim_below(sim, THREAD_DELAY_MAX), SIM_EVENT_HOST, node->id,
                 node->life);
}

static bool shard_send(void *context, uint8_t id, const uint8_t *data, uint64_t size)
{
    const struct sim_node *from = context;
    struct sim_node *to = sibling(from, id);
    if (to == NULL || from->is_dying || (to->core == NULL && !to->host.is_running)) return false;
    for (struct reader messages = reader_of(slice_of(data, size)); messages.at != messages.end;) {
        const struct slice message = reader_sized(&messages);
        const uint32_t type = 1u << message.data[0];
        if ((to->host.lost_types & type) != 0) continue;
        const uint64_t router = message.data[1] == 0 ? get_u64(message.data + 3) : 0;
        const bool is_held = (to->host.held_types & type) != 0 &&
                             (to->host.held_router == 0 || to->host.held_router == router);
        buf_sized(is_held ? &to->host.held : &to->host.inbox, message);
    }
    if (to->core != NULL) sim_wake(to->sim, to->id);
    return true;
}

void sim_host_deliver_held(struct sim_host *host)
{
    buf_append(&host->inbox, host->held.data, host->held.size);
    buf_close(&host->held);
    host->held_types = 0;
}

static void shard_start(void *context, const struct net_shard *shard)
{
    const struct sim_node *first = context;
    CHECK(first->shard_id == 0);
    CHECK(shard->id > 0);
    sim_add_cores(first->sim, shard->id);
    struct sim_node *node = sibling(first, shard->id);
    if (node->host.is_running || first->host.is_stopping) return;
    node->host.node_id = shard->node_id;
    node->host.setup.size = 0;
    buf_append(&node->host.setup, shard->setup, shard->setup_size);
    node->config = first->config;
    schedule(node);
}

static void shard_delete(void *context, uint8_t id)
{
    struct sim_node *node = sibling(context, id);
    CHECK(id > 0);
    if (node == NULL || node->host.is_deleting) return;
    node->host.is_deleting = true;
    schedule(node);
}

static void shard_stop(void *context, uint8_t id)
{
    struct sim_node *node = sibling(context, id);
    if (node->core == NULL) {
        sim_end_core(node->sim, node, false);
    } else {
        core_stop(node->core, sim_node_now_ms(node));
        sim_wake(node->sim, node->id);
    }
}

static enum net_shard_state shard_state(void *context, uint8_t id)
{
    const struct sim_node *node = sibling(context, id);
    if (node == NULL) return NET_SHARD_ABSENT;
    if (node->host.is_running || node->core != NULL) return NET_SHARD_RUNNING;
    return node->host.has_directory ? NET_SHARD_STOPPED : NET_SHARD_ABSENT;
}

void sim_host_bind(struct sim_node *node, struct net *net)
{
    if (node->shard_id == 0) node->host.ceiling = mem_zero(sizeof *node->host.ceiling);
    net->ceiling = node->sim->nodes[node->number].host.ceiling;
    net->shard_stop = shard_stop;
    sim_handoff_bind(node, net);
    net->shard_send = shard_send;
    net->shard_start = shard_start;
    net->shard_delete = shard_delete;
    net->shard_state = shard_state;
}

static void delete_directory(struct sim_node *node)
{
    sim_disk_wipe(&node->disk);
    node->disk.capacity = UINT64_MAX;
    node->disk.read_error[0] = 0;
    node->host.has_directory = false;
    node->durable = (struct check_durable){0};
    if (!node->has_stranger) node->is_decayed = false;
}

void sim_host_step(struct sim *sim, struct sim_node *node)
{
    if (sim_node_frozen(node)) {
        schedule(node);
    } else if (node->host.is_deleting) {
        sim_note(sim, "n%u deletes its replica", node->number + 1);
        sim->counts.replicas_deleted++;
        sim_end_core(sim, node, false);
        delete_directory(node);
    } else if (sibling(node, 0)->host.is_stopping) {
        sim_host_ended(sim, node);
    } else {
        node->host.has_directory = true;
        (void)sim_start(sim, node->id); /* It reports an unexpected failure itself. */
    }
}

void sim_host_turn(struct sim *sim, struct sim_node *node)
{
    const struct sim_node *first = sibling(node, 0);
    node->config.other_shard_count = 0;
    for (uint32_t id = first->id + sim->node_count; id < sim->core_count; id += sim->node_count)
        node->config.other_shard_count += sim->nodes[id].host.is_running;
    /* Only scenarios with a memory limit share it. */
    if (first->config.heap_size_max != UINT64_MAX) {
        const struct ceiling *ceiling = node->net.ceiling;
        node->config.memory_size = first->config.memory_size;
        node->config.other_index_size = ceiling_total_size(ceiling) -
                                        ceiling->sizes[node->shard_id];
    }
    if (node != first && !node->host.is_stopping && core_drained(first->core)) {
        node->host.is_stopping = true;
        core_stop(node->core, sim_node_now_ms(node));
    }
    sim_handoff_turn(node);
    if (node->host.inbox.size == 0) return;
    struct buf bytes = node->host.inbox;
    node->host.inbox = (struct buf){0};
    core_bus_bytes(node->core, bytes.data, bytes.size);
    buf_close(&bytes);
}

void sim_host_stop(struct sim *sim, uint32_t number)
{
    sim->nodes[number].host.is_stopping = true;
    for (uint32_t id = number; id < sim->core_count; id += sim->node_count) {
        struct sim_node *node = &sim->nodes[id];
        if (node->core == NULL) continue;
        if (id == number) {
            core_stop(node->core, sim_node_now_ms(node));
        } else {
            core_hand_over(node->core, sim_node_now_ms(node));
        }
        sim_wake(sim, id);
    }
}

void sim_host_ended(struct sim *sim, struct sim_node *node)
{
    struct sim_host *host = &node->host;
    if (host->is_deleting && sim_chance(sim, 500)) delete_directory(node);
    if (host->is_running) node->life++; /* Cancels a scheduled start. */
    host->is_running = host->is_deleting = host->is_stopping = false;
    host->inbox.size = 0;
    ceiling_release(node->net.ceiling, node->shard_id);
    if (node->shard_id == 0) memset(host->ceiling, 0, sizeof *host->ceiling);
    sim_handoff_close_all(&host->handoffs);
}

void sim_host_wipe(struct sim *sim, uint32_t number)
{
    for (uint32_t id = number + sim->node_count; id < sim->core_count; id += sim->node_count)
        delete_directory(&sim->nodes[id]);
}

void sim_host_close(struct sim_host *host)
{
    sim_handoff_close_all(&host->handoffs);
    mem_free(host->ceiling);
    buf_close(&host->setup);
    buf_close(&host->inbox);
}
