#include "tests/sim/sim_machine.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/metadata/bootstrap/admission.h"
#include "node/metadata/bootstrap/removal.h"
#include "raft/wire.h"
#include "storage/base/check.h"
#include "tests/sim/sim.h"
#include "tests/sim/sim_decay.h"

#define ASK_AGAIN_MS 1000u
#define DIES_SHARE 200u  /* of 1000 times that a directory is made or set aside, */
#define DIES_CHANGES 12u /* at one of the first changes */
#define BOOT_WITHIN_MS 500u

static uint64_t below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->members.prng, bound);
}

/* ---- addresses -------------------------------------------------------------------------------------------- */

void sim_machine_address(const struct sim_node *node, char *address, uint64_t size)
{
    (void)snprintf(address, size, "n%u:%u", node->number + 1, node->machine.port);
}

uint32_t sim_machine_at(const struct sim *sim, const char *address)
{
    char *end = NULL;
    if (address[0] != 'n') return UINT32_MAX;
    const uint64_t number = strtoull(address + 1, &end, 10);
    if (*end != ':' || number == 0 || number > sim->node_count) return UINT32_MAX;
    const uint32_t node = (uint32_t)number - 1;
    return strtoull(end + 1, NULL, 10) == sim->nodes[node].machine.port ? node : UINT32_MAX;
}

/* ---- asking ------------------------------------------------------------------------------------------------ */

static void ask_in(struct sim *sim, struct sim_node *node, uint64_t ms)
{
    sim_schedule(sim, sim->now + ms * SIM_MS, SIM_EVENT_CLIENT, SIM_MACHINES_FIRST + node->number,
                 ++node->machine.step);
}

static void hang_up(struct sim *sim, struct sim_machine *machine)
{
    if (machine->conn != NULL) sim_net_end(sim, machine->conn, 0);
    machine->conn = NULL;
    machine->in.size = 0;
}

void sim_machine_step(struct sim *sim, uint32_t number, uint64_t step)
{
    struct sim_node *node = &sim->nodes[number];
    struct sim_machine *machine = &node->machine;
    char line[128];
    char address[32];
    if (step != machine->step || node->core != NULL) return;
    hang_up(sim, machine);
    ask_in(sim, node, ASK_AGAIN_MS);
    machine->conn = sim_net_dial_client(sim, SIM_MACHINES_FIRST + number,
                                        (uint32_t)below(sim, sim->node_count));
    if (machine->conn == NULL) return;
    sim_machine_address(node, address, sizeof address);
    const int size = snprintf(line, sizeof line, "KV.JOIN n%u %s %" PRIu64 " %u\r\n", number + 1,
                              address, machine->directory_id, (unsigned)WIRE_LEVEL);
    (void)sim_net_send(sim, machine->conn, 0, (const uint8_t *)line, (uint64_t)size);
}

void sim_machine_lost(struct sim *sim, uint32_t number)
{
    struct sim_machine *machine = &sim->nodes[number].machine;
    machine->conn = NULL;
    machine->in.size = 0;
}

/* Now and then the process dies in the middle of what @node does with its directory next. */
static void tempt_fate(struct sim *sim, struct sim_node *node)
{
    struct sim_machine *machine = &node->machine;
    if (machine->dies_at > 0) sim_disk_stop_after(&node->disk, machine->dies_at);
    machine->dies_at = 0;
    if (!sim->has_faults || below(sim, 1000) >= DIES_SHARE) return;
    sim_disk_stop_after(&node->disk, 1 + below(sim, DIES_CHANGES));
}

/* True: it died. */
static bool has_died(struct sim *sim, struct sim_node *node)
{
    const bool is_dead = sim_disk_stopped(&node->disk);
    node->disk.stop_in = 0;
    if (!is_dead) return false;
    sim_note(sim, "n%u dies over its directory", node->number + 1);
    node->machine.deaths++;
    sim_disk_crash(&node->disk);
    sim_restart_later(sim, node->number, 1 + below(sim, BOOT_WITHIN_MS));
    return true;
}

/* The reply is a bulk string: "$123", and as many bytes. */
static void let_in(struct sim *sim, struct sim_node *node, struct slice reply)
{
    const uint8_t *end = memchr(reply.data, '\n', reply.size);
    CHECK(end != NULL);
    const uint64_t start = (uint64_t)(end + 1 - reply.data);
    const struct slice admission = slice_of(end + 1, reply.size - start - 2);
    node->disk.capacity = UINT64_MAX;
    tempt_fate(sim, node);
    const enum err err = admission_apply(&node->disk.disk, node->config.name,
                                         node->machine.directory_id, admission);
    if (has_died(sim, node)) return;
    sim_note(sim, "n%u is let in: %s", node->number + 1, err_name(err));
    if (err != OK) {
        sim_fail(sim, "n%u cannot take its admission: %s", node->number + 1, err_name(err));
        return;
    }
    sim->counts.joins++;
    node->durable = (struct check_durable){0};
    sim_restart_later(sim, node->number, 0);
}

