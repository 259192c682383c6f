/* The memory limit of a run, and garbage collection.
 *
 * Lua 5.1 cannot collect garbage from within its allocator. A run that exceeds memory_max therefore continues to its
 * next instruction or sandbox_work(), and is checked there after a full collection. The allocator itself fails only
 * at twice the limit. */
#include "node/lua/sandbox_inner.h"

#define BLOCK_SIZE_MAX (1u << 30)  /* Lua keeps some lengths in an int. */
#define SLACK_SIZE (1024u * 1024u) /* for partly used pages */
#define TOUCH_STEP_SIZE (1024u * 1024u)
#define TOUCH_PAGE_SIZE 4096u
#define CALL_TICKS 12u
#define STEP_TICKS (8u * SANDBOX_UNIT_TICKS)

void sandbox_set_limits(struct sandbox *sandbox)
{
    const uint64_t limit = UINT64_C(1) << 48;
    if (sandbox->run.memory_max > limit) sandbox->run.memory_max = limit;
    sandbox->live_max = sandbox->heap.used_size + sandbox->run.memory_max;
    sandbox->collect_size = sandbox->live_max;
    sandbox->used_max = sandbox->live_max + sandbox->run.memory_max;
    sandbox->held_max = sandbox->heap.held_size + 3 * sandbox->run.memory_max + SLACK_SIZE;
    sandbox->is_collection_due = false;
    sandbox->may_be_resizing = false;
}

static void charge_allocation(struct sandbox *sandbox, size_t size)
{
    /* Each byte is written once and later marked by the GC. */
    sandbox->ticks += CALL_TICKS + size / 4;
    if (sandbox->ticks >= 64 * SANDBOX_UNIT_TICKS) sandbox_report_work(sandbox);
}

/* A run may always grow the heap by SLACK_SIZE, so that short scripts work on a full node. */
static bool node_has_memory(const struct sandbox *sandbox, uint64_t more)
{
    const struct sandbox_run *run = &sandbox->run;
    return sandbox->heap.used_size + more + run->memory_max <= sandbox->live_max + SLACK_SIZE ||
           run->has_memory == NULL || run->has_memory(run->context, more);
}

static bool may_grow(struct sandbox *sandbox, size_t old_size, size_t size)
{
    const uint64_t more = size - old_size;
    const bool was_resizing = sandbox->may_be_resizing;
    if (size > BLOCK_SIZE_MAX || sandbox->heap.used_size + more > sandbox->used_max ||
        sandbox->heap.held_size + more > sandbox->held_max || !node_has_memory(sandbox, more)) {
        sandbox_abort(sandbox, SANDBOX_NO_MEMORY);
    } else if (sandbox->heap.used_size + more > sandbox->collect_size &&
               !sandbox->is_collection_due) {
        sandbox->is_collection_due = true;
        sandbox_set_hook(sandbox);
    }
    charge_allocation(sandbox, size);
    if (sandbox->ending == SANDBOX_DONE) {
        sandbox->may_be_resizing = (size & (size - 1)) == 0;
        return true;
    }
    /* A table first grows its array, to a power of two, and then allocates new hash nodes. If that allocation fails,
     * the keys that were moving into the array are lost, and the table may outlive the run. */
    sandbox->may_be_resizing = false;
    return size <= BLOCK_SIZE_MAX &&
           (sandbox->is_unprotected ||
            (was_resizing && size <= sandbox->live_max &&
             (size <= 2 * SANDBOX_INTACT_SIZE || node_has_memory(sandbox, more))));
}

/* Lua fills a new block in one uninterruptible step, which would be dominated by page faults. Prefault the pages here,
 * where the run can pause. may_grow() has already counted the work. */
static void touch_pages(struct sandbox *sandbox, uint8_t *bytes, size_t size)
{
    for (size_t at = 0; at < size && sandbox->ending == SANDBOX_DONE; at += TOUCH_PAGE_SIZE) {
        bytes[at] = 0;
        if ((at + TOUCH_PAGE_SIZE) % TOUCH_STEP_SIZE == 0) sandbox_report_work(sandbox);
    }
}

