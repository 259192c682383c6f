/* core_inner.h - the node as a whole: struct core has what each room keeps for it.
 *
 * Any source under node/ may include it, and so may tests. No other header does: what a header needs it names, or it
 * would bring all rooms along. Functions of a room above are not called. */
#ifndef KV_CORE_INNER_H
#define KV_CORE_INNER_H

#include "node/clients/feed.h"
#include "node/clients/pubsub.h"
#include "node/clients/query.h"
#include "node/clients/tracking.h"
#include "node/cluster/member_check_collect.h"
#include "node/cluster/integrity.h"
#include "node/cluster/leader.h"
#include "node/cluster/outage.h"
#include "node/cluster/peering.h"
#include "node/cluster/ping.h"
#include "node/cluster/reach.h"
#include "node/cluster/readindex.h"
#include "node/cluster/relay.h"
#include "node/cluster/skew.h"
#include "node/cluster/member_reconcile.h"
#include "node/commands/catalog.h"
#include "node/commands/server/cmd_pause.h"
#include "node/monitoring/metrics/commandstats.h"
#include "node/scripting/scripts.h"
#include "node/monitoring/metrics/latency_monitor.h"
#include "node/core.h"
#include "node/core_face.h"
#include "node/util/counters.h"
#include "node/monitoring/stages.h"
#include "node/setup/identity.h"
#include "node/setup/roster.h"
#include "node/shard/backups.h"
#include "node/shard/blocking.h"
#include "node/util/errors.h"
#include "node/shard/locks.h"
#include "node/util/logger.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/shard/shard.h"
#include "node/shard/warm.h"
#include "node/users/denials.h"
#include "node/users/login.h"
#include "node/users/users.h"
#include "raft/link.h"
#include "raft/peer.h"
#include "storage/latency.h"

/* How much of the queue to a peer commands and replies on their way may take: the rest is for what nodes tell each
 * other, and a queue that is full breaks the connection (forward.c). */
#define CORE_FORWARD_SHARE_SIZE (16u * MIB)
/* A big reply counts as this much of it, since others pass it on the way. Memory has a bound of its own. */
#define CORE_REPLY_SHARE_SIZE (1u * MIB)
#define CORE_REPLIES_SIZE_MAX (2u * FORWARD_REPLY_SIZE_MAX)

/* What commands and messages may do in one turn beside the usual, in units of some 250 ns (core.turn_work): then each
 * session runs one command, messages wait, and the next turn comes. */
#define CORE_TURN_WORK_MAX 4096u
#define CORE_TURN_SERVED_MAX 2048u /* small commands in one turn: a millisecond or two */

struct command;
/* What was last said about a node: the same is said again only after a minute. */
struct core_said {
    uint64_t text; /* its hash; 0: nothing was said */
    uint64_t ms;
};

enum core_stage {
    CORE_RUNNING,
    CORE_HANDING_OVER,
    CORE_DRAINING,
    CORE_DISMISSING, /* node/drain.h */
    CORE_CLOSING,
    CORE_LEFT, /* Has no clients any more, and is a member until the others have removed it. */
    CORE_STOPPED
};

struct core {
    struct config *config;
    uint64_t connection_room; /* for clients, as far as the machine goes */
    struct disk *disk;
    struct net *net;
    uint64_t seed;
    struct identity identity;
    struct roster roster;
    bool roster_unsaved; /* it is not on the disk as it is: */
    uint64_t roster_ms;  /* not tried again before */
    struct peers peers;
    struct member_reconcile member_reconcile;
    struct outage outage;
    struct skew skew;
    struct member_check_watch member_check;
    struct reach reach;
    struct pings pings;
    struct shard shard;
    struct integrity integrity;
    struct backups backups;
    struct readindex readindex;
    struct feeds feeds;
    struct pubsub pubsub;
    struct tracking tracking;
    struct cmd_pause pause;
    uint64_t leader_told; /* To those who listen to +switch-master; 0: nobody yet. */
    struct locks locks;
    struct blocking blocking;
    struct relay relay;
    struct scripts scripts;
    bool started;
    bool peers_unsaved; /* what is known of the others is not on the disk as it is */
    int failed;         /* exit code */
    uint64_t now_ms, wall_ms, started_ms, started_wall_ms;
    char run_id[41];

