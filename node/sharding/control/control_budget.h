/* control_budget.h - the reports with which the leaders of a split database share its budget
 * (node/engine/slots/ownership_budget.h).
 *
 * A leader sends CONTROL_BUDGET to all other leaders when its usage changes. Reports may be lost, so it also polls
 * silent shards, with a usage request of round 0. Release 0.3 replies to that with CONTROL_USAGE. Such a leader keeps
 * to the share of its slots, which is therefore reserved for it. A shard without a leader keeps its last report.
 *
 *   CONTROL_BUDGET   for each database: u64 bytes, u16 slots, u8 policy under which it has no key to evict, or 0;
 *                    after release 0.5, then for each database: u64 bytes of expired data, possibly overestimated */
#ifndef KV_SHARDING_CONTROL_CONTROL_BUDGET_H
#define KV_SHARDING_CONTROL_CONTROL_BUDGET_H

#include "node/replication/bus/bus.h"

/* Returns the next deadline. */
uint64_t control_budget_turn(struct core *core);
/* Handles a control message of @type with @body. Returns false if it is not meant for this module. */
bool control_budget_receive(struct core *core, struct bus_address from, uint8_t type,
                            struct slice body);

#endif
