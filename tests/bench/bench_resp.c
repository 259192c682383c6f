/* Requests and replies of the Redis protocol. SET and GET are those of redis-benchmark, and are copied from templates;
 * the other commands are put together word by word. Replies are read as they come, so any size takes no memory. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/bench/bench.h"

#define LINE_SIZE_MAX 65536u
#define DIGITS_OFFSET                                                                              \
    22u /* of the key in both templates: "*2 $3 GET $16 key:" with their line ends */

/* The reply that is a success. In brackets the one that is a miss. */
enum expected {
    EXPECT_OK,
    EXPECT_PONG,
    EXPECT_NUMBER,
    EXPECT_ONE,     /* (0) */
    EXPECT_VALUE,   /* a string of the size of values (null) */
    EXPECT_STRING,  /* (null) */
    EXPECT_VALUES,  /* an array with such a value somewhere (without any string) */
    EXPECT_STRINGS, /* an array with a string somewhere (without any) */
};

/* In a command, k is the key, e the element, v a value, s a score, n the number of elements and l that less one. */
struct command {
    const char *words;
    enum expected expected;
};

static const struct {
    struct command write, read, whole;
} commands[] = {
    [BENCH_HASHES] = {{"HSET k e v", EXPECT_NUMBER},
                      {"HGET k e", EXPECT_VALUE},
                      {"HGETALL k", EXPECT_VALUES}},
    [BENCH_LISTS] = {{"LPUSH k v", EXPECT_NUMBER},
                     {"RPOP k", EXPECT_VALUE},
                     {"LRANGE k 0 l", EXPECT_VALUES}},
    [BENCH_SETS] = {{"SADD k e", EXPECT_NUMBER},
                    {"SISMEMBER k e", EXPECT_ONE},
                    {"SMEMBERS k", EXPECT_STRINGS}},
    [BENCH_ZSETS] = {{"ZADD k s e", EXPECT_NUMBER},
                     {"ZSCORE k e", EXPECT_STRING},
                     {"ZRANGE k 0 l", EXPECT_STRINGS}},
    [BENCH_STREAMS] = {{"XADD k * field v", EXPECT_STRING},
                       {"XREVRANGE k + - COUNT 1", EXPECT_VALUES},
                       {"XRANGE k - + COUNT n", EXPECT_VALUES}},
};

enum bench_scan bench_resp_find_scan(struct bench_conn *conn)
{
    static const char ask[] =
        "*4\r\n$8\r\nKV.RANGE\r\n$4\r\nkey:\r\n$5\r\nkey:0\r\n$5\r\nCOUNT\r\n";
    static const char unknown[] = "-ERR unknown command";
    char reply[512];
    if (!bench_secure_ask(conn, ask, reply, sizeof reply)) {
        bench_die("no answer to whether the server has KV.RANGE; with --scan it is not asked");
    }
    return strncmp(reply, unknown, sizeof unknown - 1) == 0 ? BENCH_SCAN_MGET : BENCH_SCAN_RANGE;
}

__attribute__((format(printf, 2, 3))) static void make(struct bench_template *template,
                                                       const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    template->size = (uint32_t)vsnprintf((char *)template->data, sizeof template->data, format,
                                         arguments);
    va_end(arguments);
}

void bench_resp_open(struct bench *bench)
{
    const struct bench_options *options = &bench->options;
    char ttl[24];
    const int ttl_size = snprintf(ttl, sizeof ttl, "%llu", (unsigned long long)options->ttl_ms);
    make(&bench->get_head, "*2\r\n$3\r\nGET\r\n$16\r\nkey:000000000000\r\n");
    make(&bench->set_head, "*%d\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$%u\r\n",
         options->ttl_ms > 0 ? 5 : 3, options->value_size);
    make(&bench->set_tail, "\r\n");
    if (options->ttl_ms > 0) make(&bench->set_tail, "\r\n$2\r\nPX\r\n$%d\r\n%s\r\n", ttl_size, ttl);
    make(&bench->value_head, "$%u\r\n", options->value_size);
}

void bench_resp_open_conn(struct bench *bench, struct bench_conn *conn)
{
    conn->inflight_max = bench->options.pipeline;
    conn->queue_size = 1;
    while (conn->queue_size < conn->inflight_max) conn->queue_size *= 2;
    conn->queue = calloc(conn->queue_size, sizeof *conn->queue);
    if (conn->queue == NULL) bench_die("out of memory");
}

/* ---- requests ------------------------------------------------------------------------------------------------- */

