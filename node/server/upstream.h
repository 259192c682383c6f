/* upstream.h - upstream sessions: the sessions whose connection is a channel from another core
 * (node/replication/bus/channel.h). */
#ifndef KV_SERVER_UPSTREAM_H
#define KV_SERVER_UPSTREAM_H

struct channel;
struct core;

/* Does for channels what the host does for sockets: opens and closes their sessions, and passes on their input. */
void upstream_turn(struct core *core);
/* core_session.c: like core_client_open(), but without a limit. Returns NULL if the core is stopping. */
struct session *core_upstream_open(struct core *core, struct channel *channel);

#endif
