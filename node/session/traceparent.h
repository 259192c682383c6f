/* traceparent.h - the trace that a client's commands belong to, as W3C Trace Context writes it:
 * version-trace id-parent id-flags, in 2, 32, 16 and 2 lower-case hexadecimal digits. */
#ifndef KV_SESSION_TRACEPARENT_H
#define KV_SESSION_TRACEPARENT_H

#include <stdbool.h>

#include "storage/base/bytes.h"

#define TRACEPARENT_SIZE 55u
#define TRACEPARENT_GIVEN_MAX 512u /* Later versions may add fields, which are not kept. */

struct command;
struct session;

/* It holds until the next one; an empty @text ends it. What is said @in_transaction holds to the end of that one.
 * False: @text is none, and the one before has ended all the same: what follows is not of that trace. */
bool traceparent_set(struct session *session, struct slice text, bool in_transaction);
void traceparent_drop(struct session *session);
/* That of its @command; "": none. */
const char *traceparent_of(const struct session *session, const struct command *command);

#endif
