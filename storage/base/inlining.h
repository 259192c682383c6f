/* inlining.h - where the code of a function lies. None of these changes what it does.
 *
 * A plain command passes through some forty small functions, and a call costs about twenty instructions. So that path
 * is put together in a few pieces, and what it seldom needs is kept out of them (docs/internals/benchmarks.md). */
#ifndef KV_BASE_INLINING_H
#define KV_BASE_INLINING_H

/* It never becomes part of its caller, which then needs neither its registers nor its stack. */
#define NOINLINE __attribute__((noinline))
/* Likewise, and it hardly ever runs: it lies elsewhere, and so does what leads to it. */
#define COLD __attribute__((cold, noinline))
/* All that it calls becomes part of it, as far as that is neither NOINLINE nor COLD; also what is in other sources of
 * deploy/cmake/lto.cmake. */
#define FLATTEN __attribute__((flatten))

#endif
