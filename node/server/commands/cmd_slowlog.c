/* cmd_slowlog.c - SLOWLOG and KV.SLOWLOG: slow commands that ran on this node or came from its clients. */
#include "node/engine/eval.h"
#include "node/metrics/commandstats.h"
#include "node/monitoring/finding.h"
#include "node/runtime/context.h"
#include "storage/base/check.h"

#define ENTRIES_DEFAULT 10

static void put_field(struct eval *eval, const char *name, bool is_named)
{
    if (is_named) resp_put_text(eval->out, name);
}

static void put_shards(struct eval *eval, const struct slowlog_fields *facts)
{
    resp_put_text(eval->out, "shards");
    resp_put_array(eval->out, (uint64_t)__builtin_popcountll(facts->shards));
    for (uint64_t left = facts->shards; left != 0; left &= left - 1)
        resp_put_int(eval->out, __builtin_ctzll(left));
    resp_put_text(eval->out, "attempts");
    resp_put_int(eval->out, facts->attempt_count);
    eval_field(eval, "advice", FINDING_ADVICE_COLOCATE);
}

/* Clients rely on Redis' six fields, so the extra fields appear only in the map form. */
static void put_entry(struct eval *eval, const struct slowlog_entry *entry, bool is_named)
{
    struct slowlog_fields facts;
    CHECK(slowlog_read(buf_slice(&entry->body), &facts));
    if (is_named) {
        resp_put_map(eval->out, facts.shards != 0 ? 11 : 8, eval->protocol);
    } else {
        resp_put_array(eval->out, 6);
    }
    put_field(eval, "id", is_named);
    resp_put_int(eval->out, (int64_t)entry->id);
    put_field(eval, "time", is_named);
    resp_put_int(eval->out, (int64_t)entry->wall_s);
    put_field(eval, "duration_us", is_named);
    resp_put_int(eval->out, (int64_t)facts.us);
    put_field(eval, "command", is_named);
    resp_put_command(eval->out, facts.args, facts.count);
    put_field(eval, "client", is_named);
    resp_put_bulk(eval->out, facts.address);
    put_field(eval, "client_name", is_named);
    resp_put_bulk(eval->out, facts.name);
    if (!is_named) return;
    eval_field(eval, "node", entry->node);
    resp_put_text(eval->out, "traceparent");
    if (facts.trace.size > 0) {
        resp_put_bulk(eval->out, facts.trace);
    } else {
        resp_put_null(eval->out, eval->protocol);
    }
    if (facts.shards != 0) put_shards(eval, &facts);
}

/* Writes the newest entries. The optional argument @place limits their number. */
static void put_entries(struct eval *eval, uint32_t place, bool is_named)
{
    const struct slowlog *slowlog = &eval->core->commandstats->slowlog;
    int64_t wanted = ENTRIES_DEFAULT;
    if (eval->count > place && (!slice_int64(eval->args[place], &wanted) || wanted < -1)) {
        eval_error(eval, "ERR count should be greater than or equal to -1");
        return;
    }
    const uint32_t count = wanted == -1 || wanted > slowlog->count ? slowlog->count
                                                                   : (uint32_t)wanted;
    const struct list *at = slowlog->entries.prev;
    resp_put_array(eval->out, count);
    for (uint32_t i = 0; i < count; i++, at = at->prev) {
        put_entry(eval, LIST_ITEM(at, const struct slowlog_entry, all), is_named);
    }
}

void cmd_slowlog_get(struct eval *eval)
{
    if (eval->count > 3) {
        eval_errorf(
            eval,
            "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try SLOWLOG HELP.",
            (int)eval->args[1].size, (const char *)eval->args[1].data);
    } else {
        put_entries(eval, 2, false);
    }
}

void cmd_kv_slowlog(struct eval *eval)
{
    if (eval->count > 2) {
        eval_error(eval, "ERR wrong number of arguments for 'kv.slowlog' command");
    } else {
        put_entries(eval, 1, true);
    }
}

void cmd_slowlog_len(struct eval *eval)
{
    resp_put_int(eval->out, eval->core->commandstats->slowlog.count);
}

void cmd_slowlog_reset(struct eval *eval)
{
    slowlog_trim(&eval->core->commandstats->slowlog, 0);
    eval_ok(eval);
}
