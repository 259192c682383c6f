/* audited.h - decides which commands go to the audit log (node/acl/audit_log.h), and which arguments are
 * secret. */
#ifndef KV_COMMANDS_AUDITED_H
#define KV_COMMANDS_AUDITED_H

#include "node/session/traits.h"
#include "storage/base/bytes.h"

struct core;
struct session;

/* An archiver reads many times a second. So a read (command.audits_reads) is not recorded again within this time for
 * the same connection, user, subcommand, shard and outcome. */
#define AUDITED_REPEAT_MS 600000u

struct audited_reads {
    struct buf recent; /* struct recent_read, the oldest first. */
};

void audited_close(struct audited_reads *reads);
/* Returns whether the read with @hash was recorded recently. Otherwise it counts as recorded now. */
bool audited_is_repeated(struct audited_reads *reads, uint64_t hash, uint64_t now_ms);

/* Call when a CMD_AUDITED command finishes on this node. @reply is empty if it was forwarded to the leader. */
void audited_note(struct core *core, struct session *session, const struct slice *args,
                  uint32_t count, struct slice reply);
/* Returns whether the argument at @at is a password, or may be a mistyped one. */
bool audited_is_secret(const struct slice *args, uint32_t at);
/* For a command that contains other commands or a script, or is unknown: returns the first argument that may hold a
 * secret. All arguments from there on are redacted too. Returns @count if there is none. */
uint32_t audited_secret_tail(const struct slice *args, uint32_t count);
/* Overwrites the arguments for which audited_is_secret() holds. */
void audited_wipe(const struct slice *args, uint32_t count);

/* Replaces a secret in MONITOR and the slow log. */
#define AUDITED_REDACTED "(redacted)"

#endif
