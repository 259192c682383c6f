/* tips.h - Redis' command tips, which guide cluster-aware clients and proxies. For the command tables only. */
#ifndef KV_COMMANDS_TIPS_H
#define KV_COMMANDS_TIPS_H

#define VARIES "nondeterministic_output"
#define ORDER_VARIES "nondeterministic_output_order"
#define EVERY_NODE "request_policy:all_nodes response_policy:all_succeeded"
#define EVERY_SHARD "request_policy:all_shards response_policy:all_succeeded"
#define ONE_SHARD "request_policy:all_shards response_policy:one_succeeded"
#define PER_SHARD VARIES " request_policy:all_shards response_policy:special"
#define EVENTS VARIES " request_policy:all_nodes response_policy:special"
#define BY_KEY "request_policy:multi_shard"

#endif
