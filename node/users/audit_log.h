/* audit_log.h - the audit log (option audit): who logged in or failed to, and who changed the cluster. One JSON object
 * for each event; docs/operating/security.md lists the fields. */
#ifndef KV_USERS_AUDIT_LOG_H
#define KV_USERS_AUDIT_LOG_H

#include "node/users/user.h"

#define AUDIT_LOG_HIDDEN "(redacted)"

struct core;
struct session;

void audit_log_login(struct core *core, const struct session *session, struct slice name,
                     const char *method, const char *outcome);
/* A command that is an @event; @args hold nothing secret. @session NULL: the node did it by itself. */
void audit_log_command(struct core *core, const struct session *session, const char *event,
                       const struct slice *args, uint32_t count, struct slice outcome);

/* FLUSHALL, FLUSHDB or SWAPDB. Its session may be gone when it takes effect. */
struct audit_log_flush {
    char command[24]; /* words with spaces between them */
    char user[USER_NAME_MAX + 1];
    char address[64];
    uint64_t through;  /* the node that forwarded it; 0: none */
    uint64_t revision; /* 0: it is not known whether it took effect */
    uint8_t database;  /* that the client had selected */
};
void audit_log_flush(struct core *core, const struct audit_log_flush *flush);

#endif
