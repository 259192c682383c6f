#include "tests/sim/sim_member.h"

#include <stdio.h>
#include <string.h>

#include "node/monitoring/doctor.h"
#include "node/server/core_inner.h"
#include "raft/guard.h"
#include "raft/replica.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "tests/sim/sim.h"
#include "tests/sim/sim_decay.h"

#define PATIENCE_MS 1500u
#define PAUSE_MS 500u /* at most, between two wishes */
#define GIVE_UP_MS 3000u
#define MEMBERS_WANTED 5u /* more are added seldom */

static uint64_t below(struct sim *sim, uint64_t bound)
{
    return prng_below(&sim->members.prng, bound);
}

static void step_in(struct sim *sim, uint64_t ms)
{
    sim_schedule(sim, sim->now + ms * SIM_MS, SIM_EVENT_CLIENT, SIM_OPERATOR, ++sim->members.step);
}

bool sim_member_is(const struct sim *sim, uint32_t node)
{
    if (node >= sim->node_count && !sim->nodes[node].host.has_directory) return false;
    return !sim->members.is_on || sim->members.wishes[node % sim->node_count] != SIM_WISH_OUT;
}

static uint32_t count(const struct sim *sim, enum sim_wish least)
{
    uint32_t sum = 0;
    for (uint32_t i = 0; i < sim->node_count; i++) sum += sim->members.wishes[i] >= least;
    return sum;
}

uint32_t sim_member_count(const struct sim *sim)
{
    return sim->members.is_on ? count(sim, SIM_WISH_LEARNER) : sim->node_count;
}

/* ---- what is, and what was agreed -------------------------------------------------------------------------- */

static enum sim_wish role_of(const struct replica_member *members, uint32_t count,
                             const struct sim *sim, uint32_t node)
{
    for (uint32_t i = 0; i < count; i++) {
        if (sim_machine_at(sim, members[i].address) != node) continue;
        return members[i].is_voter ? SIM_WISH_VOTER : SIM_WISH_LEARNER;
    }
    return SIM_WISH_OUT;
}

/* As the leader has them; 0: nobody leads, or they are changing. */
static uint32_t members_now(struct sim *sim, struct replica_member *members)
{
    const uint32_t leader = sim_leader(sim);
    if (leader == UINT32_MAX) return 0;
    const struct replica *replica = core_replica(sim->nodes[leader].core);
    if (!replica_ready(replica) || replica_is_changing(replica)) return 0;
    return replica_members(replica, members, SIM_NODES_MAX);
}

static bool is_as_agreed(struct sim *sim)
{
    struct replica_member members[SIM_NODES_MAX];
    const uint32_t found = members_now(sim, members);
    if (found != sim_member_count(sim)) return false;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if (role_of(members, found, sim, i) != sim->members.wishes[i]) return false;
    }
    return true;
}

/* Nobody whom @node knows is a member where it knows it, so that it cannot hear that it was removed. */
static bool is_forlorn(const struct sim *sim, uint32_t node)
{
    const struct core *core = sim->nodes[node].core;
    for (uint32_t i = 0; i < core_peer_count(core); i++) {
        uint64_t id = 0;
        const char *address = NULL;
        core_peer_get(core, i, &id, &address);
        const uint32_t at = sim_machine_at(sim, address);
        if (at != UINT32_MAX && sim_member_is(sim, at)) return false;
    }
    return true;
}

/* Who is a member runs, and nobody else does. */
static bool runs_rightly(const struct sim *sim, uint32_t node)
{
    if (sim_member_is(sim, node)) return sim->nodes[node].core != NULL;
    return sim->nodes[node].core == NULL || is_forlorn(sim, node);
}

/* A removed node that cannot hear of its removal does not join again by itself. The operator then does what the reply
 * to KV.MEMBER REPLACE says, and starts it with an empty directory. */
static void empty_forlorn_nodes(struct sim *sim)
{
    struct replica_member members[SIM_NODES_MAX];
    const uint32_t found = members_now(sim, members);
    for (uint32_t i = 0; i < sim->node_count && found > 0; i++) {
        if (!sim_member_is(sim, i) || sim->members.past[i] == SIM_WISH_OUT) continue;
        if (sim->nodes[i].core == NULL || role_of(members, found, sim, i) != SIM_WISH_OUT) continue;
        if (!is_forlorn(sim, i)) continue;
        sim_machine_wipe(sim, i);
        sim_machine_join(sim, i, 0);
    }
}

