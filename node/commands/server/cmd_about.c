/* cmd_about.c - LOLWUT and MODULE LIST: what this server consists of. */
#include "node/setup/version.h"
#include "node/shard/eval.h"

void cmd_lolwut(struct eval *eval)
{
    struct buf text = {0};
    int64_t version = 0;
    if (eval->count >= 3 && slice_equal_fold(eval->args[1], "version") &&
        !eval_int(eval, 2, &version))
        return;
    buf_text(&text,
             "FlashKV ver. " KV_VERSION ", compatible with Redis ver. " KV_REDIS_VERSION "\n");
    eval_page(eval, &text);
}

void cmd_module_list(struct eval *eval)
{
    resp_put_array(eval->out, 0);
}
