/* libraries.h - the libraries of FUNCTION, in keys of the server's own (storage/reserved.h).
 *
 *   libraries       for each: the SHA-1 of its code as text, u32 bytes of the code, its outline (node/lua/script.h)
 *                   behind its u32 size
 *   code:SHA-1      the code
 *   function:name   the SHA-1 of its library, u32 flags; the name is in small letters
 *
 * A call needs the last alone, which is short enough to be in the keydir. */
#ifndef KV_SCRIPTING_LIBRARIES_H
#define KV_SCRIPTING_LIBRARIES_H

#include "node/shard/eval.h"
#include "storage/base/limits.h"
#include "storage/base/sha1.h"

#define LIBRARIES_FUNCTIONS_MAX 2000u /* of all of them, */
#define LIBRARIES_SIZE_MAX (2u * MIB) /* and their code */
#define LIBRARIES_NAME_SIZE_MAX 256u  /* of a function */

struct library {
    char sha[SHA1_TEXT_SIZE + 1];
    uint32_t code_size;
    struct slice outline;
    struct slice name;
    struct slice functions; /* The rest of the outline. */
    struct slice code;      /* Of one that is new; else data is NULL. */
    bool is_dropped;
};

struct library_function {
    struct slice name;
    uint32_t flags;
    struct slice description; /* data is NULL: none */
};

/* Takes the next one off the front of @functions. False: there is none. */
bool libraries_next_function(struct slice *functions, struct library_function *function);

/* No job holds these. False: there is no function of this name, in any case of its letters. */
bool libraries_find_function(struct eval *eval, struct slice name, char sha[SHA1_TEXT_SIZE + 1],
                             uint32_t *flags);
struct item libraries_find_code(struct eval *eval, const char *sha);

/* ---- within a task (node/shard/task.h), in its memory ------------------------------------------------ */

/* All of them. It is read, changed, and written once. */
struct libraries {
    struct buf *list; /* struct library */
};

struct libraries libraries_read(struct eval *eval);
/* NULL past the end. Void after libraries_add(). */
struct library *libraries_at(const struct libraries *libraries, uint64_t at);
/* NULL: none that is not dropped has this name. */
struct library *libraries_find(const struct libraries *libraries, struct slice name);
struct slice libraries_code(struct eval *eval, const struct library *library);
/* Keeps @code and @outline. */
struct library libraries_make(const char *sha, struct slice code, struct slice outline);
void libraries_add(struct libraries *libraries, const struct library *library);
/* A function that is there twice, or a limit, ends the task. */
void libraries_write(struct eval *eval, const struct libraries *libraries);

#endif
