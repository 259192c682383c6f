/* Tests of undo_filter.c: which keys with the prefix in: have received data from other keys. */
#include "client/kvctl/undo/undo_filter.h"

#include "tests/test.h"

static struct ctl_import import;
static struct undo_shard shards[2] = {{.name.id = 0}, {.name.id = 1}};
static struct undo undo = {.import = &import, .shards = {&shards[0], &shards[1]}, .shard_count = 2};

/* The copy engine refers to this function of kvctl.c, which has main(). */
const char *ctl_option_name(enum ctl_option option)
{
    (void)option;
    return "";
}

static void select_prefix(const char *prefix)
{
    undo_filter_close(&undo);
    import.only_database = -1;
    import.prefixes[0] = slice_text(prefix);
    import.prefix_count = 1;
}

static void add_change(struct buf *changes, const char *key, uint8_t flow)
{
    if (key == NULL) return;
    buf_u8(changes, 0);
    buf_u8(changes, flow);
    buf_u64(changes, flow != TXN_REMOVES);
    buf_sized(changes, slice_text(key));
}

static void note(uint32_t at, struct txn_part part, const char *deleted, const char *written)
{
    struct buf changes = {0};
    add_change(&changes, written, 0);
    add_change(&changes, deleted, TXN_REMOVES);
    part.changes = reader_of(buf_slice(&changes));
    undo_filter_note(&undo, at, &part);
    buf_close(&changes);
}

static bool is_receiver(const char *key)
{
    return undo_filter_is_receiver(&undo, 0, slice_text(key));
}

TEST(undo_filter, a_chain_is_followed_against_the_order_of_the_logs)
{
    const struct txn_part distributed = {.is_distributed = true, .id.bytes = {1}};
    select_prefix("in:");
    note(0, distributed, NULL, "in:2");
    note(0, (struct txn_part){.revision = 1}, "in:2", "in:3");
    note(0, (struct txn_part){.revision = 2}, "in:4", "in:5");
    note(1, (struct txn_part){.revision = 2}, "out", "in:1");
    note(1, distributed, "in:1", NULL);
    undo_filter_trace(&undo);
    assert_true(is_receiver("in:3"));
    assert_false(is_receiver("in:5"));
}

TEST(undo_filter, only_the_parts_of_one_transaction_are_joined)
{
    const struct txn_part large = {.revision = 1, .is_large = true};
    select_prefix("in:");
    note(0, large, NULL, "in:1");
    note(0, (struct txn_part){.revision = 2}, NULL, "in:2");
    note(0, large, "out", NULL);
    undo_filter_trace(&undo);
    assert_true(is_receiver("in:1"));
    assert_false(is_receiver("in:2"));
}

TEST(undo_filter, a_flush_removes_excluded_keys_but_a_swap_does_not)
{
    select_prefix("in:");
    note(0, (struct txn_part){.revision = 1, .flushed = 2}, NULL, "in:1");
    note(0, (struct txn_part){.revision = 2, .flushed_by_key = 3}, "out", "in:2");
    undo_filter_trace(&undo);
    assert_true(is_receiver("in:1"));
    assert_false(is_receiver("in:2"));
}
