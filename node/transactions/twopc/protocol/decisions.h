/* decisions.h - the commit decisions of a coordinator's shard (storage/intent.h).
 *
 * A decision is sent to the participants once it is applied, and deleted when all have applied their resolution. An
 * abort is not logged (presumed abort). */
#ifndef KV_TRANSACTIONS_TWOPC_PROTOCOL_DECISIONS_H
#define KV_TRANSACTIONS_TWOPC_PROTOCOL_DECISIONS_H

#include "node/transactions/twopc/protocol/twopc_state.h"

/* At the start and at the end of a term. */
void decisions_recover(struct twopc *twopc);
void decisions_close(struct twopc *twopc);

/* Adds the decision to the open batch. @participants has a bit for each shard with an intent. It
 * @is_joined to the coordinator's own effects, if there are any, so that readers of the log can attribute them. */
void decisions_add(struct twopc *twopc, const struct intent_id *id, uint64_t participants,
                   bool is_joined);
/* The transaction of @query must not be running. */
void decisions_answer(struct twopc *twopc, const struct twopc_message *query);
void decisions_acknowledge(struct twopc *twopc, const struct twopc_message *committed);
void decisions_turn(struct twopc *twopc);

#endif
