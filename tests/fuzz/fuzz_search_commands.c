/* fuzz_search_commands.c - arbitrary sequences of the commands that manage indexes, aliases and cursors. Each line of
 * the input is a digit that picks the command, and its arguments after spaces. "#" stands for the last cursor. Every
 * command must get one whole reply, and no accepted one may leave a definition that cannot be read. */
#include "node/search/indexer.h"
#include "tests/node/core_fixture.h"

#define ARGS_MAX 32u
#define LINES_MAX 16u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct slice take_until(struct slice *text, uint8_t separator)
{
    const uint8_t *end = memchr(text->data, separator, text->size);
    const struct slice part = slice_of(text->data,
                                       end != NULL ? (uint64_t)(end - text->data) : text->size);
    const uint64_t size = part.size + (end != NULL);
    *text = slice_of(text->data + size, text->size - size);
    return part;
}

static void execute(struct fixture *fixture, struct slice line, char cursor[24])
{
    static const char *const names[10] = {
        "FT.CREATE",      "FT.ALTER",    "FT.DROPINDEX", "FT.INFO",   "FT.ALIASADD",
        "FT.ALIASUPDATE", "FT.ALIASDEL", "FT.AGGREGATE", "FT.CURSOR", "FLUSHALL"};
    const struct buf *out = &fixture_client(fixture, 0)->out;
    struct resp_reply reply = {0};
    struct slice args[ARGS_MAX] = {slice_text(names[(uint8_t)(line.data[0] - '0') % 10])};
    uint32_t count = 1;
    for ((void)take_until(&line, ' '); line.size > 0 && count < ARGS_MAX; count++) {
        args[count] = take_until(&line, ' ');
        if (slice_equal(args[count], slice_text("#"))) args[count] = slice_text(cursor);
    }

    (void)fixture_ask_args(fixture, 0, count, args);
    for (uint32_t i = 0; i < 20000 && out->size == 0; i++) fixture_run(fixture, 1);
    CHECK(resp_read(&reply, buf_slice(out)) == RESP_OK);
    CHECK(!indexer_lacks_definitions(fixture->core));
    const struct resp_node *last = &reply.nodes[reply.nodes->span - 1];
    if (last->kind == RESP_INT) (void)snprintf(cursor, 24, "%lld", (long long)last->integer);
    resp_reply_close(&reply);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct fixture fixture;
    struct slice text = slice_of(data, size);
    char cursor[24] = "0";
    fixture_open_sized(&fixture, MIB);
    (void)fixture_ask_lines(&fixture, "HSET a n 1 t x\r\nHSET b n 2\r\nHSET c n 3\r\n");
    CHECK(fixture_say(&fixture, "FT.CREATE i SCHEMA n NUMERIC")[0] == '+');
    if (size % 2 == 1) (void)fixture_say(&fixture, "HELLO 3");
    for (uint32_t i = 0; i < LINES_MAX && text.size > 0; i++) {
        const struct slice line = take_until(&text, '\n');
        if (line.size > 0) execute(&fixture, line, cursor);
    }
    fixture_close(&fixture);
    return 0;
}
