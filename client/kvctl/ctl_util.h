/* ctl_util.h - small helpers shared by kvctl's commands. */
#ifndef KV_KVCTL_CTL_UTIL_H
#define KV_KVCTL_CTL_UTIL_H

#include <string.h>

#include "client/kvctl/ctl.h"

static inline bool streq(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

/* Executes the read-only @command, with one @argument unless that is NULL. */
static inline enum kv_err ctl_query(struct kv *kv, const char *command, const char *argument,
                                    const struct kv_reply **reply)
{
    const struct kv_bytes args[] = {kv_text(command), kv_text(argument != NULL ? argument : "")};
    return kv_command(kv, KV_READ, args, argument != NULL ? 2 : 1, reply);
}

/* ctl_output.c: like ctl_put_wrapped(), for any @width. Does not break within [an option] if @is_usage, and otherwise
 * not within a `command` that fits on one line. */
void ctl_put_words(const char *text, size_t column, size_t indent, size_t width, bool is_usage);

#endif
