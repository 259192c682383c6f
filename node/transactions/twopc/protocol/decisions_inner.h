/* decisions_inner.h - the state of a decision (decisions.h), shared with twopc_check.c. */
#ifndef KV_TRANSACTIONS_TWOPC_PROTOCOL_DECISIONS_INNER_H
#define KV_TRANSACTIONS_TWOPC_PROTOCOL_DECISIONS_INNER_H

#include "node/transactions/twopc/protocol/twopc_state.h"

struct decision {
    struct twopc_entry entry;
    uint64_t waiting; /* The participants that have not acknowledged it. */
    uint64_t batch;   /* The one that has it; 0: it is applied. */
    bool is_checked;  /* Its command was not rolled back. */
    bool is_delayed;
    uint64_t due_ms;
    uint64_t time_ms; /* The Unix time of its entry; 0: not known yet. */
};

#endif
