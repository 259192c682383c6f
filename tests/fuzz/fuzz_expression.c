/* fuzz_expression.c - any bytes as a search expression. Evaluating it again gives the same result, also after the arena
 * of the first evaluation has been freed. */
#include <math.h>

#include "node/search/expression.h"
#include "storage/base/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void close_arena(struct arena *arena)
{
    struct arena_block *blocks = NULL;
    for (arena_close(arena, &blocks); blocks != NULL;) arena_free_some(&blocks);
}

static struct slice evaluate(const struct expression *expression, const struct cell *row,
                             struct buf *out)
{
    char room[CELL_TEXT_SIZE];
    struct arena arena = {0};
    const struct cell result = expression_evaluate(&(struct document_context){.arena = &arena},
                                                   expression, row);
    if (expression_error(expression) != NULL) CHECK(result.kind == CELL_NONE);
    if (result.kind == CELL_NUMBER) CHECK(!isnan(result.number));

    const bool is_list = result.kind == CELL_LIST;
    const struct cell *cells = is_list ? (const void *)result.text.data : &result;
    buf_u8(out, (uint8_t)result.kind);
    for (uint64_t i = 0; i < (is_list ? result.text.size / sizeof result : 1); i++)
        buf_sized(out, cell_as_text(&cells[i], room));
    close_arena(&arena);
    return buf_slice(out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char error[ARGUMENTS_ERROR_SIZE] = "";
    struct arena arena = {0};
    struct expression expression;
    const struct cell row[] = {cell_none(), cell_number(1709213845.5),
                               cell_text(slice_of(data, size))};
    const bool is_valid = expression_parse(
        &(struct document_context){.arena = &arena}, slice_of(data, size),
        size % 2 == 0 ? SCHEMA_VERSION_2 : SCHEMA_VERSION_1, &expression, error);
    CHECK(is_valid == (error[0] == 0));
    if (is_valid) {
        /* The length of a property's name selects its value. */
        for (uint32_t i = 0; i < expression.count; i++)
            expression.steps[i].slot = (uint32_t)(expression.steps[i].constant.text.size % 3);
        CHECK(slice_equal(evaluate(&expression, row, arena_buf(&arena)),
                          evaluate(&expression, row, arena_buf(&arena))));
    }
    close_arena(&arena);
    return 0;
}
