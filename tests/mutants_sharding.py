"""Bugs that each break one invariant of sharding, in the format of mutants.py. The simulator must find them all."""

MUTANTS = [
    (
        "shards, single owner: the target takes over after a timeout",
        "node/migration/migration.c",
        "    /* Only the source knows the outcome after READY. */\n",
        """    if (record.state == MIGRATION_READY) {
        if (migration->retry_ms < now_ms) migration->retry_ms = now_ms + 2000;
        if (migration->retry_ms > now_ms + 1000) return now_ms + MIGRATION_RETRY_MS;
        const struct ownership_record taken = migration_ownership_with(shard, record.range, true);
        ownership_put(shard, record.range.database, &taken);
    }
""",
        ["scenarios reshard.target_waits"],
    ),
    (
        "shards, single owner: a script's undeclared key is not checked",
        "node/shard/ownership_guard.c",
        "if (slots->slot != slot) return",
        "if (slots->slot != slot && !eval->is_scripted) return",
        ["scenarios reshard.script"],
    ),
    (
        "shards, complete copy: a batch in flight is left out",
        "node/migration/migration_copy.c",
        "copy->pause_batch = view_newest_batch(shard);",
        "",
        ["scenarios reshard.pipelined", "sim --shards"],
    ),
    (
        "shards, complete copy: the target flushes after READY",
        "node/shard/ownership_guard.c",
        " || migration_record_blocks_flush(shard, *databases)",
        "",
        ["scenarios reshard.flush"],
    ),
    (
        "shards, foreign keys: the target expires the fields of an incoming hash",
        "node/shard/gc.c",
        "if (!ownership_is_active(shard, database, timer.key)) {",
        "if (false) {",
        ["scenarios reshard.target_neither"],
    ),
    (
        "shards, foreign keys: the target expires an incoming key",
        "node/shard/expiry.c",
        "if (!ownership_is_active(shard, space_database(expired->space), info.key)) return;",
        "",
        ["scenarios reshard.target_neither"],
    ),
    (
        "shards, foreign keys: KEYS lists them",
        "node/clients/query.c",
        " || ownership_is_foreign(eval->shard, query->database, info.key)",
        "",
        ["scenarios reshard.target_neither"],
    ),
    (
        "shards, revisions: the target adds no offset",
        "node/migration/cmd_import.c",
        "ownership_offset_above(shard, request->number)",
        "1",
        ["scenarios reshard.revisions", "sim --shards"],
    ),
    (
        "shards, revisions: the target evaluates a WATCH of the source",
        "node/commands/cmd_watch.c",
        "&own.revision))\n        return false;",
        "&own.revision))\n        own.revision += 0;",
        ["scenarios reshard.watch"],
    ),
    (
        "shards, expiry: log times are not shifted",
        "node/migration/migration_keys.c",
        "(int64_t)expiry_ms, shift->ms,",
        "(int64_t)expiry_ms, 0,",
        ["scenarios reshard.ttls", "sim --shards"],
    ),
    (
        "shards, expiry: the shift is not checked again",
        "node/migration/migration_clock.c",
        "clock->has_drifted |= lower_ms > clock->shift_ms;",
        "(void)lower_ms;",
        ["scenarios reshard.clock_jump"],
    ),
    (
        "shards, retries: the KV.ONCE records are left behind",
        "node/migration/migration_import.c",
        "return cmd_once_merge(eval, effect->key, value, effect->expiry_ms);",
        "return OK;",
        ["scenarios reshard.retries", "sim --shards"],
    ),
    (
        "shards, retries: the KV.ONCE floor is left behind",
        "node/migration/migration_import.c",
        "once_timed_raise_floor(eval, get_u64(value.data))",
        "true",
        ["scenarios reshard.forgotten"],
    ),
    (
        "shards, retries: the fencing token is left behind",
        "node/migration/migration_import.c",
        "if (token <= own) return true;",
        "if (token != own) return true;",
        ["scenarios reshard.retries", "sim --shards"],
    ),
    (
        "shards, subkeys: RENAME moves only the metadata",
        "node/shard/ownership_split.c",
        "metadata->id.bytes[1]) != slot_of_key(key);",
        "metadata->id.bytes[1]) > SLOT_COUNT + key.size;",
        ["scenarios reshard.subkeys", "sim --shards --types"],
    ),
    (
        "shards, order: a pipeline switches to the new owner at once",
        "node/router/router_queue.c",
        "if (client->version != client->router->version) return false;",
        "",
        ["scenarios reshard.command_does_not_overtake"],
    ),
    (
        "shards, bootstrap: a missing directory is created again",
        "node/control/control_replicas.c",
        "may_create && wanted.state == SHARD_REPLICA_FOUNDING",
        "self != NULL && at == 0",
        ["scenarios reshard.lost_directory"],
    ),
    (
        "shards, users: shard 0 acknowledges a change alone",
        "node/global/global_change.c",
        "synced_round >= change->round) return READINDEX_OK;",
        "synced_round != UINT64_MAX) return READINDEX_OK;",
        ["scenarios reshard.revocation"],
    ),
]
