/* preparse.h - commands that a worker has parsed: where each of them and its arguments lie in the bytes of one read.
 *
 * A worker knows nothing of the session. It parses what it has just read, from the first thing that looks like a
 * request to the first that is no whole and small array, and sends the outline along with the bytes. The session takes
 * a command from the outline only if its own input begins exactly there, and if it is within the session's limits. The
 * same parser would have found the same then. Anything else is parsed as if there were no outline. So a worker that
 * takes a value for a request wastes its time, and changes nothing.
 *
 * Words of 16 bits: where the first command begins. Then for each command its size, its count of arguments, and for
 * each of these its offset in the command and its size. */
#ifndef KV_SESSION_PREPARSE_H
#define KV_SESSION_PREPARSE_H

#include <stdbool.h>
#include <stdint.h>

#include "client/resp/resp.h"
#include "storage/base/bytes.h"

#define PREPARSE_SIZE_MAX 4096u   /* of the words of one read: 341 GETs */
#define PREPARSE_ARGS_MAX 64u     /* of a command */
#define PREPARSE_SEARCH_MAX 4096u /* bytes in which the first command has to begin */
#define PREPARSE_HEAD_SIZE 4u     /* of the words of a command, before those of its arguments */

/* Any thread. Makes @words the outline of @bytes, or empty. Leaves @parser as it must be before: between requests. */
void preparse_make(struct resp_parser *parser, struct slice bytes, struct buf *words);

/* That of a session. Places count from the end of its input, which stays when the beginning is consumed. All zero:
 * there is none. */
struct preparse {
    struct buf words;
    uint32_t at;   /* in @words: the next command, */
    uint64_t left; /* which begins so many bytes before the end of the input; 0: there is none */
};

/* @size bytes have been put behind an input of @input_size. @words: their outline, or empty. It is dropped if the one
 * before is not used up. */
void preparse_add(struct preparse *preparse, uint64_t input_size, uint64_t size,
                  struct slice words);
/* The input has changed in another way than at its ends. */
static inline void preparse_forget(struct preparse *preparse)
{
    preparse->left = 0;
}

static inline uint32_t preparse_command_size(const uint8_t *command)
{
    return get_u16(command);
}
static inline uint32_t preparse_arg_count(const uint8_t *command)
{
    return get_u16(command + 2);
}
/* Of a command whose bytes begin at @bytes. */
static inline struct slice preparse_arg(const uint8_t *command, const uint8_t *bytes, uint64_t at)
{
    const uint8_t *place = command + PREPARSE_HEAD_SIZE + at * RESP_PLACE_SIZE;
    return slice_of(bytes + get_u16(place), get_u16(place + 2));
}
static inline const uint8_t *preparse_behind(const uint8_t *command)
{
    return command + PREPARSE_HEAD_SIZE + (uint64_t)preparse_arg_count(command) * RESP_PLACE_SIZE;
}

/* The words of the command with which an input of @input_size begins, and of those behind it. Empty: it has none. */
struct slice preparse_find(struct preparse *preparse, uint64_t input_size);
/* True: @parser is as after RESP_OK of resp_parse() for @input. False: it is unchanged. */
bool preparse_take(struct preparse *preparse, struct resp_parser *parser,
                   const struct resp_limits *limits, struct slice input);

#endif
