/* cmd_client_info.h - describes a connection for CLIENT LIST and the ACL log. */
#ifndef KV_COMMANDS_CMD_CLIENT_INFO_H
#define KV_COMMANDS_CMD_CLIENT_INFO_H

struct buf;
struct core;
struct session;

/* Writes the session's CLIENT LIST line. */
void cmd_client_describe(const struct core *core, const struct session *session, struct buf *out);
/* Extends that line by the session's wait, if it has one. CLIENT INFO must not: go-redis rejects unknown fields. */
void cmd_client_describe_wait(const struct core *core, const struct session *session,
                              struct buf *out);
/* The address on which the session's connection was accepted. */
const char *cmd_client_listener(const struct core *core, const struct session *session);

#endif
