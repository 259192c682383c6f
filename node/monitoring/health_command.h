/* health_command.h - schedules the probe commands that node/server/probe_client.h sends, and collects the results. */
#ifndef KV_MONITORING_HEALTH_COMMAND_H
#define KV_MONITORING_HEALTH_COMMAND_H

#include "node/metadata/map/shard_map.h"

#define HEALTH_COMMAND_TIMEOUT_ROUNDS 2u

struct core;

struct health_command {
    uint64_t session_id; /* Of the running probe; 0: none. */
    uint32_t age;        /* Rounds since the latest probe began. */
    bool has_failed;     /* The latest finished probe got an error, or no reply in time. */
};

struct health_commands {
    uint64_t enabled, due, running; /* Sets of shards. */
    uint32_t next_shard;            /* The first one to get a routine probe in the next round. */
    struct health_command probes[SHARDS_MAX];
};

struct health_commands *health_command_state(const struct core *core);

#endif
