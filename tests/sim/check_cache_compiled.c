/* check_cache_compiled.c - compares cached scripts, libraries and ACL rules with a fresh compilation. See
 * check_cache.h. */
#include "tests/sim/check_cache_inner.h"

#include "node/acl/user_cache.h"
#include "node/lua/script_inner.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"

#define REFERENCE_COUNT (1u << 16)

/* NOLINTBEGIN(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp): the linker sets these names. */
REDIRECTED(script_compile);
REDIRECTED(script_load_library);
REDIRECTED(script_is_compiled);
REDIRECTED(user_cache_acquire);

/* ---- Lua -------------------------------------------------------------------------------------- */

/* What an unused machine has compiled from the text with some SHA-1. */
struct reference {
    uint64_t id; /* 0: unused */
    uint64_t fingerprint;
};

static struct reference *reference_of(const char *sha)
{
    static struct reference references[REFERENCE_COUNT];
    const uint64_t id = hash64_seeded(sha, SHA1_TEXT_SIZE, 0);
    for (uint32_t i = 0;; i++) {
        CHECK(i < REFERENCE_COUNT);
        struct reference *reference = &references[(id + i) % REFERENCE_COUNT];
        if (reference->id == 0) reference->id = id;
        if (reference->id == id) return reference;
    }
}

static int hash_bytecode(lua_State *lua, const void *bytes, size_t size, void *context)
{
    uint64_t *hash = context;
    (void)lua;
    if (size > 0) *hash = hash64_seeded(bytes, size, *hash);
    return 0;
}

/* Pops a function, and returns a hash of its bytecode. */
static uint64_t pop_function(lua_State *lua, uint64_t hash)
{
    (void)lua_dump(lua, hash_bytecode, &hash); /* A C function has none. */
    lua_pop(lua, 1);
    return hash;
}

/* Allocates nothing, so the sandbox does not notice it. */
static uint64_t fingerprint(struct script_machine *machine, const char *sha, bool is_library)
{
    const struct script_entry *entry = script_cache_find(&machine->cache, sha, is_library);
    lua_State *lua = sandbox_state(machine->sandbox);
    lua_rawgeti(lua, LUA_REGISTRYINDEX, entry->reference);
    if (!is_library) return pop_function(lua, entry->flags);

    uint64_t sum = 0;
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1)) {
        const struct slice name = script_string(lua, -2);
        lua_rawgeti(lua, -1, 2);
        sum += pop_function(lua, hash64_seeded(name.data, name.size, 0));
    }
    lua_pop(lua, 1);
    return sum;
}

/* A library may never finish loading. */
static bool has_units(void *context, uint64_t units)
{
    int64_t *left = context;
    *left -= (int64_t)units;
    return *left > 0;
}

static void discard_log(void *context, int level, struct slice text)
{
    (void)context;
    (void)level;
    (void)text;
}

static void add_reference(const char *sha, struct slice text, bool is_library)
{
    char expected[SHA1_TEXT_SIZE + 1];
    sha1_text(text, expected);
    CHECK(memcmp(sha, expected, SHA1_TEXT_SIZE) == 0);
    struct reference *reference = reference_of(sha);
    if (reference->fingerprint != 0) return;

    int64_t units = 10000000;
    const struct script_host host = {.context = &units,
                                     .work = has_units,
                                     .log = discard_log,
                                     .memory_max = 256 * MIB,
                                     .reply_size_max = 256 * MIB};
    struct script_machine *machine = script_create();
    struct buf error = {0};
    const enum script_end end = is_library
                                    ? __real_script_load_library(machine, &host, sha, text, NULL,
                                                                 &error)
                                    : __real_script_compile(machine, &host, sha, text, &error);
    if (end == SCRIPT_DONE) reference->fingerprint = fingerprint(machine, sha, is_library);
    buf_close(&error);
    script_destroy(machine);
}

enum script_end __wrap_script_compile(struct script_machine *machine,
                                      const struct script_host *host, const char *sha,
                                      struct slice text, struct buf *out)
{
    add_reference(sha, text, false);
    return __real_script_compile(machine, host, sha, text, out);
}

enum script_end __wrap_script_load_library(struct script_machine *machine,
                                           const struct script_host *host, const char *sha,
                                           struct slice text, struct buf *outline, struct buf *out)
{
    add_reference(sha, text, true);
    return __real_script_load_library(machine, host, sha, text, outline, out);
}

/* Every run of a script begins with this call. */
bool __wrap_script_is_compiled(struct script_machine *machine, const char *sha, bool is_library,
                               uint32_t *flags)
{
    if (!__real_script_is_compiled(machine, sha, is_library, flags)) return false;
    CHECK(fingerprint(machine, sha, is_library) == reference_of(sha)->fingerprint);
    check_cache_verified.scripts++;
    return true;
}

/* ---- ACL rules -------------------------------------------------------------------------------- */

static void check_cached_user(const struct user *cached, const struct user *fresh)
{
    CHECK(fresh != NULL);
    CHECK(slice_equal(buf_slice(&cached->rules), buf_slice(&fresh->rules)));
    CHECK(cached->is_unrestricted == fresh->is_unrestricted);
    CHECK(cached->selector_count == fresh->selector_count);
    for (uint32_t i = 0; i < fresh->selector_count; i++) {
        const struct user_selector *a = &cached->selectors[i];
        const struct user_selector *b = &fresh->selectors[i];
        CHECK(slice_equal(buf_slice(&a->key_rules), buf_slice(&b->key_rules)));
        CHECK(slice_equal(buf_slice(&a->channel_rules), buf_slice(&b->channel_rules)));
        CHECK(a->denied_databases == b->denied_databases);
        CHECK(memcmp(a->commands, b->commands, sizeof a->commands) == 0);
    }
}

struct user_cache_entry *__wrap_user_cache_acquire(struct user_cache *cache,
                                                   const struct rules_commands *words,
                                                   struct slice rules)
{
    const uint32_t idle_count = cache->idle_count;
    struct user_cache_entry *entry = __real_user_cache_acquire(cache, words, rules);
    if (entry == NULL || (entry->reference_count == 1 && cache->idle_count == idle_count))
        return entry;

    struct user *fresh = rules_read(words, slice_text("?"), rules);
    check_cached_user(entry->user, fresh);
    user_destroy(fresh);
    check_cache_verified.users++;
    return entry;
}
/* NOLINTEND(bugprone-reserved-identifier, cert-dcl37-c, cert-dcl51-cpp) */
