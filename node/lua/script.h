/* script.h - scripts and functions of Redis, in a box (sandbox.h): bytes in, a reply out. It knows no keys.
 *
 * A machine keeps what it compiled, by SHA-1, and forgets that when it has too much. Which scripts and libraries exist
 * is the caller's to know. Replies and errors are those of Redis 7.2. */
#ifndef KV_LUA_SCRIPT_H
#define KV_LUA_SCRIPT_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"
#include "storage/base/sha1.h"

#define SCRIPT_STACK_SIZE (2u * 1024u * 1024u)     /* of the C stack, beside what the host takes */
#define SCRIPT_CACHE_COUNT_MAX 1024u               /* scripts and libraries that stay compiled */
#define SCRIPT_CACHE_SIZE_MAX (4u * 1024u * 1024u) /* of their sources, unless it is one alone */
#define SCRIPT_IDLE_SIZE_MAX (32u * 1024u * 1024u) /* A box that a run leaves larger is replaced. */
#define SCRIPT_HEADER_SIZE_MAX 4096u               /* of a shebang line */
#define SCRIPT_NAME_SIZE_MAX 1024u                 /* of a library or a function */
/* Longer texts are cut: that of an error or a status, so that resp_read() takes its line; that of redis.log(). */
#define SCRIPT_LINE_SIZE_MAX 60000u
#define SCRIPT_LOG_SIZE_MAX 4096u

struct script_machine;

/* Of a shebang line, or of a function. The numbers are stored. */
enum script_flag {
    SCRIPT_NO_WRITES = 1 << 0,
    SCRIPT_ALLOW_OOM = 1 << 1,
    SCRIPT_ALLOW_STALE = 1 << 2,
    SCRIPT_NO_CLUSTER = 1 << 3,
    SCRIPT_CROSS_SLOT = 1 << 4,
    SCRIPT_UNDECLARED = 1 << 5, /* A script without a shebang line. */
};
const char *script_flag_name(enum script_flag flag); /* NULL: it has none */

/* What a script may ask of the node. @work and @call may switch to another stack and never come back, as long as nobody
 * uses the machine meanwhile but script_destroy(), which then frees all that the run held. */
struct script_host {
    void *context;
    bool (*work)(void *context, uint64_t units); /* as in sandbox.h */
    /* redis.call(): @reply, in @protocol, is borrowed until the next call. False stops the script. */
    bool (*call)(void *context, const struct slice *args, uint32_t count, int protocol,
                 struct slice *reply);
    /* redis.acl_check_cmd(): NULL, or the error if that is no command. */
    const char *(*check)(void *context, const struct slice *args, uint32_t count, bool *is_allowed);
    void (*log)(void *context, int level, struct slice text); /* 0 debug to 3 warning */
    uint64_t memory_max;
    uint64_t reply_size_max;
    uint64_t seed;
};

/* Only with the first two is anything appended to the output. */
enum script_end {
    SCRIPT_DONE,
    SCRIPT_FAILED, /* The output has the error that it raised, or why it does not compile. */
    SCRIPT_STOPPED,
    SCRIPT_NO_MEMORY,
    SCRIPT_TOO_LONG, /* its reply */
};

struct script_call {
    const char *sha; /* of the script or the library: SHA1_TEXT_SIZE small letters and digits */
    struct slice function; /* Of the library, in any case of letters; data is NULL for a script. */
    const struct slice *keys, *args;
    uint32_t key_count, arg_count;
    int protocol; /* of the client */
};

struct script_machine *script_create(void);
void script_destroy(struct script_machine *machine); /* NULL is allowed */
uint64_t script_size(const struct script_machine *machine);

/* Whether it is compiled. If so it stays until one of the three functions below is called, and has ended if that is
 * script_run(). @flags: of a script; may be NULL. */
bool script_is_compiled(struct script_machine *machine, const char *sha, bool is_library,
                        uint32_t *flags);
/* Appends nothing with SCRIPT_DONE. @text is not used once @host has been called. */
enum script_end script_compile(struct script_machine *machine, const struct script_host *host,
                               const char *sha, struct slice text, struct buf *out);
/* Compiles a library and runs it, so that it registers its functions. With SCRIPT_DONE it appends no reply, but to
 * @outline, unless that is NULL: buf_sized() the name of the library; then for each function, in the order of
 * registration: buf_sized() name, u32 flags, u8 has a description, buf_sized() description. @text as above. */
enum script_end script_load_library(struct script_machine *machine, const struct script_host *host,
                                    const char *sha, struct slice text, struct buf *outline,
                                    struct buf *out);
/* Runs what is compiled, and appends one reply. What @call points to is used after @host has been called. */
enum script_end script_run(struct script_machine *machine, const struct script_host *host,
                           const struct script_call *call, struct buf *out);

#endif
