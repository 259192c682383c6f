/* check_cache.h - compares each hit of the server's caches with an uncached read, and checks that an aborted job
 * neither gets a key nor uses a cache.
 *
 * The linker redirects the lookups here (deploy/cmake/tests.cmake), so the checks apply to every seed and scenario. A
 * violation fails a CHECK. The uncached reads have no side effects, and skip what a fault has made unreadable. */
#ifndef KV_TESTS_SIM_CHECK_CACHE_H
#define KV_TESTS_SIM_CHECK_CACHE_H

#include <stdint.h>

struct check_cache_hits {
    uint64_t values, runs, counts; /* node/engine/eval_cache.h */
    uint64_t stored;               /* storage/store_cache.h */
    uint64_t fetches;              /* node/engine/batch/fetch.h */
    uint64_t blocks;               /* node/engine/batch/block_cache.h */
    uint64_t chains;               /* node/pubsub/feeds/chains.h */
    uint64_t places;               /* node/engine/batch/places.h */
    uint64_t scripts;              /* node/lua/script.h */
    uint64_t users;                /* node/acl/user_cache.h */
};

/* Returns the number of hits that this process has verified since the last call. */
struct check_cache_hits check_cache_take_hits(void);

#endif
