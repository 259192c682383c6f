/* trail.h - the audit log (option audit): who logged in or failed to, and who changed the cluster. One JSON object for
 * each event; docs/security.md lists the fields. */
#ifndef KV_USERS_TRAIL_H
#define KV_USERS_TRAIL_H

#include "storage/base/bytes.h"

#define TRAIL_HIDDEN "(redacted)"

struct core;
struct session;

void trail_login(struct core *core, const struct session *session, struct slice name,
                 const char *method, const char *outcome);
/* A command that is an @event; @args hold nothing secret. @session NULL: the node did it by itself. */
void trail_command(struct core *core, const struct session *session, const char *event,
                   const struct slice *args, uint32_t count, struct slice outcome);

#endif
