/* The logical view of a store in states that a running cluster leaves too quickly to test, and its journal. */
#include "client/kvctl/copy/encoder.h"
#include "storage/format/string_chunk.h"
#include "storage/intent.h"
#include "tests/client/dataset_fixture.h"
#include "tests/test.h"

enum { HASH = 1, DELTA, TRANSACTION, STRING };

static struct fixture fixture;
static struct buf key, value, text;

static void finish(void)
{
    fixture_close(&fixture);
    buf_close(&key);
    buf_close(&value);
    buf_close(&text);
}

/* A NULL @content deletes. The effects of these three functions borrow the buffers above. */
static struct effect string(const char *name, const char *content, uint64_t expiry_ms)
{
    return (struct effect){.kind = content != NULL ? EFFECT_PUT : EFFECT_DELETE,
                           .key = slice_text(name),
                           .value = slice_text(content != NULL ? content : ""),
                           .expiry_ms = expiry_ms};
}

/* The hash of every name is 0, so fields sort by name. */
static struct effect field(uint64_t number, const char *name, const char *content,
                           uint64_t expiry_ms)
{
    const struct element_id id = element_id_make(0, number);
    struct effect effect = string(name, content, expiry_ms);
    (void)element_prefix(&key, &id, ELEMENT_NAME);
    buf_u32(&key, 0);
    buf_text(&key, name);
    effect.space = space_of_elements(0);
    effect.key = buf_slice(&key);
    return effect;
}

static struct effect hash(uint64_t count, uint64_t delta)
{
    value.size = 0;
    metadata_encode(&(struct metadata){.flags = METADATA_SUBKEYS,
                                       .count = count,
                                       .id = element_id_make(0, HASH),
                                       .delta = element_id_make(0, delta)},
                    &value);
    return (struct effect){.kind = EFFECT_PUT,
                           .flags = EFFECT_FLAGS_OF(KEY_HASH),
                           .key = slice_text("h"),
                           .value = buf_slice(&value)};
}

static void begin(void)
{
    fixture_open(&fixture);
    fixture_apply(&fixture, field(HASH, "a", "1", 0));
    fixture_apply(&fixture, field(HASH, "b", "2", 0));
    fixture_apply(&fixture, hash(2, 0));
}

static void put_raw(uint16_t space, struct slice name, struct slice content)
{
    fixture_apply(&fixture, (struct effect){
                                .kind = EFFECT_PUT, .space = space, .key = name, .value = content});
}

static void describe_expiry(uint64_t expiry_ms)
{
    if (expiry_ms != 0) buf_printf(&text, "@%u", (unsigned)expiry_ms);
}

/* Encodes all keys and decodes them again. Returns them as text, or the error. */
static const char *describe(uint64_t shift_ms)
{
    struct encoder encoder = {.dataset = &fixture.dataset, .version = RDB_VERSION_VALKEY};
    const struct rdb_scratch scratch = {0};
    struct rdb_reader reader;
    struct rdb_entry entry;
    dataset_close(&fixture.dataset);
    dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
    fixture_resolve(&fixture);
    fixture.dataset.shift_ms = shift_ms;
    text.size = 0;
    struct dataset_cursor cursor = dataset_keys(&fixture.dataset, 0, slice_text(""));
    for (struct dataset_item item; dataset_next(&cursor, &item);) {
        if (encoder_entry(&encoder, 0, &item, &entry) != ENCODER_OK) continue;
        buf_append(&text, entry.key.data, entry.key.size);
        describe_expiry(entry.expiry_ms);
        rdb_read_begin(&reader, &entry.value, &scratch);
        for (struct element element; rdb_read(&reader, &element);
             describe_expiry(element.expiry_ms)) {
            buf_text(&text, " ");
            buf_append(&text, element.name.data, element.name.size);
            buf_append(&text, element.value.data, element.value.size);
        }
        buf_text(&text, ";");
    }
    encoder_close(&encoder);
    buf_u8(&text, 0);
    return fixture.dataset.error != NULL ? fixture.dataset.error : (const char *)text.data;
}

TEST(dataset, a_delta_counts_from_its_commit_and_during_its_merge)
{
    const struct element_id delta = element_id_make(0, DELTA);
    begin();
    fixture_apply(&fixture, field(DELTA, "a", "\2", 0));
    fixture_apply(&fixture, field(DELTA, "b", "\1x", 5000));
    fixture_apply(&fixture, field(DELTA, "c", "\1y", 0));
    EXPECT_TEXT(describe(0), "h a1 b2;");
    EXPECT_TRUE(dataset_is_settled(fixture.store));
    fixture_apply(&fixture, hash(2, DELTA));
    put_raw(1, element_key_gc_task(&key, ELEMENT_MERGE, &delta), slice_text(""));
    EXPECT_FALSE(dataset_is_settled(fixture.store));
    EXPECT_TEXT(describe(0), "h bx@5000 cy;");
    fixture_apply(&fixture, field(HASH, "a", NULL, 0));
    fixture_apply(&fixture, field(DELTA, "a", NULL, 0));
    EXPECT_TEXT(describe(0), "h bx@5000 cy;");
    finish();
}