bool sim_member_settled(struct sim *sim)
{
    if (!sim->members.is_on) return true;
    if (sim->members.deed != SIM_DEED_NONE || !is_as_agreed(sim)) return false;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        if (!runs_rightly(sim, i)) return false;
    }
    return true;
}

void sim_member_fail(struct sim *sim)
{
    static const char *const names[] = {"out", "a learner", "a voter"};
    struct replica_member members[SIM_NODES_MAX];
    char text[400] = "";
    const uint32_t found = members_now(sim, members);
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const enum sim_wish role = role_of(members, found, sim, i);
        const bool runs = sim->nodes[i].core != NULL;
        const size_t size = strlen(text);
        if (role == sim->members.wishes[i] && runs_rightly(sim, i)) continue;
        (void)snprintf(text + size, sizeof text - size, " n%u shall be %s, is %s%s;", i + 1,
                       names[sim->members.wishes[i]], names[role], runs ? " and runs" : "");
    }
    if (sim->members.deed != SIM_DEED_NONE) {
        const size_t size = strlen(text);
        (void)snprintf(text + size, sizeof text - size, " a command about n%u is not answered",
                       sim->members.target + 1);
    }
    const uint32_t leader = sim_leader(sim);
    sim_fail(sim, "the members are not as agreed:%s held: %.120s", text,
             leader == UINT32_MAX ? "no leader" : sim->nodes[leader].core->member_reconcile->why);
}

/* ---- wishes -------------------------------------------------------------------------------------------------- */

static uint32_t some_node(struct sim *sim, enum sim_wish least, enum sim_wish most)
{
    uint32_t found = UINT32_MAX;
    uint64_t seen = 0;
    for (uint32_t i = 0; i < sim->node_count; i++) {
        const enum sim_wish wish = sim->members.wishes[i];
        if (wish >= least && wish <= most && below(sim, ++seen) == 0) found = i;
    }
    return found;
}

/* The id of the member at machine @node, as committed; 0: none. */
static uint64_t committed_id(const struct sim *sim, const struct sim_shard *shard, uint32_t node)
{
    struct guard_configuration members;
    if (guard_decode_configuration(buf_slice(&shard->member.payload), &members) != OK) return 0;
    for (uint32_t i = 0; i < members.count; i++) {
        if (sim_machine_at(sim, members.members[i].address) == node) return members.members[i].id;
    }
    return 0;
}

bool sim_member_has_lost(const struct sim *sim)
{
    struct guard_configuration members;
    for (const struct sim_shard *shard = sim->shards; shard < sim->shards + sim->shard_count;
         shard++) {
        if (shard->lost_id == 0) continue;
        if (guard_decode_configuration(buf_slice(&shard->member.payload), &members) != OK ||
            guard_role(&members, shard->lost_id) != GUARD_NO_MEMBER)
            return true;
    }
    return false;
}

bool sim_member_has_spares(const struct sim *sim, uint32_t id)
{
    const struct sim_shard *shard = sim->nodes[id].shard;
    const uint32_t node = sim->nodes[id].number;
    struct guard_configuration members;
    uint32_t spares = 0;
    if (!sim_node_is_dynamic(&sim->nodes[id])) return sim->node_count >= 3;
    if (shard == NULL || sim_member_has_lost(sim) || !sim_member_is(sim, node)) return false;
    if (guard_decode_configuration(buf_slice(&shard->member.payload), &members) != OK) return false;
    for (uint32_t i = 0; i < members.count; i++) {
        const uint32_t at = sim_machine_at(sim, members.members[i].address);
        const bool stays = at < sim->node_count && sim->members.wishes[at] == SIM_WISH_VOTER;
        spares += members.members[i].role == GUARD_VOTER && at != node && stays;
    }
    return spares >= 2;
}

/* What the patient lost is owed all the same: two others keep it. */
static bool may_go(const struct sim *sim, uint32_t node)
{
    if (!sim_decay_any(sim) || node == sim->patient) return true;
    const uint32_t others = count(sim, SIM_WISH_VOTER) -
                            (sim->members.wishes[sim->patient] == SIM_WISH_VOTER) -
                            (sim->members.wishes[node] == SIM_WISH_VOTER);
    return others >= 2;
}

