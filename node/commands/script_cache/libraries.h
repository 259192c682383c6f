/* libraries.h - FUNCTION libraries, stored in reserved keys (storage/format/reserved.h).
 *
 *   libraries       for each library: SHA-1 of the code as text, u32 code size, u32 outline size,
 *                   outline (node/lua/script.h)
 *   code:SHA-1      the code
 *   function:name   SHA-1 of the library, u32 flags; the name is in lowercase
 *
 * A call needs only the last key, whose value is short enough to be stored in the keydir. */
#ifndef KV_COMMANDS_SCRIPT_CACHE_LIBRARIES_H
#define KV_COMMANDS_SCRIPT_CACHE_LIBRARIES_H

#include "node/engine/eval.h"
#include "storage/base/limits.h"
#include "storage/base/sha1.h"

#define LIBRARIES_FUNCTIONS_MAX 2000u /* Functions in all libraries. */
#define LIBRARIES_SIZE_MAX (2u * MIB) /* Bytes of code in all libraries. */
#define LIBRARIES_NAME_SIZE_MAX 256u  /* Longest function name. */

struct library {
    char sha[SHA1_TEXT_SIZE + 1];
    uint32_t code_size;
    struct slice outline;
    struct slice name;
    struct slice functions; /* The rest of the outline. */
    struct slice code;      /* Set for a new library; otherwise data is NULL. */
    bool is_dropped;
};

struct library_function {
    struct slice name;
    uint32_t flags;
    struct slice description; /* data is NULL: none */
};

/* Consumes the next function from @functions. False at the end. */
bool libraries_next_function(struct slice *functions, struct library_function *function);
uint64_t libraries_function_count(const struct library *library);

/* Jobs do not lock the keys that these two read. False if no function has this name (case-insensitive). */
bool libraries_find_function(struct eval *eval, struct slice name, char sha[SHA1_TEXT_SIZE + 1],
                             uint32_t *flags);
struct item libraries_find_code(struct eval *eval, const char *sha);

/* Of the applied state. */
struct libraries_totals {
    uint64_t library_count, function_count;
    uint64_t code_size; /* As stored. */
};
struct libraries_totals libraries_totals(const struct shard *shard);

/* ---- within a task (node/engine/jobs/task.h), using its memory ------------------------------------- */

/* The list of all libraries. A task reads it, modifies it, and writes it once. */
struct libraries {
    struct buf *list; /* struct library */
};

struct libraries libraries_read(struct eval *eval);
/* NULL past the end. libraries_add() invalidates the result. */
struct library *libraries_at(const struct libraries *libraries, uint64_t at);
/* NULL if there is no such library, or it was dropped. */
struct library *libraries_find(const struct libraries *libraries, struct slice name);
struct slice libraries_code(struct eval *eval, const struct library *library);
/* Borrows @code and @outline. */
struct library libraries_make(const char *sha, struct slice code, struct slice outline);
void libraries_add(struct libraries *libraries, const struct library *library);
/* Fails the task if a function is defined twice or a limit is exceeded. */
void libraries_write(struct eval *eval, const struct libraries *libraries);

#endif
