/* arguments.h - reads the options of a search command from left to right, and keeps the first error. */
#ifndef KV_SEARCH_ARGUMENTS_H
#define KV_SEARCH_ARGUMENTS_H

#include "storage/base/bytes.h"

#define ARGUMENTS_ERROR_SIZE 320u

/* Formats @text for "%.*s", shortened for an error message. */
#define ARGUMENTS_SHOW(text) (int)((text).size < 80 ? (text).size : 80), (const char *)(text).data

struct arguments {
    const struct slice *at;
    uint32_t left;
    char *error; /* ARGUMENTS_ERROR_SIZE bytes, for a whole error reply. */
};

/* Writes "ERR" and the message to @error. Returns false, as do all functions here after an error. */
bool arguments_fail(char *error, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Rejects the next argument by name, as an option of @command that is unknown or not supported. */
bool arguments_reject(const struct arguments *arguments, const char *command);

/* Consumes the next argument if it is @word, ignoring case. False is not an error. */
bool arguments_take(struct arguments *arguments, const char *word);
/* These read the value of the option @name. */
bool arguments_text(struct arguments *arguments, const char *name, struct slice *text);
bool arguments_count(struct arguments *arguments, const char *name, uint64_t max, uint64_t *count);
bool arguments_number(struct arguments *arguments, const char *name, double *number);
/* A count of at most @max, followed by that many arguments. */
bool arguments_list(struct arguments *arguments, const char *name, uint32_t max,
                    struct arguments *list);

/* Returns @name without a leading @, which commands allow or require before the name of a field. */
struct slice arguments_field(struct slice name);

#endif