/* A disk may be lost for good while all others have what was acknowledged, or will have. */
static bool may_lose_disk(struct sim *sim)
{
    if (sim_member_has_lost(sim)) return false; /* It stands where its successor will. */
    for (uint32_t i = 0; i < sim->core_count; i++) {
        if (sim->nodes[i].host.has_directory && !sim_member_has_spares(sim, i)) return false;
        if (sim_disk_exists(&sim->nodes[i].disk, "shard-0000/QUARANTINE")) return false;
    }
    return count(sim, SIM_WISH_VOTER) >= 3 && is_as_agreed(sim) && !sim_decay_any(sim);
}

static void lose_disk(struct sim *sim, uint32_t node)
{
    for (uint32_t id = node; id < sim->core_count; id += sim->node_count) {
        struct sim_shard *shard = sim->nodes[id].shard;
        if (sim_member_is(sim, id)) shard->lost_id = committed_id(sim, shard, node);
    }
    sim_machine_wipe(sim, node);
}

static void begin(struct sim *sim, enum sim_deed deed, uint32_t target, enum sim_wish wanted)
{
    struct sim_members *members = &sim->members;
    if (target == UINT32_MAX) return;
    members->deed = deed;
    members->target = target;
    members->wanted = wanted;
    members->is_doubtful = false;
    members->began = sim->now;
}

/* Somebody who was removed comes back, as often as not. */
static uint32_t some_newcomer(struct sim *sim)
{
    const uint32_t target = some_node(sim, SIM_WISH_OUT, SIM_WISH_OUT);
    for (uint32_t i = 0; i < sim->node_count && below(sim, 2) == 0; i++) {
        const bool is_out = sim->members.wishes[i] == SIM_WISH_OUT;
        if (is_out && sim->members.past[i] != SIM_WISH_OUT) return i;
    }
    return target;
}

static void choose_newcomer(struct sim *sim)
{
    struct replica_member members[SIM_NODES_MAX];
    const uint32_t target = some_newcomer(sim);
    const bool learns = below(sim, 2) == 0;
    const uint32_t found = members_now(sim, members);
    /* Who was removed may still be there. */
    if (target == UINT32_MAX || found == 0) return;
    if (role_of(members, found, sim, target) != SIM_WISH_OUT) return;
    /* Its old directory may still be there. If that has a KV.JOIN in flight, it could be admitted after its end, and
     * the operator would have to replace it. */
    if (below(sim, 2) == 0 && sim->nodes[target].machine.conn == NULL)
        sim_machine_wipe(sim, target);
    sim_machine_join(sim, target, 1500);
    begin(sim, SIM_DEED_ADD, target, learns ? SIM_WISH_LEARNER : SIM_WISH_VOTER);
}

static void choose(struct sim *sim)
{
    const uint32_t members = count(sim, SIM_WISH_LEARNER);
    const uint64_t choice = below(sim, 100);
    const uint32_t learner = some_node(sim, SIM_WISH_LEARNER, SIM_WISH_LEARNER);
    if (learner != UINT32_MAX && below(sim, 4) == 0) {
        begin(sim, SIM_DEED_PROMOTE, learner, SIM_WISH_VOTER);
    } else if (choice < (members < MEMBERS_WANTED ? 45u : 10u)) {
        choose_newcomer(sim);
    } else if (choice < 70) {
        const uint32_t target = some_node(sim, SIM_WISH_LEARNER, SIM_WISH_VOTER);
        if (members > 1 && may_go(sim, target)) begin(sim, SIM_DEED_REMOVE, target, SIM_WISH_OUT);
    } else if (choice < 85) {
        const uint32_t target = some_node(sim, SIM_WISH_LEARNER, SIM_WISH_VOTER);
        if (!may_lose_disk(sim)) return;
        lose_disk(sim, target);
        begin(sim, SIM_DEED_REPLACE, target, sim->members.wishes[target]);
    } else if (is_as_agreed(sim)) {
        const uint32_t target = some_node(sim, SIM_WISH_LEARNER, SIM_WISH_VOTER);
        sim_machine_move(sim, target);
        begin(sim, SIM_DEED_MOVE, target, sim->members.wishes[target]);
    }
}

/* ---- commands ------------------------------------------------------------------------------------------------- */

