"""Ways for expiry to delete a key that a prepared transaction renews, in the format of mutants.py.

Random seeds rarely meet an expiry while a wide lock is in flight, so those mutants are assigned to scenarios.
"""
from mutants_seeds import MIXED as SEEDS

IN_FLIGHT = "        if (lock->batch <= shard->batches.retired_number) continue;\n"
SWEEP = "        delete_applied(shard, &expired);\n        /* The job's keys"
# expiry_sweep() has just scheduled its next run.
IS_SWEEPING = "(shard->expiry.sweep_ms == shard->core->now_ms + shard->config->sweep_interval_ms)"

MUTANTS = [
    (
        "expiry, intents: a scan deletes a locked key",
        "node/engine/eval_expiry.c",
        "    if (deletes) {\n",
        """    if (deletes && (eval->command->flags & CMD_SCANS) != 0) {
        batches_add(&shard->batches, &effect);
    } else if (deletes) {
""",
        SEEDS,
    ),
    (
        "expiry, intents: a read deletes a key whose wide lock is in flight",
        "node/engine/locks/lock_intents.c",
        IN_FLIGHT,
        IN_FLIGHT + f"""        if (!{IS_SWEEPING} &&
            moment_passed(shard->now, view_find(shard, space_of_keys(request->database), key, false).expiry_ms))
            continue;
""",
        ["scenarios twopc_expiry.read_waits_for_an_expired_key"],
    ),
    (
        "expiry, intents: active expiry deletes a key whose wide lock is in flight",
        "node/engine/expiry.c",
        SWEEP,
        """        const uint64_t locks_size = shard->intents.wide_in_flight.size;
        shard->intents.wide_in_flight.size = 0;
        delete_applied(shard, &expired);
        shard->intents.wide_in_flight.size = locks_size;
        /* The job's keys""",
        ["scenarios twopc_expiry.active_expiry_spares_a_key"],
    ),
]
