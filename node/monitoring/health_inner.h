/* health_inner.h - the state that the sources of health.h share.
 *
 *   HEALTH   0 u8 enum health_frame   1 a report, or for an echo: u64 the requester's clock, u64 its byte count */
#ifndef KV_MONITORING_HEALTH_INNER_H
#define KV_MONITORING_HEALTH_INNER_H

#include "node/metadata/map/shard_map.h"
#include "node/monitoring/health.h"
#include "node/monitoring/health_command.h"
#include "raft/peer.h"

#define HEALTH_ROUND_MS 1000u
#define HEALTH_IDLE_PROBE_MS 4000u

enum health_frame { HEALTH_ECHO_REQUEST = 1, HEALTH_ECHO_REPLY, HEALTH_REPORT };

/* BUS_HEALTH from a replica to core 0 of its node. */
struct health_result {
    struct health_latency reads, writes;
    uint32_t transfer_count; /* Since the previous result. */
    bool is_served, is_unreadable;
    bool is_idle_leader; /* It leads, and has executed no command since the previous result. */
    bool is_running;     /* More results will follow. */
};

/* BUS_HEALTH from core 0 to a replica of its node, which should not lead. */
struct health_order {
    uint64_t nodes[PEERS_MAX]; /* Those that are healthier. */
    uint64_t levels[PEERS_MAX];
    uint32_t count;
    enum health_cause cause;
};

struct health_probe {
    uint64_t ticket; /* Of the pending read index; 0: none. */
    uint64_t ticket_ms;
    uint64_t begun_ms;
    bool is_confirmed; /* The latest read index has arrived in time. */
    bool is_reading;
    bool is_suspect; /* The latest result deserves another probe soon. */
    bool is_unreported;
    struct health_series reads, writes;
    uint64_t write_count, write_us; /* The store's totals at written_ms. */
    uint64_t written_ms;
    uint64_t command_count; /* The shard's total at the previous result. */
};

struct health_peer {
    uint64_t node;
    uint64_t incarnation; /* Of the process that has answered the echoes. */
    struct health_series round_trips;
    uint8_t silent_count;                   /* See struct health_link. */
    uint64_t echo_count, sum_us, lowest_us; /* Of this round. */
    uint64_t traffic_size;                  /* At the start of this round. */
    struct health_report report;
    uint32_t report_ttl; /* Rounds for which the report stays current. */
};

/* From core 0 to a shard. */
struct health_route {
    uint64_t node;               /* Of the replica; 0: none is reachable. */
    uint64_t sent_us;            /* Of the latest request. */
    uint32_t age;                /* Of that request. */
    uint32_t miss_count;         /* Requests in a row without a positive reply. */
    struct health_series delays; /* Only of a local replica. */
};

/* Ages are counted in rounds, so that a pause of core 0 does not make all others look silent. */
struct health_node {
    uint64_t round_ms, echo_ms;          /* When the next ones are due. */
    struct health_peer peers[PEERS_MAX]; /* Indexed like core.peers. */
    struct health_result results[SHARDS_MAX];
    uint32_t result_ages[SHARDS_MAX];
    uint64_t leaders[SHARDS_MAX]; /* The last known ones. */
    uint64_t lost; /* Shards whose probe has begun to fail on another node in this round. */
    struct health_route routes[SHARDS_MAX];
    uint64_t longest_wait_us, io_delay_us; /* Of this round. */
    struct health_series work, cpu_waits, io_delays;
    bool is_io_probe_due;
    struct health_report report;
    struct health_state state;
    bool may_withdraw;
    uint32_t missed_count; /* Rounds in a row in which shard 0 has served only other nodes. */
    struct health_stats stats;
};

struct health {
    struct health_node *node; /* NULL except in core 0 of a cluster. */
    struct health_probe probe;
    struct health_commands commands;
    uint64_t work_us, longest_work_us; /* Since health_take_work_us(). */
    uint64_t transfer_ms;              /* No transfer begins before. */
    uint64_t transfer_term;            /* Of the last attempt. */
    uint32_t attempt_count;            /* In that term. */
    uint32_t transfer_count;           /* Not yet reported to core 0. */
};

const char *health_cause_text(enum health_cause cause);
/* Returns the state for @peer, which is empty if another node had its slot before. */
struct health_peer *health_peer_of(struct core *core, const struct peer *peer);
/* False if @peer runs a release without probes. */
bool health_is_known_to(const struct core *core, const struct peer *peer);
/* Sends a HEALTH frame, unless @peer is unreachable or does not know it. */
void health_send(struct core *core, struct peer *peer, struct slice body);

uint64_t health_clock_us(const struct core *core);
/* Returns the delay of an echo that this thread's work since the last call explains. */
uint64_t health_take_work_us(struct health *health);
void health_keep_slower(struct health_latency *slowest, struct health_latency latency);

/* Adds the results to @evidence and to the node's report, and sends the probes that are due. */
void health_route_round(struct core *core, health_router *router, struct health_evidence *evidence);

/* The same for the probe commands. Call it afterwards. */
void health_command_round(struct core *core, struct health_evidence *evidence);

/* Returns true if it has filled @result. */
bool health_probe_tick(struct core *core, struct health_result *result);

void health_echo_tick(struct core *core);
enum err health_echo_receive(struct core *core, struct peer *peer, struct slice body);
/* Ends the round, and fills the links of @report. */
void health_echo_summarize(struct core *core, struct health_report *report);

/* Transfers this replica's leadership, if it has it, to one of the nodes of @order. */
void health_transfer(struct core *core, const struct health_order *order);

#endif
