"""Bugs that let a search delay other clients, or outlast its timeout. The format is that of mutants.py."""

UNIT = ["test_search_isolation"]
MIXED = ["sim --seed 1 --seeds 200 --mixed"]


def scenario(name):
    return [f"scenarios slow_searches.{name}"]


MUTANTS = [
    (
        "slow searches, mixed: they take the places of other reads",
        "node/engine/jobs/job_admission.c",
        "left_of(JOBS_SNAPSHOT_MAX, jobs->snapshot_count + jobs->distributed_snapshot_count)",
        "left_of(JOBS_SEARCH_MAX, jobs->snapshot_count + jobs->search_count)",
        MIXED,
    ),
    (
        "slow searches, mixed: a watched transaction searches under its lock",
        "node/transactions/eval_job.c",
        "if (command->plan == PLAN_SEARCH) replace_locks(part);",
        "if (false) replace_locks(part);",
        MIXED,
    ),
    (
        "slow searches, mixed: a transaction across shards searches under its locks",
        "node/transactions/planner/planner_read.c",
        "if (!may_search_snapshots(planner)) {",
        "if (may_search_snapshots(planner) || true) {",
        MIXED,
    ),
    (
        "slow searches: one that waits for a place keeps its claims",
        "node/engine/jobs/job_admission.c",
        "if (job_admission_is_search(eval)) lock_claims_drop",
        "if (false) lock_claims_drop",
        scenario("one_that_waits_for_a_place_keeps"),
    ),
    (
        "slow searches: a restarted search executes under its lock",
        "node/engine/jobs/job.c",
        "if (is_search_without_snapshot(eval->job))",
        "if (is_search_without_snapshot(eval->job) && false)",
        UNIT,
    ),
    (
        "slow searches: a lock is requested behind a long script",
        "node/engine/jobs/job_snapshot.c",
        "if (other->created_ms < job->created_ms &&",
        "if (false &&",
        UNIT,
    ),
    (
        "slow searches: a transaction keeps its locks for a later command",
        "node/transactions/cmd_txn.c",
        "eval_job_of(eval)->only_searches = true;",
        "",
        scenario("a_later_command"),
    ),
    (
        "slow searches: one in a transaction takes no turn",
        "node/engine/jobs/job_schedule.c",
        "part != NULL ? arena_size",
        "false ? arena_size",
        UNIT,
    ),
    (
        "slow searches: one in a transaction blocks the event loop",
        "node/engine/jobs/task.c",
        "PLAN_SEARCH && left > slice ? slice : left",
        "PLAN_SEARCH && false ? slice : left",
        UNIT,
    ),
    (
        "slow searches: one in a transaction pays for the whole budget",
        "node/engine/jobs/task.c",
        "(end == TASK_LONG ? units : units - task.units)",
        "(end == TASK_LONG ? units : (eval->whole != NULL ? WORK_TRANSACTION_UNITS : units) - task.units)",
        UNIT,
    ),
    (
        "slow searches: those that wait for a build keep their age",
        "node/transactions/planner/planner_search.c",
        "restart->needs_priority = true;",
        "",
        scenario("transactions_that_wait_for_a_build"),
    ),
    (
        "slow searches: a queued transaction has no timeout",
        "node/engine/jobs/task_timer.c",
        "eval->write_set == NULL && head->task.has_search",
        "false",
        scenario("a_transaction_times_out_while"),
    ),
    (
        "slow searches: one starts beside another that must run alone",
        "node/engine/jobs/job_admission.c",
        "        if (jobs->has_exclusive_search) return 0;\n",
        "",
        scenario("one_that_keeps_losing_its_snapshots"),
    ),
    (
        "slow searches: a participant does not report that it has lost its snapshot",
        "node/transactions/twopc/participant.c",
        "    if (head->shortage_count > 0) return TWOPC_SHORTAGE;\n",
        "",
        scenario("one_that_keeps_losing_its_snapshots"),
    ),
    (
        "slow searches: a postponed search replies last",
        "node/transactions/cmd_txn.c",
        "postponed_size == 0 ||",
        "true ||",
        scenario("a_postponed_search"),
    ),
    (
        "slow searches: a transaction keeps its keys during a build",
        "node/commands/data/cmd_search.c",
        "if (polls && !search_is_built(search)) return CMD_SEARCH_AWAIT;",
        "",
        scenario("a_transaction_keeps_no_key"),
    ),
    (
        "slow searches: a large one holds back other large reads",
        "node/engine/jobs/job_schedule.c",
        "return job->is_search ? &jobs->large_search : &jobs->large_reader;",
        "return &jobs->large_search;",
        UNIT,
    ),
    (
        "slow searches: they do not yield to other reads",
        "node/engine/jobs/job_schedule.c",
        "(yields ? SEARCH_SHARE : 1)",
        "(yields ? SEARCH_SHARE / 4 : 1)",
        scenario("they_get_a_quarter"),
    ),
    (
        "slow searches: a lagging indexer throttles all writes",
        "node/engine/memory/growth.c",
        "return growth->search_size > 0 ||",
        "return growth->data_size > 0 ||",
        UNIT,
    ),
    (
        "slow searches: the wait for a place has no deadline",
        "node/engine/jobs/job.c",
        "    if (task_timer_expires(eval)) return;\n",
        "",
        scenario("one_that_waits"),
    ),
    (
        "slow searches: the leader starts a new timeout",
        "node/replication/forwarding/proxy.c",
        "if (age_ms != 0 && session_input(proxy) == 0)",
        "if (false)",
        scenario("the_leader_gets"),
    ),
    (
        "slow searches: each round starts a new timeout",
        "node/sharding/router/router_timer.c",
        "put_u64(bytes + 1, task_timer_age_ms(client->session, core->now_ms));",
        "",
        scenario("the_rounds_share"),
    ),
    (
        "slow searches: the default timeout includes a build",
        "node/search/search_access.c",
        "== SEARCH_DEFAULT_TIMEOUT) task_timer_pause",
        "== 0) task_timer_pause",
        scenario("only_an_explicit"),
    ),
]
