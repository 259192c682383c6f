/* core_helper.h - how the host admits the connections of its helper process (node/server/host/host_helper.h). */
#ifndef KV_SERVER_CORE_HELPER_H
#define KV_SERVER_CORE_HELPER_H

struct core;
struct session;

/* Like core_client_open(), but as the system user and regardless of max-connections. */
struct session *core_helper_open(struct core *core, void *connection);

#endif
