/* audit_log.h - the audit log (option audit): successful and failed logins, and changes to the cluster. Each event is
 * one JSON object; docs/operating/security.md lists the fields. */
#ifndef KV_USERS_AUDIT_LOG_H
#define KV_USERS_AUDIT_LOG_H

#include "node/session/user.h"

#define AUDIT_LOG_HIDDEN "(redacted)"

struct core;
struct session;

void audit_log_login(struct core *core, const struct session *session, struct slice name,
                     const char *method, const char *outcome);
/* Logs a command as @event. @args must contain no secrets. @session is NULL if the node acted on its own. */
void audit_log_command(struct core *core, const struct session *session, const char *event,
                       const struct slice *args, uint32_t count, struct slice outcome);

/* A FLUSHALL, FLUSHDB or SWAPDB. Its session may be gone by the time it takes effect. */
struct audit_log_flush {
    char command[24]; /* Space-separated words. */
    char user[USER_NAME_MAX + 1];
    char address[64];
    uint64_t through;         /* The node that forwarded the command; 0: none. */
    uint64_t revision;        /* 0: the outcome is unknown. */
    uint64_t revision_before; /* The revision just before its transaction. */
    uint8_t database;         /* The database that the client had selected. */
};
void audit_log_flush(struct core *core, const struct audit_log_flush *flush);

#endif
