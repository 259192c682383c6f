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
]
