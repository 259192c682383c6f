/* Chunked strings as feeds, ranges and histories return them (node/pubsub/feeds/assembly.h). */
#include <inttypes.h>
#include <stdarg.h>

#include "storage/base/hash.h"
#include "storage/base/prng.h"
#include "storage/store_space.h"
#include "tests/node/core_fixture.h"
#include "tests/test.h"

enum { WRITER, READER, LIVE, REPLAY, FIRST_SPARE };

#define KEYS_MAX 1000u
#define EVENTS_MAX 8000u
#define TURNS_MAX 100000
#define FLUSH KEYS_MAX /* In place of a key. */

/* A change in the model. The values are hashes; 0 is null. */
struct event {
    uint32_t key;
    bool is_expiry;
    uint64_t value, previous;
    uint64_t revision, message; /* As the feed reported them. */
};

static struct fixture fixture;
static struct {
    struct prng prng;
    struct buf values[KEYS_MAX]; /* Empty: the key does not exist. */
    struct event events[EVENTS_MAX];
    uint32_t event_count;
    uint32_t pending_count; /* Replies that WRITER has yet to read. */
    uint64_t start;         /* The revision before the first event. */
    struct resp_reply reply;
    uint64_t read_sizes[8]; /* Of each client's output. */
} model;

static __attribute__((format(printf, 2, 3))) void send_line(int at, const char *format, ...)
{
    char line[4096];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(line, sizeof line, format, args);
    va_end(args);
    fixture_put(&fixture, at, line);
    fixture_put(&fixture, at, "\r\n");
    model.pending_count += at == WRITER;
}

static const struct resp_node *receive(int at)
{
    const struct buf *out = &fixture_client(&fixture, at)->out;
    const uint64_t begin = model.read_sizes[at];
    for (int turn = 0;; turn++) {
        EXPECT_LT(turn, TURNS_MAX);
        resp_reply_close(&model.reply);
        model.reply = (struct resp_reply){0};
        if (out->size > begin &&
            resp_read(&model.reply, slice_of(out->data + begin, out->size - begin)) == RESP_OK)
            break;
        fixture_run(&fixture, 1);
    }
    model.read_sizes[at] += model.reply.size;
    return model.reply.nodes;
}

#define ASK(at, ...) (send_line(at, __VA_ARGS__), receive(at))

static void await_writes(void)
{
    for (; model.pending_count > 0; model.pending_count--) {
        const struct resp_node *reply = receive(WRITER);
        for (uint32_t i = 0; i < reply->span; i++) EXPECT_NE(reply[i].kind, RESP_ERROR);
    }
}

static struct store *store(void)
{
    return fixture.core->shard->store;
}

static struct assemblies *assemblies(void)
{
    return &fixture.core->feeds->assemblies;
}

static void forget_events(void)
{
    await_writes();
    model.event_count = 0;
    model.start = store_newest_revision(store());
}

static void restart(void)
{
    await_writes();
    fixture_restart(&fixture);
    memset(model.read_sizes, 0, sizeof model.read_sizes);
}

static void open_node(uint64_t chunk_size, uint64_t retention_size)
{
    memset(&model, 0, sizeof model);
    model.prng = prng_seed(chunk_size);
    fixture_open_sized(&fixture, 256 * KIB);
    fixture.config.string_chunk_size = chunk_size;
    fixture.config.retention_size = retention_size;
    restart();
    fixture_run(&fixture, 500);
    forget_events();
}

static void close_node(void)
{
    for (uint32_t key = 0; key < KEYS_MAX; key++) buf_close(&model.values[key]);
    resp_reply_close(&model.reply);
    fixture_close(&fixture);
}

/* ---- the model ------------------------------------------------------------------------------- */

static uint32_t below(uint32_t end)
{
    return (uint32_t)prng_below(&model.prng, end);
}

static uint64_t hash_of_key(uint32_t key)
{
    const struct buf *value = &model.values[key];
    return value->size > 0 ? hash64(value->data, value->size) : 0;
}

static uint64_t hash_of(const struct resp_node *node)
{
    return node->kind == RESP_NULL ? 0 : hash64(node->text.data, node->text.size);
}

/* Call before the model changes. */
static struct event *add_event(uint32_t key)
{
    CHECK(model.event_count < EVENTS_MAX);
    model.events[model.event_count] = (struct event){
        .key = key, .previous = key == FLUSH ? 0 : hash_of_key(key)};
    return &model.events[model.event_count++];
}

