/* audit_log.h - the audit log (option audit): successful and failed logins, and changes to the cluster. Each event is
 * one JSON object; docs/reference/audit-log.md lists the fields.
 *
 * The host writes records in the background. Until then their session sends no output, so that a crash cannot lose the
 * record of a command that was answered. */
#ifndef KV_ACL_AUDIT_LOG_H
#define KV_ACL_AUDIT_LOG_H

#include "node/session/user.h"

#define AUDIT_LOG_HIDDEN "(redacted)"

struct core;
struct session;

/* Blocks the output of @session, which may be NULL, until its next record is written. */
void audit_log_expect(struct core *core, struct session *session);
void audit_log_login(struct core *core, struct session *session, struct slice name,
                     const char *method, const char *outcome);
/* Logs a command as @event. @args must contain no secrets. @session is NULL if the node acted on its own. */
void audit_log_command(struct core *core, struct session *session, const char *event,
                       const struct slice *args, uint32_t count, struct slice outcome);

/* A FLUSHALL, FLUSHDB or SWAPDB. Its session may be gone by the time it takes effect. */
struct audit_log_flush {
    char command[24]; /* Space-separated words. */
    char user[USER_NAME_MAX + 1];
    char address[64];
    uint64_t through;         /* The node that forwarded the command; 0: none. */
    uint64_t revision;        /* 0: the outcome is unknown. */
    uint64_t revision_before; /* The revision just before its transaction. */
    uint64_t time_ms;         /* The Unix time of the commit; 0: unknown. */
    uint8_t database;         /* The database that the client had selected. */
    uint16_t databases;       /* A bit for each that it empties or swaps. */
};
/* Its transaction's restore points, as --rev and --at take them. Empty: unknown. */
struct audit_log_points {
    char commit[32], commit_time[32];
    char before[32], before_time[32];
};
void audit_log_flush(struct core *core, struct session *session,
                     const struct audit_log_flush *flush, const struct audit_log_points *points);

#endif
