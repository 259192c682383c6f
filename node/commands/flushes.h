/* flushes.h - FLUSHALL, FLUSHDB and SWAPDB get a line in the leader's log and audit log once they are applied.
 *
 * Such a command may be rolled back with its transaction or script, and its batch may be lost with leadership. So it is
 * noted when it is evaluated, confirmed when the client's whole command is over, and written once it is applied. */
#ifndef KV_COMMANDS_FLUSHES_H
#define KV_COMMANDS_FLUSHES_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/list.h"

struct core;
struct eval;
struct session;

struct flushes {
    struct list noted;     /* by the command that is being executed, */
    struct list confirmed; /* and waiting for their batches; oldest first */
};

void flushes_init(struct flushes *flushes);
void flushes_close(struct flushes *flushes);

/* @eval has added its effects to the open batch, the first of them at @ordinal. */
void flushes_note(const struct eval *eval, uint32_t ordinal);
/* The command of @session within which some were noted is over, or else will be evaluated again. */
void flushes_confirm(struct core *core, const struct session *session, bool is_done);
/* After entries were applied, and before their batches retire. */
void flushes_report(struct core *core);

#endif
