/* redis_directives.h - what each directive of Redis 6 to 8 and of Valkey means here (docs/reference/redis-server.md).
 *
 * A directive is translated, ignored or rejected. One that protects data or restricts access is only ever ignored if
 * FlashKV gives that protection anyway. */
#ifndef KV_CONFIG_REDIS_DIRECTIVES_H
#define KV_CONFIG_REDIS_DIRECTIVES_H

#include <stddef.h>

#include "storage/base/bytes.h"

enum redis_directive_kind {
    /* Translated to one of FlashKV's options. */
    DIRECTIVE_OPTION,
    DIRECTIVE_CAPACITY, /* Lowered to the maximum of `option`, which must be set. */
    DIRECTIVE_TIMEOUT,
    DIRECTIVE_BULK_SIZE,
    DIRECTIVE_PROTECTED_MODE,
    DIRECTIVE_LOG_LEVEL,
    DIRECTIVE_LOG_FORMAT,
    /* Stored in a field of struct redis_conf. */
    DIRECTIVE_FLAG,
    DIRECTIVE_TEXT,
    DIRECTIVE_PATH, /* Not empty. */
    DIRECTIVE_FILE_NAME,
    DIRECTIVE_PORT,
    DIRECTIVE_SIZE,
    DIRECTIVE_SUPERVISED,
    /* Ignored, with an argument of this type. */
    DIRECTIVE_IGNORED_FLAG,
    DIRECTIVE_IGNORED_NUMBER,
    DIRECTIVE_IGNORED_TEXT,
    /* The kinds from here on take a list of words, which may also be quoted as one argument. */
    DIRECTIVE_IGNORED_LIST,
    DIRECTIVE_BIND,
    DIRECTIVE_SAVE,
    DIRECTIVE_SHUTDOWN,
    DIRECTIVE_USER,
    DIRECTIVE_TLS_PROTOCOLS,
    DIRECTIVE_REJECTED,
};

struct redis_directive {
    enum redis_directive_kind kind;
    const char *names;   /* Separated by spaces. A final * matches any rest. */
    const char *option;  /* DIRECTIVE_OPTION: FlashKV's name; NULL: the same. */
    size_t offset, size; /* Of the field. */
    const char *except;  /* DIRECTIVE_REJECTED: the value that is accepted; NULL: none. */
    const char *advice;  /* Why it is rejected, and what to do instead. */
};

/* @name is in lower case, with '-' for '_'. Returns NULL if it is neither a directive nor an option. */
const struct redis_directive *redis_directives_find(const char *name);

#endif
