"""Bugs in the order of commands that wait for locks and job slots, in the format of mutants.py."""

MUTANTS = [
    (
        "lock queue: a job overtakes a waiting write",
        "node/engine/locks/lock_queue.c",
        "if (shard->distributed.lock_queues.count == 0) return NULL;",
        "if (shard->distributed.lock_queues.count < UINT32_MAX) return NULL;",
        ["sim --mixed"],
    ),
    (
        "lock queue: a transaction across shards overtakes a waiting write",
        "node/engine/locks/lock_queue.c",
        "if (conflicts(lock, job, mode)) return true;",
        "if ((lock->job != NULL || job->priority == 0) && conflicts(lock, job, mode)) return true;",
        ["scenarios twopc_contention.commands_within"],
    ),
    (
        "lock queue: a waiter deadlocks with a younger transaction",
        "node/engine/locks/lock_claims.c",
        "if (waiter->claims != NULL) wound_younger(waiter);",
        "if (waiter->claims == NULL) wound_younger(waiter);",
        ["scenarios twopc_contention.waiter_wounds"],
    ),
    (
        "lock queue: a command whose keys change starves",
        "node/engine/locks/lock_claims.c",
        "#define OVERTAKEN_MAX 4u",
        "#define OVERTAKEN_MAX 400u",
        ["test_lock_queue lock_queue.a_command_whose_keys"],
    ),
    (
        "lock queue: a client that waits in KV.LOCK keeps its claim",
        "node/engine/kvlock.c",
        "lock_waiter_leave(session);",
        "",
        ["test_lock_queue lock_queue.a_command_that_blocks"],
    ),
    (
        "lock queue: the youngest command gets a free job slot",
        "node/engine/locks/lock_waiter.c",
        "insert_by_age(&eval->shard->jobs.waiters->pools[pool], &waiter->in_pools[pool]);",
        "if (list_empty(&waiter->in_pools[pool].link))\n"
        "        list_append(eval->shard->jobs.waiters->pools[pool].next, &waiter->in_pools[pool].link);",
        ["test_lock_queue lock_queue.a_free_job_slot"],
    ),
]
