#include "client/kvctl/ctl_problems.h"

#include <jansson.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/bytes.h"

bool ctl_problems_need_confirmation(const struct ctl *ctl, enum kv_err err)
{
    char code[CTL_CODE_SIZE];
    return err == KV_ERR_FAILED && ctl_parse_rejection(kv_message(ctl->kv), code) != NULL &&
           streq(code, "unconfirmed");
}

json_t *ctl_problems_parse(const char *message)
{
    json_t *problems = json_array();
    for (const char *at = strchr(message, '\n'); at != NULL; at = strchr(at + 1, '\n')) {
        char severity[16];
        char code[32];
        char text[1024];
        /* A plain space in the format would also match a line break. */
        if (sscanf(at + 1, "%15[a-z]%*[ ]%31[a-z_]:%*[ ]%1023[^\n]", severity, code, text) != 3)
            continue;
        /* A text that is not UTF-8 is skipped. */
        (void)json_array_append_new(
            problems, json_pack("{ssssss}", "severity", severity, "code", code, "message", text));
    }
    return problems;
}

static bool is_harmful(const json_t *problem)
{
    return streq(ctl_shard_text(problem, "severity"), "harmful");
}

bool ctl_problems_are_harmful(const json_t *problems)
{
    for (size_t i = 0; i < json_array_size(problems); i++)
        if (is_harmful(json_array_get(problems, i))) return true;
    return false;
}

/* Server text is untrusted: control bytes must not reach the terminal. */
static void append_message(const json_t *problem, struct buf *text)
{
    for (const char *at = ctl_shard_text(problem, "message"); *at != 0; at++)
        buf_u8(text, (uint8_t)*at < ' ' || *at == 127 ? ' ' : (uint8_t)*at);
}

void ctl_problems_warn(const struct ctl *ctl, const json_t *problems)
{
    struct buf text = {0};
    for (size_t i = 0; !ctl->json && i < json_array_size(problems); i++, text.size = 0) {
        const json_t *problem = json_array_get(problems, i);
        append_message(problem, &text);
        buf_printf(&text, "%s%c", is_harmful(problem) ? " (needs confirmation)" : "", 0);
        (void)fprintf(stderr, "warning: %s\n", (const char *)text.data);
    }
    buf_close(&text);
}

enum ctl_exit ctl_problems_confirm(const struct ctl *ctl, bool is_given, const json_t *problems)
{
    struct buf text = {0};
    for (size_t i = 0; i < json_array_size(problems); i++) {
        if (!is_harmful(json_array_get(problems, i))) continue;
        if (text.size > 0) buf_text(&text, "; ");
        append_message(json_array_get(problems, i), &text);
    }
    if (text.size == 0) buf_text(&text, "the cluster has found a problem that has passed since");

    /* A script may keep only the error, so that names the problems. */
    const bool can_ask = is_given || isatty(STDIN_FILENO) == 1;
    buf_printf(&text, ". %s%c", can_ask ? "Continue?" : "Nothing was changed; add --yes to proceed",
               0);
    const enum ctl_exit exit = can_ask ? ctl_confirm(ctl, is_given, (const char *)text.data)
                                       : ctl_complain(ctl, CTL_REFUSED, "unconfirmed", "%s",
                                                      (const char *)text.data);
    buf_close(&text);
    if (exit == CTL_DONE || !ctl->json) return exit;

    ctl_json_begin();
    ctl_json_bool("ok", false);
    ctl_problems_put_json(problems);
    ctl_json_end_line();
    return exit;
}

void ctl_problems_put_json(const json_t *problems)
{
    static const char *const fields[] = {"severity", "code", "message"};
    ctl_json_list_begin("problems");
    for (size_t i = 0; i < json_array_size(problems); i++) {
        ctl_json_begin();
        for (size_t at = 0; at < sizeof fields / sizeof fields[0]; at++)
            ctl_json_text(fields[at], ctl_shard_text(json_array_get(problems, i), fields[at]));
        ctl_json_end();
    }
    ctl_json_end();
}
