/* memory-limit: which writes a full node accepts, and how commands and clients share the free heap. */
#include "node/engine/memory/ceiling.h"
#include "tests/node/turn_fixture.h"

#include "storage/base/mem.h"
#include "storage/base/sha1.h"

#define OOM "-OOM command not allowed when used memory > 'memory-limit'."
#define TAKE_JOB                                                                                   \
    "redis.call('set', 'lock:' .. redis.call('rpoplpush', 'queue', 'active'), string.rep('x', "    \
    "60))"

static void begin_limited(void)
{
    begin();
    fixture.config.memory_size = 8 * MIB; /* 1 MiB of index, and a reserve of 128 KiB. */
    (void)run("for i = 1, 3000 do redis.call('lpush', 'queue', i) end");
    pass(60);
}

static void fill(void)
{
    static uint32_t number;
    while (ask("set %0500u v", number++)[0] == '+') {}
    EXPECT_TRUE(memory_is_full(shard()));
}

/* Commands may allocate @size more bytes. */
static void limit_heap(uint64_t size)
{
    fixture.config.memory_size = 128 * MIB;
    fixture.config.heap_size_max = mem_used() + fixture.config.memory_size / 16 + size;
}

TEST(memory_limit, a_full_node_rejects_growth_and_changes_nothing)
{
    static const char script[] = "redis.call('set', 'old', 'w') redis.pcall('set', 'new', 'v')";
    static const char *const commands[] = {"set new v",
                                           "mset old w new v",
                                           "append old 123456789",
                                           "lpush queue x",
                                           "hset h f v",
                                           "xadd s * f v",
                                           "copy queue new",
                                           "kv.lock new 1000 owner",
                                           "kv.once me 1 set new v",
                                           "setrange old 5000000 x",
                                           "setbit bits 900000 1"};
    begin_limited();
    (void)ask("set old v");
    (void)ask("setbit bits 100000 1");
    post_words(0, slice_text("script"), slice_text("load"), slice_text(script));
    (void)answer(0);
    fill();
    const uint64_t hash = spaces_hash(store_spaces(shard()->store));
    for (uint32_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        EXPECT_BEGINS(ask("%s", commands[i]), OOM);
    EXPECT_BEGINS(run(script), OOM);
    EXPECT_BEGINS(run("redis.call('set', 'new', 'v')" SPIN), OOM);
    EXPECT_BEGINS(ask("multi\r\nset old w\r\nset new v\r\nexec"),
                  "+OK +QUEUED +QUEUED -EXECABORT Transaction discarded because of: OOM");
    pass(20);
    EXPECT_EQ(spaces_hash(store_spaces(shard()->store)), hash);
    EXPECT_TEXT(ask("flushall"), "+OK ");
    EXPECT_TEXT(ask("kv.once me 1 set new v"), "+OK ");
    end();
}

TEST(memory_limit, a_full_node_accepts_what_does_not_grow)
{
    static const char *const commands[] = {"set old w",
                                           "incr n",
                                           "hset h f w",
                                           "set old w px 100000",
                                           "pexpire n 100000",
                                           "kv.renew lock 100000 owner",
                                           "xreadgroup group g c streams s >",
                                           "xack s g 1-1",
                                           "rpop queue",
                                           "blmove queue active right left 0",
                                           "rename old a-longer-name",
                                           "kv.once me 1 incr n",
                                           "del h"};
    begin_limited();
    (void)ask("mset old v n 9\r\nhset h f v\r\nkv.lock lock 100000 owner\r\nxadd s 1-1 f "
              "v\r\nxgroup create s g 0");
    for (uint32_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        fill();
        const char *reply = ask("%s", commands[i]);
        if (reply[0] == '-') fail_msg("%s: %s", commands[i], reply);
    }
    fill();
    EXPECT_TEXT(run("#!lua\nreturn redis.call('incr', 'n')"), ":12 ");
    EXPECT_TEXT(run(TAKE_JOB SPIN), "$-1 ");
    end();
}

TEST(memory_limit, consumers_grow_only_within_the_reserve)
{
    uint32_t taken = 0;
    begin_limited();
    fill();
    while (run(TAKE_JOB)[0] != '-') taken++;
    EXPECT_LT(500, taken);
    EXPECT_BEGINS(run(TAKE_JOB), OOM);
    EXPECT_LT(memory_index_size(shard()), MIB + 160 * KIB);
    EXPECT_TEXT(ask("rpop active"), "$1 1 "); /* If the list is packed, this adds a mask. */
    EXPECT_TEXT(ask("del active"), ":1 ");
    end();
}

TEST(memory_limit, one_long_command_cannot_overshoot)
{
    begin_limited();
    fixture.config.transaction_memory_size = 64 * MIB;
    fixture.config.block_entry_count = 0; /* A copy of the packed list would fit. */
    EXPECT_BEGINS(run("for i = 1, 40000 do redis.call('set', i, i) end"), OOM);
    (void)run("for i = 1, 6000 do redis.call('lpush', 'queue', i) end");
    EXPECT_BEGINS(ask("copy queue second"), OOM);
    EXPECT_LT(memory_index_size(shard()), MIB + 256 * KIB);
    UNTIL(!memory_is_full(shard()))
    EXPECT_TEXT(ask("dbsize"), ":1 ");
    end();
}

TEST(memory_limit, long_commands_fail_without_free_heap_and_short_ones_run)
{
    begin();
    (void)ask("setrange bits 4100000 x");
    limit_heap(3 * MIB);
    EXPECT_BEGINS(ask("bitop not new bits"), "-" MEMORY_OOM_TEXT);
    EXPECT_BEGINS(ask("get bits"), "-" MEMORY_OOM_TEXT);
    EXPECT_BEGINS(ask("getdel bits"), "-" MEMORY_OOM_TEXT);
    EXPECT_BEGINS(run("local s = 'x' while true do s = s .. s end"), "-" MEMORY_OOM_TEXT);
    EXPECT_BEGINS(run("for i = 1, 1e6 do redis.call('set', i, i) end"), "-" MEMORY_OOM_TEXT);
    fixture.config.heap_size_max = 0;
    EXPECT_TEXT(run("redis.call('hset', 'h', 'f', 'v') return redis.call('dbsize')"), ":2 ");
    end();
}

TEST(memory_limit, the_client_with_the_largest_buffers_is_evicted)
{
    static uint8_t bytes[3 * MIB];
    begin();
    for (int at = 1; at <= 2; at++) {
        post(at, "*2\r\n$4\r\nECHO\r\n$4000000");
        core_client_bytes(fixture.core, fixture_client(&fixture, at)->session, bytes,
                          at == 1 ? 100 * KIB : sizeof bytes);
    }
    limit_heap(0);
    pass(3);
    fixture.config.heap_size_max = mem_used() - MIB;
    fixture.clients[2].session->no_evict = true;
    pass(3);
    EXPECT_EQ(fixture.core->stats.evicted_clients, 0);
    fixture.clients[2].session->no_evict = false;
    pass(3);
    EXPECT_EQ(fixture.core->stats.evicted_clients, 1);
    EXPECT_LT(100 * KIB, session_input(fixture.clients[1].session));
    end();
}

static void *discarded;

static uint64_t kernel_size(void *context, void *connection)
{
    (void)context;
    return connection == fixture.clients[1].session->connection ? 100 * KIB : 4 * MIB;
}

static void discard(void *context, void *connection)
{
    (void)context;
    discarded = connection;
}

TEST(memory_limit, socket_buffers_count_and_their_eviction_resets_the_connection)
{
    begin();
    EXPECT_TEXT(ask("client no-evict on"), "+OK ");
    (void)fixture_client(&fixture, 1);
    const void *connection = fixture_client(&fixture, 2)->session->connection;
    (void)fixture_client(&fixture, 3);
    fixture.core->net->client_kernel_size = kernel_size;
    fixture.core->net->client_discard = discard;
    limit_heap(0);
    fixture.config.heap_size_max = mem_used() - 2 * MIB;
    turn();
    EXPECT_EQ(fixture.core->stats.evicted_clients, 1);
    EXPECT_TRUE(discarded == connection);
    end();
}

TEST(memory_limit, a_client_is_not_evicted_for_the_command_that_runs)
{
    static const uint8_t bytes[3 * MIB];
    const struct slice args[] = {slice_text("eval"), slice_text("for _ = 1, 100 do" SPIN "end"),
                                 slice_text("0"), slice_of(bytes, sizeof bytes)};
    struct buf request = {0};
    begin();
    resp_put_command(&request, args, 4);
    core_client_bytes(fixture.core, fixture_client(&fixture, 1)->session, request.data,
                      request.size);
    buf_close(&request);
    UNTIL(shard()->jobs.write_set_count > 0)
    limit_heap(0);
    fixture.config.heap_size_max = mem_used() - 2 * MIB;
    pass(3);
    EXPECT_EQ(fixture.core->stats.evicted_clients, 0);
    fixture.config.heap_size_max = UINT64_MAX;
    (void)answer(1);
    end();
}

TEST(memory_limit, a_node_exits_when_the_index_no_longer_fits)
{
    static struct ceiling ceiling;
    begin_limited();
    fill();
    fixture.net.ceiling = &ceiling;
    fixture.config.memory_size = 2 * MIB;
    fixture.config.heap_size_max = mem_used();
    pass(60);
    EXPECT_EQ(core_failed(fixture.core), EXIT_BAD_CONFIG);
    fixture_close(&fixture);
}

static void queue_values(uint32_t count)
{
    static uint8_t value[100000];
    post(0, "multi");
    for (uint32_t i = 0; i < count; i++)
        post_words(0, slice_text("set"), slice_text("k"), slice_of(value, sizeof value));
}

TEST(memory_limit, a_transaction_may_exceed_the_largest_request)
{
    begin();
    config_fit_memory(&fixture.config, 128 * MIB);
    pass(60);
    queue_values(100);
    post(0, "exec\r\nstrlen k");
    EXPECT_TRUE(strstr(answer(0), "+OK :100000 ") != NULL);
    end();
}

TEST(memory_limit, the_heap_may_run_out_before_the_first_script_of_a_transaction)
{
    begin();
    queue_values(4);
    for (uint32_t i = 0; i < 5000; i++) post(0, "exists k");
    post_script(0, SPIN SPIN "for i = 1, 1e7 do end");
    post(0, "exec");
    UNTIL(shard()->jobs.write_set_count == 1)
    pass(2);
    EXPECT_EQ(shard()->jobs.script_count, 0);
    fixture.config.heap_size_max = 0;
    EXPECT_TRUE(strstr(answer(0), "OOM") != NULL);
    EXPECT_TEXT(ask("dbsize"), ":0 ");
    end();
}

TEST(memory_limit, only_a_consumer_may_report_progress)
{
    static const char progress[] = "return redis.call('rpush', 'log', 'half done')";
    char sha[SHA1_TEXT_SIZE + 1];
    sha1_text(slice_text(progress), sha);
    begin_limited();
    fill();
    EXPECT_BEGINS(run(progress), OOM);
    EXPECT_BEGINS(ask("evalsha %s 0", sha), OOM);
    EXPECT_TEXT(run(TAKE_JOB), "$-1 ");
    fill();
    EXPECT_TEXT(ask("evalsha %s 0", sha), ":1 ");
    fill();
    EXPECT_BEGINS(ask("set new v"), OOM);
    post_script(1, progress);
    EXPECT_BEGINS(answer(1), OOM);
    end();
}