TEST(dataset, members_under_a_range_tombstone_are_absent_before_their_purge)
{
    const struct element_id id = element_id_make(0, HASH);
    const uint64_t score = element_score_order(1);
    const struct slice bounds[] = {slice_of("b", 1), slice_of("c", 2), slice_of("e", 1),
                                   slice_of("e", 2)};
    const struct slice none = slice_text("");
    fixture_open(&fixture);
    for (const char *name = "abcdef"; *name != 0; name++)
        put_raw(1, element_key(&key, &id, ELEMENT_SCORE, score, slice_of(name, 1)), none);
    for (uint32_t i = 0; i < 4; i++)
        put_raw(1, element_key(&key, &id, ELEMENT_BOUND, score, bounds[i]), none);
    put_raw(1, element_key_gc_task(&key, ELEMENT_PURGE, &id), none);
    metadata_encode(
        &(struct metadata){.flags = METADATA_SUBKEYS, .has_tombstones = true, .count = 3, .id = id},
        &value);
    fixture_apply(&fixture, (struct effect){.kind = EFFECT_PUT,
                                            .flags = EFFECT_FLAGS_OF(KEY_ZSET),
                                            .key = slice_text("z"),
                                            .value = buf_slice(&value)});
    EXPECT_FALSE(dataset_is_settled(fixture.store));
    EXPECT_TEXT(describe(0), "z a d f;");
    finish();
}

static void add(struct buf *write_set, struct effect effect)
{
    effect_encode(&effect, write_set);
}

TEST(dataset, a_large_transaction_counts_from_its_commit)
{
    uint8_t bytes[PREWRITE_RECORD_SIZE];
    struct buf set = {0};
    begin();
    fixture_apply(&fixture, string("gone", "1", 0));
    fixture_apply(&fixture, string("old", "2", 0));
    add(&set, string("gone", NULL, 0));
    add(&set, string("new", "3", 0));
    add(&set,
        (struct effect){.kind = EFFECT_EXPIRE_AT, .key = slice_text("new"), .expiry_ms = 6000});
    add(&set,
        (struct effect){.kind = EFFECT_EXPIRE_AT, .key = slice_text("old"), .expiry_ms = 7000});
    add(&set, field(HASH, "a", NULL, 0));
    add(&set, field(HASH, "c", "4", 0));
    struct prewrite record = {
        .id = element_id_make(0, TRANSACTION), .databases = 1, .size = set.size};
    put_raw(1, prewrite_chunk_key(&key, &record.id, 0), buf_slice(&set));
    EXPECT_TEXT(describe(0), "gone 1;h a1 b2;old 2;");
    put_raw(RESERVED_SPACE, prewrite_key(), prewrite_encode(&record, bytes));
    EXPECT_FALSE(dataset_is_settled(fixture.store));
    EXPECT_TEXT(describe(0), "h b2 c4;new@6000 3;old@7000 2;");
    record.size += 8;
    put_raw(RESERVED_SPACE, prewrite_key(), prewrite_encode(&record, bytes));
    EXPECT_TEXT(describe(0), "a large transaction is malformed");
    buf_close(&set);
    finish();
}

TEST(dataset, expiries_of_both_clocks_become_unix_times)
{
    static const char clock[] = RESERVED_PREFIX "clock";
    begin();
    put_raw(RESERVED_SPACE, slice_of(clock, sizeof clock - 1), slice_text("300 0"));
    fixture_apply(&fixture, string("log", "1", 800));
    fixture_apply(&fixture, string("wall", "2", EXPIRY_WALL | 800));
    fixture_apply(&fixture, field(HASH, "a", "1", 700));
    fixture_apply(&fixture, field(HASH, "b", "2", EXPIRY_WALL | 1001));
    EXPECT_TEXT(describe(0), "h b2@1001;log@1100 1;");
    EXPECT_TEXT(describe(500), "h a1@1500 b2@1001;log@1600 1;");
    fixture_apply(&fixture, field(HASH, "b", "2", 1));
    EXPECT_TEXT(describe(0), "log@1100 1;");
    finish();
}

TEST(dataset, a_missing_element_is_an_error)
{
    begin();
    fixture_apply(&fixture, hash(3, 0));
    EXPECT_TEXT(describe(0), "a collection's size differs from its metadata");
    finish();
}

