/* fuzz_txn_reader.c - any effects as a log entry that kvctl undo reads.
 *
 * The input is a sequence of effects: u8 kind and space, u8 flags, u8 key prefix, u8 key size, u8 value size, key,
 * value. An odd size selects a partial reader, which also loads the effects as its state. The input is also the names
 * of KV.BACKUP SELECT. */
#include "client/kvctl/undo/undo.h"
#include "node/engine/run/backup_selection.h"
#include "tests/client/txn_fixture.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void add_effect(struct txn_fixture *fixture, struct reader *in, struct buf *key)
{
    static const char *const families[] = {"decision:",   "commit",    "databases",
                                           "flush-grace", "migration", "slots:"};
    const uint8_t kind = reader_u8(in);
    const uint8_t flags = reader_u8(in);
    const uint8_t prefix = reader_u8(in) % 10;
    const uint8_t key_size = reader_u8(in);
    const uint8_t value_size = reader_u8(in);
    const struct slice rest = reader_bytes(in, key_size);
    struct effect effect = {.kind = 1 + kind % 4,
                            .space = kind / 4 % 4,
                            .flags = flags & (EFFECT_FLAG_JOINED | EFFECT_FLAG_ROLLED),
                            .value = reader_bytes(in, value_size)};
    key->size = 0;
    if (prefix < 6) buf_append(key, RESERVED_PREFIX, RESERVED_PREFIX_SIZE);
    if (prefix < 6) buf_text(key, families[prefix]);
    if (prefix == 6) buf_text(key, UNDO_MARKER_PREFIX);
    if (prefix == 7) (void)intent_key(key, ELEMENT_INTENT, &(struct intent_id){{value_size % 2}});
    buf_append(key, rest.data, rest.size);
    if (effect.kind == EFFECT_FLUSH) effect.flags &= EFFECT_FLAG_JOINED;
    if (effect.kind == EFFECT_FLUSH) effect.space &= 2;
    if (effect.kind == EFFECT_PUT && prefix >= 6)
        effect.flags |= EFFECT_FLAGS_OF(flags % KEY_STORED_TYPES);
    if (effect.kind != EFFECT_PUT) effect.value = (struct slice){0};
    if (effect.kind != EFFECT_FLUSH) effect.key = buf_slice(key);
    if (!in->bad && (effect.kind == EFFECT_FLUSH || key->size > 0))
        txn_fixture_add(fixture, effect);
}

static void select_names(struct store *store, struct slice names)
{
    struct backup_selection selection = {0};
    const struct backup_selection_request request = {.mode = BACKUP_SELECTION_PREFIXES,
                                                     .names = names};
    const enum err err = backup_selection_open(&selection, store, &request);
    CHECK(err == OK || err == ERR_INVALID);
    backup_selection_close(&selection);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct txn_fixture fixture;
    struct buf key = {0};
    struct undo_run run;
    txn_fixture_open(&fixture);
    for (struct reader in = reader_of(slice_of(data, size)); !in.bad;)
        add_effect(&fixture, &in, &key);
    select_names(fixture.store.store, slice_of(data, size));
    if (size % 2 == 1) {
        txn_reader_init_partial(&fixture.reader, &fixture.source, 0, fixture.reader.index,
                                (struct moment){0});
        if (effect_body_check(buf_slice(&fixture.body)) == OK)
            txn_reader_load(&fixture.reader, buf_slice(&fixture.body));
    }

    for (struct txn_part part; txn_fixture_next(&fixture, &part);) {
        if (part.revision != 0) CHECK(txn_reader_is_at(&part, part.revision));
        if (undo_run_decode(part.marker, &run)) CHECK(run.start_ms != 0);
        for (struct txn_change change; txn_reader_next_change(&part.changes, &change);) {
            CHECK(!part.changes.bad);
            CHECK(change.database < SPACE_DATABASES);
            CHECK(change.key.size > 0);
        }
    }
    txn_fixture_close(&fixture);
    buf_close(&key);
    return 0;
}
