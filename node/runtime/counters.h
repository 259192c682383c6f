/* counters.h - a node's client traffic counters and their rates. */
#ifndef KV_RUNTIME_COUNTERS_H
#define KV_RUNTIME_COUNTERS_H

#include <stdint.h>

struct core_stats {
    uint64_t connections_total, connections_refused, commands_total, errors_total, forwarded_total;
    uint64_t forwarded_in_total, uncertain_total, parked_total, protocol_errors_total;
    uint64_t bytes_in_total, bytes_out_total, output_limit_closed, max_output_closed;
    /* Unlike commands_total, this includes retries, a router's copies and internal commands. */
    uint64_t executed_total;
    uint64_t client_commands_total; /* Of this node's own clients: not those forwarded to it. */
    /* The parts of bytes_in_total and bytes_out_total that core 0 has exchanged with routers and other cores. */
    uint64_t internal_in_size, internal_out_size;
    uint64_t evicted_clients, abandoned_closed, queue_timeouts;
    uint64_t keyspace_hits, keyspace_misses;
    uint64_t handoffs_total, handoff_commands_total;
    uint64_t blocks_written, blocks_read;
    uint64_t socket_reads, socket_writes, threaded_reads, threaded_writes; /* For clients. */
    uint64_t reply_expands,
        reply_shrinks; /* Of reply buffers, beyond the size that a session keeps. */
    uint64_t expired_fields, evicted_scripts, defrag_moves;
    uint64_t sweep_ns, capped_sweeps; /* Of the expiry sweeper; the second left expired keys. */
    uint64_t exceeded_ms, defrag_ms;  /* See node/metrics/trends.h. */
    uint64_t idle_closed, paused_total, links_refused, turns_total, reclaimed_total,
        preparsed_total;
};

static inline uint64_t counters_client_in_size(const struct core_stats *stats)
{
    return stats->bytes_in_total - stats->internal_in_size;
}

static inline uint64_t counters_client_out_size(const struct core_stats *stats)
{
    return stats->bytes_out_total - stats->internal_out_size;
}

static inline void counters_add_commands(struct core_stats *stats, uint64_t count)
{
    stats->commands_total += count;
    stats->client_commands_total += count;
}

/* Mean rates since the previous sample, which is at least a second old. */
struct core_rates {
    uint64_t at_ms;
    uint64_t commands, bytes_in, bytes_out; /* counter values at at_ms */
    uint64_t commands_s, bytes_in_s, bytes_out_s;
};

#endif