TEST(journal, keeps_the_first_state_and_ignores_subkeys_without_a_key)
{
    const struct dataset_collection collection = {.metadata.id = element_id_make(0, HASH)};
    struct journal_subkey change;
    struct journal_key before;
    struct slice name;
    begin();
    dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
    journal_init(&fixture.journal, &fixture.dataset);
    fixture_apply(&fixture, field(DELTA, "a", "\2", 0));
    EXPECT_TRUE(fixture.journal.changes[1] == NULL);
    fixture_apply(&fixture, field(HASH, "c", "1", 0));
    fixture_apply(&fixture, field(HASH, "c", "2", 0));
    struct journal_cursor cursor = journal_subkeys(&fixture.journal, &collection, ELEMENT_NAME,
                                                   NULL);
    EXPECT_TRUE(journal_next_subkey(&cursor, &change) && change.exists && !change.existed);
    EXPECT_FALSE(journal_next_subkey(&cursor, &change));
    cursor = journal_keys(&fixture.journal, 0);
    EXPECT_TRUE(journal_next_key(&cursor, &name, &before) && slice_equal(name, slice_text("h")));
    fixture_apply(&fixture, (struct effect){.kind = EFFECT_FLUSH});
    cursor = journal_keys(&fixture.journal, 0);
    EXPECT_FALSE(journal_next_key(&cursor, &name, &before));
    EXPECT_EQ(fixture.journal.flushed, 1);
    finish();
}

/* ---- intents --------------------------------------------------------------------------------- */

/* Stores intent @number, and empties @effects. */
static void prepare(uint64_t number, struct intent intent, struct buf *effects)
{
    const struct intent_id id = intent_id_make(1, 1, 1, number);
    intent.effects = buf_slice(effects);
    value.size = 0;
    intent_encode(&intent, &value);
    put_raw(1, intent_key(&key, ELEMENT_INTENT, &id), buf_slice(&value));
    buf_close(effects);
}

static void decide(uint64_t number)
{
    const struct intent_id id = intent_id_make(1, 1, 1, number);
    put_raw(RESERVED_SPACE, intent_decision_key(&key, &id), slice_text("12345678"));
}

TEST(dataset, an_intent_counts_from_its_decision)
{
    const struct intent_id malformed = intent_id_make(1, 1, 1, 3);
    struct buf set = {0};
    begin();
    add(&set, field(HASH, "a", NULL, 0));
    add(&set, hash(1, 0));
    prepare(1, (struct intent){0}, &set);
    add(&set, string("large", "3", 0));
    const struct prewrite large = {.id = element_id_make(0, TRANSACTION), .size = set.size};
    put_raw(1, prewrite_chunk_key(&key, &large.id, 0), buf_slice(&set));
    set.size = 0;
    prepare(2, (struct intent){.prewrite = large}, &set);
    put_raw(1, intent_key(&key, ELEMENT_INTENT, &malformed), slice_text("?"));
    EXPECT_TEXT(describe(0), "h a1 b2;");
    decide(1);
    EXPECT_TEXT(describe(0), "h b2;");
    decide(2);
    EXPECT_TEXT(describe(0), "h b2;large 3;");
    decide(3);
    EXPECT_TEXT(describe(0), "a prepared transaction is malformed");
    finish();
}

TEST(dataset, a_committed_flush_hides_the_keys_but_not_the_libraries)
{
    static const char library[] = RESERVED_PREFIX "code:lib";
    begin();
    put_raw(RESERVED_SPACE, slice_of(library, sizeof library - 1), slice_text("code"));
    prepare(1, (struct intent){.flushed_databases = 1}, &(struct buf){0});
    prepare(2, (struct intent){.flushed_databases = 2}, &(struct buf){0});
    decide(2);
    EXPECT_TEXT(describe(0), "h a1 b2;");
    decide(1);
    EXPECT_TEXT(describe(0), "");
    EXPECT_EQ(dataset_libraries(&fixture.dataset, &value), 1);
    finish();
}

/* Ends a journal's step at @intents. Returns each changed field with whether it existed, and exists. */
static const char *step_to(const struct dataset_intents *intents)
{
    const struct dataset_collection collection = {.metadata.id = element_id_make(0, HASH)};
    journal_record_intents(&fixture.journal, intents);
    struct journal_cursor cursor = journal_subkeys(&fixture.journal, &collection, ELEMENT_NAME,
                                                   NULL);
    text.size = 0;
    for (struct journal_subkey change; journal_next_subkey(&cursor, &change);)
        buf_printf(&text, "%c%d%d;", change.suffix.data[4], change.existed, change.exists);
    buf_u8(&text, 0);
    journal_reset(&fixture.journal);
    return (const char *)text.data;
}

