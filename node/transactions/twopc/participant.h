/* participant.h - a shard's part in a transaction that a coordinator (coordinator.h) runs.
 *
 * A distributed job executes the operations, logs the intent and sleeps until the outcome arrives. If the job is
 * dropped before, the transaction fails, unless there is an intent: that keeps the locks, and the participant queries
 * the coordinator's shard until it has the outcome. Once it has voted, it never decides by itself. */
#ifndef KV_TRANSACTIONS_TWOPC_PARTICIPANT_H
#define KV_TRANSACTIONS_TWOPC_PARTICIPANT_H

#include "node/transactions/twopc/protocol/twopc_state.h"

/* At the start and at the end of a term. */
void participant_recover_all(struct twopc *twopc);
void participant_close_all(struct twopc *twopc);

void participant_receive(struct twopc *twopc, const struct twopc_message *request);
void participant_learn_outcome(struct twopc *twopc, const struct twopc_message *outcome);

void participant_run_all(struct twopc *twopc);
/* Sends heartbeats and queries. @lost_node: the connection to this node broke, or 0. */
void participant_tick_all(struct twopc *twopc, uint64_t lost_node);
/* Logs the known outcomes, and acknowledges those that are applied. */
void participant_resolve_all(struct twopc *twopc);

#endif