/* This finding outlasts the faults by minutes. */
static bool has_flapped(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->node_count; i++) {
        struct core *core = sim->nodes[i].core;
        for (uint32_t k = 0; core != NULL && k < sim->node_count; k++) {
            if (findings_find(doctor_unfiltered(core), doctor_code(DOCTOR_FLAPS),
                              sim->nodes[k].config.name) != NULL)
                return true;
        }
    }
    return false;
}

static void put_command(const struct sim *sim, char *line, uint64_t size)
{
    const struct sim_members *members = &sim->members;
    const uint32_t number = members->target + 1;
    char address[32];
    sim_machine_address(&sim->nodes[members->target], address, sizeof address);
    switch (members->deed) {
    case SIM_DEED_ADD:
        (void)snprintf(line, size, "KV.MEMBER ADD n%u %s%s\r\n", number, address,
                       members->wanted == SIM_WISH_LEARNER ? " LEARNER" : "");
        return;
    case SIM_DEED_RETURN:
        (void)snprintf(line, size, "KV.MEMBER REPLACE n%u %s\r\n", number, address);
        return;
    case SIM_DEED_REMOVE:
        /* Some removals are thus rejected while a node is down. */
        (void)snprintf(line, size, "KV.MEMBER REMOVE n%u%s\r\n", number,
                       number % 4 != 0 || (members->is_final && has_flapped(sim)) ? " CONFIRM"
                                                                                  : "");
        return;
    case SIM_DEED_PROMOTE: (void)snprintf(line, size, "KV.MEMBER PROMOTE n%u\r\n", number); return;
    case SIM_DEED_REPLACE: (void)snprintf(line, size, "KV.MEMBER REPLACE n%u\r\n", number); return;
    case SIM_DEED_MOVE:
        (void)snprintf(line, size, "KV.MEMBER ADDRESS n%u %s\r\n", number, address);
        return;
    case SIM_DEED_NONE:
    case SIM_DEED_COUNT: break;
    }
    UNREACHABLE();
}

static void hang_up(struct sim *sim)
{
    if (sim->members.conn != NULL) sim_net_end(sim, sim->members.conn, 0);
    sim->members.conn = NULL;
    sim->members.in.size = 0;
}

void sim_member_step(struct sim *sim, uint64_t step)
{
    struct sim_members *members = &sim->members;
    char line[96];
    if (step != members->step) return;
    if (members->conn != NULL) members->is_doubtful = true; /* No answer came. */
    hang_up(sim);
    if (members->deed == SIM_DEED_NONE && members->is_final) {
        empty_forlorn_nodes(sim);
        if (!is_as_agreed(sim)) step_in(sim, PATIENCE_MS);
        return;
    }
    if (members->deed == SIM_DEED_NONE) choose(sim);
    step_in(sim, members->deed == SIM_DEED_NONE ? 1 + below(sim, PAUSE_MS) : PATIENCE_MS);
    if (members->deed == SIM_DEED_NONE) return;
    members->conn = sim_net_dial_client(sim, SIM_OPERATOR, (uint32_t)below(sim, sim->node_count));
    if (members->conn == NULL) {
        step_in(sim, 5 + below(sim, 50));
        return;
    }
    put_command(sim, line, sizeof line);
    (void)sim_net_send(sim, members->conn, 0, (const uint8_t *)line, strlen(line));
}

void sim_member_lost(struct sim *sim)
{
    sim->members.conn = NULL;
    sim->members.in.size = 0;
    sim->members.is_doubtful = true;
    step_in(sim, 1 + below(sim, 100));
}

/* ---- answers ---------------------------------------------------------------------------------------------------- */

static void done(struct sim *sim)
{
    struct sim_members *members = &sim->members;
    enum sim_wish *wish = &members->wishes[members->target];
    if (members->deed == SIM_DEED_REMOVE) members->past[members->target] = *wish;
    *wish = members->wanted;
    if (members->deed == SIM_DEED_REPLACE) sim_machine_join(sim, members->target, 1500);
    sim->counts.changes[members->deed]++;
    members->deed = SIM_DEED_NONE;
}

static bool begins(struct slice reply, const char *text)
{
    const uint64_t size = strlen(text);
    return reply.size >= size && memcmp(reply.data, text, size) == 0;
}

/* What is refused now may be wished again another time, unless it may have happened, or has to: a disk that is lost, or
 * a listener that has moved, needs a command that counts. */
static bool may_drop(const struct sim_members *members)
{
    return !members->is_doubtful && members->deed != SIM_DEED_REPLACE &&
           members->deed != SIM_DEED_MOVE;
}

