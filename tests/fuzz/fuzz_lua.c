/* fuzz_lua.c - any text as a script, or as a library with the function f. Its work and memory stay bounded, its reply
 * is one reply, the next script finds everything as it was, and all is freed even if the run is left in the middle. */
#include <setjmp.h>

#include "node/lua/script.h"
#include "node/resp/resp.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define MEMORY_MAX (256u * 1024u)
#define UNITS_MAX 10000u
#define CALLS_MAX 500u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char input_sha[] = "1111111111111111111111111111111111111111";
static const char witness_sha[] = "2222222222222222222222222222222222222222";

/* Tells all that scripts share. Functions are numbered as they are met, and only those in Lua can be dumped. */
static const char witness[] =
    "local lines, seen = {}, {} "
    "local function tell(t) if type(t) ~= 'table' or seen[t] then return end seen[t] = true "
    "  local names = {} for name in next, t do names[#names + 1] = name end table.sort(names) "
    "  for _, name in ipairs(names) do local value = t[name] "
    "    lines[#lines + 1] = name .. tostring(value) .. (type(value) == 'function' and "
    "      tostring(pcall(string.dump, value)) or '') tell(value) end "
    "  tell(getmetatable(t)) end "
    "tell(getfenv(0)) tell(getmetatable('')) "
    "return {table.concat(lines), ('a'):upper(), math.random(1e9), collectgarbage('setpause', "
    "200), "
    "  cjson.encode_max_depth(), cjson.encode({1 / 3, {}}), redis.call('0')}";

struct trial {
    struct script_machine *machine;
    struct buf out;
    uint64_t size_max; /* of the machine */
    uint64_t units, calls, units_max, calls_max;
    bool is_stopped;
    jmp_buf *exit; /* Instead of stopping, it does not come back. */
};

static bool work(void *context, uint64_t units)
{
    struct trial *trial = context;
    CHECK(!trial->is_stopped);
    CHECK(script_size(trial->machine) <= trial->size_max);
    trial->units += units;
    trial->is_stopped = ++trial->calls > trial->calls_max || trial->units > trial->units_max;
    if (trial->is_stopped && trial->exit != NULL) longjmp(*trial->exit, 1);
    return !trial->is_stopped;
}

/* The first byte of the command chooses the reply. */
static bool call(void *context, const struct slice *args, uint32_t count, int protocol,
                 struct slice *reply)
{
    static const char *const replies[2][4] = {
        {"$1\r\nv\r\n", "-ERR no\r\n", "*3\r\n:1\r\n$-1\r\n*1\r\n+OK\r\n", "*-1\r\n"},
        {"=5\r\ntxt:v\r\n", "-ERR no\r\n", "%1\r\n,1.5\r\n~2\r\n#t\r\n(1\r\n", "_\r\n"}};
    CHECK(count > 0);
    *reply = slice_text(replies[protocol - 2][args[0].size > 0 ? args[0].data[0] % 4 : 0]);
    return work(context, 4);
}

static const char *check(void *context, const struct slice *args, uint32_t count, bool *is_allowed)
{
    (void)context;
    *is_allowed = count % 2 == 1;
    return args[0].size == 3 ? NULL : "ERR no such command";
}

static void note(void *context, int level, struct slice text)
{
    (void)context;
    CHECK(level >= 0 && level <= 3);
    CHECK(text.size <= SCRIPT_LOG_SIZE_MAX);
}

static struct script_host begin(struct trial *trial)
{
    trial->out.size = 0;
    trial->units = trial->calls = 0;
    trial->is_stopped = false;
    /* A new box, begun pages, and the buffers of the machine come on top of the bound. */
    trial->size_max = script_size(trial->machine) + 3 * MEMORY_MAX + 3 * 1024 * 1024;
    return (struct script_host){.context = trial,
                                .work = work,
                                .call = call,
                                .check = check,
                                .log = note,
                                .memory_max = MEMORY_MAX,
                                .reply_size_max = 65536};
}

