/* traits_reads.h - the column of the command table that says which stored values a command reads, so that they can be
 * prefetched (node/commands/prefetch.h). It applies to each key whose flags do not begin with OW.
 * tests/node/test_prefetch.c compares every row with what its handler reads. */
#ifndef KV_SESSION_TRAITS_READS_H
#define KV_SESSION_TRAITS_READS_H

#include <stdint.h>

enum command_reads_kind {
    /* READS_BY_DRY_RUN for a task that reads one key, READS_KEY for any other task and for a script, and
     * READS_NOTHING for the rest. */
    READS_DEFAULT,
    READS_NOTHING,
    READS_SIZE, /* A string, only if it is compressed. */
    READS_PATH, /* A document, only if a path other than the root follows the key. */
    /* The key's own value: a plain string, a document or an embedded collection. All later kinds include this. */
    READS_KEY,
    READS_BY_DRY_RUN, /* What the handler requests. It must not write, or choose at random. */
    READS_ALL,        /* All chunks or elements. */
    READS_NAMES,      /* What it takes to find the named fields or members. */
    READS_FIELDS,     /* The values of the named fields. */
    READS_FRONT,      /* The first elements, or the first chunk. */
    READS_BACK,       /* The last elements, or the last chunk. */
    READS_END, /* READS_BACK if the argument after the keys is RIGHT or MAX, else READS_FRONT. */
    READS_BIT, /* The chunk at an offset. */
    READS_BYTE,
};

#define READS_AFTER_FIELDS UINT8_MAX /* The names follow FIELDS and a count. */

struct command_reads {
    uint8_t kind; /* enum command_reads_kind */
    uint8_t
        first; /* The argument with the first name, the offset, or the count of a pop; 0: none. */
    /* The distance between names; 0: there is one. If negative, they are counted back from the last argument. */
    int8_t step;
    const char *options; /* It reads only if one of these follows the key; NULL: always. */
};

#endif