/* Writes @number so that it ends at @end, and gives its beginning. */
static char *decimal(char *end, uint32_t number)
{
    do {
        *--end = (char)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    return end;
}

static void put_line(struct bench_bytes *out, char type, uint32_t number)
{
    char line[16] = {[14] = '\r', [15] = '\n'};
    char *begin = decimal(line + 14, number) - 1;
    *begin = type;
    bench_bytes_put(out, begin, (size_t)(line + sizeof line - begin));
}

static void put_word(struct bench_bytes *out, const void *data, size_t size)
{
    put_line(out, '$', (uint32_t)size);
    bench_bytes_put(out, data, size);
    bench_bytes_put(out, "\r\n", 2);
}

static void put_number(struct bench_bytes *out, uint32_t number)
{
    char text[10];
    const char *begin = decimal(text + sizeof text, number);
    put_word(out, begin, (size_t)(text + sizeof text - begin));
}

/* key:000000000007, hash:000000000007: each type has keys of its own. */
static void put_name(struct bench_bytes *out, const char *prefix, uint32_t number)
{
    uint8_t name[8 + BENCH_DIGITS];
    size_t size = 0;
    for (; prefix[size] != '\0'; size++) name[size] = (uint8_t)prefix[size];
    name[size++] = ':';
    bench_digits(name + size, number);
    put_word(out, name, size + BENCH_DIGITS);
}

static void put_command(struct bench *bench, struct bench_bytes *out, const char *words,
                        uint32_t key, uint32_t element)
{
    const struct bench_options *options = &bench->options;
    uint32_t count = 1;
    for (const char *at = words; *at != '\0'; at++) count += *at == ' ';
    put_line(out, '*', count);
    for (uint32_t i = 0; i < count; i++) {
        const size_t size = strcspn(words, " ");
        switch (size == 1 ? *words : 0) {
        case 'k': put_name(out, bench_type_names[options->type], key); break;
        case 'e': put_name(out, "e", element); break;
        case 'v': put_word(out, bench_value(bench), options->value_size); break;
        case 's': put_number(out, (uint32_t)(bench_random(&bench->random) >> 40)); break;
        case 'n': put_number(out, options->elements); break;
        case 'l': put_number(out, options->elements - 1); break;
        default: put_word(out, words, size); break;
        }
        words += size + 1;
    }
}

static void put_record(struct bench *bench, struct bench_bytes *out, uint32_t key)
{
    put_line(out, '*', 2 + 2 * bench->options.elements);
    put_word(out, "HSET", 4);
    put_name(out, bench_type_names[BENCH_HASHES], key);
    for (uint32_t i = 0; i < bench->options.elements; i++) {
        put_name(out, "e", i);
        put_word(out, bench_value(bench), bench->options.value_size);
    }
}

static void put_collection(struct bench *bench, struct bench_bytes *out,
                           struct bench_request *request, enum bench_kind step)
{
    const enum bench_type type = bench->options.type;
    const bool is_record = bench->options.operation >= BENCH_YCSB_A; /* It is read as a whole. */
    if (step == BENCH_INSERT) {
        request->expected = EXPECT_NUMBER;
        put_record(bench, out, request->key);
        return;
    }
    const struct command *command = &commands[type].whole;
    if (step == BENCH_WRITE) command = &commands[type].write;
    if (step == BENCH_READ && !is_record) command = &commands[type].read;
    if (step == BENCH_RANGE && is_record) request->replies = (uint8_t)request->extent;
    request->expected = (uint8_t)command->expected;
    for (uint32_t i = 0; i < request->replies; i++) {
        put_command(bench, out, command->words, request->key + i, request->extent);
    }
}

static void put_scan(const struct bench *bench, struct bench_bytes *out,
                     const struct bench_request *request)
{
    if (bench->options.scan == BENCH_SCAN_RANGE) {
        put_line(out, '*', 3);
        put_word(out, "KV.RANGE", 8);
        put_name(out, "key", request->key);
        put_name(out, "key", request->key + request->extent);
        return;
    }
    put_line(out, '*', 1 + request->extent);
    put_word(out, "MGET", 4);
    for (uint32_t i = 0; i < request->extent; i++) put_name(out, "key", request->key + i);
}

static void put_pair(struct bench *bench, struct bench_bytes *out, struct bench_request *request)
{
    const uint32_t keys[] = {request->key, bench_pick_in_slots(bench, bench->options.pair_slots)};
    const bool is_write = request->kind == BENCH_WRITE;
    request->expected = is_write ? EXPECT_OK : EXPECT_VALUES;
    put_line(out, '*', is_write ? 5 : 3);
    put_word(out, is_write ? "MSET" : "MGET", 4);
    for (uint32_t i = 0; i < 2; i++) {
        put_name(out, "key", keys[i]);
        if (is_write) put_word(out, bench_value(bench), bench->options.value_size);
    }
}

/* Templates are copied whole, which needs no call; what is too much is overwritten or lies behind the end. */
static inline uint8_t *put_head(struct bench_bytes *out, const struct bench_template *head,
                                uint32_t key, size_t more)
{
    const size_t room = sizeof head->data + more;
    uint8_t *at = out->capacity - out->size >= room ? out->data + out->size
                                                    : bench_bytes_reserve(out, room);
    memcpy(at, head->data, sizeof head->data);
    bench_digits(at + DIGITS_OFFSET, key);
    out->size += head->size;
    return at + head->size;
}

/* @step is the kind of the request, or the half of BENCH_MODIFY that is next. */
static inline void put_request(struct bench *bench, struct bench_bytes *out,
                               struct bench_request *request, enum bench_kind step)
{
    static const char ping[] = "*1\r\n$4\r\nPING\r\n";
    request->replies = 1;
    request->is_found = request->is_failed = false;
    if (step == BENCH_ECHO) {
        request->expected = EXPECT_PONG;
        bench_bytes_put(out, ping, sizeof ping - 1);
    } else if (bench->options.type != BENCH_STRINGS) {
        put_collection(bench, out, request, step);
    } else if (bench->options.pair_slots.count > 0) {
        put_pair(bench, out, request);
    } else if (step == BENCH_READ) {
        request->expected = EXPECT_VALUE;
        put_head(out, &bench->get_head, request->key, 0);
    } else if (step == BENCH_RANGE) {
        request->expected = EXPECT_VALUES;
        put_scan(bench, out, request);
    } else {
        const uint32_t size = bench->options.value_size;
        uint8_t *at = put_head(out, &bench->set_head, request->key,
                               size + sizeof bench->set_tail.data);
        request->expected = EXPECT_OK;
        memcpy(at, bench_value(bench), size);
        memcpy(at + size, bench->set_tail.data, sizeof bench->set_tail.data);
        out->size += size + bench->set_tail.size;
    }
}

void bench_resp_issue(struct bench *bench, struct bench_conn *conn, uint64_t sent_ns)
{
    struct bench_request *request =
        &conn->queue[(conn->queue_head + conn->inflight) & (conn->queue_size - 1)];
    request->sent_ns = sent_ns;
    bench_pick(bench, request);
    put_request(bench, &conn->out, request,
                request->kind == BENCH_MODIFY ? BENCH_READ : request->kind);
}

struct bench_conn *bench_resp_route(struct bench *bench, struct bench_conn *conns)
{
    struct bench_request request = {.sent_ns = bench->now_ns};
    bench_pick(bench, &request);
    struct bench_conn *conn = &conns[bench->run->masters[bench_slot(request.key)]];
    put_request(bench, &conn->out, &request, request.kind);
    conn->queue[(conn->queue_head + conn->inflight) & (conn->queue_size - 1)] = request;
    return conn;
}

/* ---- replies -------------------------------------------------------------------------------------------------- */

/* The read of the oldest request is answered: its write goes behind all that are outstanding. */
static void write_back(struct bench *bench, struct bench_conn *conn,
                       const struct bench_request *read)
{
    struct bench_request *write =
        &conn->queue[(conn->queue_head + conn->inflight - 1) & (conn->queue_size - 1)];
    if (write != read) *write = *read;
    const uint64_t random = bench->random;
    put_request(bench, &conn->out, write, BENCH_WRITE);
    bench->random = random; /* The seed alone chooses the keys, not the order of replies. */
}

static inline void finish(struct bench *bench, struct bench_conn *conn,
                          const struct bench_request *request, enum bench_outcome outcome)
{
    conn->queue_head = (conn->queue_head + 1) & (conn->queue_size - 1);
    if (request->kind == BENCH_MODIFY && outcome == BENCH_SUCCESS &&
        (request->expected == EXPECT_VALUE || request->expected == EXPECT_VALUES)) {
        write_back(bench, conn, request);
    } else {
        bench_complete(bench, conn, request, outcome);
    }
}

/* The size of the reply at @data when it is whole and the usual one to SET or GET, else 0. */
static inline size_t usual_size(const struct bench *bench, enum expected expected,
                                const uint8_t *data, size_t size)
{
    if (expected == EXPECT_OK) return size >= 5 && memcmp(data, "+OK\r\n", 5) == 0 ? 5 : 0;
    const size_t whole = (size_t)bench->value_head.size + bench->options.value_size + 2;
    if (expected != EXPECT_VALUE || size < whole) return 0;
    return memcmp(data, bench->value_head.data, bench->value_head.size) == 0 ? whole : 0;
}

/* The number in the line of a string or an array; -1 for null. */
static int64_t length_of(const uint8_t *line, size_t size)
{
    if (line[0] == '_' || line[1] == '-') return -1;
    int64_t length = 0;
    for (size_t at = 1; at + 2 < size; at++) {
        if (line[at] < '0' || line[at] > '9') bench_die("the server sent a bad length");
        length = length * 10 + (line[at] - '0');
        if (length > INT32_MAX) bench_die("the server sent a length of over 2 GiB");
    }
    return length;
}

static bool is_line(const uint8_t *line, size_t size, const char *text)
{
    return size == strlen(text) && memcmp(line, text, size) == 0;
}

/* Is this the first line of a reply that @expected allows, as a success or as a miss? */
static bool fits(enum expected expected, const uint8_t *line, size_t size)
{
    switch (expected) {
    case EXPECT_OK: return is_line(line, size, "+OK\r\n");
    case EXPECT_PONG: return is_line(line, size, "+PONG\r\n");
    case EXPECT_NUMBER: return line[0] == ':';
    case EXPECT_ONE: return is_line(line, size, ":0\r\n") || is_line(line, size, ":1\r\n");
    case EXPECT_VALUE:
    case EXPECT_STRING: return line[0] == '$' || line[0] == '_';
    default: return line[0] == '*';
    }
}

static void take_line(struct bench *bench, struct bench_conn *conn, const uint8_t *line,
                      size_t size)
{
    struct bench_request *request = &conn->queue[conn->queue_head];
    struct bench_reply *reply = &conn->reply;
    const bool is_first = reply->items == 0;
    if (line[0] == 0 || strchr("+-:_$*", line[0]) == NULL) {
        bench_die("the server sent a reply that no request asks for, of type 0x%02x", line[0]);
    }
    if (is_first) *reply = (struct bench_reply){.items = 1};
    reply->items--;
    if (line[0] == '-' || (is_first && !fits(request->expected, line, size))) {
        request->is_failed = true;
        bench_note_error(bench, line, size);
    } else if (request->expected <= EXPECT_ONE) {
        request->is_found = request->expected != EXPECT_ONE || line[1] == '1';
    }
    const int64_t length = line[0] == '$' || line[0] == '*' ? length_of(line, size) : -1;
    if (length < 0) return;
    if (line[0] == '*') {
        reply->items += (uint64_t)length;
        return;
    }
    reply->skip = (uint32_t)length + 2;
    reply->has_string = true;
    if (length == bench->options.value_size) reply->has_value = true;
}

static void take_end(struct bench *bench, struct bench_conn *conn)
{
    struct bench_request *request = &conn->queue[conn->queue_head];
    const bool wants_value = request->expected == EXPECT_VALUE ||
                             request->expected == EXPECT_VALUES;
    if (conn->reply.has_string) request->is_found = true;
    if (conn->reply.has_string && wants_value && !conn->reply.has_value) {
        char text[BENCH_ERROR_SIZE];
        const int size = snprintf(
            text, sizeof text,
            "a value is not of %u bytes: read with the --value-size that wrote it",
            bench->options.value_size);
        request->is_failed = true;
        bench_note_error(bench, text, (size_t)size);
    }
    if (--request->replies > 0) return;
    const enum bench_outcome sound = request->is_found ? BENCH_SUCCESS : BENCH_MISS;
    finish(bench, conn, request, request->is_failed ? BENCH_ERROR : sound);
}

/* Takes a line, or a piece of a string. Gives its size; 0 when the end of the line is still to come. */
static size_t take_piece(struct bench *bench, struct bench_conn *conn, const uint8_t *data,
                         size_t size)
{
    struct bench_reply *reply = &conn->reply;
    if (reply->skip > 0) {
        if (size > reply->skip) size = reply->skip;
        reply->skip -= (uint32_t)size;
    } else {
        const uint8_t *newline = memchr(data, '\n', size < LINE_SIZE_MAX ? size : LINE_SIZE_MAX);
        if (newline == NULL && size >= LINE_SIZE_MAX)
            bench_die("the server sent a line without an end");
        if (newline == NULL) return 0;
        size = (size_t)(newline - data) + 1;
        take_line(bench, conn, data, size);
    }
    if (reply->items == 0 && reply->skip == 0) take_end(bench, conn);
    return size;
}

size_t bench_resp_take(struct bench *bench, struct bench_conn *conn, const uint8_t *data,
                       size_t size)
{
    size_t used = 0;
    while (used < size) {
        if (conn->inflight == 0) {
            bench->first_error[0] = '\0';
            bench_note_error(bench, data + used, size - used);
            bench_die("the server %s: %s",
                      data[used] == '-' ? "refused a connection" : "sent a reply to no request",
                      bench->first_error);
        }
        const struct bench_request *request = &conn->queue[conn->queue_head];
        size_t taken = 0;
        if (conn->reply.items == 0 && conn->reply.skip == 0) {
            taken = usual_size(bench, request->expected, data + used, size - used);
        }
        if (taken > 0) {
            finish(bench, conn, request, BENCH_SUCCESS);
        } else {
            taken = take_piece(bench, conn, data + used, size - used);
        }
        if (taken == 0) break;
        used += taken;
    }
    return used;
}
