/* countbench - the load whose instructions tests/bench/instructions counts.
 *
 * Three cores run in one process, on disks in memory and by a clock of its own, so each run does the very same. Like a
 * host it gives a core a turn after each event. callgrind counts only within the calls of the cores that are watched,
 * and not within what those call of disk and network. */
#include <stdio.h>
#include <valgrind/callgrind.h>

#include "client/resp/resp.h"
#include "tests/node/trio.h"

#define KEYS 2000u
#define VALUE_SIZE 256u
#define CLIENTS_MAX 50u
#define STEPS_MAX 1000u /* for one round of requests */

struct load {
    const char *command;
    uint32_t clients, pipeline, rounds;
    uint32_t round_us;   /* about what a round takes in earnest, for what nodes do by the clock */
    bool has_io_threads; /* They have parsed the requests, which is not counted. */
};

static const struct load loads[] = {
    {"GET", 1, 1, 300, 100, false},  {"GET", 50, 1, 20, 400, false},
    {"GET", 50, 16, 3, 1000, false}, {"SET", 1, 1, 200, 400, false},
    {"SET", 50, 1, 20, 1000, false}, {"SET", 50, 16, 3, 4000, false},
    {"GET", 50, 16, 3, 1000, true},  {"SET", 50, 16, 3, 4000, true},
};

static struct trio trio;
static struct session *sessions[CLIENTS_MAX];
static struct prng keys;
static uint64_t now_us;
static uint64_t replied_size;
static uint32_t watched; /* a bit for each node */
static bool is_counting;
static void (*submit_simulated)(void *context, struct disk_op *op);

/* Returns how it was. */
static bool count(bool is_wanted)
{
    const bool was = is_counting;
    if (is_wanted != was) CALLGRIND_TOGGLE_COLLECT;
    is_counting = is_wanted;
    return was;
}

static struct core *enter(int at)
{
    (void)count((watched >> at & 1) != 0);
    return trio.members[at].core;
}

static uint64_t client_send(void *context, void *connection, const uint8_t *data, uint64_t size)
{
    (void)context;
    (void)connection;
    CHECK(data[0] != '-');
    replied_size += size;
    return size;
}

static uint64_t send_to_peer(void *context, uint64_t id, const uint8_t *data, uint64_t size)
{
    const bool was = count(false);
    buf_append(&pipe_of(context, id)->there, data, size);
    (void)count(was);
    return size;
}

static void submit(void *context, struct disk_op *op)
{
    const bool was = count(false);
    submit_simulated(context, op);
    (void)count(was);
}

/* A turn if there @is_news or it is due, and those that it wants at once. */
static void turn(int at, bool is_news)
{
    (void)count(false);
    if (!is_news && core_deadline(trio.members[at].core) > trio.now_ms) return;
    struct core *core = enter(at);
    do {
        core_turn(core, trio.now_ms, 1700000000000 + trio.now_ms);
    } while (core_deadline(core) <= trio.now_ms);
    (void)count(false);
}

static bool deliver(int from, int to)
{
    struct pipe *pipe = &trio.members[from].to[to];
    if (from == to || pipe->there.size == 0) return false;
    core_link_bytes(enter(to), newest(pipe)->link, pipe->there.data, pipe->there.size);
    pipe->there.size = 0;
    turn(to, true);
    return true;
}

/* False: nothing was under way. */
static bool step(void)
{
    bool is_busy = false;
    for (int at = 0; at < NODES; at++) {
        const bool is_done = sim_disk_step(&trio.members[at].disk);
        turn(at, is_done);
        is_busy |= is_done;
        for (int to = 0; to < NODES; to++) is_busy |= deliver(at, to);
    }
    return is_busy;
}

static void put_request(struct buf *out, bool is_set, uint64_t number)
{
    static const uint8_t value[VALUE_SIZE];
    char key[24];
    (void)snprintf(key, sizeof key, "key:%012llu", (unsigned long long)number);
    const struct slice args[] = {slice_text(is_set ? "SET" : "GET"), slice_text(key),
                                 slice_of(value, sizeof value)};
    resp_put_command(out, args, is_set ? 3 : 2);
}