static void take_refusal(struct sim *sim, struct slice reply)
{
    struct sim_members *members = &sim->members;
    const bool is_unknown = begins(reply, "-REFUSED not_found ");
    const bool is_same = begins(reply, "-REFUSED invalid nothing would change");
    const bool is_removed = memmem(reply.data, reply.size, " was removed on ", 16) != NULL;
    const bool is_there = !is_removed && (begins(reply, "-REFUSED name_used ") ||
                                          begins(reply, "-REFUSED address_used ") ||
                                          begins(reply, "-REFUSED alive "));
    const bool is_last = begins(reply, "-REFUSED would_stop ") &&
                         memmem(reply.data, reply.size, "is the only voter", 17) != NULL;
    const bool adds = members->deed == SIM_DEED_ADD || members->deed == SIM_DEED_RETURN;
    if (members->deed == SIM_DEED_ADD && is_removed) {
        members->deed = SIM_DEED_RETURN;
        members->wanted = members->past[members->target];
    } else if (is_same || (members->is_doubtful && adds && is_there) ||
               (members->is_doubtful && members->deed == SIM_DEED_REMOVE && is_unknown)) {
        done(sim);
    } else if (members->is_final && begins(reply, "-REFUSED busy ")) {
        return; /* It passes. */
    } else if (may_drop(members) || is_last || (members->deed == SIM_DEED_PROMOTE && is_unknown)) {
        members->deed = SIM_DEED_NONE;
    }
}

static void take_reply(struct sim *sim, struct slice reply)
{
    struct sim_members *members = &sim->members;
    sim_note(sim, "operator, deed %u on n%u: %.*s", members->deed, members->target + 1,
             (int)(reply.size > 300 ? 300 : reply.size), (const char *)reply.data);
    if (reply.data[0] == '*') {
        /* Another address is no wish in the log: it is asked for until it is there. */
        if (members->deed != SIM_DEED_MOVE) done(sim);
    } else if (begins(reply, "-REFUSED ")) {
        take_refusal(sim, reply);
    } else if (begins(reply, "-UNCERTAIN")) {
        members->is_doubtful = true;
    } else if (reply.data[0] != '-') {
        sim_fail(sim, "the operator hears %.*s", (int)reply.size, (const char *)reply.data);
    } else if (may_drop(members) && !members->is_final &&
               sim->now - members->began > GIVE_UP_MS * SIM_MS) {
        members->deed = SIM_DEED_NONE;
    }
}

void sim_member_bytes(struct sim *sim, struct slice bytes)
{
    struct sim_members *members = &sim->members;
    buf_append(&members->in, bytes.data, bytes.size);
    const uint64_t size = sim_client_reply_size(buf_slice(&members->in));
    if (size == 0) return;
    take_reply(sim, slice_of(members->in.data, size));
    hang_up(sim);
    step_in(sim, 1 + below(sim, members->deed == SIM_DEED_NONE ? PAUSE_MS : 300));
}

/* ---- life --------------------------------------------------------------------------------------------------- */

void sim_member_init(struct sim *sim, uint32_t first_count)
{
    struct sim_members *members = &sim->members;
    members->is_on = first_count < sim->node_count;
    members->first_count = first_count;
    members->prng = prng_seed(hash64_seeded("members", 7, sim->options.seed));
    for (uint32_t i = 0; i < sim->node_count; i++) {
        sim->nodes[i].machine = (struct sim_machine){.is_there = i < first_count, .port = 1};
        members->wishes[i] = i < first_count ? SIM_WISH_VOTER : SIM_WISH_OUT;
    }
}

void sim_member_close(struct sim *sim)
{
    buf_close(&sim->members.in);
    for (uint32_t i = 0; i < sim->node_count; i++) buf_close(&sim->nodes[i].machine.in);
}

void sim_member_start(struct sim *sim)
{
    if (sim->members.is_on) step_in(sim, 500 + below(sim, PAUSE_MS));
}

void sim_member_wish(struct sim *sim, enum sim_deed deed, uint32_t target, enum sim_wish wanted)
{
    CHECK(sim->members.deed == SIM_DEED_NONE);
    begin(sim, deed, target, wanted);
    step_in(sim, 0);
}

void sim_member_finish(struct sim *sim)
{
    sim->members.is_final = true;
}
