/* FT.ALTER extends an index in place, and the old fields stay searchable. */
#include "node/engine/jobs/job_inner.h"
#include "node/engine/shard.h"
#include "node/search/indexer.h"
#include "tests/node/search_fixture.h"

#define COUNT 300u
#define OLD_SEARCH "FT.SEARCH i @g:{old} LIMIT 0 0"

static void add_documents(uint32_t word_count)
{
    for (uint32_t i = 0; i < COUNT; i++) {
        struct buf text = {0};
        for (uint32_t word = 0; word < word_count; word++) buf_printf(&text, "x%uy%u,", i, word);
        ask("HSET k:%u g old n %u s 0.5 v %04u t all,%.*s", i, i, i, (int)text.size,
            (const char *)text.data);
        buf_close(&text);
    }
}

static const struct indexer_index *the_index(void)
{
    return indexer_next(node.core, NULL);
}

/* Returns early in the backfill. */
static void alter_slowly(const char *fields)
{
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD %s", fields), "OK");
    node.config.slice_units = 8;
    EXPECT_TRUE(indexer_is_backfilling(the_index()));
}

static void open_with_index(uint32_t word_count)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i SCORE_FIELD s SCHEMA g TAG");
    add_documents(word_count);
    EXPECT_TEXT(ask(OLD_SEARCH), "300");
}

TEST(search_backfill, only_searches_of_the_new_fields_wait)
{
    open_with_index(100);
    alter_slowly("t TEXT n NUMERIC v VECTOR FLAT 6 TYPE INT8 DIM 4 DISTANCE_METRIC L2");
    send_as(1, "FT.SEARCH i all LIMIT 0 0");
    send_as(2, "FT.SEARCH i '*=>[KNN 1 @v $q]' NOCONTENT PARAMS 2 q 0299 DIALECT 2");
    EXPECT_TEXT(ask(OLD_SEARCH), "300");
    EXPECT_TEXT(ask("FT.SEARCH i * INKEYS 2 k:9 k:298 SORTBY n DESC RETURN 1 n"),
                "2 k:298 n 298 k:9 n 9");
    EXPECT_TEXT(ask("FT.SEARCH i * INKEYS 2 k:0 k:299 NOCONTENT WITHSCORES SCORER DOCSCORE"),
                "2 k:0 0.5 k:299 0.5");
    ask("HSET k:290 g new");
    ask("DEL k:291");
    EXPECT_TEXT(ask("FT.SEARCH i @g:{new} NOCONTENT"), "1 k:290");
    EXPECT_HAS(ask("FT.INFO i"), "indexing 1 percent_indexed 0.");

    /* A search with locks finds a moment at which the index is current. */
    send_as(3, OLD_SEARCH);
    node.clients[3].session->head.task.snapshot_count = UINT8_MAX;
    EXPECT_TEXT(reply_of(3), "298");
    EXPECT_EQ(node.clients[1].out.size + node.clients[2].out.size, 0);

    node.config.slice_units = CONFIG_SLICE_UNITS;
    EXPECT_TEXT(reply_of(1), "299");
    EXPECT_TEXT(reply_of(2), "1 k:299");
    EXPECT_HAS(ask("FT.INFO i"), "indexing 0 percent_indexed 1 ");
    fixture_close(&node);
}

TEST(search_backfill, a_running_search_keeps_its_documents)
{
    open_with_index(30);
    alter_slowly("t TEXT");
    /* The leader logs the backfill. No later revision then protects the documents of the search. */
    fixture_run(&node, 200);
    send_as(1, "FT.AGGREGATE i * LOAD 1 @n GROUPBY 1 @g REDUCE SUM 1 @n AS sum");
    for (int i = 0; i < 1000 && the_index()->contents.history.count < 3; i++) fixture_run(&node, 1);
    EXPECT_EQ(node.clients[1].out.size, 0);
    EXPECT_LE(3, the_index()->contents.history.count);
    EXPECT_TEXT(reply_of(1), "1 g old sum 44850");
    fixture_close(&node);
}

TEST(search_backfill, a_second_alter_extends_the_first)
{
    open_with_index(100);
    alter_slowly("t TEXT");
    fixture_run(&node, 500);
    alter_slowly("n NUMERIC");
    ask("HSET k:299 n text");
    node.config.slice_units = CONFIG_SLICE_UNITS;
    EXPECT_TEXT(ask("FT.SEARCH i 'all @n:[0 inf]' LIMIT 0 0"), "299");
    EXPECT_HAS(ask("FT.INFO i"), "hash_indexing_failures 1 ");
    fixture_close(&node);
}

TEST(search_backfill, a_field_that_changes_the_filter_rebuilds_the_index)
{
    fixture_open_sized(&node, MIB);
    ask("FT.CREATE i FILTER '@kind==\"a\"' SCHEMA n NUMERIC");
    ask("HSET one kind a type b n 1");
    ask("HSET two kind b type a n 2");
    EXPECT_TEXT(find("*"), "1 one");
    ask("FT.ALTER i SCHEMA ADD type AS kind TAG");
    EXPECT_TEXT(find("*"), "1 two");
    fixture_close(&node);
}

