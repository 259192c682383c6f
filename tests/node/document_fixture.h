/* document_fixture.h - a document_context that counts work, for tests without a node. */
#ifndef KV_TESTS_NODE_DOCUMENT_FIXTURE_H
#define KV_TESTS_NODE_DOCUMENT_FIXTURE_H

#include "node/types/json/document.h"

static struct arena arena;
static uint64_t units, units_at_once_max;

static void count_units(void *argument, uint64_t more)
{
    (void)argument;
    units += more;
    if (more > units_at_once_max) units_at_once_max = more;
}

static const struct document_context context = {&arena, count_units, NULL};

static inline void release(void)
{
    struct arena_block *blocks = NULL;
    for (arena_close(&arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
    arena = (struct arena){0};
    units = units_at_once_max = 0;
}

/* Returns @head, @count times @middle, and @tail, in the arena. */
static inline const char *text_with_run(const char *head, const char *middle, uint64_t count,
                                        const char *tail)
{
    struct buf *text = arena_buf(&arena);
    buf_text(text, head);
    for (uint64_t i = 0; i < count; i++) buf_text(text, middle);
    buf_append(text, tail, strlen(tail) + 1);
    return (const char *)text->data;
}

#endif
