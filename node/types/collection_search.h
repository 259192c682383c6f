/* collection_search.h - finds the elements of a list that equal a value, for LREM, LPOS and LINSERT.
 *
 * Unlike a walk, a search copies no element, and does not read one whose size in the index rules it out. */
#ifndef KV_TYPES_COLLECTION_SEARCH_H
#define KV_TYPES_COLLECTION_SEARCH_H

#include "node/types/collection.h"

struct collection_search {
    struct slice value;
    bool is_reverse;
    uint64_t skipped;  /* The number of initial matches to skip. */
    uint64_t wanted;   /* The maximum number of matches; 0: all. */
    uint64_t compared; /* The maximum number of elements to compare; 0: all. */
};

/* The ranks of the matches, in search order and in task memory. */
struct collection_matches {
    uint64_t *ranks;
    uint64_t count;
};

/* The task must not have modified @list. */
struct collection_matches collection_search(struct collection *list,
                                            struct collection_search search);

#endif
