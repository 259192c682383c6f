/* errors.h - which errors this node replied, by the code that they begin with. */
#ifndef KV_UTIL_ERRORS_H
#define KV_UTIL_ERRORS_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

#define ERRORS_CODES_MAX 48u /* different ones; what is beyond counts in the total only */

struct core;

struct errors {
    struct {
        char code[24];
        uint64_t count;
    } codes[ERRORS_CODES_MAX];
    struct buf noted; /* Places of those that the command in hand replied. */
};

/* Why a node refuses commands; errors of several codes may count as one reason. */
enum refusal {
    REFUSAL_NO_LEADER,
    REFUSAL_DISK_FULL,
    REFUSAL_INDEX_FULL,
    REFUSAL_TOO_BIG,
    REFUSAL_BUSY,
    REFUSAL_AUTH,
    REFUSAL_PERMISSION,
    REFUSAL_COUNT,
};

/* At the start, and for CONFIG RESETSTAT. */
void errors_reset(struct errors *errors);
uint64_t errors_refused(const struct errors *errors, enum refusal reason);

/* The command in hand replied the error @text. @is_own: by itself, not by a command within it. */
void errors_note(struct core *core, const char *text, bool is_own);
/* It is over: what was noted counts. */
void errors_count_noted(struct core *core);
/* The same for a reply that no command of this turn makes. */
void errors_count(struct core *core, struct slice text);

#endif
