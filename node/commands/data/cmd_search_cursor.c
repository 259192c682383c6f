/* cmd_search_cursor.c - FT.CURSOR, in the core that has the cursor (node/search/search_cursor.h). As in Redis, the name
 * of the index is ignored. */
#include "node/engine/eval.h"
#include "node/search/search_cursor.h"

static bool parse_id(struct eval *eval, int64_t *id)
{
    return slice_int64(eval->args[SEARCH_CURSOR_ID_AT], id) || eval_error(eval, "Bad cursor ID");
}

void cmd_ft_cursor_read(struct eval *eval)
{
    char error[ARGUMENTS_ERROR_SIZE];
    struct search_cursor_options options = {0};
    struct arguments arguments = {.at = eval->args + SEARCH_CURSOR_ID_AT + 1,
                                  .left = eval->count - SEARCH_CURSOR_ID_AT - 1,
                                  .error = error};
    int64_t id = 0;
    if (!parse_id(eval, &id)) return;
    if (search_cursor_parse(&arguments, &options) &&
        (arguments.left == 0 || arguments_reject(&arguments, "FT.CURSOR READ"))) {
        search_cursor_read(eval, (uint64_t)id, &options);
    } else {
        eval_error(eval, error);
    }
}

void cmd_ft_cursor_del(struct eval *eval)
{
    int64_t id = 0;
    if (parse_id(eval, &id)) search_cursor_delete(eval, (uint64_t)id);
}
