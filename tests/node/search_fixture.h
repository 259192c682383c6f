/* search_fixture.h - one node for the tests of search, with replies as flat text. */
#ifndef KV_TESTS_NODE_SEARCH_FIXTURE_H
#define KV_TESTS_NODE_SEARCH_FIXTURE_H

#include "tests/node/core_fixture.h"
#include "tests/test.h"

#define EXPECT_HAS(text, part)                                                                     \
    do {                                                                                           \
        const char *whole = (text);                                                                \
        if (strstr(whole, part) == NULL) EXPECT_TEXT(whole, part);                                 \
    } while (0)
#define ORIGIN "PARAMS 2 q \"\\x00\\x00\" DIALECT 2"

static struct fixture node;

/* The strings, integers and errors of the reply that client @at waits for, separated by spaces. */
static inline const char *reply_of(int at)
{
    static char text[4096];
    struct resp_reply reply = {0};
    struct buf words = {0};
    for (int i = 0; i < 20000 && node.clients[at].out.size == 0; i++) fixture_run(&node, 1);
    CHECK(resp_read(&reply, buf_slice(&node.clients[at].out)) == RESP_OK);
    for (const struct resp_node *item = reply.nodes; item < reply.nodes + reply.nodes->span;
         item++) {
        if (item->kind == RESP_INT) {
            buf_printf(&words, " %d", (int)item->integer);
        } else if (item->kind != RESP_ARRAY && item->kind != RESP_MAP && item->kind != RESP_SET) {
            buf_u8(&words, ' ');
            buf_append(&words, item->text.data, item->text.size);
        }
    }
    buf_append(&words, "\0", 2);
    (void)snprintf(text, sizeof text, "%.4000s", (const char *)words.data + 1);
    buf_close(&words);
    resp_reply_close(&reply);
    return text;
}

/* Sends an inline command, and runs one iteration. */
static inline void send_as(int at, const char *line)
{
    fixture_client(&node, at)->out.size = 0;
    fixture_put(&node, at, line);
    fixture_put(&node, at, "\r\n");
    fixture_run(&node, 1);
}

static inline __attribute__((format(printf, 1, 2))) const char *ask(const char *format, ...)
{
    char line[2048];
    va_list list;
    va_start(list, format);
    (void)vsnprintf(line, sizeof line, format, list);
    va_end(list);
    send_as(0, line);
    return reply_of(0);
}

static inline const char *find(const char *query)
{
    return ask("FT.SEARCH i '%s' NOCONTENT SORTBY n " ORIGIN, query);
}

#endif
