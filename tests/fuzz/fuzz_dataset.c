/* fuzz_dataset.c - any keys and subkeys as the contents of a store that kvctl exports.
 *
 * The input is a sequence of effects: u8 flags, u8 key size, u8 value size, key, value. An empty key starts the
 * journal, and the effects after it are also translated into commands. */
#include "client/kvctl/copy/encoder.h"
#include "client/kvctl/copy/patch.h"
#include "node/types/consistency.h"
#include "tests/client/dataset_fixture.h"

#define EFFECT_COUNT_MAX 48u

enum { TYPE_MASK = 7, IS_SUBKEY = 8, IS_DELETE = 16, EXPIRY_SHIFT = 6 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct effect read_effect(struct reader *in)
{
    static const uint64_t expiries[] = {0, 1, INT64_MAX, EXPIRY_WALL | 5000};
    const uint8_t flags = reader_u8(in);
    const uint8_t key_size = reader_u8(in);
    const uint8_t value_size = reader_u8(in);
    struct effect effect = {.kind = EFFECT_DELETE,
                            .space = (flags & IS_SUBKEY) != 0,
                            .key = reader_bytes(in, key_size)};
    if (effect.space == 0 && !reserved_key(effect.key))
        effect.flags = EFFECT_FLAGS_OF((flags & TYPE_MASK) % KEY_STORED_TYPES);
    if ((flags & IS_DELETE) != 0) return effect;
    effect.kind = EFFECT_PUT;
    effect.expiry_ms = expiries[flags >> EXPIRY_SHIFT];
    effect.value = reader_bytes(in, value_size);
    return effect;
}

static void patch_all(struct fixture *fixture, uint16_t version)
{
    static struct ctl_import import = {.value_size_max = KIB, .has_noted_downgrade = true};
    static struct target target;
    struct journal_cursor cursor = journal_keys(&fixture->journal, 0);
    struct patch patch = {.target = &target, .journal = &fixture->journal};
    struct dataset_item item;
    target = (struct target){.import = &import, .version = version, .has_cheap_ranges = true};
    while (journal_next_key(&cursor, &patch.key, &patch.before)) {
        const uint64_t count = target.batch.count;
        if (element_id_is_none(&patch.before.id) ||
            !dataset_find(&fixture->dataset, 0, patch.key, &item) ||
            !key_type_is_collection(item.type) ||
            !dataset_collection(&fixture->dataset, 0, &item, &patch.collection) ||
            !element_id_equal(&patch.before.id, &patch.collection.metadata.id))
            continue;
        if (!patch_collection(&patch)) CHECK(target.batch.count == count);
    }
    buf_close(&target.batch.commands);
}

/* Whatever is exported without an error is a well-formed file. */
static void encode_all(struct dataset *dataset, uint16_t version)
{
    struct encoder encoder = {.dataset = dataset, .version = version};
    struct dataset_cursor cursor = dataset_keys(dataset, 0, slice_text(""));
    struct rdb_file file;
    uint64_t count = 0;
    buf_printf(&encoder.out, "REDIS%04u", version);
    (void)dataset_libraries(dataset, &encoder.out);
    for (struct dataset_item item; dataset_next(&cursor, &item);) {
        CHECK(encoder_version_of(&encoder, 0, &item) <= encoder.version);
        count += encoder_append(&encoder, 0, &item) == ENCODER_OK;
    }
    buf_u8(&encoder.out, 0xFF);
    buf_u64(&encoder.out, 0);
    /* The holes of a very long string make the encoder spill to a file. */
    if (dataset->error == NULL && encoder.file == NULL) {
        rdb_file_begin(&file, buf_slice(&encoder.out));
        for (struct rdb_entry entry; rdb_file_next(&file, &(struct rdb_scratch){0}, &entry);)
            count--;
        CHECK(file.wrong == NULL);
        CHECK(count == 0);
    }
    encoder_close(&encoder);
}

/* A node and an export agree on a hash or set that has no pending change. */
static void check_all(struct store *store)
{
    struct dataset dataset;
    struct buf key = {0};
    dataset_init(&dataset, store, FIXTURE_NOW_MS);
    struct dataset_cursor cursor = dataset_keys(&dataset, 0, slice_text(""));
    for (struct dataset_item item; dataset_next(&cursor, &item);) {
        struct consistency_counts counts;
        struct metadata metadata;
        const char *error = dataset_corruption(&dataset, 0, &item);
        if (!key_type_is_collection(item.type) || item.is_in_overlay ||
            !metadata_decode(keydir_info(item.entry).inline_value, &metadata) ||
            (metadata.flags & METADATA_SUBKEYS) == 0)
            continue;
        (void)consistency_count(store_keydir(store, space_of_elements(0)), item.type, &metadata,
                                &key, &counts);
        CHECK(counts.live_min <= counts.live_max);
        counts.is_garbage = false;
        if ((item.type == KEY_HASH || item.type == KEY_SET) && dataset.error == NULL &&
            dataset.write_set.size == 0 && element_id_is_none(&metadata.delta) &&
            !metadata.has_tombstones && item.expiry_ms == 0)
            CHECK(consistency_error(item.type, &metadata, &counts) == error);
    }
    buf_close(&key);
    dataset_close(&dataset);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct fixture fixture;
    struct reader in = reader_of(slice_of(data, size));
    fixture_open(&fixture);
    for (uint32_t i = 0; i < EFFECT_COUNT_MAX; i++) {
        const struct effect effect = read_effect(&in);
        if (in.bad) break;
        if (effect.key.size > 0) {
            fixture_apply(&fixture, effect);
        } else if (fixture.journal.dataset == NULL && dataset_is_settled(fixture.store)) {
            dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
            journal_init(&fixture.journal, &fixture.dataset);
        }
    }
    if (fixture.journal.dataset != NULL) {
        patch_all(&fixture, RDB_VERSION_7_4);
        patch_all(&fixture, RDB_VERSION_REDIS);
        journal_reset(&fixture.journal);
    }
    dataset_close(&fixture.dataset);
    dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
    fixture_resolve(&fixture);
    encode_all(&fixture.dataset, RDB_VERSION_7_4);
    encode_all(&fixture.dataset, RDB_VERSION_REDIS);
    check_all(fixture.store);
    fixture_close(&fixture);
    return 0;
}