/* Writes @size times @byte. Zeros delete chunks. */
static void set_range(uint32_t key, uint32_t offset, uint32_t size, uint8_t byte)
{
    struct buf *value = &model.values[key];
    struct buf text = {0};
    struct event *event = add_event(key);
    while (value->size < offset + size) buf_u8(value, 0);
    memset(value->data + offset, byte, size);
    event->value = hash_of_key(key);
    for (uint32_t i = 0; i < size; i++) buf_printf(&text, "\\x%02x", byte);
    send_line(WRITER, "SETRANGE k%03u %u \"%.*s\"", key, offset, (int)text.size, (char *)text.data);
    buf_close(&text);
}

static void delete_key(uint32_t key)
{
    (void)add_event(key);
    model.values[key].size = 0;
    send_line(WRITER, "DEL k%03u", key);
}

static void flush(void)
{
    (void)add_event(FLUSH);
    for (uint32_t key = 0; key < KEYS_MAX; key++) model.values[key].size = 0;
    send_line(WRITER, "FLUSHDB");
}

static void change_randomly(uint32_t key)
{
    const uint32_t choice = model.values[key].size > 0 ? below(25) : 3;
    if (choice == 0) {
        delete_key(key);
    } else if (choice == 1) {
        add_event(key)->is_expiry = true;
        send_line(WRITER, "EXPIRE k%03u %u", key, 100000 + model.event_count);
    } else if (choice == 2) {
        struct event *event = add_event(key);
        model.values[key].size = 0;
        buf_text(&model.values[key], "a-plain-string");
        event->value = hash_of_key(key);
        send_line(WRITER, "SET k%03u a-plain-string", key);
    } else {
        set_range(key, below(500), 1 + below(1 + below(300)),
                  choice > 18 ? 0 : (uint8_t)below(256));
    }
}

static void write_randomly(uint32_t round_count)
{
    for (uint32_t round = 0; round < round_count; round++) {
        const bool is_transaction = below(3) == 0;
        if (is_transaction) send_line(WRITER, "MULTI");
        for (uint32_t left = 1 + below(8); left > 0; left--) change_randomly(below(4));
        if (is_transaction) send_line(WRITER, "EXEC");
        if (below(2) == 0) await_writes();
    }
    await_writes();
}

/* Pushes everything that was written so far out of the retained log, without producing garbage. */
static void age_log(void)
{
    forget_events();
    while (store_first_index(store()) <= revision_index(model.start)) {
        for (uint32_t i = 0; i < 20; i++) send_line(WRITER, "SET z%03000u 1", below(UINT32_MAX));
        await_writes();
    }
    forget_events();
}

/* ---- comparisons ----------------------------------------------------------------------------- */

static void watch(int at)
{
    EXPECT_EQ(ASK(at, "KV.WATCH PREFIX k PREV FROM %" PRIu64, model.start)->kind, RESP_ARRAY);
}

static void expect_events(int at)
{
    for (struct event *event = model.events; event < model.events + model.event_count;) {
        const struct resp_node *message = receive(at);
        EXPECT_TRUE(slice_equal(message[1].text, slice_text("kv.watch")));
        for (const struct resp_node *row = message + 5; row < message + message->span;
             row += row->span, event++) {
            EXPECT_EQ(row->count, 6);
            EXPECT_EQ(hash_of(&row[3]), event->value);
            EXPECT_EQ(hash_of(&row[5]), event->previous);
            event->revision = (uint64_t)row[4].integer;
            event->message = (uint64_t)message[3].integer;
        }
    }
}

static void expect_replay(void)
{
    await_writes();
    watch(REPLAY);
    expect_events(REPLAY);
}

static void expect_history(uint32_t key)
{
    const struct resp_node *rows = ASK(READER, "KV.HISTORY k%03u", key);
    const struct resp_node *row = rows + 1;
    for (uint32_t i = model.event_count; i-- > 0;) {
        if (model.events[i].key != key && model.events[i].key != FLUSH) continue;
        EXPECT_LT(row, rows + rows->span);
        EXPECT_EQ(row->count, 4);
        EXPECT_EQ(hash_of(&row[3]), model.events[i].value);
        row += row->span;
    }
}

static void expect_range(uint64_t revision, bool is_reverse)
{
    uint64_t values[KEYS_MAX] = {0};
    for (const struct event *event = model.events; event < model.events + model.event_count;
         event++) {
        if (!event->is_expiry && (event->revision <= revision || event->message <= revision))
            values[event->key] = event->value;
    }
    const struct resp_node *rows = ASK(READER, "KV.RANGE k l AT %" PRIu64 " %s", revision,
                                       is_reverse ? "REVERSE" : "");
    const struct resp_node *row = rows + 1;
    for (uint32_t i = 0; i < KEYS_MAX; i++) {
        const uint64_t value = values[is_reverse ? KEYS_MAX - 1 - i : i];
        if (value == 0) continue;
        EXPECT_LT(row, rows + rows->span);
        EXPECT_EQ(row->count, 3);
        EXPECT_EQ(hash_of(&row[2]), value);
        row += row->span;
    }
    EXPECT_TRUE(row == rows + rows->span);
    row = ASK(READER, "KV.GET k000 AT %" PRIu64, revision);
    EXPECT_EQ(hash_of(row->count == 3 ? row + 1 : row), values[0]);
}