TEST(journal, reports_an_intent_once_and_its_resolution_never)
{
    struct dataset_intents intents = {0};
    begin();
    dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
    journal_init(&fixture.journal, &fixture.dataset);
    add(&intents.effects, field(HASH, "a", NULL, 0));
    add(&intents.effects, field(HASH, "c", "3", 0));
    EXPECT_TEXT(step_to(&intents), "a10;c01;");
    EXPECT_TEXT(step_to(&intents), "");
    fixture_apply(&fixture, field(HASH, "a", NULL, 0));
    fixture_apply(&fixture, field(HASH, "c", "3", 0));
    fixture_apply(&fixture, field(HASH, "a", "4", 0));
    buf_close(&intents.effects);
    EXPECT_TEXT(step_to(&intents), "a01;");
    finish();
}

static struct slice position(uint64_t number)
{
    const struct element_id id = element_id_make(0, HASH);
    return element_key(&key, &id, ELEMENT_POSITION, number, (struct slice){0});
}

/* Block @serial has ten entries. */
static struct slice block_subkey(uint8_t section, uint8_t serial)
{
    const struct element_id id = element_id_make(0, HASH);
    struct block_key block = {.name_size = 8, .count = 10, .serial = serial, .base = 10u * serial};
    block.first[7] = (uint8_t)block.base;
    block.last[7] = (uint8_t)(block.base + 9);
    return block_key_encode(&key, &id, section, &block);
}

TEST(dataset, list_ranks_include_intents)
{
    const struct block_mask two = {{3}};
    const struct block_mask three = {{7}};
    struct entries_ranker ranker = {.dataset = &fixture.dataset, .space = 1};
    struct dataset_intents intents = {0};
    struct buf *set = &intents.effects;
    fixture_open(&fixture);
    put_raw(1, block_subkey(ELEMENT_BLOCK, 0), slice_text(""));
    put_raw(1, block_subkey(ELEMENT_MASK, 0), slice_of(&two, sizeof two));
    put_raw(1, block_subkey(ELEMENT_BLOCK, 1), slice_text(""));
    put_raw(1, position(20), slice_text(""));
    add(set,
        (struct effect){.kind = EFFECT_DELETE, .space = 1, .key = block_subkey(ELEMENT_BLOCK, 0)});
    add(set,
        (struct effect){.kind = EFFECT_DELETE, .space = 1, .key = block_subkey(ELEMENT_MASK, 0)});
    add(set, (struct effect){.kind = EFFECT_PUT,
                             .space = 1,
                             .key = block_subkey(ELEMENT_MASK, 1),
                             .value = slice_of(&three, sizeof three)});
    add(set, (struct effect){.kind = EFFECT_PUT, .space = 1, .key = position(20)});
    add(set, (struct effect){.kind = EFFECT_PUT, .space = 1, .key = position(21)});
    dataset_init(&fixture.dataset, fixture.store, FIXTURE_NOW_MS);
    dataset_set_intents(&fixture.dataset, &intents);
    EXPECT_EQ(entries_rank(&ranker, position(5)), 0);
    EXPECT_EQ(entries_rank(&ranker, position(20)), 7);
    EXPECT_EQ(entries_rank(&ranker, position(22)), 9);
    buf_close(set);
    finish();
}

static void put_chunk(uint64_t owner, uint64_t number, const char *content)
{
    uint8_t name[STRING_CHUNK_KEY_SIZE];
    const struct element_id id = element_id_make(0, owner);
    put_raw(space_of_elements(0), string_chunk_key(name, &id, number), slice_text(content));
}

TEST(dataset, a_chunked_string_is_assembled_and_validated)
{
    fixture_open(&fixture);
    put_chunk(STRING, 0, "ab");
    put_chunk(STRING, 1, "CD");
    put_chunk(STRING, 2, "E");
    metadata_encode(&(struct metadata){.flags = METADATA_SUBKEYS,
                                       .count = 3,
                                       .id = element_id_make(0, STRING),
                                       .string_size = 5,
                                       .chunk_size = 2},
                    &value);
    fixture_apply(&fixture, (struct effect){.kind = EFFECT_PUT,
                                            .flags = EFFECT_FLAGS_OF(KEY_CHUNKED_STRING),
                                            .key = slice_text("s"),
                                            .value = buf_slice(&value)});
    EXPECT_TEXT(describe(0), "s abCDE;");
    put_chunk(STRING, 0, "abc");
    EXPECT_TEXT(describe(0), "a chunk of a string is malformed");
    finish();
}
