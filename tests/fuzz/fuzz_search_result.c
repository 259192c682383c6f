/* fuzz_search_result.c - executes any query command, and corrupts what shards exchange for it.
 *
 * The first line is the command without its index, with spaces between the arguments. Its reply must be the same
 * whether or not the result is encoded and merged. The remaining bytes are XORed onto each message in turn. */
#include "node/commands/command.h"
#include "node/search/search_export.h"
#include "node/search/search_page.h"
#include "tests/node/core_fixture.h"

#define ARGS_MAX 96u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum message {
    NO_MESSAGE,
    RESULT,
    LEGACY_RESULT,
    REQUEST,
    FIELDS,
    KEYS,
    BATCH_REQUEST,
    BATCH,
    MESSAGES
};

static enum message corrupted;
static struct slice noise;

static struct slice transmit(struct eval *eval, enum message message, struct buf *bytes)
{
    for (uint64_t i = 0; message == corrupted && i < noise.size; i++) {
        if (i == bytes->size) buf_u8(bytes, 0);
        bytes->data[i] ^= noise.data[i];
    }
    const struct slice copy = task_copy(eval, buf_slice(bytes));
    bytes->size = 0;
    return copy;
}

static void reply_as_split(struct search *search, struct buf *out)
{
    struct eval *eval = search->eval;
    struct buf *bytes = task_buf(eval);
    struct search_result part;
    struct search_result merged;
    search_result_open(&part, search);
    search_result_select(&part, NULL);
    (void)search_result_encode(&part, bytes); /* Every other row is fetched anyway. */
    search_result_open(&merged, search);
    search_result_merge(
        &merged, 1,
        transmit(eval, search->request.has_legacy_rows ? LEGACY_RESULT : RESULT, bytes));
    search_result_finish(&merged);

    for (uint64_t i = 0; i < merged.rows.count; i += 2) merged.rows.rows[i].has_fields = false;
    search_page_save(&merged.rows, bytes);
    search_page_restore(&merged.rows, transmit(eval, MESSAGES, bytes));
    search_page_put_request(&merged.rows, 1, bytes);
    search_page_restore(&part.rows, transmit(eval, REQUEST, bytes));
    search_page_put_fields(search, &part.rows, bytes);
    search_page_fill(&merged.rows, 1, transmit(eval, FIELDS, bytes));
    search_result_reply(&merged, eval, out);
}

/* With a cursor that is exhausted at once, the batch is the same as the reply without one. */
static void reply_as_export(struct search *search, struct buf *out)
{
    struct eval *eval = search->eval;
    struct buf *bytes = task_buf(eval);
    struct search_result part;
    struct search_result merged;
    search_result_open(&part, search);
    search_result_select(&part, NULL);
    (void)search_result_encode(&part, bytes); /* An export has no fields. */
    search_result_open(&merged, search);
    search_result_merge(&merged, 1, transmit(eval, KEYS, bytes));

    const struct search_export export = {.result = &merged, .state = task_buf(eval)};
    for (search_export_begin(&export); search_export_needs_rows(&export);) {
        search_export_put_request(&export, 1, eval->protocol, bytes);
        search_export_load(search, transmit(eval, BATCH_REQUEST, bytes), bytes);
        const struct slice reply = transmit(eval, BATCH, bytes);
        search_export_receive(&export, &reply, 1);
    }
    search_export_reply(&export, eval, out);
}

static void run(struct eval *eval)
{
    struct search search;
    struct buf *split = task_buf(eval);
    CHECK(search_open(&search, eval, 0, eval->args[1]));
    if (!search_parse(&search, eval->args, eval->count) || search.request.cursor.is_requested)
        return;
    if (corrupted == LEGACY_RESULT && search.request.command <= SEARCH_FT_AGGREGATE)
        search_request_use_legacy_rows(&search.request, true);
    search_acquire(&search);
    if (corrupted < KEYS) reply_as_split(&search, split);
    if (corrupted == NO_MESSAGE) {
        eval->command->function(eval);
        CHECK(slice_equal(buf_slice(eval->out), buf_slice(split)));
    }
    if (search.request.command != SEARCH_FT_AGGREGATE ||
        (corrupted != NO_MESSAGE && corrupted < KEYS))
        return;

    search.request.cursor = (struct search_cursor_options){.is_requested = true,
                                                           .batch_count = INT64_MAX};
    search_export_choose(&search.request);
    if (!search.request.is_export) return;
    struct buf *batch = task_buf(eval);
    reply_as_export(&search, batch);
    if (corrupted == NO_MESSAGE)
        CHECK(slice_equal(
            slice_of(batch->data + strlen("*2\r\n"), batch->size - strlen("*2\r\n:0\r\n")),
            buf_slice(split)));
}

static void open_node(struct fixture *node)
{
    static const char *const lines[] = {
        ("FT.CREATE i ON JSON SCHEMA $.t AS t TEXT $.g AS g TAG SORTABLE $.n AS n NUMERIC "
         "$.v AS v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2"),
        "JSON.SET a $ '{\"t\":\"red,fox\",\"g\":\"A\",\"n\":0.1,\"v\":[1,2],\"on\":true}'",
        "JSON.SET b $ '{\"t\":\"fox\",\"g\":[\"A\",\"b\"],\"n\":1e30,\"on\":false}'",
        "JSON.SET c $ '{\"t\":\"\",\"g\":true,\"n\":-3,\"v\":[0,0]}'", "JSON.SET d $ {}"};
    fixture_open_sized(node, MIB);
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++)
        CHECK(fixture_say(node, lines[i])[0] == '+');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct fixture node;
    struct slice args[ARGS_MAX] = {slice_of(data, 0), slice_text("i")};
    uint32_t last = 0;
    size_t at = 0;
    if (size == 0) return 0;
    if (node.core == NULL) open_node(&node);
    for (; at < size && data[at] != '\n'; at++) {
        if (data[at] != ' ' || last + 1 == ARGS_MAX) {
            args[last].size++;
        } else {
            last += last == 0 ? 2 : 1;
            args[last] = slice_of(data + at + 1, 0);
        }
    }
    if (last == 0) return 0;
    noise = at < size ? slice_of(data + at + 1, size - at - 1) : slice_text("");

    struct session *session = fixture_client(&node, 0)->session;
    for (corrupted = NO_MESSAGE; corrupted < MESSAGES; corrupted++) {
        struct buf out = {0};
        struct eval eval = eval_begin(node.core->shard, session,
                                      command_find(slice_text("ft.search")), args, last + 1);
        eval.out = &out;
        task_run(&eval, run);
        session->head.task = (struct head_task){0}; /* What would become a job is abandoned. */
        buf_close(&out);
    }
    fixture_run(&node, 1);
    return 0;
}
