/* redis_directives.h - what each directive of Redis 6 to 8 and of Valkey means here (docs/reference/redis-server.md).
 *
 * A directive is translated, ignored or rejected. One that protects data or restricts access is only ever ignored if
 * FlashKV gives that protection anyway. The same table defines the parameters of CONFIG (redis_parameters.h). */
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
    /* Stored in struct config, without being an option. */
    DIRECTIVE_KEEPALIVE,
    DIRECTIVE_CHANNELS,
    /* Stored in a field of struct redis_conf. */
    DIRECTIVE_FLAG,
    DIRECTIVE_APPEND_ONLY,
    DIRECTIVE_TEXT,
    DIRECTIVE_PATH, /* Not empty. */
    DIRECTIVE_FILE_NAME,
    DIRECTIVE_PORT,
    DIRECTIVE_SIZE,
    DIRECTIVE_SUPERVISED,
    /* Ignored, with an argument of this type. */
    DIRECTIVE_IGNORED_FLAG,
    DIRECTIVE_IGNORED_NUMBER,
    DIRECTIVE_IGNORED_SIZE,
    DIRECTIVE_IGNORED_TEXT,
    DIRECTIVE_PEER_TLS,    /* A flag. */
    DIRECTIVE_QUERY_LIMIT, /* A size. */
    /* Two arguments. */
    DIRECTIVE_RENAME,
    /* The kinds from here on take a list of words, which may also be quoted as one argument. */
    DIRECTIVE_IGNORED_LIST,
    DIRECTIVE_OUTPUT_LIMITS, /* Ignored too. */
    DIRECTIVE_BIND,
    DIRECTIVE_SAVE,
    DIRECTIVE_SHUTDOWN,
    DIRECTIVE_USER,
    DIRECTIVE_TLS_PROTOCOLS,
    DIRECTIVE_REJECTED,
};

enum redis_directive_flag {
    DIRECTIVE_IS_IMMUTABLE = 1, /* CONFIG SET accepts only the current value. */
    DIRECTIVE_IS_CONSTANT =
        2, /* CONFIG GET does not repeat what was given, because that would not be true. */
    DIRECTIVE_IS_SECRET = 4,
};

struct redis_directive {
    enum redis_directive_kind kind;
    const char *names;   /* Separated by spaces. A final * matches any rest. */
    const char *option;  /* DIRECTIVE_OPTION: FlashKV's name; NULL: the same. */
    size_t offset, size; /* Of the field. */
    const char *except;  /* DIRECTIVE_REJECTED: the value that is accepted; NULL: none. */
    const char *advice;  /* Why it is rejected, and what to do instead. */
    /* The default for CONFIG GET, unless the kind computes it. With one, `names` are those of a single parameter. NULL:
     * it is an option, or Redis 7.4 has no such parameter. */
    const char *value;
    uint32_t flags;
    /* What CONFIG SET accepts. A file may be for a version with other ranges, so it is not checked against these. */
    int64_t min, max;    /* Both 0: any number. */
    const char *choices; /* Separated by spaces; NULL: any text. */
};

/* NULL past the end. */
const struct redis_directive *redis_directives_at(uint32_t at);
/* @name is in lower case, with '-' for '_'. Returns NULL if it is neither a directive nor an option. */
const struct redis_directive *redis_directives_find(const char *name);

#endif
