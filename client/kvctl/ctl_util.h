/* ctl_util.h - small helpers shared by kvctl's commands. */
#ifndef KV_KVCTL_CTL_UTIL_H
#define KV_KVCTL_CTL_UTIL_H

#include <string.h>
#include <time.h>

#include "client/kvctl/ctl.h"

static inline bool streq(const char *a, const char *b)
{
    return strcmp(a, b) == 0;
}

static inline size_t ctl_count_of(const struct kv_reply *list, size_t most)
{
    if (list->type != KV_ARRAY) return 0;
    return list->count < most ? list->count : most;
}

static inline void ctl_sleep_ms(long ms)
{
    const struct timespec pause = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
    (void)nanosleep(&pause, NULL);
}

/* Executes the read-only @command, with one @argument unless that is NULL. */
static inline enum kv_err ctl_query(struct kv *kv, const char *command, const char *argument,
                                    const struct kv_reply **reply)
{
    const struct kv_bytes args[] = {kv_text(command), kv_text(argument != NULL ? argument : "")};
    return kv_command(kv, KV_READ, args, argument != NULL ? 2 : 1, reply);
}

/* ctl_secret.c: false if the kernel gives no random bytes. */
bool ctl_random(uint64_t *number);

/* ctl_output.c: like ctl_put_wrapped(), for any @width. Does not break within [an option] if @is_usage, and otherwise
 * not within a `command` that fits on one line. */
void ctl_put_words(const char *text, size_t column, size_t indent, size_t width, bool is_usage);

#endif
