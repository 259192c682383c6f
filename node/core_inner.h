/* core_inner.h - struct core: the state of a whole node, one member per module.
 *
 * A source that needs only the configuration, the clocks, the shard or the peers includes node/util/context.h instead.
 * No header includes this one, and a source never calls functions of a higher layer. */
#ifndef KV_CORE_INNER_H
#define KV_CORE_INNER_H

#include "node/clients/feed.h"
#include "node/clients/pubsub.h"
#include "node/clients/query.h"
#include "node/clients/tracking.h"
#include "node/cluster/integrity.h"
#include "node/cluster/leader.h"
#include "node/cluster/member_check_collect.h"
#include "node/cluster/member_reconcile.h"
#include "node/cluster/outage.h"
#include "node/cluster/peering.h"
#include "node/cluster/ping.h"
#include "node/cluster/reach.h"
#include "node/cluster/readindex.h"
#include "node/cluster/relay.h"
#include "node/cluster/skew.h"
#include "node/commands/catalog.h"
#include "node/commands/server/cmd_pause.h"
#include "node/core.h"
#include "node/core_face.h"
#include "node/monitoring/metrics/commandstats.h"
#include "node/monitoring/metrics/latency_monitor.h"
#include "node/monitoring/stages.h"
#include "node/scripting/scripts.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/setup/identity.h"
#include "node/setup/roster.h"
#include "node/shard/backups.h"
#include "node/shard/blocking.h"
#include "node/shard/kvlock.h"
#include "node/shard/shard.h"
#include "node/shard/warm.h"
#include "node/users/denials.h"
#include "node/users/login.h"
#include "node/users/users.h"
#include "node/util/counters.h"
#include "node/util/errors.h"
#include "node/util/logger.h"
#include "raft/link.h"
#include "raft/peer.h"
#include "storage/latency.h"

/* The share of a peer's send queue that forwarded commands and replies may use. The rest is reserved for Raft and
 * control messages, because a full queue closes the connection (forward.c). */
#define CORE_FORWARD_SHARE_SIZE (16u * MIB)
/* A large reply is charged only this much, since smaller ones overtake it. Its memory is limited separately. */
#define CORE_REPLY_SHARE_SIZE (1u * MIB)
#define CORE_REPLIES_SIZE_MAX (2u * FORWARD_REPLY_SIZE_MAX)

struct command;
/* The last message logged about a node. An identical one is suppressed for a minute. */
struct core_said {
    uint64_t text; /* its hash; 0: nothing was logged */
    uint64_t ms;
};

enum core_stage {
    CORE_RUNNING,
    CORE_HANDING_OVER,
    CORE_DRAINING,
    CORE_DISMISSING, /* node/drain.h */
    CORE_CLOSING,
    CORE_LEFT, /* No clients are left; still a member until its removal commits. */
    CORE_STOPPED
};

struct core {
    struct config *config;
    uint64_t connection_room; /* client connections that system limits allow */
    struct disk *disk;
    struct net *net;
    uint64_t seed;
    struct identity identity;
    struct roster roster;
    bool roster_unsaved; /* the roster has changes that are not on disk */
    uint64_t roster_ms;  /* earliest retry of the save */
    struct peers peers;
    struct member_reconcile member_reconcile;
    struct outage outage;
    struct skew skew;
    struct member_check_watch member_check;
    struct reach reach;
    struct pings pings;
    struct shard shard;
    struct sharding *sharding;
    struct integrity integrity;
    struct backups backups;
    struct readindex readindex;
    struct feeds feeds;
    struct pubsub pubsub;
    struct tracking tracking;
    struct cmd_pause pause;
    uint64_t leader_told; /* last leader published on +switch-master; 0: none yet */
    struct kvlocks kvlocks;
    struct blocking blocking;
    struct relay relay;
    struct scripts scripts;
    bool started;
    bool peers_unsaved; /* the peer list has changes that are not on disk */
    int failed;         /* exit code */
    uint64_t now_ms, wall_ms, started_ms, started_wall_ms;
    char run_id[41];