/* The memory shrinks after the command has been accepted. */
static void run_out_of_memory(const char *policy)
{
    open_with_index(100);
    EXPECT_TEXT(ask("CONFIG SET maxmemory-policy %s", policy), "OK");
    alter_slowly("t TEXT");
    node.config.memory_size = 12 * MIB;
    fixture_run(&node, 200);
    node.config.slice_units = CONFIG_SLICE_UNITS;
    fixture_run(&node, 2000);
    EXPECT_HAS(ask("FT.SEARCH i all"), "OOM the fields that FT.ALTER has added do not fit");
    EXPECT_HAS(ask("FT.INFO i"), "OOM failure");
    EXPECT_TEXT(ask("SET other 1"), "OK");
    EXPECT_TEXT(ask("HSET k:299 g new"), "0");
    EXPECT_TEXT(ask(OLD_SEARCH), "299");
    EXPECT_TEXT(ask("DBSIZE"), "301");

    node.config.memory_size = 64 * MIB;
    fixture_run(&node, 1000);
    EXPECT_TEXT(ask("FT.SEARCH i all LIMIT 0 0"), "300");
    fixture_close(&node);
}

TEST(search_backfill, a_restart_builds_the_old_fields_first)
{
    open_with_index(100);
    alter_slowly("t TEXT");
    fixture_run(&node, 300);
    EXPECT_TRUE(indexer_is_backfilling(the_index()));
    fixture_restart(&node);
    node.config.slice_units = 8;
    EXPECT_TEXT(ask(OLD_SEARCH), "300");
    EXPECT_TRUE(indexer_is_backfilling(the_index()));
    node.config.slice_units = CONFIG_SLICE_UNITS;
    EXPECT_TEXT(ask("FT.SEARCH i all LIMIT 0 0"), "300");
    fixture_close(&node);
}

/* The log has the old definition too. A backfill would have no memory reserved. */
TEST(search_backfill, a_restart_rebuilds_the_fields_that_were_complete)
{
    for (uint32_t word_count = 1; word_count <= 100; word_count += 99) {
        open_with_index(word_count);
        EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD t TEXT"), "OK");
        EXPECT_TEXT(ask("FT.SEARCH i all LIMIT 0 0"), "300");
        fixture_run(&node, 300);
        alter_slowly("t AS second TEXT");
        fixture_run(&node, 300);
        fixture_restart(&node);
        EXPECT_TEXT(ask(OLD_SEARCH), "300");
        EXPECT_LE(2, the_index()->backfill.built_count);
        fixture_close(&node);
    }
}

TEST(search_backfill, fields_that_do_not_fit_evict_nothing_and_reject_no_write)
{
    run_out_of_memory("noeviction");
    run_out_of_memory("allkeys-lru");
}

/* The backfill overtakes the export while that loads a row. */
TEST(search_backfill, an_export_keeps_the_document_of_its_row)
{
    char line[8000] = "FT.AGGREGATE i '@n:[280 299]' WITHCURSOR LOAD 1500";
    for (int i = 0; i < 500; i++) (void)snprintf(line + strlen(line), 16, " @g AS c%d", i);
    for (uint64_t delay = 150; delay < 280; delay += 9) {
        fixture_open_sized(&node, MIB);
        ask("FT.CREATE i SCHEMA g TAG n NUMERIC");
        add_documents(2);
        EXPECT_TEXT(ask(OLD_SEARCH), "300");
        alter_slowly("t TEXT");
        for (int i = 0; i < 20000 && the_index()->contents.partial_count > 60; i++)
            fixture_run(&node, 1);
        send_as(1, line);
        indexer_find(node.core, the_index()->key)->retry_ms = node.now_ms + delay - 100;
        EXPECT_HAS(reply_of(1), "c99 old");
        fixture_close(&node);
    }
}

TEST(search_backfill, it_slows_down_before_a_search_loses_its_snapshot)
{
    open_with_index(100);
    ask("FT.ALTER i SCHEMA ADD t AS first TEXT");
    EXPECT_TEXT(ask("FT.SEARCH i all LIMIT 0 0"), "300");
    node.config.slice_units = 8;
    node.config.snapshot_size_max = 160 * KIB;
    send_as(1, "FT.AGGREGATE i * LOAD 1 @s GROUPBY 1 @g REDUCE SUM 1 @s AS sum");
    const struct head_task *task = &node.clients[1].session->head.task;
    for (int i = 0; i < 1000 && (task->job == NULL || task->job->pinned == NULL); i++)
        fixture_run(&node, 1);
    (void)distributed_restart_of(node.clients[1].session); /* Only such a session is parked. */
    task->job->is_asleep = true;
    node.config.slice_units = 100;
    EXPECT_TEXT(ask("FT.ALTER i SCHEMA ADD n NUMERIC"), "OK");
    fixture_run(&node, 100);
    const uint64_t partial_count = the_index()->contents.partial_count;
    fixture_run(&node, 800);
    EXPECT_TRUE(indexer_is_backfilling(the_index()));
    EXPECT_LT(the_index()->contents.partial_count, partial_count);
    EXPECT_LT(0, node.core->shard->snapshots.index_size);

    job_wake(task->job);
    EXPECT_TEXT(reply_of(1), "1 g old sum 150");
    EXPECT_TEXT(ask("FT.SEARCH i '@n:[0 inf]' LIMIT 0 0"), "300");
    fixture_close(&node);
}
