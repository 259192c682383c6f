/* cmd_replicaof.c - REPLICAOF and SLAVEOF. Every node accepts writes, which is what NO ONE asks for. */
#include "node/engine/eval.h"
#include "node/runtime/context.h"
#include "node/session/session.h"

void cmd_replicaof(struct eval *eval)
{
    if (eval->session->mode == CLIENT_MODE_CLUSTER) {
        eval_error(eval, "ERR REPLICAOF not allowed in cluster mode.");
    } else if (slice_equal_fold(eval->args[1], "no") && slice_equal_fold(eval->args[2], "one")) {
        eval_ok(eval);
    } else {
        eval_error(eval, "ERR only REPLICAOF NO ONE is supported: replication is automatic, use "
                         "kvctl member to add nodes and kvctl import to copy from Redis");
    }
}
