/* inlining.h - attributes that control inlining and code placement. None of them changes behaviour.
 *
 * A simple command passes through about forty small functions, and a call costs about twenty instructions. The hot
 * path is therefore inlined into a few functions, and rarely used code is kept out of them
 * (docs/internals/benchmarks.md). */
#ifndef KV_BASE_INLINING_H
#define KV_BASE_INLINING_H

/* Never inlined, so the caller does not pay for the function's registers and stack. */
#define NOINLINE __attribute__((noinline))
/* Never inlined and rarely executed. The function and the branches that lead to it are moved off the hot path. */
#define COLD __attribute__((cold, noinline))
/* Inlines every callee that is not NOINLINE or COLD, including callees in the other sources listed in
 * deploy/cmake/lto.cmake. */
#define FLATTEN __attribute__((flatten))

#endif
