/* counters.h - a node's client traffic counters and their rates. */
#ifndef KV_SERVER_UTIL_COUNTERS_H
#define KV_SERVER_UTIL_COUNTERS_H

#include <stdint.h>

struct core_stats {
    uint64_t connections_total, connections_refused, commands_total, errors_total, forwarded_total;
    uint64_t forwarded_in_total, uncertain_total, parked_total, protocol_errors_total;
    uint64_t bytes_in_total, bytes_out_total, output_limit_closed, max_output_closed;
    uint64_t evicted_clients;
    uint64_t keyspace_hits, keyspace_misses;
    uint64_t handoffs_total, handoff_commands_total;
    uint64_t blocks_written, blocks_read;
    uint64_t idle_closed, paused_total, links_refused, turns_total, reclaimed_total,
        preparsed_total;
};

/* Mean rates since the previous sample, which is at least a second old. */
struct core_rates {
    uint64_t at_ms;
    uint64_t commands, bytes_in, bytes_out; /* counter values at at_ms */
    uint64_t commands_s, bytes_in_s, bytes_out_s;
};

#endif
