/* audited.h - which commands go to the audit log (node/users/audit_log.h), and which of their arguments are secret. */
#ifndef KV_COMMANDS_AUDITED_H
#define KV_COMMANDS_AUDITED_H

#include "node/shard/traits.h"
#include "storage/base/bytes.h"

struct core;
struct session;

/* A command with CMD_AUDITED is over on this node. @reply is empty when it went to the leader. */
void audited_note(struct core *core, const struct session *session, const struct slice *args,
                  uint32_t count, struct slice reply);
/* The argument at @at is a password, or may be a mistyped one. */
bool audited_is_secret(const struct slice *args, uint32_t at);
/* Where secrets may begin in a command that holds other commands or a script, or is unknown: all arguments from there
 * on are hidden, too. @count: it has none. */
uint32_t audited_secret_tail(const struct slice *args, uint32_t count);
/* Overwrites the arguments for which audited_is_secret() holds. */
void audited_wipe(const struct slice *args, uint32_t count);

#endif