void sim_machine_bytes(struct sim *sim, uint32_t number, struct slice bytes)
{
    struct sim_node *node = &sim->nodes[number];
    struct sim_machine *machine = &node->machine;
    buf_append(&machine->in, bytes.data, bytes.size);
    const uint64_t size = sim_client_reply_size(buf_slice(&machine->in));
    if (size == 0) return;
    struct buf reply = {0};
    buf_append(&reply, machine->in.data, size);
    sim_note(sim, "n%u asks to be let in: %.*s", number + 1, reply.data[0] == '-' ? (int)size : 1,
             (const char *)reply.data);
    hang_up(sim, machine);
    if (reply.data[0] == '$' && reply.data[1] != '-' && node->core == NULL) {
        machine->step++; /* It has its answer. */
        let_in(sim, node, buf_slice(&reply));
    } else if (reply.data[0] != '-') {
        sim_fail(sim, "n%u asks to be let in and hears %.*s", number + 1, (int)reply.size,
                 (const char *)reply.data);
    }
    buf_close(&reply);
}

/* ---- starts and ends --------------------------------------------------------------------------------------- */

bool sim_machine_boot(struct sim *sim, struct sim_node *node)
{
    struct sim_machine *machine = &node->machine;
    struct disk *disk = &node->disk.disk;
    char text[REMOVAL_TEXT_SIZE];
    if (!machine->is_there) return false;
    const bool is_joining = machine->joins && !sim_disk_exists(&node->disk, IDENTITY_FILE);
    if (!is_joining && !sim_disk_exists(&node->disk, REMOVAL_FILE)) return true;
    (void)sim_disk_turn(&node->disk, sim->now);
    tempt_fate(sim, node);
    enum err err = removal_read(disk, text);
    /* The process may have died before sim_machine_leave() got that far. */
    if (err == OK) sim_decay_discard_original(sim, node->number);
    if (err == OK && !machine->joins) {
        (void)has_died(sim, node);
        return false;
    }
    if (err == OK || err == ERR_NOT_FOUND) err = removal_forget(disk);
    if (err == OK) err = admission_begin(disk, below(sim, ~0ull), &machine->directory_id);
    if (has_died(sim, node)) return false;
    if (err == ERR_NOSPACE) {
        node->disk.capacity = UINT64_MAX;
        sim_restart_later(sim, node->number, BOOT_WITHIN_MS);
    } else if (err != OK) {
        sim_fail(sim, "n%u cannot begin to join: %s", node->number + 1, err_name(err));
    } else {
        ask_in(sim, node, below(sim, 50));
    }
    return false;
}

void sim_machine_leave(struct sim *sim, struct sim_node *node)
{
    char text[REMOVAL_TEXT_SIZE] = "";
    tempt_fate(sim, node);
    const enum err err = removal_run(&node->disk.disk, node->config.name, text);
    sim->counts.removals++;
    sim_host_wipe(sim, node->number);
    node->durable = (struct check_durable){0};
    if (has_died(sim, node)) return;
    sim_note(sim, "%s (%s)", text, err_name(err));
    if (err == OK) sim_decay_discard_original(sim, node->number);
    if (err == ERR_NOSPACE) {
        node->disk.capacity = UINT64_MAX;
    } else if (err != OK) {
        sim_fail(sim, "n%u cannot set its data aside: %s", node->number + 1, err_name(err));
    }
}

void sim_machine_join(struct sim *sim, uint32_t number, uint64_t ms)
{
    struct sim_machine *machine = &sim->nodes[number].machine;
    machine->is_there = true;
    machine->joins = true;
    if (sim->nodes[number].core == NULL) sim_restart_later(sim, number, below(sim, ms + 1));
}

void sim_machine_stop(struct sim *sim, uint32_t number)
{
    struct sim_node *node = &sim->nodes[number];
    sim_crash(sim, number, false);
    hang_up(sim, &node->machine);
    node->machine.is_there = false;
    node->machine.step++;
}

void sim_machine_wipe(struct sim *sim, uint32_t number)
{
    struct sim_node *node = &sim->nodes[number];
    sim_machine_stop(sim, number);
    sim_note(sim, "n%u gets an empty disk, for good", number + 1);
    sim_decay_discard_original(sim, number);
    sim_disk_wipe(&node->disk);
    sim_host_wipe(sim, number);
    node->durable = (struct check_durable){0};
    node->is_decayed = false;
}

void sim_machine_move(struct sim *sim, uint32_t number)
{
    struct sim_node *node = &sim->nodes[number];
    sim_crash(sim, number, false);
    node->machine.port++;
    sim_machine_address(node, node->config.advertise_peer, sizeof node->config.advertise_peer);
    sim_note(sim, "n%u is at %s from now on", number + 1, node->config.advertise_peer);
    sim_restart_later(sim, number, 1 + below(sim, BOOT_WITHIN_MS));
}
