/* Index checkpoints: a restart gives the same results, whatever the file holds. */
#include "node/search/checkpoint.h"
#include "node/search/indexer.h"
#include "storage/base/hash.h"
#include "tests/node/search_fixture.h"

#define COUNT 800u
#define CREATE                                                                                     \
    "FT.CREATE i SCHEMA t TEXT n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 512 DISTANCE_METRIC L2"

static char loaded[256];

static void keep_line(void *context, const struct net_line *line)
{
    (void)context;
    if (strstr(line->text, "from its checkpoint") != NULL)
        (void)snprintf(loaded, sizeof loaded, "%s", line->text);
}

/* The name of the only checkpoint, or an empty one. */
static const char *file_name(void)
{
    static char name[CHECKPOINT_NAME_SIZE];
    struct buf names = {0};
    name[0] = 0;
    sim_disk_names(&node.disk, &names);
    for (const char *at = (const char *)names.data; at < (const char *)names.data + names.size;
         at += strlen(at) + 1) {
        if (strstr(at, CHECKPOINT_SUFFIX) == NULL) continue;
        EXPECT_TEXT(name, "");
        (void)snprintf(name, sizeof name, "%s", at);
    }
    buf_close(&names);
    return name;
}

static void put(uint32_t number, const char *word)
{
    ask("HSET k:%u t 'the %s w%u of u%u u%u' n %u v %0512u", number, word, number % 7, number,
        number, number, number * 7919);
}

static void open_with_documents(void)
{
    fixture_open_sized(&node, MIB);
    node.net.log = keep_line;
    for (uint32_t i = 0; i < COUNT; i++) put(i, "walking");
    EXPECT_TEXT(ask(CREATE), "OK");
    EXPECT_HAS(find("walking"), "800 ");
}

static void open_with_checkpoint(void)
{
    open_with_documents();
    fixture_run(&node, 300);
    EXPECT_LT(MIB, sim_disk_file(&node.disk, file_name()).size); /* It has two chunks. */
}

static struct buf results(void)
{
    struct buf all = {0};
    buf_text(&all, ask("FT.SEARCH i 'walks | changed | u7*' WITHSCORES NOCONTENT"));
    buf_text(&all, find("\"w3 of u3\" | @n>795"));
    buf_text(&all, ask("FT.SEARCH i * SORTBY t NOCONTENT"));
    buf_text(&all, ask("FT.SEARCH i '*=>[KNN 5 @v $q AS d]' RETURN 1 d DIALECT 2 PARAMS 2 q %0512u",
                       7919));
    buf_u8(&all, 0);
    EXPECT_TRUE(strstr((const char *)all.data, "ERR") == NULL);
    return all;
}

static void restart_and_compare(void)
{
    struct buf before = results();
    loaded[0] = 0;
    fixture_restart(&node);
    struct buf after = results();
    EXPECT_TEXT((const char *)after.data, (const char *)before.data);
    buf_close(&before);
    buf_close(&after);
}

TEST(search_checkpoint, outdated_documents_are_replaced)
{
    open_with_checkpoint();
    restart_and_compare();
    EXPECT_HAS(loaded, "800 documents from its checkpoint (complete)");
    put(0, "changed");
    put(COUNT, "changed");
    ask("DEL k:1");
    ask("SET k:3 string");
    ask("RENAME k:799 k:7");
    ask("HSET k:798 n text");
    ask("PEXPIRE k:797 3000");
    ask("HPEXPIRE k:796 3000 FIELDS 1 n");
    restart_and_compare();
    EXPECT_HAS(loaded, "800 documents");
    fixture_run(&node, 3000);
    EXPECT_TEXT(find("@n>795"), "2 k:7 k:800");
    fixture_close(&node);
}

TEST(search_checkpoint, a_damaged_file_is_rebuilt)
{
    open_with_checkpoint();
    for (uint32_t damage = 0; damage < 5; damage++) {
        const uint64_t size = sim_disk_file(&node.disk, file_name()).size;
        if (damage == 0) sim_disk_flip(&node.disk, file_name(), 8 * (size - 100));
        if (damage == 1) sim_disk_flip(&node.disk, file_name(), 8 * CHECKPOINT_HEADER_SIZE - 1);
        if (damage == 2) sim_disk_truncate(&node.disk, file_name(), size - 100);
        if (damage == 3) sim_disk_truncate(&node.disk, file_name(), 0);
        if (damage == 4)
            (void)snprintf(node.disk.read_error, sizeof node.disk.read_error, "%s", file_name());
        restart_and_compare();
        EXPECT_HAS(loaded, damage < 2 ? "corrupt" : "missing or unreadable");
        node.disk.read_error[0] = 0;
        fixture_run(&node, 300);
        restart_and_compare();
        EXPECT_HAS(loaded, "800 documents from its checkpoint (complete)");
    }
    fixture_close(&node);
}

