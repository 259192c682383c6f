/* script_fixture.h - a machine for scripts with a host that knows three commands.
 *
 * RAW answers with the bytes of its argument, ECHO with an array of its arguments. HALT stops the script. */
#ifndef KV_TESTS_SCRIPT_FIXTURE_H
#define KV_TESTS_SCRIPT_FIXTURE_H

#include <stdio.h>

#include "node/lua/script.h"
#include "node/resp/resp.h"
#include "storage/base/mem.h"
#include "tests/test.h"

#define MIB (UINT64_C(1024) * 1024)

static struct bench {
    struct script_machine *machine;
    struct script_host host;
    struct script_call call;
    char sha[SHA1_TEXT_SIZE + 1];
    enum script_end end;
    struct buf out, reply, logged;
    uint64_t units;     /* of the last run */
    uint64_t units_max; /* Beyond them it is stopped, */
    bool is_leaving;    /* or left by a jump to @away. */
    jmp_buf away;
    uint64_t memory_before;
} bench;

static inline bool bench_work(void *context, uint64_t units)
{
    (void)context;
    bench.units += units;
    if (bench.units > bench.units_max && bench.is_leaving) longjmp(bench.away, 1);
    return bench.units <= bench.units_max;
}

static inline bool bench_command(void *context, const struct slice *args, uint32_t count,
                                 int protocol, struct slice *reply)
{
    (void)context;
    bench.reply.size = 0;
    if (slice_equal_fold(args[0], "halt")) return false;
    if (slice_equal_fold(args[0], "raw")) {
        buf_append(&bench.reply, args[1].data, args[1].size);
    } else if (slice_equal_fold(args[0], "echo")) {
        resp_put_command(&bench.reply, args + 1, count - 1);
    } else {
        buf_printf(&bench.reply, "-ERR unknown in RESP%d\r\n", protocol);
    }
    *reply = buf_slice(&bench.reply);
    return true;
}

static inline const char *bench_check(void *context, const struct slice *args, uint32_t count,
                                      bool *is_allowed)
{
    (void)context;
    *is_allowed = count == 1;
    return slice_equal_fold(args[0], "echo") ? NULL : "No such command";
}

static inline void bench_log(void *context, int level, struct slice text)
{
    (void)context;
    buf_printf(&bench.logged, "%d:", level);
    buf_append(&bench.logged, text.data, text.size);
}

static inline void bench_open(void)
{
    bench = (struct bench){.host = {.work = bench_work,
                                    .call = bench_command,
                                    .check = bench_check,
                                    .log = bench_log,
                                    .memory_max = 64 * MIB,
                                    .reply_size_max = 4 * MIB},
                           .call = {.protocol = 2},
                           .units_max = 100000000,
                           .memory_before = mem_used()};
    bench.machine = script_create();
}

static inline void bench_close(void)
{
    script_destroy(bench.machine);
    buf_close(&bench.out);
    buf_close(&bench.reply);
    buf_close(&bench.logged);
    EXPECT_EQ(mem_used(), bench.memory_before);
}

/* The output, as a string of C. */
static inline const char *bench_output(void)
{
    *buf_reserve(&bench.out, 1) = 0;
    return (const char *)bench.out.data;
}

static inline void bench_begin(const char *text)
{
    sha1_text(slice_text(text), bench.sha);
    bench.call.sha = bench.sha;
    bench.out.size = 0;
    bench.units = 0;
    bench.end = SCRIPT_DONE;
}

static inline const char *eval(const char *text)
{
    bench_begin(text);
    bench.call.function = (struct slice){0};
    if (!script_is_compiled(bench.machine, bench.sha, false, NULL)) {
        bench.end = script_compile(bench.machine, &bench.host, bench.sha, slice_text(text),
                                   &bench.out);
    }
    if (bench.end == SCRIPT_DONE) {
        bench.end = script_run(bench.machine, &bench.host, &bench.call, &bench.out);
    }
    return bench_output();
}

/* The string that the script returns, or else the reply as it is. */
static inline const char *eval_text(const char *text)
{
    const char *reply = eval(text);
    if (reply[0] != '$' || reply[1] == '-') return reply;
    bench.out.data[bench.out.size - 2] = 0;
    return strchr(reply, '\n') + 1;
}

#define EXPECT_PART(text, part)                                                                    \
    do {                                                                                           \
        const char *whole = (text);                                                                \
        if (strstr(whole, part) == NULL) fail_msg("'%.300s' lacks '%s'", whole, part);             \
    } while (0)

#endif
