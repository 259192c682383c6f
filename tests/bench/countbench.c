/* countbench - the load whose instructions tests/bench/instructions counts.
 *
 * Three cores run in one process, on disks in memory and by a clock of its own, so each run does the very same. Like a
 * host it gives a core a turn after each event. callgrind counts only within the calls of the cores that are watched,
 * and not within what those call of disk and network. */
#include <inttypes.h>
#include <stdio.h>
#include <valgrind/callgrind.h>

#include "node/resp/resp.h"
#include "storage/base/sha1.h"
#include "tests/node/trio.h"

#define KEYS 2000u
#define VALUE_SIZE 256u
#define MEMBER_SIZE 100u
#define WORDS_MAX 5u
#define CLIENTS_MAX 50u
#define STEPS_MAX 1000u /* for one round of requests */

/* In a request, these words are placeholders: $key is one of KEYS keys, $value has VALUE_SIZE bytes, $number is
 * random, $member is random and has MEMBER_SIZE bytes, and $sha names the script. */
struct operation {
    const char *name;
    const char *request[WORDS_MAX];
    uint32_t reply_lines;
    const char *script;
};

/* Adds a job to a queue, takes it and completes it, with the commands and codecs that job queues use. */
static const char job_script[] =
    "local options = cmsgpack.unpack(cmsgpack.pack({attempts = 3, delay = 0, name = 'mail'}))\n"
    "local id = redis.call('INCR', 'q:id')\n"
    "redis.call('HSET', 'q:' .. id, 'name', options.name, 'data', ARGV[1],\n"
    "           'options', cjson.encode(options), 'time', ARGV[2])\n"
    "redis.call('LPUSH', 'q:wait', id)\n"
    "redis.call('XADD', 'q:events', 'MAXLEN', '~', 500, '*', 'event', 'added', 'job', id)\n"
    "id = redis.call('RPOPLPUSH', 'q:wait', 'q:active')\n"
    "redis.call('HINCRBY', 'q:' .. id, 'attempts', 1)\n"
    "local job = redis.call('HGETALL', 'q:' .. id)\n"
    "redis.call('LREM', 'q:active', -1, id)\n"
    "redis.call('ZADD', 'q:done', id, id)\n"
    "return #job";

static const struct operation get = {"GET", {"GET", "$key"}, 2, NULL};
static const struct operation set = {"SET", {"SET", "$key", "$value"}, 1, NULL};
static const struct operation writes[] = {
    {"HSET", {"HSET", "hash", "$number", "$member"}, 1, NULL},
    {"LPUSH", {"LPUSH", "list", "$member"}, 1, NULL},
    {"RPOP", {"RPOP", "list"}, 2, NULL},
    {"SADD", {"SADD", "set", "$member"}, 1, NULL},
    {"ZADD", {"ZADD", "zset", "$number", "$member"}, 1, NULL},
    {"XADD", {"XADD", "stream", "*", "field", "$member"}, 2, NULL},
    {"script-GET-SET",
     {"EVALSHA", "$sha", "1", "$key", "$value"},
     1,
     "redis.call('GET', KEYS[1]) return redis.call('SET', KEYS[1], ARGV[1])"},
};
static const struct operation job = {
    "script-job", {"EVALSHA", "$sha", "0", "$member", "$number"}, 1, job_script};

struct load {
    const struct operation *operation;
    uint32_t clients, pipeline, rounds;
    uint32_t round_us;   /* about what a round takes in earnest, for what nodes do by the clock */
    bool has_io_threads; /* They have parsed the requests, which is not counted. */
};

static const struct load loads[] = {
    {&get, 1, 1, 300, 100, false}, {&get, 50, 1, 20, 400, false},  {&get, 50, 16, 3, 1000, false},
    {&set, 1, 1, 200, 400, false}, {&set, 50, 1, 20, 1000, false}, {&set, 50, 16, 3, 4000, false},
    {&get, 50, 16, 3, 1000, true}, {&set, 50, 16, 3, 4000, true},
};

static struct trio trio;
static struct session *sessions[CLIENTS_MAX];
static struct prng keys;
static uint64_t now_us;
static uint64_t replied_lines;
static char script_sha[SHA1_TEXT_SIZE + 1];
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
    const bool was = count(false);
    for (const uint8_t *line = data; line < data + size; line++, replied_lines++) {
        CHECK(line[0] != '-');
        line = memchr(line, '\n', (size_t)(data + size - line));
        CHECK(line != NULL);
    }
    (void)count(was);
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

