/* cmd_about.c - LOLWUT and MODULE LIST: what this server consists of. */
#include "node/config/version.h"
#include "node/engine/eval.h"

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

#define MODULE_ROW(name, version) {name, version},

void cmd_module_list(struct eval *eval)
{
    static const struct {
        const char *name;
        uint64_t version;
    } modules[] = {KV_MODULES(MODULE_ROW)};
    resp_put_array(eval->out, sizeof modules / sizeof modules[0]);
    for (uint32_t i = 0; i < sizeof modules / sizeof modules[0]; i++) {
        resp_put_map(eval->out, 4, eval->protocol);
        eval_field(eval, "name", modules[i].name);
        eval_field_int(eval, "ver", modules[i].version);
        eval_field(eval, "path", "");
        resp_put_text(eval->out, "args");
        resp_put_array(eval->out, 0);
    }
}
