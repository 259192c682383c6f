/* comers.h - trio.h with members that come and go. Changes are proposed by hand, at the library's door. */
#ifndef KV_TESTS_NODE_COMERS_H
#define KV_TESTS_NODE_COMERS_H

#include "node/metadata/bootstrap/admission.h"
#include "raft/replica_inner.h"
#include "storage/damage.h"
#include "tests/node/trio.h"

static const char *const member_names[NODES] = {"a", "b", "c"};

static inline struct core *core_at(const struct trio *trio, int at)
{
    return trio->members[at].core;
}

static inline bool leads(const struct trio *trio, int at)
{
    return shard_ready(core_at(trio, at)->shard);
}

static inline void break_both_ends(struct trio *trio, int at, int other)
{
    if (trio->members[at].to[other].dials == 0) return;
    cut_near(trio, at, other);
    cut_far(trio, at, other);
}

/* @at stops, or is cut off. */
static inline void freeze(struct trio *trio, int at)
{
    trio->members[at].is_frozen = true;
    for (int other = 0; other < NODES; other++) {
        if (other == at) continue;
        break_both_ends(trio, at, other);
        break_both_ends(trio, other, at);
    }
}

static inline void thaw(struct trio *trio, int at)
{
    trio->members[at].is_frozen = false;
}

/* The process of @at ends and another one begins on the same disk, after what @spoil did to it. */
static inline enum err restart(struct trio *trio, int at, void (*spoil)(struct sim_disk *disk),
                               char *message)
{
    struct member *member = &trio->members[at];
    int code = 0;
    freeze(trio, at);
    core_destroy(member->core);
    member->client.session = NULL;
    if (spoil != NULL) spoil(&member->disk);
    member->core = core_create(&member->config, &member->disk.disk, &member->net, trio->now_ms);
    thaw(trio, at);
    return core_start(member->core, trio->now_ms, 1700000000000 + trio->now_ms, message, &code);
}

/* Runs until @at leads; false: it does not within @ms. */
static inline bool runs_until_it_leads(struct trio *trio, int at, uint64_t ms)
{
    for (uint64_t i = 0; i < ms / 20 && !leads(trio, at); i++) trio_run(trio, 20);
    return leads(trio, at);
}

/* The header of the newest file of the log: nothing in it can be repaired. */
static inline void spoil_log(struct sim_disk *disk)
{
    char name[64] = "";
    struct buf files = {0};
    sim_disk_names(disk, &files);
    for (const uint8_t *at = files.data; at < files.data + files.size;) {
        const uint64_t size = strlen((const char *)at);
        const struct slice file = sim_disk_file(disk, (const char *)at);
        const bool is_log = size > 4 && memcmp(at + size - 4, ".log", 4) == 0;
        if (is_log && file.size > 4200 && file.data[4096] != 0) memcpy(name, at, size + 1);
        at += size + 1;
    }
    buf_close(&files);
    sim_disk_flip(disk, name, 333);
}

/* What the cluster answered to who joins, and its name: for make_directory(). */
static struct buf admission;
static const char *joiner;

static inline void make_directory(struct sim_disk *disk)
{
    sim_disk_wipe(disk);
    EXPECT_EQ(admission_apply(&disk->disk, joiner, 77, buf_slice(&admission)), OK);
}

/* Node @at, which is expected, does what the host of a node that joins does. */
static inline void join_as_host(struct trio *trio, int leader, int at)
{
    char line[128];
    char message[512] = "";
    char *end = NULL;
    (void)snprintf(line, sizeof line, "KV.JOIN %s 127.0.0.1:710%d 77 %u\r\n", member_names[at],
                   at + 1, WIRE_LEVEL);
    const char *answer = trio_ask(trio, leader, line, 300);
    if (answer[0] != '$') fail_msg("%s", answer);
    const uint64_t size = strtoull(answer + 1, &end, 10);
    admission.size = 0;
    buf_append(&admission, end + 2, size);
    joiner = member_names[at];
    EXPECT_EQ(restart(trio, at, make_directory, message), OK);
    buf_close(&admission);
}

static inline void start_member(struct trio *trio, int at)
{
    char message[512] = "";
    const enum err err = restart(trio, at, NULL, message);
    if (err != OK) fail_msg("%s does not start: %s", member_names[at], message);
}

/* Node @at gets the directory of a member that is to join: it knows the others, and is none of the first members. */
static inline void write_joiner(struct trio *trio, int at)
{
    const struct identity *first = core_at(trio, 0)->identity;
    struct identity identity = *first;
    identity.node_id = UINT64_C(1000) + (uint64_t)at;
    identity.directory_id = UINT64_C(2000) + (uint64_t)at;
    identity.incarnation = 0;
    identity.start_id = 0;
    identity.past_count = 0;
    identity.is_begun = false;
    identity.is_accepted = false;
    (void)snprintf(identity.name, sizeof identity.name, "%s", member_names[at]);
    EXPECT_EQ(identity_save(&trio->members[at].disk.disk, &identity), OK);
}

