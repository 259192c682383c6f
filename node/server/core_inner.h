/* core_inner.h - the memory of a core, and the functions that the files directly in node/ share.
 *
 * The modules in the subdirectories see only struct core (node/runtime/context.h). */
#ifndef KV_SERVER_CORE_INNER_H
#define KV_SERVER_CORE_INNER_H

#include "node/acl/denials.h"
#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/audited.h"
#include "node/commands/catalog.h"
#include "node/commands/flushes.h"
#include "node/commands/ranges/query.h"
#include "node/commands/script_cache/scripts.h"
#include "node/engine/blocking.h"
#include "node/engine/cluster_options.h"
#include "node/engine/kvlock.h"
#include "node/engine/run/backups.h"
#include "node/engine/shard.h"
#include "node/engine/warm.h"
#include "node/metadata/bootstrap/identity.h"
#include "node/metadata/bootstrap/roster.h"
#include "node/metrics/commandstats.h"
#include "node/metrics/latency_monitor.h"
#include "node/monitoring/stages.h"
#include "node/pubsub/feeds/feed.h"
#include "node/pubsub/pubsub.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/pubsub/tracking/tracking_remote.h"
#include "node/replication/fanout.h"
#include "node/replication/forwarding/forward.h"
#include "node/replication/forwarding/poison.h"
#include "node/replication/forwarding/relay.h"
#include "node/replication/leader.h"
#include "node/replication/membership/member_check_collect.h"
#include "node/replication/membership/member_reconcile.h"
#include "node/replication/outage.h"
#include "node/replication/peering.h"
#include "node/replication/ping.h"
#include "node/replication/plaintext_guard.h"
#include "node/replication/user_push.h"
#include "node/replication/reach.h"
#include "node/replication/readindex.h"
#include "node/replication/repair/integrity.h"
#include "node/replication/skew.h"
#include "node/runtime/context.h"
#include "node/runtime/counters.h"
#include "node/runtime/errors.h"
#include "node/runtime/logger.h"
#include "node/runtime/sharding.h"
#include "node/server/commands/cmd_pause.h"
#include "node/server/core.h"
#include "node/server/core_reply.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "raft/link.h"
#include "raft/peer.h"
#include "storage/latency.h"

struct call;
/* The modules whose state is allocated with the core. */
#define CORE_MODULES                                                                               \
    MODULE(peers, peers)                                                                           \
    MODULE(identity, identity)                                                                     \
    MODULE(roster, roster)                                                                         \
    MODULE(sharding, sharding)                                                                     \
    MODULE(sessions, sessions)                                                                     \
    MODULE(proxies, proxies)                                                                       \
    MODULE(shard, shard)                                                                           \
    MODULE(kvlocks, kvlocks)                                                                       \
    MODULE(blocking, blocking)                                                                     \
    MODULE(backups, backups)                                                                       \
    MODULE(users, users)                                                                           \
    MODULE(logins, logins)                                                                         \
    MODULE(passwords, passwords)                                                                   \
    MODULE(denials, denials)                                                                       \
    MODULE(peering, peering)                                                                       \
    MODULE(forwarding, forwarding)                                                                 \
    MODULE(relay, relay)                                                                           \
    MODULE(readindex, readindex)                                                                   \
    MODULE(integrity, integrity)                                                                   \
    MODULE(member_reconcile, member_reconcile)                                                     \
    MODULE(member_check_watch, member_check)                                                       \
    MODULE(outage, outage)                                                                         \
    MODULE(skew, skew)                                                                             \
    MODULE(reach, reach)                                                                           \
    MODULE(user_push, user_push)                                                                   \
    MODULE(plaintext_guard, plaintext_guard)                                                       \
    MODULE(pings, pings)                                                                           \
    MODULE(poison, poison)                                                                         \
    MODULE(queries, queries)                                                                       \
    MODULE(feeds, feeds)                                                                           \
    MODULE(pubsub, pubsub)                                                                         \
    MODULE(tracking, tracking)                                                                     \
    MODULE(stages, stages)                                                                         \
    MODULE(catalog, catalog)                                                                       \
    MODULE(flushes, flushes)                                                                       \
    MODULE(audited_reads, audited_reads)                                                           \
    MODULE(scripts, scripts)                                                                       \
    MODULE(commandstats, commandstats)                                                             \
    MODULE(latency_monitor, latency_monitor)                                                       \
    MODULE(cluster_options, options)                                                               \
    MODULE(fanout, fanout)                                                                         \
    MODULE(tracking_remote, remote_tracking)                                                       \
    MODULE(cmd_pause, pause)