TEST(search_checkpoint, the_file_of_another_definition_is_not_trusted)
{
    struct buf old = {0};
    open_with_checkpoint();
    const struct slice bytes = sim_disk_file(&node.disk, file_name());
    buf_append(&old, bytes.data, bytes.size);
    ask("FT.DROPINDEX i");
    fixture_run(&node, 200);
    EXPECT_TEXT(file_name(), "");
    ask(CREATE);
    fixture_run(&node, 500);
    sim_disk_put(&node.disk, file_name(), buf_slice(&old));
    restart_and_compare();
    EXPECT_HAS(loaded, "loaded 0 documents");
    buf_close(&old);
    fixture_close(&node);
}

TEST(search_checkpoint, keys_change_while_it_is_written_and_loaded)
{
    open_with_documents();
    node.config.slice_units = 20;
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < 90; i++) {
            ask("DEL k:%u", i * 37 % COUNT);
            put(i * 74 % COUNT, round == 0 ? "changed" : "walked");
        }
        fixture_run(&node, 1000);
        if (round == 0) fixture_restart(&node);
    }
    node.config.slice_units = CONFIG_SLICE_UNITS;
    fixture_run(&node, 300);
    EXPECT_HAS(loaded, "(complete)");
    EXPECT_TRUE(sim_disk_drop(&node.disk, file_name()));
    restart_and_compare();
    fixture_close(&node);
}

TEST(search_checkpoint, writes_do_not_wait_for_the_load)
{
    open_with_checkpoint();
    node.config.memory_size = 32 * MIB;
    node.config.slice_units = 8;
    loaded[0] = 0;
    fixture_restart(&node);
    for (uint32_t i = 0; i < 150; i++) put(i, "changed");
    EXPECT_TEXT(loaded, "");
    EXPECT_HAS(find("changed"), "150 ");
    EXPECT_HAS(loaded, "(complete)");
    fixture_close(&node);
}

TEST(search_checkpoint, the_file_goes_with_its_keys_or_the_disk_space)
{
    open_with_checkpoint();
    node.disk.capacity = sim_disk_used(&node.disk) + 4 * MIB;
    fixture_run(&node, 200);
    EXPECT_TEXT(file_name(), "");
    node.disk.capacity = UINT64_MAX;
    fixture_run(&node, 15000);
    EXPECT_HAS(file_name(), CHECKPOINT_SUFFIX);
    ask("FLUSHALL");
    fixture_run(&node, 200);
    EXPECT_TEXT(file_name(), "");

    ask("FT.DROPINDEX i");
    sim_disk_put(&node.disk, "shard-0000/0123456789abcdef.search.tmp", slice_text("x"));
    fixture_restart(&node);
    fixture_run(&node, 200);
    EXPECT_TEXT(file_name(), "");
    fixture_close(&node);
}

/* Later builds load the files of this one. If this fails, raise CHECKPOINT_VERSION, and then replace the hash. */
TEST(search_checkpoint, the_format_changes_only_with_its_version)
{
    struct checkpoint_stream stream = {0};
    struct buf bytes = {0};
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE h PREFIX 1 h SCORE_FIELD s SCHEMA t TEXT SORTABLE g TAG n NUMERIC p GEO "
        "v VECTOR FLAT 6 TYPE INT8 DIM 3 DISTANCE_METRIC COSINE");
    ask("FT.CREATE j ON JSON PREFIX 1 j SCHEMA $.t[*] AS t TEXT $..g AS g TAG");
    ask("HSET h t \"The Stra\xC3\x9F"
        "e of l\xE2\x80\x99\xC3\x89t\xC3\xA9, covid\\\\-19 a_b 3.5\" g ' A, b c,' n -1e3 p "
        "13.4,52.5 "
        "v abc s 0.5");
    ask("JSON.SET j $ '{\"t\": [\"it is\", \"\", \"%01100d\"], \"g\": true, \"x\": {\"g\": "
        "\"A,b\"}}'",
        7);
    fixture_run(&node, 10);
    for (const struct indexer_index *index = NULL; (index = indexer_next(node.core, index));) {
        struct search_document *document = index->contents.slots[0].document;
        const uint64_t revision = document->revision;
        document->revision = 1;
        checkpoint_encode(&stream, &index->contents, document, &bytes);
        document->revision = revision;
    }
    EXPECT_EQ(CHECKPOINT_VERSION, 4);
    EXPECT_EQ(hash64(bytes.data, bytes.size), 0xA93EFDF88F995118);
    buf_close(&bytes);
    buf_close(&stream.terms);
    fixture_close(&node);
}