static inline void begin_member(struct trio *trio, int at, const char *cluster)
{
    static const char *const timeouts[NODES] = {"200", "1000", "3000"};
    char message[512] = "";
    char address[32];
    int code = 0;
    struct member *member = &trio->members[at];
    member->trio = trio;
    member->client.take_max = UINT64_MAX;
    sim_disk_init(&member->disk, (uint64_t)at + 1);
    config_defaults(&member->config, member_names[at]);
    (void)snprintf(address, sizeof address, "127.0.0.1:710%d", at + 1);
    EXPECT_EQ(config_set(&member->config, "peer", address, message), OK);
    if (cluster != NULL) EXPECT_EQ(config_set(&member->config, "cluster", cluster, message), OK);
    EXPECT_EQ(config_set(&member->config, "heartbeat", "50", message), OK);
    EXPECT_EQ(config_set(&member->config, "election-timeout", timeouts[at], message), OK);
    EXPECT_EQ(config_set(&member->config, "segment-size", "1mb", message), OK);
    EXPECT_EQ(config_set(&member->config, "max-value", "64kb", message), OK);
    EXPECT_EQ(config_finish(&member->config, message), OK);
    member->net = trio_net(member);
    member->core = core_create(&member->config, &member->disk.disk, &member->net, (uint64_t)at + 1);
    if (cluster == NULL && at > 0) write_joiner(trio, at);
    const enum err err = core_start(member->core, trio->now_ms, 1700000000000, message, &code);
    if (err != OK) fail_msg("%s does not start: %s", member_names[at], message);
}

/* The first @count of the nodes begin a cluster; the others know it and are no members yet. */
static inline void open_first(struct trio *trio, int count)
{
    *trio = (struct trio){.now_ms = 1000};
    for (int at = 0; at < NODES; at++) {
        const char *const pair = "a=127.0.0.1:7101,b=127.0.0.1:7102";
        begin_member(trio, at, at < count && count == 2 ? pair : NULL);
    }
    EXPECT_TRUE(runs_until_it_leads(trio, 0, 5000));
}

/* The newest configuration of leader @at with node @other in @role. */
static inline enum err change(struct trio *trio, int at, int other, enum guard_role role)
{
    struct guard_configuration next = {0};
    struct guard_configuration now;
    struct replica *replica = core_at(trio, at)->shard->replica;
    const uint64_t id = core_at(trio, other)->identity->node_id;
    char address[32];
    bool is_found = false;
    (void)snprintf(address, sizeof address, "127.0.0.1:710%d", other + 1);
    replica_newest_members(replica, &now);
    for (uint32_t i = 0; i < now.count; i++) {
        struct guard_member one = now.members[i];
        if (one.id == id) {
            is_found = true;
            if (role == GUARD_NO_MEMBER) continue;
            one.role = (uint8_t)role;
        }
        next.members[next.count++] = one;
    }
    if (!is_found) next.members[next.count++] = (struct guard_member){id, address, (uint8_t)role};
    return replica_submit_change(replica, &next, trio->now_ms);
}

/* The same, and everybody learns that it is committed. */
static inline void change_for_good(struct trio *trio, int at, int other, enum guard_role role)
{
    EXPECT_EQ(change(trio, at, other, role), OK);
    trio_run(trio, 500);
    EXPECT_EQ(core_at(trio, at)->shard->replica->raft.configuration_uncommitted_index, 0);
}

static inline void let_join(struct trio *trio, int leader, int at)
{
    change_for_good(trio, leader, at, GUARD_STANDBY);
    trio_run(trio, 1000);
    const uint64_t last = store_last_index(core_at(trio, leader)->shard->store);
    EXPECT_EQ(store_last_index(core_at(trio, at)->shard->store), last);
    change_for_good(trio, leader, at, GUARD_VOTER);
}

static inline void expect_set(struct trio *trio, int at)
{
    EXPECT_TRUE(strstr(trio_ask(trio, at, "SET k v\r\n", 300), "+OK") != NULL);
}

static inline void expect_kept(struct trio *trio, int at)
{
    EXPECT_TRUE(strstr(trio_ask(trio, at, "GET k\r\n", 500), "\r\nv\r\n") != NULL);
}

static inline bool knows(struct trio *trio, int at, int other)
{
    return peers_find(core_at(trio, at)->peers, core_at(trio, other)->identity->node_id) != NULL;
}

static inline void lose(struct trio *trio, int at)
{
    struct damage_fault fault;
    damage_fault_set(&fault, DAMAGE_STATE, "memory", 0, "a test spoilt it");
    loss_enter(core_at(trio, at)->shard, &fault, trio->now_ms);
}

#endif