static void compare_with_model(void)
{
    watch(LIVE);
    write_randomly(60);
    expect_events(LIVE);
    const uint64_t views_size_max = assemblies()->views_size_max;
    restart();
    assemblies()->views_size_max = views_size_max;
    fixture.disk.cold_percent = 30;
    expect_replay();
    for (uint32_t key = 0; key < 4; key++) expect_history(key);
    /* Some of these revisions are between a command's chunks and its metadata. */
    for (uint32_t i = 0; i < 40; i++)
        expect_range(model.events[below(model.event_count)].revision - below(2), below(2) == 0);
    EXPECT_LT(0, assemblies()->units);
}

/* ---- values ---------------------------------------------------------------------------------- */

TEST(assembly, every_change_has_its_own_value)
{
    const uint64_t chunk_sizes[] = {3, 16, 100, 300};
    for (uint32_t i = 0; i < 4; i++) {
        open_node(chunk_sizes[i], 64 * MIB);
        compare_with_model();
        close_node();
    }
}

TEST(assembly, jobs_and_large_transactions_have_their_values)
{
    open_node(5, 64 * MIB);
    fixture.config.entry_effects_max = 24;
    fixture.config.task_effects_max = 8;
    compare_with_model();
    close_node();
}

TEST(assembly, a_view_without_memory_reads_one_string_at_a_time)
{
    open_node(70, 64 * MIB);
    assemblies()->views_size_max = 1;
    compare_with_model();
    EXPECT_TRUE(assemblies()->views[2] == NULL);
    close_node();
}

TEST(assembly, values_before_flushes_are_recovered)
{
    open_node(9, 64 * MIB);
    fixture.config.task_effects_max = 8;
    watch(LIVE);
    for (uint32_t i = 0; i < 6; i++) {
        write_randomly(6);
        set_range(0, 7, 200, 'a');
        set_range(1, 40, 1, 'b');
        flush();
    }
    expect_events(LIVE);
    restart();
    expect_replay();
    for (uint32_t key = 0; key < 4; key++) expect_history(key);
    close_node();
}

TEST(assembly, chunks_from_before_the_retained_log_are_found)
{
    open_node(100, 512 * KIB);
    for (uint32_t key = 0; key < 3; key++) set_range(key, 0, 900, 'a');
    set_range(2, 100, 200, 0);
    set_range(2, 500, 1, 'b');
    age_log();
    fixture.disk.cold_percent = 100;
    EXPECT_EQ(hash_of(&ASK(READER, "KV.HISTORY k002")[4]), hash_of_key(2));

    watch(LIVE);
    for (uint32_t i = 0; i < 9; i++) set_range(i % 2, 100 * i, 1, 'b');
    delete_key(1);
    expect_events(LIVE);
    expect_history(0);
    expect_history(1);

    forget_events();
    send_line(WRITER, "MULTI");
    set_range(2, 0, 1, 'c');
    set_range(2, 800, 1, 'd');
    flush();
    send_line(WRITER, "EXEC");
    expect_events(LIVE);
    close_node();
}

/* Replaces two chunks that are older than the retained log, and whose file is mostly garbage. */
static void replace_old_chunks(void)
{
    open_node(100, 512 * KIB);
    set_range(0, 0, 900, 'a');
    for (uint32_t i = 0; i < 40; i++) send_line(WRITER, "SET g%03000u 1", i);
    for (uint32_t i = 0; i < 40; i++) send_line(WRITER, "DEL g%03000u", i);
    age_log();
    age_log();
    set_range(0, 0, 1, 'b');
    set_range(0, 500, 1, 'b');
}

static void compact(void)
{
    await_writes();
    store_compact(store());
    fixture_run(&fixture, 5000);
    EXPECT_LT(0, store_compacted_index(store()));
}

TEST(assembly, compaction_keeps_the_chunks_that_the_retained_log_needs)
{
    for (uint32_t end = 0; end < 3; end++) {
        replace_old_chunks();
        if (end == 1) delete_key(0);
        if (end == 2) flush();
        set_range(1, 0, 200, 'c');
        for (uint32_t round = 0; round < 2; round++) {
            compact();
            restart();
            expect_replay();
            expect_history(0);
        }
        close_node();
    }
}