void *sandbox_allocate(void *context, void *block, size_t old_size, size_t size)
{
    struct sandbox *sandbox = context;
    if (old_size == size) return block;
    if (sandbox->run.work != NULL) {
        if (size < old_size) charge_allocation(sandbox, size);
        if (size > old_size && !may_grow(sandbox, old_size, size)) return NULL;
    }
    if ((uintptr_t)sandbox->canary - (uintptr_t)block < old_size) sandbox->canary = NULL;
    void *moved = sandbox_heap_resize(&sandbox->heap, block, old_size, size);
    if (sandbox->heap.large_bits != sandbox->hook_large_bits) sandbox_set_hook(sandbox);
    if (size > old_size + TOUCH_STEP_SIZE && sandbox->run.work != NULL)
        touch_pages(sandbox, (uint8_t *)moved + old_size, size - old_size);
    return moved;
}

/* Runs one GC step and returns true if it finished a cycle. LUA_GCSTEP would pay the whole GC debt at once, which may
 * be a full cycle. Userdata are swept last, so the cycle is over once the canary userdata has been freed. */
static bool gc_step(struct sandbox *sandbox, lua_State *lua)
{
    if (sandbox->canary == NULL) {
        sandbox->canary = lua_newuserdata(lua, 1);
        lua_pop(lua, 1);
    }
    (void)lua_gc(lua, LUA_GCRESTART, 0); /* Makes a step due. */
    lua_pushliteral(lua, "");            /* Runs the step. */
    lua_pop(lua, 1);
    /* A table is marked in one step, however large it is. */
    sandbox->ticks += STEP_TICKS + (sandbox->canary == NULL ? sandbox->heap.used_size / 8 : 0);
    sandbox_report_work(sandbox);
    if (sandbox->ending != SANDBOX_DONE) sandbox_stop(lua);
    return sandbox->canary == NULL;
}

void sandbox_collect(struct sandbox *sandbox, lua_State *lua)
{
    if (sandbox->ending != SANDBOX_DONE || !lua_checkstack(lua, 1)) return;
    /* The first cycle may have started while the garbage was still reachable. Stacks and Lua's concatenation buffer
     * shrink by only half per cycle. */
    for (int cycles = 0;
         cycles < 2 || (cycles < 6 && sandbox->heap.used_size > sandbox->live_max);) {
        if (gc_step(sandbox, lua)) cycles++;
    }
    const uint64_t used = sandbox->heap.used_size, next = used + sandbox->run.memory_max / 4;
    sandbox->settled_size = used < sandbox->settled_size ? used : sandbox->settled_size;
    sandbox->collect_size = next > sandbox->live_max ? next : sandbox->live_max;
    sandbox->is_collection_due = false;
    if (used > sandbox->live_max) sandbox_abort(sandbox, SANDBOX_NO_MEMORY);
    sandbox_set_hook(sandbox);
}

/* Garbage left by earlier runs lets a run exceed its limit. Unchecked, this would accumulate from run to run. */
void sandbox_collect_stale(struct sandbox *sandbox, lua_State *lua)
{
    if (sandbox->heap.used_size <=
        2 * sandbox->settled_size + sandbox->run.memory_max / 4 + SLACK_SIZE)
        return;
    sandbox_collect(sandbox, lua);
    if (sandbox->ending != SANDBOX_DONE) sandbox_stop(lua);
    sandbox->settled_size = sandbox->heap.used_size;
    sandbox_set_limits(sandbox);
}

/* All scripts in the sandbox share the collector, so no script may stop or tune it. */
int sandbox_collectgarbage(lua_State *lua)
{
    enum { STOP, RESTART, COLLECT, COUNT, STEP, SET_PAUSE, SET_STEP_FACTOR };
    static const char *const names[] = {"stop", "restart",  "collect",    "count",
                                        "step", "setpause", "setstepmul", NULL};
    struct sandbox *sandbox = sandbox_of(lua);
    const int option = luaL_checkoption(lua, 1, "collect", names);
    const int argument = luaL_optint(lua, 2, 0);
    lua_Number result = 0;
    if (option == STEP) {
        bool is_finished = gc_step(sandbox, lua);
        for (int i = 0; i < argument && !is_finished; i++) is_finished = gc_step(sandbox, lua);
        lua_pushboolean(lua, is_finished);
        return 1;
    }
    if (option == COLLECT) sandbox_collect(sandbox, lua);
    if (option == COUNT) result = (lua_Number)sandbox->heap.used_size / 1024;
    if (option == SET_PAUSE || option == SET_STEP_FACTOR) {
        int *setting = option == SET_PAUSE ? &sandbox->pause : &sandbox->step_factor;
        result = *setting;
        *setting = argument;
    }
    lua_pushnumber(lua, result);
    return 1;
}