static void put_request(struct buf *out, const struct operation *operation, uint64_t key_number)
{
    static const uint8_t value[VALUE_SIZE];
    char texts[WORDS_MAX][MEMBER_SIZE] = {0};
    struct slice args[WORDS_MAX];
    uint32_t at = 0;
    for (; at < WORDS_MAX && operation->request[at] != NULL; at++) {
        const char *word = operation->request[at];
        if (word[0] != '$') {
            args[at] = slice_text(word);
        } else if (strcmp(word, "$value") == 0) {
            args[at] = slice_of(value, sizeof value);
        } else if (strcmp(word, "$sha") == 0) {
            args[at] = slice_text(script_sha);
        } else {
            const bool is_key = strcmp(word, "$key") == 0;
            (void)snprintf(texts[at], MEMBER_SIZE, "%s%012" PRIu64, is_key ? "key:" : "",
                           is_key ? key_number : prng_below(&keys, 100000000));
            args[at] = slice_text(texts[at]);
            if (strcmp(word, "$member") == 0) args[at].size = MEMBER_SIZE;
        }
    }
    resp_put_command(out, args, at);
}

/* Runs @request without counting it. */
static void prepare(struct slice request)
{
    watched = 0;
    core_client_bytes(enter(0), sessions[0], request.data, request.size);
    turn(0, true);
    for (uint32_t steps = 0; step(); steps++) CHECK(steps < STEPS_MAX);
}

static void load_script(const char *script)
{
    const struct slice args[] = {slice_text("SCRIPT"), slice_text("LOAD"), slice_text(script)};
    struct buf request = {0};
    sha1_text(args[2], script_sha);
    resp_put_command(&request, args, 3);
    prepare(buf_slice(&request));
    buf_close(&request);
}

/* Each client sends its pipeline, and gets its replies. @next: the key to begin with; NULL: at random. */
static void run_round(const struct load *load, uint64_t *next)
{
    struct buf bytes = {0};
    struct buf preparse = {0};
    struct resp_parser parser;
    resp_parser_init(&parser);
    now_us += load->round_us;
    trio.now_ms = now_us / 1000;
    replied_lines = 0;
    for (uint32_t client = 0; client < load->clients; client++) {
        bytes.size = 0;
        for (uint32_t i = 0; i < load->pipeline; i++)
            put_request(&bytes, load->operation,
                        next != NULL ? (*next)++ : prng_below(&keys, KEYS));
        if (load->has_io_threads) preparse_make(&parser, buf_slice(&bytes), &preparse);
        core_client_commands(enter(0), sessions[client], buf_slice(&bytes), buf_slice(&preparse));
        (void)count(false);
    }
    turn(0, true);
    for (uint32_t steps = 0; step(); steps++) CHECK(steps < STEPS_MAX);
    CHECK(replied_lines == (uint64_t)load->operation->reply_lines * load->clients * load->pipeline);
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
        name, sizeof name, "%s %ux%u %s %u", load->operation->name, load->clients, load->pipeline,
        role, load->clients * load->pipeline * load->rounds * (uint32_t)__builtin_popcount(nodes));
    CALLGRIND_DUMP_STATS_AT(name);
}

static void measure_roles(const struct load *load)
{
    if (load->operation->script != NULL) load_script(load->operation->script);
    measure(load, load->has_io_threads ? "leader-with-workers" : "leader", 1);
    if (!load->has_io_threads) measure(load, "follower", 6);
}

/* The counts cover two ticks, which send the hints and age the sketch (node/engine/touches.h). */
static void measure_policy(const char *command, const char *role)
{
    static const struct load gets[] = {{&get, 1, 1, 1000, 100, false},
                                       {&get, 50, 1, 250, 400, false},
                                       {&get, 50, 16, 100, 1000, false}};
    prepare(slice_text(command));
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
    const struct load fill = {&set, 10, 1, KEYS / 10, 1000, false};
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
        sessions[i] = core_client_open(trio.members[0].core, &connection, CLIENT_MODE_STANDALONE,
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
    for (size_t i = 0; i < sizeof loads / sizeof loads[0]; i++) measure_roles(&loads[i]);
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++)
        measure_roles(&(struct load){&writes[i], 50, 16, 2, 4000, false});
    measure_roles(&(struct load){&job, 50, 1, 8, 4000, false});
    CALLGRIND_STOP_INSTRUMENTATION;
    trio_close(&trio);
    return 0;
}