static void check_output(const struct trial *trial, enum script_end end, bool has_reply)
{
    if (trial->is_stopped) CHECK(end != SCRIPT_DONE && end != SCRIPT_FAILED);
    if (end != SCRIPT_FAILED && !has_reply) {
        CHECK(trial->out.size == 0);
        return;
    }
    /* Clients bound the depth of a reply, scripts hardly do: the items are counted here. */
    struct slice rest = slice_of(trial->out.data, trial->out.size);
    if (end == SCRIPT_FAILED) CHECK(rest.size > 0 && rest.data[0] == '-');
    for (uint64_t awaited = 1; awaited > 0; awaited--) {
        uint64_t size = 1, count = 0;
        CHECK(rest.size >= 3);
        if (rest.data[0] == '*' || rest.data[0] == '~' || rest.data[0] == '%') {
            for (; size < rest.size && rest.data[size] != '\r'; size++) {
                count = 10 * count + rest.data[size] - '0';
            }
            awaited += rest.data[0] == '%' ? 2 * count : count;
            size += 2;
        } else if (rest.data[0] == '(') {
            /* As in Redis, a script may call any line a big number. */
            while (size < rest.size && rest.data[size] != '\r' && rest.data[size] != '\n') size++;
            CHECK(size + 2 <= rest.size && memcmp(rest.data + size, "\r\n", 2) == 0);
            size += 2;
        } else {
            CHECK(resp_skip(rest, &size) == RESP_OK);
        }
        CHECK(size <= rest.size);
        rest = slice_of(rest.data + size, rest.size - size);
    }
    CHECK(rest.size == 0);
}

static bool compile(struct trial *trial, const char *sha, struct slice text, bool is_library)
{
    const struct script_host host = begin(trial);
    const enum script_end end = is_library
                                    ? script_load_library(trial->machine, &host, sha, text, NULL,
                                                          &trial->out)
                                    : script_compile(trial->machine, &host, sha, text, &trial->out);
    check_output(trial, end, false);
    return end == SCRIPT_DONE;
}

static void run(struct trial *trial, const char *sha, bool is_library, int protocol)
{
    const struct slice words[] = {slice_text("key"), slice_text("12"), slice_of("a\0\xff", 3)};
    const struct script_host host = begin(trial);
    const struct script_call script = {.sha = sha,
                                       .function = is_library ? slice_text("f") : (struct slice){0},
                                       .keys = words,
                                       .key_count = 1,
                                       .args = words + 1,
                                       .arg_count = 2,
                                       .protocol = protocol};
    const enum script_end end = script_run(trial->machine, &host, &script, &trial->out);
    check_output(trial, end, end == SCRIPT_DONE);
}

static void ask_witness(struct trial *trial)
{
    trial->units_max = trial->calls_max = UINT64_MAX;
    CHECK(compile(trial, witness_sha, slice_text(witness), false));
    run(trial, witness_sha, false, 2);
    CHECK(trial->out.size > 1000);
}

static void run_and_leave(struct trial *trial, bool is_library)
{
    jmp_buf exit;
    trial->exit = &exit;
    if (setjmp(exit) == 0) run(trial, input_sha, is_library, 3);
    trial->exit = NULL;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct buf untouched;
    if (untouched.size == 0) {
        struct trial first = {.machine = script_create()};
        ask_witness(&first);
        untouched = first.out;
        script_destroy(first.machine);
    }
    const uint64_t used = mem_used();
    const bool is_library = size > 10 && memcmp(data, "#!lua name", 10) == 0;
    struct trial trial = {
        .machine = script_create(), .units_max = UNITS_MAX, .calls_max = CALLS_MAX};
    if (compile(&trial, input_sha, slice_of(data, size), is_library)) {
        run(&trial, input_sha, is_library, 2 + (int)(size % 2));
        const uint64_t calls = trial.calls;
        ask_witness(&trial);
        CHECK(trial.out.size == untouched.size);
        CHECK(memcmp(trial.out.data, untouched.data, untouched.size) == 0);
        trial.units_max = UNITS_MAX;
        trial.calls_max = size % (calls + 1);
        run_and_leave(&trial, is_library);
    }
    script_destroy(trial.machine);
    buf_close(&trial.out);
    CHECK(mem_used() == used);
    return 0;
}
