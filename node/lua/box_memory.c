/* The bound on the memory of a run, and the collection of garbage.
 *
 * Lua 5.1 cannot collect from within its allocator. So a run that passes memory_max goes on to its next instruction or
 * box_work(), and is judged there, after a whole collection. The allocator itself refuses only at twice the bound. */
#include "node/lua/box_inner.h"

#define BLOCK_SIZE_MAX (1u << 30)  /* Lua keeps some lengths in an int. */
#define SLACK_SIZE (1024u * 1024u) /* pages that are begun */
#define TOUCH_STEP_SIZE (1024u * 1024u)
#define TOUCH_PAGE_SIZE 4096u
#define CALL_TICKS 12u
#define STEP_TICKS (8u * BOX_UNIT_TICKS)

void box_bound_memory(struct box *box)
{
    const uint64_t most = UINT64_C(1) << 48;
    if (box->run.memory_max > most) box->run.memory_max = most;
    box->live_max = box->heap.used_size + box->run.memory_max;
    box->collect_size = box->live_max;
    box->used_max = box->live_max + box->run.memory_max;
    box->held_max = box->heap.held_size + 3 * box->run.memory_max + SLACK_SIZE;
    box->is_collection_due = false;
    box->may_be_resizing = false;
}

static void count_call(struct box *box, size_t size)
{
    box->ticks += CALL_TICKS + size / 4; /* A byte is written, and later marked by the collector. */
    if (box->ticks >= 64 * BOX_UNIT_TICKS) box_tell(box);
}

static bool may_grow(struct box *box, size_t old_size, size_t size)
{
    const uint64_t more = size - old_size;
    const bool was_resizing = box->may_be_resizing;
    if (size > BLOCK_SIZE_MAX || box->heap.used_size + more > box->used_max ||
        box->heap.held_size + more > box->held_max) {
        box_end_with(box, BOX_NO_MEMORY);
    } else if (box->heap.used_size + more > box->collect_size && !box->is_collection_due) {
        box->is_collection_due = true;
        box_set_hook(box);
    }
    count_call(box, size);
    if (box->ending == BOX_DONE) {
        box->may_be_resizing = (size & (size - 1)) == 0;
        return true;
    }
    /* A table grows its array first, to a power of two, and then gets new nodes. If those are refused, the keys that
     * were to move into the array are lost, and the table may be one that outlives the run. */
    box->may_be_resizing = false;
    return size <= BLOCK_SIZE_MAX &&
           (box->is_unprotected || (was_resizing && size <= box->live_max));
}

/* Lua fills a new block in one step that nothing interrupts, and most of that time would be page faults. They are taken
 * here, where the run can pause. may_grow() has counted the work. */
static void touch_pages(struct box *box, uint8_t *bytes, size_t size)
{
    for (size_t at = 0; at < size && box->ending == BOX_DONE; at += TOUCH_PAGE_SIZE) {
        bytes[at] = 0;
        if ((at + TOUCH_PAGE_SIZE) % TOUCH_STEP_SIZE == 0) box_tell(box);
    }
}

void *box_allocate(void *context, void *block, size_t old_size, size_t size)
{
    struct box *box = context;
    if (old_size == size) return block;
    if (box->run.work != NULL) {
        if (size < old_size) count_call(box, size);
        if (size > old_size && !may_grow(box, old_size, size)) return NULL;
    }
    if ((uintptr_t)box->canary - (uintptr_t)block < old_size) box->canary = NULL;
    void *moved = box_heap_resize(&box->heap, block, old_size, size);
    if (box->heap.large_bits != box->paced_bits) box_set_hook(box);
    if (size > old_size + TOUCH_STEP_SIZE && box->run.work != NULL)
        touch_pages(box, (uint8_t *)moved + old_size, size - old_size);
    return moved;
}

/* One step of the collector; true if it ended a cycle. LUA_GCSTEP would pay all of the collector's debt at once, which
 * may be a whole cycle. Userdata are swept last, so the cycle is over when one that is garbage has been freed. */
static bool step(struct box *box, lua_State *lua)
{
    if (box->canary == NULL) {
        box->canary = lua_newuserdata(lua, 1);
        lua_pop(lua, 1);
    }
    (void)lua_gc(lua, LUA_GCRESTART, 0); /* A step is due now, */
    lua_pushliteral(lua, "");            /* and this takes it. */
    lua_pop(lua, 1);
    /* A table is marked in one step, however large it is. */
    box->ticks += STEP_TICKS + (box->canary == NULL ? box->heap.used_size / 8 : 0);
    box_tell(box);
    if (box->ending != BOX_DONE) box_stop(lua);
    return box->canary == NULL;
}

void box_collect(struct box *box, lua_State *lua)
{
    if (box->ending != BOX_DONE || !lua_checkstack(lua, 1)) return;
    /* The first cycle may have begun while the garbage was still in use. Stacks, and the buffer in which Lua joins
     * strings, shrink only by half in each. */
    for (int cycles = 0; cycles < 2 || (cycles < 6 && box->heap.used_size > box->live_max);) {
        if (step(box, lua)) cycles++;
    }
    const uint64_t used = box->heap.used_size, next = used + box->run.memory_max / 4;
    box->settled_size = used < box->settled_size ? used : box->settled_size;
    box->collect_size = next > box->live_max ? next : box->live_max;
    box->is_collection_due = false;
    if (used > box->live_max) box_end_with(box, BOX_NO_MEMORY);
    box_set_hook(box);
}

/* Garbage that a run finds is room that it has beyond its bound. Unchecked, that would add up from run to run. */
void box_settle(struct box *box, lua_State *lua)
{
    if (box->heap.used_size <= 2 * box->settled_size + box->run.memory_max / 4 + SLACK_SIZE) return;
    box_collect(box, lua);
    if (box->ending != BOX_DONE) box_stop(lua);
    box->settled_size = box->heap.used_size;
    box_bound_memory(box);
}

/* The collector serves all scripts of the box, so none can stop or tune it. */
int box_collectgarbage(lua_State *lua)
{
    enum { STOP, RESTART, COLLECT, COUNT, STEP, SET_PAUSE, SET_STEP_FACTOR };
    static const char *const names[] = {"stop", "restart",  "collect",    "count",
                                        "step", "setpause", "setstepmul", NULL};
    struct box *box = box_of(lua);
    const int option = luaL_checkoption(lua, 1, "collect", names);
    const int argument = luaL_optint(lua, 2, 0);
    lua_Number result = 0;
    if (option == STEP) {
        bool is_over = step(box, lua);
        for (int i = 0; i < argument && !is_over; i++) is_over = step(box, lua);
        lua_pushboolean(lua, is_over);
        return 1;
    }
    if (option == COLLECT) box_collect(box, lua);
    if (option == COUNT) result = (lua_Number)box->heap.used_size / 1024;
    if (option == SET_PAUSE || option == SET_STEP_FACTOR) {
        int *setting = option == SET_PAUSE ? &box->pause : &box->step_factor;
        result = *setting;
        *setting = argument;
    }
    lua_pushnumber(lua, result);
    return 1;
}
