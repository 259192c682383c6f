"""Mutants of the rules for a change of the master key. See mutants.py."""

MUTANTS = [
    (
        "encryption: an overwritten key file rotates the master key",
        "storage/keyring.c",
        "if (master_key_find(masters, keyring->master_id) == NULL) return KEYRING_KEY_MISSING;",
        "",
        ["test_keyring a_rotation_needs"],
    ),
    (
        "encryption: a placeholder replaces the master key",
        "storage/keyring.c",
        "master_key_is_weak(first) ?",
        "false ?",
        ["test_keyring a_rotation_needs"],
    ),
    (
        "encryption: an imported keyring changes the master key",
        "storage/keyring.c",
        "if (is_import) return OK;",
        "(void)is_import;",
        ["test_keyring an_import"],
    ),
    (
        "encryption: the log adopts a spare with a retired key",
        "storage/log.c",
        "return log->is_encrypted && segment != NULL &&",
        "return log->is_encrypted && segment != NULL && segment != log->spare &&",
        ["test_reencryption no_entry"],
    ),
    (
        "encryption: a copy replaces a file that has changed",
        "storage/encrypted_disk_rewrite.c",
        "if (rewrite->outcome == OUTCOME_PENDING) {",
        "if (true) {",
        ["test_reencryption a_write"],
    ),
    (
        "encryption: re-encryption does not give way to compaction",
        "storage/store_disk.c",
        ".is_compacting = store->compact.state != COMPACT_IDLE,",
        ".is_compacting = false,",
        ["test_store_reencryption"],
    ),
    (
        "encryption: a canceled copy waits for compaction",
        "storage/encrypted_disk_rewrite.c",
        "    rewrite->resume_ms = 0;\n",
        "",
        ["test_reencryption canceling"],
    ),
    (
        "encryption: the key of a file that is being moved is dropped",
        "storage/keyring.c",
        "which == KEYRING_PIN_ALL &&",
        "which != KEYRING_PIN_ALL &&",
        ["test_reencryption may_have_missed"],
    ),
]
