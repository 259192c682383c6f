"""Bugs in the shedding of abandoned commands. The format is that of mutants.py."""

ABANDON = "node/server/abandon.c"

MUTANTS = [
    ("shedding: a transaction across shards always counts as waiting", ABANDON,
     "? job_wait(head->task.job) :",
     "? (job_is_distributed(head->task.job) ? WAIT_LOCK : job_wait(head->task.job)) :",
     ["scenarios abandon.running_write"]),
    ("shedding: a reset rolls a running write back", ABANDON,
     "if (!may_have_unfinished_write(session)) return false;", "if (may_have_unfinished_write(session)) return false;",
     ["test_abandon running_write"]),
    ("shedding: a write between two attempts counts as waiting", "node/engine/jobs/job.c",
     "eval_defer(eval, WAIT_RUNNING);", "", ["test_abandon between_two"]),
    ("shedding: compression counts as waiting", "node/server/core_dispatch.c",
     "call))\n        return core_defer(session, WAIT_RUNNING);", "call)) return core_defer(session, WAIT_ADMISSION);",
     ["test_abandon large_value"]),
    ("shedding: a lost conflict is ignored", ABANDON,
     "if (head->task.orphan == HEAD_ORPHAN_LOST) return WAIT_SHED_ALWAYS;", "", ["scenarios abandon.write_that_loses"]),
    ("shedding: a participant does not report its wait", "node/transactions/twopc/protocol/twopc_link.c",
     "link->is_waiting && size == 0;", "false;", ["scenarios abandon."]),
    ("shedding: a waiting write takes a parallel one with it", "node/sharding/router/router.c",
     "return !has_parallel_write;", "return has_parallel_write || true;", ["scenarios abandon.key_order_finishes"]),
    ("shedding: push messages count as progress", "node/session/replies.c",
     "session->released - session->replies.appended_size;", "session->released;", ["test_abandon push_messages"]),
    ("shedding: the end of an overload revives a canceled command", "node/session/departure.c",
     "departure->stalled_ms = DEPARTURE_PATIENCE_MS;", "return true;", ["scenarios abandon.canceled_command"]),
]