struct core_state {
    struct core core;            /* Must be first: see core_state_of(). */
    struct warm_guesses guesses; /* Keys of the next commands, for prefetching. */
    uint32_t guessed_count;      /* How many of those commands have executed. */
    uint64_t activity;           /* A sum of counters, for core.active_ms. */
    uint64_t stage_ms;           /* The deadline of core.stage. */
    bool is_held;                /* The drain lasts until core_stop(); see core_hand_over(). */
#define MODULE(type, name) struct type name;
    CORE_MODULES
#undef MODULE
};

static inline struct core_state *core_state_of(const struct core *core)
{
    return (struct core_state *)core;
}

/* core_lifecycle.c */
enum err core_open_shard(struct core *core, char *message);
/* core_session.c, core_client.c */
void core_note_input(struct core *core, struct session *session); /* Its input buffer has grown. */
bool core_serve_clients(struct core *core); /* executes ready sessions; false: none was */
void core_flush_clients(struct core *core); /* sends released replies */
void core_tick_clients(struct core *core);  /* timeouts */
/* core_access.c */
void core_access_open(struct core *core);
void core_access_close(struct core *core);
void core_access_turn(struct core *core); /* after entries were applied */
void core_access_tick(struct core *core);
void core_access_evict(struct core *core); /* evicts an unauthenticated connection */
/* core_fanout.c */
void core_serve_fanout(struct core *core);
/* core_dispatch.c */
enum core_result {
    CORE_DONE,  /* Answered or in flight: consume it. */
    CORE_LATER, /* The session stays ready and retries after a state change. */
    CORE_EXEC,  /* Consume it; core.successor, or the queued transaction, is the next command. */
};
static inline enum core_result core_defer(struct session *session, enum wait_reason reason)
{
    session_defer(session, reason);
    return CORE_LATER;
}
/* Executes or rejects the first command of @session, whose bytes are @request. */
enum core_result core_run(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count, struct slice request);
/* Discards the replies added since the given positions, for CLIENT REPLY. */
void core_drop_replies(struct session *session, uint64_t end, uint32_t waits, uint32_t forwards);
/* core_forward.c */
/* Replies with an error, once all forwarded commands are answered. */
enum core_result core_fail(struct session *session, const char *text);
/* Holds the command while there is no leader, up to the time in the option park. A worker waits longer. */
enum core_result core_park(struct core *core, struct session *session, const struct call *call);
/* Rejects a command that has just been deferred, if it has exceeded queue-timeout. */
enum core_result core_check_deadline(struct core *core, struct session *session,
                                     const struct command *command);
/* Forwards the command to the leader, or redirects the client there. */
enum core_result core_forward_or_redirect(struct core *core, struct session *session,
                                          const struct call *call, bool is_redirect);
/* core_prepare.c: compresses the command's large values (prepare.h). False: that continues in the next iteration. */
bool core_prepare_values(struct shard *shard, struct session *session, const struct call *call);
/* core.c: writes the send queue and the lanes of @peer until the socket buffer is full. */
void core_flush_peer(struct core *core, struct peer *peer);
/* core_peer.c */
void core_tick_links(struct core *core);
void core_link_free(struct core *core, struct core_link *link);

#endif
