/* Copies the function libraries of a running server. No notification reports their changes. */
#include "client/kvctl/copy/ctl_live.h"

#include <inttypes.h>
#include <stdio.h>

#define SHOWN_SIZE_MAX 200

/* The server has answered FUNCTION LIST with @error. INFO may still show that there is nothing to copy. */
static void handle_list_error(struct ctl_live *live, struct slice error)
{
    char why[CTL_IMPORT_WHY_SIZE];
    char what[CTL_IMPORT_TEXT_SIZE] = "the function libraries that the source may have";
    /* Unlike NOPERM and BUSY, this is how servers and proxies reject a command that they lack. */
    const bool is_unknown = error.size >= 3 && memcmp(error.data, "ERR", 3) == 0;
    (void)snprintf(
        why, sizeof why, "the source refuses FUNCTION LIST: %.*s; its user needs +function|list",
        error.size < SHOWN_SIZE_MAX ? (int)error.size : SHOWN_SIZE_MAX, (const char *)error.data);
    const struct slice info = ctl_redis_call(&live->data, "INFO", CTL_NO_WORD)->text;
    const struct slice field = ctl_live_field(info, "number_of_libraries:");
    const uint64_t count = field.size > 0 ? ctl_live_number(field) : !is_unknown;
    if (!ctl_live_is_healthy(live)) return;
    if (count == 0) {
        /* Only a count proves that imported libraries are gone. */
        if (field.size > 0) ctl_import_libraries(live->import, CTL_NO_WORD);
        return;
    }
    if (field.size > 0)
        (void)snprintf(what, sizeof what, "the source's %" PRIu64 " function libraries", count);
    ctl_import_skip_libraries(live->import, count, what, why);
}

void ctl_live_copy_libraries(struct ctl_live *live)
{
    struct buf libraries = {0};
    if (!ctl_live_is_healthy(live) || ctl_import_has_prefix(live->import)) return;
    live->import->library_count = 0;
    live->import->skipped_library_count = 0;
    ctl_redis_put(&live->data, "FUNCTION LIST WITHCODE", CTL_NO_WORD);
    const struct resp_node *reply = ctl_redis_read(&live->data);
    if (reply->kind == RESP_ERROR) {
        handle_list_error(live, reply->text);
        return;
    }
    if (reply->kind != RESP_ARRAY) {
        ctl_redis_fail(&live->data, CTL_REDIS_REFUSED, "its reply to FUNCTION LIST is malformed");
        return;
    }
    for (const struct resp_node *at = reply + 1; at < reply + reply->span; at += at->span) {
        ctl_import_add_library(&libraries, ctl_redis_field(at, "library_name")->text,
                               ctl_redis_field(at, "library_code")->text);
    }
    ctl_import_libraries(live->import, buf_slice(&libraries));
    buf_close(&libraries);
}
