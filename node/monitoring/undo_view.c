#include "node/monitoring/undo_view.h"

#include <inttypes.h>

#include "node/engine/shard.h"
#include "node/monitoring/flush_list.h"
#include "node/runtime/context.h"
#include "storage/base/json.h"
#include "storage/base/mem.h"

/* Too large for the stack of a fiber. */
struct scratch {
    struct flush_report reports[EVENTS_MAX];
    struct flush_list_item item;
};

static uint64_t or_unknown(uint64_t ms)
{
    return ms != 0 ? ms : UINT64_MAX;
}

/* An event names the connection's database, which matters only for FLUSHDB. */
static struct slice client_of(struct flush_list_text parts)
{
    const struct slice client = parts.client;
    const uint8_t *user = memmem(client.data, client.size, "for user ", strlen("for user "));
    if (user == NULL ||
        memmem(parts.action.data, parts.action.size, "FLUSHDB", strlen("FLUSHDB")) != NULL)
        return client;
    return slice_of(user, client.size - (uint64_t)(user - client.data));
}

static void put_text(const struct flush_list_item *item, struct json *json)
{
    const struct flush_list_text parts = flush_list_split(item->reports[0]);
    const struct slice client = client_of(parts);
    struct buf text = {0};
    if (item->count > 1) buf_printf(&text, "(%zu shards) ", item->count);
    if (item->count == 1) buf_append(&text, parts.label.data, parts.label.size);
    buf_append(&text, parts.action.data, parts.action.size);
    if (item->count == 1)
        buf_printf(&text, " (revision before: %" PRIu64 ")", item->reports[0]->revision_before);
    buf_printf(&text, " %.*s", (int)client.size, (const char *)client.data);
    json_bytes(json, "text", buf_slice(&text));
    buf_close(&text);
}

static void put_flush(const struct flush_list_item *item, struct json *json)
{
    const struct flush_report *first = item->reports[0];
    json_map(json, NULL);
    json_number(json, "time_ms", first->time_ms);
    json_text(json, "member", first->member);
    put_text(item, json);
    json_text(json, "before", item->before);
    json_text(json, "undo", item->undo[0] != 0 ? item->undo : NULL);
    json_text(json, "undo_state", undo_status_flush_name(first->undo.state));
    json_number(json, "undo_until_ms", or_unknown(first->undo.until_ms));
    json_end(json);
}

void undo_view_json(const struct core *core, struct json *json)
{
    struct scratch *scratch = mem_alloc(sizeof *scratch);
    struct flush_list list = {.reports = scratch->reports,
                              .count = flush_list_collect(core, scratch->reports)};

    json_number(json, "undo_since_ms",
                or_unknown(core->shard->id == 0 ? undo_status_get(core).since_ms : 0));
    json_list(json, "flushes");
    while (flush_list_next(&list, &scratch->item)) put_flush(&scratch->item, json);
    json_end(json);
    mem_free(scratch);
}
