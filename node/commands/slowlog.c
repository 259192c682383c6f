#include "node/commands/slowlog.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/resp/resp.h"
#include "node/commands/audited.h"
#include "storage/base/mem.h"

#define REDACTED "(redacted)"

void slowlog_init(struct slowlog *slowlog)
{
    *slowlog = (struct slowlog){.count = 0};
    list_init(&slowlog->entries);
}

void slowlog_cut(struct slowlog *slowlog, uint64_t count)
{
    while (slowlog->count > count) {
        struct slowlog_entry *oldest = LIST_ITEM(slowlog->entries.next, struct slowlog_entry, all);
        list_remove(&oldest->all);
        buf_close(&oldest->rest);
        mem_free(oldest);
        slowlog->count--;
    }
}

/* How much of @text fits: text stays text, so no character of UTF-8 is cut in two. */
static uint64_t shown_size(struct slice text)
{
    uint64_t size = SLOWLOG_ARG_SIZE_MAX;
    if (text.size <= size) return text.size;
    for (uint32_t i = 0; i < 3 && (text.data[size] & 0xc0) == 0x80; i++) size--;
    return (text.data[size] & 0xc0) == 0xc0 ? size : SLOWLOG_ARG_SIZE_MAX;
}

static void put_arg(struct buf *out, struct slice arg)
{
    struct buf text = {0};
    const uint64_t size = shown_size(arg);
    buf_append(&text, arg.data, size);
    if (size < arg.size) buf_printf(&text, "... (%" PRIu64 " more bytes)", arg.size - size);
    resp_put_bulk(out, buf_slice(&text));
    buf_close(&text);
}

void slowlog_add(struct slowlog *slowlog, uint64_t wall_s, uint64_t us, const struct slice *args,
                 uint32_t count, const char *address, const char *name)
{
    struct slowlog_entry *entry = mem_zero(sizeof *entry);
    const bool is_long = count > SLOWLOG_ARGS_MAX;
    const uint32_t shown = is_long ? SLOWLOG_ARGS_MAX - 1 : count;
    char more[48];
    entry->id = slowlog->next_id++;
    entry->wall_s = wall_s;
    entry->us = us;
    resp_put_array(&entry->rest, shown + (is_long ? 1 : 0));
    for (uint32_t i = 0; i < shown; i++) {
        put_arg(&entry->rest, audited_is_secret(args, i) ? slice_text(REDACTED) : args[i]);
    }
    if (is_long) {
        (void)snprintf(more, sizeof more, "... (%u more arguments)", count - shown);
        resp_put_text(&entry->rest, more);
    }
    resp_put_text(&entry->rest, address);
    resp_put_text(&entry->rest, name);
    list_append(&slowlog->entries, &entry->all);
    slowlog->count++;
}
