/* The fortified longjmp() rejects a jump to another stack. */
#undef _FORTIFY_SOURCE
#include "node/runtime/fiber.h"

#include <setjmp.h>
#include <sys/mman.h>
#include <ucontext.h>

#include "node/lua/script.h"
#include "storage/base/check.h"
#include "storage/base/limits.h"
#include "storage/base/mem.h"

#define STACK_SIZE (SCRIPT_STACK_SIZE + 512u * KIB)
#define GUARD_SIZE (64u * KIB) /* the largest page size */

/* The sanitizers must be notified of stack switches. Without them these are null. */
/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__attribute__((weak)) void __sanitizer_start_switch_fiber(void **, const void *, size_t);
__attribute__((weak)) void __sanitizer_finish_switch_fiber(void *, const void **, size_t *);
__attribute__((weak)) void __asan_unpoison_memory_region(const volatile void *, size_t);
__attribute__((weak)) void *__tsan_get_current_fiber(void);
__attribute__((weak)) void *__tsan_create_fiber(unsigned);
__attribute__((weak)) void __tsan_destroy_fiber(void *);
__attribute__((weak)) void __tsan_switch_to_fiber(void *, unsigned);
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

struct side {
    jmp_buf jump;
    ucontext_t context;
    const void *stack;
    size_t stack_size;
    void *frames; /* AddressSanitizer's fake stack */
    void *tsan;   /* ThreadSanitizer's call stack and jump buffers; NULL: none yet */
};

struct fiber {
    struct side own, caller;
    jmp_buf start; /* The beginning of enter(), whose frame outlives each function. */
    bool has_entered, is_restarted;
    uint8_t *memory;
    void (*function)(void *argument);
    void *argument;
    bool has_returned;
};

static void finish_switch(struct side *here, struct side *from)
{
    if (__sanitizer_finish_switch_fiber == NULL) return;
    __sanitizer_finish_switch_fiber(here->frames, &from->stack, &from->stack_size);
}

static bool is_sanitized(void)
{
    return __sanitizer_start_switch_fiber != NULL || __tsan_switch_to_fiber != NULL;
}

/* setcontext() makes a system call, but the sanitizers cannot follow a longjmp() between stacks. */
static bool may_jump(const struct fiber *fiber)
{
    return fiber->has_entered && !is_sanitized();
}

/* Avoids swapcontext(), which makes AddressSanitizer clear the stack's shadow memory. */
static void switch_context(struct side *here, struct side *there)
{
    volatile bool is_back = false;
    CHECK(getcontext(&here->context) == 0);
    if (is_back) {
        finish_switch(here, there);
        return;
    }
    is_back = true;
    if (__sanitizer_start_switch_fiber != NULL)
        __sanitizer_start_switch_fiber(&here->frames, there->stack, there->stack_size);
    if (__tsan_switch_to_fiber != NULL) {
        here->tsan = __tsan_get_current_fiber();
        __tsan_switch_to_fiber(there->tsan, 0);
    }
    CHECK(setcontext(&there->context) == 0);
}

/* makecontext() passes only int arguments, so the pointer arrives in two halves. */
static void enter(uint32_t high, uint32_t low)
{
    /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
    struct fiber *volatile fiber = (struct fiber *)(uintptr_t)((uint64_t)high << 32 | low);
    finish_switch(&fiber->own, &fiber->caller);
    fiber->has_entered = true;
    if (may_jump(fiber)) (void)_setjmp(fiber->start); /* Both returns continue alike. */
    fiber->is_restarted = false;
    fiber->function(fiber->argument);
    fiber->has_returned = true;
    fiber_pause(fiber);
}

__attribute__((noinline)) static void make_context(struct fiber *fiber)
{
    CHECK(getcontext(&fiber->own.context) == 0);
    const uint64_t address = (uintptr_t)fiber;
    fiber->own.context.uc_stack = (stack_t){.ss_sp = fiber->memory + GUARD_SIZE,
                                            .ss_size = STACK_SIZE};
    makecontext(&fiber->own.context, (void (*)(void))enter, 2, (uint32_t)(address >> 32),
                (uint32_t)address);

    /* The previous function never unwound its stack, so its state cannot be reused. */
    if (fiber->own.tsan != NULL) __tsan_destroy_fiber(fiber->own.tsan);
    if (__tsan_create_fiber != NULL) fiber->own.tsan = __tsan_create_fiber(0);
}

static struct fiber *allocate(void)
{
    struct fiber *fiber = mem_zero(sizeof *fiber);
    fiber->memory = mmap(NULL, GUARD_SIZE + STACK_SIZE, PROT_READ | PROT_WRITE,
                         MAP_PRIVATE | MAP_ANONYMOUS | MAP_STACK, -1, 0);
    if (fiber->memory == MAP_FAILED || mprotect(fiber->memory, GUARD_SIZE, PROT_NONE) != 0) {
        fatal(EXIT_BUG, "out of memory: cannot allocate a stack of %u bytes", STACK_SIZE);
    }
    fiber->own.stack = fiber->memory + GUARD_SIZE;
    fiber->own.stack_size = STACK_SIZE;
    return fiber;
}

static void unpoison(const struct fiber *fiber)
{
    if (__asan_unpoison_memory_region != NULL)
        __asan_unpoison_memory_region(fiber->memory + GUARD_SIZE, STACK_SIZE);
}

struct fiber *fiber_reuse(struct fiber *fiber, void (*function)(void *argument), void *argument)
{
    if (fiber == NULL) {
        fiber = allocate();
    } else {
        unpoison(fiber);
    }
    fiber->function = function;
    fiber->argument = argument;
    fiber->has_returned = false;
    fiber->is_restarted = true;
    if (!may_jump(fiber)) make_context(fiber);
    return fiber;
}

bool fiber_resume(struct fiber *fiber)
{
    CHECK(!fiber->has_returned);
    if (!is_sanitized()) {
        if (_setjmp(fiber->caller.jump) != 0) return fiber->has_returned;
    }
    if (may_jump(fiber)) _longjmp(fiber->is_restarted ? fiber->start : fiber->own.jump, 1);
    switch_context(&fiber->caller, &fiber->own);
    return fiber->has_returned;
}

void fiber_pause(struct fiber *fiber)
{
    if (!may_jump(fiber)) {
        switch_context(&fiber->own, &fiber->caller);
    } else if (_setjmp(fiber->own.jump) == 0) {
        _longjmp(fiber->caller.jump, 1);
    }
}

void fiber_destroy(struct fiber *fiber)
{
    if (fiber->own.tsan != NULL) __tsan_destroy_fiber(fiber->own.tsan);
    unpoison(fiber);
    CHECK(munmap(fiber->memory, GUARD_SIZE + STACK_SIZE) == 0);
    mem_free(fiber);
}
