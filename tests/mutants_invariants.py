"""Bugs that the invariant checks of core_check() must find, in the format of mutants.py.

Each names the function whose CHECK must fail, so it counts as missed if a precondition or an oracle finds it first.
"""
from mutants_seeds import MIXED as SEEDS

MUTANTS = [
    (
        "invariants, locks: a waiter that leaves does not wake the next one",
        "node/engine/locks/lock_queue.c",
        "    wake_head(lock->queue);\n",
        "",
        SEEDS,
        "check_table_locks",
    ),
    (
        "invariants, locks: a granted key is missing from the job's databases",
        "node/engine/locks/lock_queue.c",
        "    job->held_some |= 1u << database;\n",
        "",
        SEEDS,
        "check_job_locks",
    ),
    (
        "invariants, two-phase commit: a participant votes before its intent is durable",
        "node/transactions/twopc/participant.c",
        "has_intent ? job->shard->batches.open->number : job->batch;",
        "job->batch;",
        SEEDS,
        "check_participant_intent",
    ),
    (
        "invariants, two-phase commit: a new leader does not load the decisions",
        "node/transactions/twopc/twopc.c",
        "    decisions_recover(twopc);\n",
        "",
        SEEDS,
        "check_stored_decisions",
    ),
    (
        "invariants, memory: an aborted intent keeps the promise of its prewrite",
        "node/engine/locks/intents.c",
        "        memory_release(shard, prewrite_name(&intent->prewrite), UINT64_MAX);\n",
        "",
        SEEDS,
        "check_promise_holders",
    ),
    (
        "invariants, memory: a renewed promise is counted twice",
        "node/engine/jobs/write_set_commit.c",
        "    memory_release(shard, name, UINT64_MAX);\n",
        "",
        SEEDS,
        "check_promise_totals",
    ),
]