/* Each client sends its pipeline, and gets its replies. @next: the key to begin with; NULL: at random. */
static void run_round(const struct load *load, uint64_t *next)
{
    const bool is_set = strcmp(load->command, "SET") == 0;
    const uint64_t reply_size = is_set ? strlen("+OK\r\n") : strlen("$256\r\n\r\n") + VALUE_SIZE;
    struct buf bytes = {0};
    struct buf preparse = {0};
    struct resp_parser parser;
    resp_parser_init(&parser);
    now_us += load->round_us;
    trio.now_ms = now_us / 1000;
    replied_size = 0;
    for (uint32_t client = 0; client < load->clients; client++) {
        bytes.size = 0;
        for (uint32_t i = 0; i < load->pipeline; i++)
            put_request(&bytes, is_set, next != NULL ? (*next)++ : prng_below(&keys, KEYS));
        if (load->has_io_threads) preparse_make(&parser, buf_slice(&bytes), &preparse);
        core_client_commands(enter(0), sessions[client], buf_slice(&bytes), buf_slice(&preparse));
        (void)count(false);
    }
    turn(0, true);
    for (uint32_t steps = 0; step(); steps++) CHECK(steps < STEPS_MAX);
    CHECK(replied_size == reply_size * load->clients * load->pipeline);
    resp_parser_close(&parser);
    buf_close(&preparse);
    buf_close(&bytes);
}

/* One profile, whose name ends in the number by which to divide it. */
static void measure(const struct load *load, const char *role, uint32_t nodes)
{
    char name[64];
    watched = 0;
    run_round(load, NULL); /* Buffers grow. */
    watched = nodes;
    for (uint32_t i = 0; i < load->rounds; i++) run_round(load, NULL);
    (void)snprintf(
        name, sizeof name, "%s %ux%u %s %u", load->command, load->clients, load->pipeline, role,
        load->clients * load->pipeline * load->rounds * (uint32_t)__builtin_popcount(nodes));
    CALLGRIND_DUMP_STATS_AT(name);
}

/* The counts cover two ticks, which send the hints and age the sketch (node/shard/touches.h). */
static void measure_policy(const char *command, const char *role)
{
    static const struct load gets[] = {{"GET", 1, 1, 1000, 100, false},
                                       {"GET", 50, 1, 250, 400, false},
                                       {"GET", 50, 16, 100, 1000, false}};
    const struct slice request = slice_text(command);
    watched = 0;
    core_client_bytes(enter(0), sessions[0], request.data, request.size);
    turn(0, true);
    for (uint32_t steps = 0; step(); steps++) CHECK(steps < STEPS_MAX);
    for (size_t i = 0; i < sizeof gets / sizeof gets[0]; i++) {
        watched = 0;
        /* The sampling rate adapts to the load. */
        for (uint32_t round = 0; round < 4 * gets[i].rounds; round++) run_round(&gets[i], NULL);
        CALLGRIND_START_INSTRUMENTATION;
        measure(&gets[i], role, 1);
        CALLGRIND_STOP_INSTRUMENTATION;
    }
}

/* With the argument --eviction, measures only what an eviction policy adds to a GET. */
int main(int argc, char **argv)
{
    static struct fixture_client connection;
    const struct load fill = {"SET", 10, 1, KEYS / 10, 1000, false};
    uint64_t next = 0;
    trio_open_sized(&trio, "32mb");
    now_us = trio.now_ms * 1000;
    keys = prng_seed(1);
    for (int at = 0; at < NODES; at++) {
        struct member *member = &trio.members[at];
        submit_simulated = member->disk.disk.submit;
        member->disk.disk.submit = submit;
        member->net.client_send = client_send;
        member->net.peer_send = send_to_peer;
    }
    for (uint32_t i = 0; i < CLIENTS_MAX; i++) {
        sessions[i] = core_client_open(trio.members[0].core, &connection, CORE_FACE_CLIENT,
                                       "127.0.0.1:1");
    }
    while (next < KEYS) run_round(&fill, &next);
    if (argc == 2 && strcmp(argv[1], "--eviction") == 0) {
        measure_policy("KV.BUDGET 0 POLICY default\r\n", "noeviction");
        measure_policy("KV.BUDGET 0 POLICY allkeys-lru\r\n", "allkeys-lru");
        trio_close(&trio);
        return 0;
    }
    CALLGRIND_START_INSTRUMENTATION;
    for (size_t i = 0; i < sizeof loads / sizeof loads[0]; i++) {
        measure(&loads[i], loads[i].has_io_threads ? "leader-with-workers" : "leader", 1);
        if (!loads[i].has_io_threads) measure(&loads[i], "follower", 6);
    }
    CALLGRIND_STOP_INSTRUMENTATION;
    trio_close(&trio);
    return 0;
}
