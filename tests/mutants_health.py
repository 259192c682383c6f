"""mutants_health.py - mutants of the health probes, of readiness and of late read indexes. See mutants.py."""
HEALTH = "node/monitoring/health.c"
JUDGE = "node/monitoring/health_judge.c"
PROBE = "node/monitoring/health_probe.c"
READINESS = "node/monitoring/readiness.c"
READ_INDEX = "node/replication/readindex.c"
ROUTE = "node/monitoring/health_route.c"
UNIT = ["test_health_judge"]


def scenario(name):
    return [f"scenarios health.{name}"]


MUTANTS = [
    ("health: hung reads are ignored", PROBE, ".is_unreadable = disk.has_failed", ".is_unreadable = false",
     scenario("reads_that_hang")),
    ("health: a deposed leader waits for its disk", "node/server/core.c", "if (!fetch_waits(head->fetch) ||", "if (true ||",
     scenario("reads_that_hang")),
    ("health: a silent replica is not stuck", HEALTH, "evidence->stuck |= bit;", "", scenario("a_node_with_a_stuck")),
    ("health: a crash loop is ready at first", HEALTH, "node->work.count < REPORT_ROUNDS", "false",
     scenario("a_node_in_a_crash_loop")),
    ("health: only shard 0 changes its leader", HEALTH, "shard_status_leader(core, id) != self->node", "true",
     scenario("slow_reads")),
    ("health: a broken link is ignored", JUDGE, "reached_count > missed_count", "false", UNIT),
    ("health: a sick node stays ready", READINESS, "!readiness_is_sick(core, reason)", "true", scenario("a_node_whose_watchdog")),
    ("health: a verdict outlasts a rollback", HEALTH, "state->report.level = HEALTH_GOOD;", ";", scenario("a_sick_node_that")),
    ("health: loss on a quiet link restores readiness", JUDGE, " || has_spikes_on_most_links(evidence)", "", UNIT),
    ("health: the option does not stop transfers", HEALTH, "HEALTH_IMPAIRED && core->config->avoid_sick_nodes", "HEALTH_IMPAIRED",
     scenario("the_option")),

    ("health, overreaction: one stall counts", "node/monitoring/health_series.c", "[SUSTAINED_COUNT - 1]", "[0]", UNIT),
    ("health, overreaction: links are not compared", JUDGE, " && us > FACTOR * other_us", "", UNIT),
    ("health, overreaction: disks are not compared", JUDGE, "own.sustained_us / FACTOR <= other_us", "false", UNIT),
    ("health, overreaction: distance counts", JUDGE, "2 * (uint64_t)trip.baseline_us", "0", scenario("a_distant_node")),
    ("health, overreaction: load counts", JUDGE, " + a->work_us + b->work_us", "", UNIT),
    ("health, overreaction: a dead node impairs others", JUDGE, "reached_count > missed_count", "true", UNIT),
    ("health, overreaction: a slow node impairs others", JUDGE, "slow_links_of(evidence, i)) > count", "0) > count", UNIT),
    ("health, overreaction: a slow link is blamed at once", JUDGE, "return ATTRIBUTE_ROUNDS;", "return CONFIRM_ROUNDS;", UNIT),
    ("health, overreaction: a lost quorum makes nodes sick", JUDGE, "evidence->failing & health_judge_served_elsewhere(evidence)",
     "evidence->failing", scenario("a_shard_without_a_quorum")),
    ("health, overreaction: a flapping quorum counts", HEALTH, "evidence->failing &= ~unstable;", ";", scenario("a_quorum_that")),
    ("health, overreaction: a failed probe is blamed at once", JUDGE, "return REPROBE_ROUNDS;", "return CONFIRM_ROUNDS;", UNIT),
    ("health, overreaction: all nodes may withdraw", HEALTH, " || !node->may_withdraw", "", scenario("nothing_moves")),
    ("health, overreaction: most slow nodes may withdraw", JUDGE, "2 * usable_count >= evidence->count", "usable_count > 0", UNIT),
    ("health, overreaction: clients go to the same symptom", JUDGE, "report->cause != verdict->cause", "true", UNIT),
    ("health, overreaction: leaders go to the same symptom", HEALTH, "evidence->reports[i]->cause == self->cause", "false",
     scenario("nothing_moves")),
    ("health, overreaction: leaders go to other sick nodes", HEALTH, "evidence->reports[i]->level >= self->level", "false",
     scenario("nothing_moves")),
    ("health, overreaction: load chases the leader", JUDGE, "state->excused = symptom.cause;", ";", scenario("a_symptom_that")),
    ("health, overreaction: a verdict ends at once", JUDGE, "(!is_latency(cause) ||", "(true ||", UNIT),
    ("health, overreaction: a milder symptom restores readiness", JUDGE, "if (is_milder &&", "if (false &&", UNIT),

    ("health, shard 0: readiness needs it", READINESS, "2 * led_count >= count", "false", scenario("without_shard_0_nodes")),
    ("health, shard 0: any other shard suffices", READINESS, "2 * led_count >= count", "led_count > 0",
     scenario("without_shard_0_a_node")),
    ("health, shard 0: empty shards count", READINESS, "sizeof map->owners) != NULL", "0) == NULL", scenario("without_shard_0")),
    ("health, shard 0: a restarted node is ready", READINESS, " || !sharding->view->is_ready", "", scenario("without_shard_0_nodes")),
    ("health, shard 0: a stopping node is ready", READINESS, "!leader_would_serve(core)", "false", scenario("without_shard_0_nodes")),
    ("health, shard 0: a sick node is ready", JUDGE, "(served & 1) != 0 ? 1 : served", "1", scenario("without_shard_0_nodes")),
    ("health, shard 0: a node that alone misses it is ready", READINESS, "health_misses_shard_0(core)", "false",
     scenario("a_node_that_alone")),

    ("health, routes: a slow thread is ignored", JUDGE, "judge_threads(evidence),", "", scenario("a_node_with_a_slow_shard")),
    ("health, routes: threads are not compared", JUDGE, " || own_us <= FACTOR * other_us", "", scenario("threads_that")),
    ("health, routes: idle nodes are a stale reference", ROUTE, "is_slow_elsewhere(evidence)", "false", scenario("idle_threads")),
    ("health, routes: a busy thread is slow", ROUTE, "us > work_us ? us - work_us : 0", "us", scenario("threads_that")),
    ("health, routes: any reply is a success", ROUTE, "kind == SERVED ? 0 : MISSES_MAX", "0", scenario("a_node_without")),
    ("health, routes: only local replicas are probed", ROUTE, "if (to.node != 0)", "if (to.node == node->report.node)",
     scenario("a_node_without")),

    ("health, commands: none is sent", HEALTH, "health_command_round(core, &evidence);", "", scenario("wedged")),
    ("health, commands: an error is a success", "node/server/probe_client.c", "size != REPLY_SIZE", "size == 0",
     scenario("wedged_execution")),
    ("health, commands: overload counts", JUDGE, "blamed |= evidence->led_idle & bit", "blamed |= bit", UNIT),
    ("health, commands: a pause delays them", "node/server/commands/cmd_pause.c", "login_is_helper(session)", "false",
     scenario("probe_commands")),
    ("health, commands: they need a password", "node/acl/login.c", "login->way != LOGIN_NOPASS ||\n",
     "login->way == LOGIN_AUTHENTICATED ||\n", scenario("probe_commands_need")),
    ("health, partition: a minority wins a tie", READINESS, "outage_may_be_minority(core)", "false", scenario("a_minority")),
    ("health, busy loops: delays outlast a restart", "node/monitoring/health_echo.c",
     "state->incarnation != peer->identity.incarnation", "false", scenario("a_busy_loop")),

    ("health, read index: a late response is dropped", READ_INDEX, "< reads->first_number", "< reads->number", ["test_readindex"]),
    ("health, read index: a response of an earlier round counts", READ_INDEX, "reads->first_number = 0;", "", ["test_readindex"]),
]
