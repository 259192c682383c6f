"""Bugs that the *_check() functions of the router, of migration and of the search indexes must find.

The format is that of mutants.py. The sixth element names the function whose CHECK must fail.
"""
from mutants_seeds import MIXED as SEEDS

MUTANTS = [
    (
        "invariants, router: a gathered reply stays pending in its upstream session",
        "node/sharding/router/router_gather.c",
        "        upstream->pending_count--;\n",
        "",
        SEEDS,
        "check_upstream",
    ),
    (
        "invariants, router: the search for an owner outlasts its command",
        "node/sharding/router/router_queue.c",
        "client->is_recalled = client->detour.is_active = false;",
        "client->is_recalled = false;",
        SEEDS,
        "check_command_state",
    ),
    (
        "invariants, migration: the cleanup does not record that the foreign keys are gone",
        "node/sharding/migration/migration_cleanup.c",
        "    ownership.has_foreign_keys = false;\n",
        "",
        SEEDS,
        "check_migration_record",
    ),
    (
        "invariants, migration: the target still accepts chunks after it has taken over",
        "node/sharding/migration/cmd_ingest.c",
        "    migration_ingest_close(&migration->import);\n",
        "",
        SEEDS,
        "check_ingest",
    ),
    (
        "invariants, search: a replaced document still counts toward the memory limit",
        "node/search/search_index.c",
        "if (replaced != NULL) discount(index, search_document_size(replaced));",
        "",
        SEEDS,
        "search_index_check",
    ),
    (
        "invariants, search: the entry of a deleted key is kept",
        "node/search/search_index.c",
        "if (document != NULL || has_failed || entry->is_queued) return;",
        "return;",
        SEEDS,
        "check_entries",
    ),
]