    struct list sessions;   /* all clients, by session.all */
    struct list proxies;    /* sessions of other nodes that we serve as leader, by session.all */
    struct list ready;      /* have input to look at, by session.ready */
    struct list dirty;      /* have released replies, by session.dirty */
    struct list waiting;    /* have waits, by session.waiting */
    struct list forwarding; /* have unanswered forwards, by session.waiting */
    struct list hogs;       /* hold much of request_size, by session.hog, the earliest first */
    struct list holding;    /* have messages that were held and may leave, by push.holding */
    struct output_limits output_limits; /* what clients have not taken */
    uint64_t request_size;              /* bytes of clients' commands, taken and not answered */
    uint64_t backlog_size; /* bytes of input behind blocked commands (node/backlog.h) */
    uint64_t txn_size;     /* bytes that transactions hold which are not carried out yet */
    uint64_t session_count, proxy_count;
    uint32_t query_count; /* commands that are carried out in slices, */
    struct query *pages[QUERY_PAGES_MAX]; /* and pages of ranges that may be gone on with; NULL */
    uint64_t next_session_id;
    struct hashtable session_table, proxy_table; /* by id; by origin node and session */
    uint64_t proxy_load[PEERS_MAX];   /* Bytes of replies on their way to each peer's clients. */
    uint64_t proxy_size[PEERS_MAX];   /* The same, big replies counted in full. */
    uint64_t proxy_unread[PEERS_MAX]; /* Those and what is not taken, of who leaves much. */
    bool replies_wait;                /* Replies of proxies wait until a big one has left. */
    uint64_t forward_heard_ms;        /* Last answer of a leader to anything that was forwarded. */
    uint64_t forward_losses;          /* Times that a connection to another node broke. */
    struct warm_guesses guesses;      /* Of the keys of the next commands, */
    uint32_t guessed_count;           /* of which so many were run. */
    bool more;            /* A session has more to do than one turn allows. */
    uint64_t non_member_log_ms;            /* When a refused stranger was last logged, */
    struct core_said non_member_said;      /* and what; */
    struct core_said link_said[PEERS_MAX]; /* the same of members, as in peers, who dial us, */
    struct core_said dial_said[PEERS_MAX]; /* and whom we dial. */
    uint64_t tick_ms;                      /* Next look at timeouts. */

    struct list links; /* of struct core_link */
    uint32_t link_count;
    bool is_leaving; /* It stops because it is to be no member any more. */
    enum core_stage stage;
    uint64_t led_ms;   /* When it last ceased to lead; 0: never. */
    uint64_t stage_ms; /* End of this stage at the latest. */
    struct core_stats stats;
    struct core_rates rates;
    struct core_tls tls;
    struct latency rounds; /* Processor time of the host's rounds; short ones count together. */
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
    struct buf successor; /* What the local command that has just run becomes; else empty. */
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
    uint64_t welcomed; /* the id of our start that its node was told */
};

/* core_session.c, core_client.c */
void core_note_input(struct core *core, struct session *session); /* It has grown. */
bool core_serve_clients(struct core *core); /* runs what is ready; false: nothing was */
void core_flush_clients(struct core *core); /* sends what is released */
void core_tick_clients(struct core *core);  /* timeouts */
/* core_access.c */
void core_access_open(struct core *core);
void core_access_close(struct core *core);
void core_access_turn(struct core *core); /* after entries were applied */
void core_access_tick(struct core *core);
void core_access_make_room(struct core *core); /* for a client, if strangers have too much */
/* core_dispatch.c */
enum core_result {
    CORE_DONE,  /* Answered or on its way: consume it. */
    CORE_LATER, /* Not now: the session stays ready and tries again when something changed. */
    CORE_EXEC, /* Consume it; core.successor, or what the transaction holds, is the next command. */
};
/* Carries out the head command of @session, whose bytes are @request, or refuses it. */
enum core_result core_run(struct core *core, struct session *session, const struct slice *args,
                          uint32_t count, struct slice request);
/* The head command was beyond a limit: it was read and dropped, the connection stays in step. */
void core_refuse_big(struct core *core, struct session *session);
/* core.c: offers what is queued for @peer to the socket, and what waits in lanes, until the socket has enough. */
void core_flush_peer(struct core *core, struct peer *peer);
/* core_peer.c */
void core_tick_links(struct core *core);
void core_link_free(struct core *core, struct core_link *link);

#endif