TEST(assembly, a_row_omits_a_string_whose_chunks_had_to_be_released)
{
    replace_old_chunks();
    await_writes();
    EXPECT_FALSE(store_yield(store(), 0));
    compact();

    const struct resp_node *rows = ASK(READER, "KV.HISTORY k000");
    EXPECT_EQ(rows->count, 2);
    EXPECT_EQ(hash_of(&rows[4]), hash_of_key(0));
    EXPECT_TRUE(slice_equal(rows[1 + rows[1].span + 8].text, slice_text("untold")));

    watch(REPLAY);
    const struct resp_node *row = receive(REPLAY) + 5;
    EXPECT_EQ(row[3].kind, RESP_NULL);
    EXPECT_EQ(row[8].integer, 900);
    EXPECT_TRUE(slice_equal(row[10].text, slice_text("untold")));
    EXPECT_EQ(hash_of(receive(REPLAY) + 8), hash_of_key(0));
    close_node();
}

/* ---- costs and limits ------------------------------------------------------------------------ */

/* Returns the work of assembling @count changes of @key_count keys, in batches of @batch_count. */
static uint64_t work_of(uint32_t count, uint32_t key_count, uint32_t batch_count)
{
    open_node(80, 64 * MIB);
    watch(LIVE);
    for (uint32_t i = 1; i <= count; i++) {
        set_range(i % key_count, 80 + below(160), 1, (uint8_t)(1 + below(255)));
        if (i % batch_count == 0) await_writes();
    }
    expect_events(LIVE);
    expect_replay();
    expect_history(0);
    expect_range(model.events[count / 2].revision | UINT16_MAX, false);
    const uint64_t units = assemblies()->units;
    close_node();
    return units;
}

TEST(assembly, work_is_linear_in_the_number_of_changes)
{
    EXPECT_LT(work_of(2000, 1, 10), 5 * work_of(500, 1, 10));
    EXPECT_LT(work_of(2000, 400, 10), 5 * work_of(500, 100, 10));
    EXPECT_LT(work_of(2000, 400, 1000), 6 * work_of(500, 100, 250));
}

TEST(assembly, a_message_that_is_too_long_omits_its_strings)
{
    for (uint32_t is_large = 0; is_large < 2; is_large++) {
        open_node(100, 64 * MIB);
        fixture.config.output_limit_size = fixture.config.max_value_size = MIB;
        if (is_large) fixture.config.entry_effects_max = 16;
        watch(LIVE);
        send_line(WRITER, "MULTI");
        for (uint32_t i = 0; i < 30; i++) set_range(0, 99999 - i, 1, 'a');
        send_line(WRITER, "EXEC");
        const struct resp_node *message = receive(LIVE);
        EXPECT_EQ(message[4].count, 30);
        for (const struct resp_node *row = message + 5; row < message + message->span;
             row += row->span) {
            EXPECT_EQ(row->count, 11);
            EXPECT_EQ(row[3].kind, RESP_NULL);
            EXPECT_EQ(row[8].integer, 100000);
        }
        forget_events();
        set_range(0, 0, 1, 'b');
        expect_events(LIVE);
        close_node();
    }
}

TEST(assembly, a_long_value_takes_many_slices_and_may_be_abandoned)
{
    open_node(1024, 64 * MIB);
    set_range(0, 12 * MIB, 1, 'a');
    forget_events();
    const uint64_t wanted = hash_of_key(0);
    for (int at = FIRST_SPARE; at < 8; at++) send_line(at, "KV.GET k000 AT %" PRIu64, model.start);
    for (uint32_t i = 0; i < 6; i++) {
        const uint64_t units = assemblies()->units;
        send_line(WRITER, "SETRANGE k000 %u %u", (uint32_t)(12 * MIB), i);
        fixture_run(&fixture, 1);
        EXPECT_LE(assemblies()->units - units, WORK_QUERY_UNITS + 100);
    }
    EXPECT_LT(0, assemblies()->reserved_size);
    EXPECT_EQ(ASK(READER, "CLIENT KILL ID %" PRIu64, fixture.clients[7].session->id)->integer, 1);
    for (int at = FIRST_SPARE; at < 7; at++) EXPECT_EQ(hash_of(&receive(at)[1]), wanted);
    EXPECT_EQ(assemblies()->reserved_size, 0);

    EXPECT_TRUE(assemblies()->views[0] != NULL);
    fixture_run(&fixture, ASSEMBLY_VIEW_MS + 1000);
    for (uint32_t i = 0; i < ASSEMBLY_VIEWS_MAX; i++) EXPECT_TRUE(assemblies()->views[i] == NULL);
    close_node();
}
