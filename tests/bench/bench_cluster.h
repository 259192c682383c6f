/* bench_cluster.h - --cluster: finds the masters of a Redis Cluster, and the one that serves each slot. */
#ifndef KV_TESTS_BENCH_CLUSTER_H
#define KV_TESTS_BENCH_CLUSTER_H

#include "node/resp/resp.h"
#include "tests/bench/bench.h"

/* Replaces the targets of @options with the masters in a reply to CLUSTER SLOTS, and sets @masters to the position of
 * each slot's target. Returns NULL, or an error message. */
const char *bench_cluster_parse(const struct resp_reply *reply, struct bench_options *options,
                                uint8_t masters[SLOT_COUNT]);
/* Requests that reply on @seed, a blocking connection to the first target. Exits on failure. */
void bench_cluster_discover(struct bench_run *run, struct bench_conn *seed);

#endif