    struct list sessions;   /* all clients, by session.all */
    struct list proxies;    /* sessions of other nodes that we serve as leader, by session.all */
    struct list ready;      /* have unprocessed input, by session.ready */
    struct list dirty;      /* have released replies, by session.dirty */
    struct list waiting;    /* have waits, by session.waiting */
    struct list forwarding; /* have unanswered forwards, by session.waiting */
    struct list hogs;       /* use much of request_size, by session.hog, oldest first */
    struct list holding;    /* have held messages that can now be sent, by push.holding */
    struct output_limits output_limits; /* client output buffer limits */
    uint64_t request_size;              /* bytes of client commands read and not yet answered */
    uint64_t backlog_size; /* bytes of input behind blocked commands (node/backlog.h) */
    uint64_t txn_size;     /* bytes of commands queued by MULTI */
    uint64_t session_count, upstream_count, proxy_count; /* The first includes the second. */
    uint32_t query_count;                                /* read commands executing in slices */
    struct query *pages[QUERY_PAGES_MAX];                /* resumable range scans, or NULL */
    uint64_t next_session_id;
    struct hashtable session_table, proxy_table; /* by id; by origin node and session */
    uint64_t proxy_load[PEERS_MAX];              /* Reply bytes in flight to each peer's clients. */
    uint64_t proxy_size[PEERS_MAX];              /* The same, large replies counted in full. */
    uint64_t proxy_unread[PEERS_MAX];            /* In flight or unread, for slow clients. */
    bool replies_wait;                     /* Proxy replies wait for a large one to be sent. */
    uint64_t forward_heard_ms;             /* Last reply of a leader to a forwarded command. */
    uint64_t forward_entry_ms;             /* When the latest large entry began to arrive. */
    uint64_t forward_grace_ms;             /* No forwarded command times out before this. */
    uint64_t forward_losses;               /* Peer connections lost. */
    struct warm_guesses guesses;           /* Keys of the next commands, for prefetching. */
    uint32_t guessed_count;                /* How many of those commands have executed. */
    bool more;                             /* Work is left for the next iteration. */
    uint64_t non_member_log_ms;            /* When a rejected non-member was last logged. */
    struct core_said non_member_said;      /* That message. */
    struct core_said link_said[PEERS_MAX]; /* Per peer: incoming connections. */
    struct core_said dial_said[PEERS_MAX]; /* Per peer: outgoing connections. */
    uint64_t activity, active_ms; /* A sum of counters, and the last tick that saw it change. */
    uint64_t tick_ms;             /* Next timeout check. */

    struct list links; /* of struct core_link */
    uint32_t link_count;
    bool is_held;    /* The drain lasts until core_stop(); see core_hand_over(). */
    bool is_leaving; /* Stopping in order to leave the cluster. */
    enum core_stage stage;
    uint64_t led_ms;   /* When it last stepped down; 0: never. */
    uint64_t stage_ms; /* Deadline of this stage. */
    struct core_stats stats;
    struct core_rates rates;
    struct core_tls tls;
    struct latency rounds; /* CPU time per event loop iteration; short ones are merged. */
    struct errors errors;
    struct commandstats commandstats;
    struct latency_monitor latency_monitor;
    struct stages stages;
    struct vitals *vitals; /* This and the next six: node/monitoring/, owned. */
    struct history *history;
    struct events *events;
    struct doctor *doctor;
    struct stalls *stalls;
    struct monitors *monitors;
    struct logger *logger;
    struct buf successor; /* The rewritten form of the last local command, or empty. */
    struct users users;
    struct catalog catalog;
    struct logins logins;
    struct passwords passwords;
    struct denials denials;
};

/* An incoming connection of a peer. */
struct core_link {
    struct link link; /* first: the host knows only this */
    struct list all;
    void *connection;
    uint64_t opened_ms;
    uint64_t welcomed; /* our start id, as sent to its node */
};

/* core_lifecycle.c */
enum err core_open_shard(struct core *core, uint64_t now_ms, char *message);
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
/* core_dispatch.c */
enum core_result {
    CORE_DONE,  /* Answered or in flight: consume it. */
    CORE_LATER, /* The session stays ready and retries after a state change. */
    CORE_EXEC,  /* Consume it; core.successor, or the queued transaction, is the next command. */
};
/* Executes or rejects the first command of @session, whose bytes are @request. */
enum core_result core_run(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count, struct slice request);
/* Discards the replies added since the given positions, for CLIENT REPLY. */
void core_drop_replies(struct session *session, uint64_t end, uint32_t waits, uint32_t forwards);
/* core.c: writes the send queue and the lanes of @peer until the socket buffer is full. */
void core_flush_peer(struct core *core, struct peer *peer);
/* core_peer.c */
void core_tick_links(struct core *core);
void core_link_free(struct core *core, struct core_link *link);

#endif
