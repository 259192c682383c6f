#include "node/commands/flushes.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/core_inner.h"
#include "node/shard/eval.h"
#include "node/users/audit_log.h"
#include "storage/base/mem.h"

struct flush {
    struct list all;
    uint64_t term, batch;
    uint32_t ordinal;
    bool is_swap;
    uint8_t stored_database; /* The database that a flush empties. */
    struct audit_log_flush line;
};

void flushes_init(struct flushes *flushes)
{
    list_init(&flushes->noted);
    list_init(&flushes->confirmed);
}

static void drop(struct flush *flush)
{
    list_remove(&flush->all);
    mem_free(flush);
}

void flushes_close(struct flushes *flushes)
{
    LIST_EACH(struct flush, flush, &flushes->noted, all) drop(flush);
    LIST_EACH(struct flush, flush, &flushes->confirmed, all) drop(flush);
}

static void describe(const struct eval *eval, struct flush *flush)
{
    const struct session *session = eval->session;
    struct audit_log_flush *line = &flush->line;
    (void)snprintf(line->user, sizeof line->user, "%s", login_name(session));
    (void)snprintf(line->address, sizeof line->address, "%s", slowlog_address(eval->core, session));
    line->through = session_is_proxy(session) ? session->origin_node : 0;
    line->database = eval->selected;
    if (!flush->is_swap) {
        const bool is_all = slice_equal_fold(eval->args[0], "flushall");
        (void)snprintf(line->command, sizeof line->command, is_all ? "FLUSHALL" : "FLUSHDB");
        return;
    }
    (void)snprintf(line->command, sizeof line->command, "SWAPDB %.*s %.*s", (int)eval->args[1].size,
                   (const char *)eval->args[1].data, (int)eval->args[2].size,
                   (const char *)eval->args[2].data);
}

void flushes_note(const struct eval *eval, uint32_t ordinal)
{
    struct commandstats *commandstats = &eval->core->commandstats;
    struct list *noted = &commandstats->flushes.noted;
    /* Flushes whose ordinal in the batch is reused were rolled back. */
    while (!list_empty(noted) && LIST_ITEM(noted->prev, struct flush, all)->ordinal >= ordinal)
        drop(LIST_ITEM(noted->prev, struct flush, all));
    struct flush *flush = mem_zero(sizeof *flush);
    flush->term = eval->shard->term;
    flush->batch = eval->shard->batches.open->number;
    flush->ordinal = ordinal;
    flush->is_swap = slice_equal_fold(eval->args[0], "swapdb");
    flush->stored_database = eval->database;
    describe(eval, flush);
    list_append(noted, &flush->all);
    commandstats->seen |= COMMANDSTATS_FLUSHED;
}

static bool is_in_open_batch(const struct batches *batches, const struct flush *flush)
{
    if (flush->batch != batches->open->number || flush->ordinal >= batches->open->effect_count)
        return false;
    return flush->is_swap || batches->flushes[flush->stored_database].number == flush->batch;
}

void flushes_confirm(struct core *core, const struct session *session, bool is_done)
{
    struct flushes *flushes = &core->commandstats.flushes;
    const bool wrote = is_done && session->wait_count > 0 && session_last_wait(session)->wrote;
    LIST_EACH(struct flush, flush, &flushes->noted, all) {
        if (wrote && is_in_open_batch(&core->shard.batches, flush)) {
            list_remove(&flush->all);
            list_append(&flushes->confirmed, &flush->all);
        } else {
            drop(flush);
        }
    }
}

/* @line has no revision if leadership was lost before its batch was applied: the next leader may commit it. */
static void write_lines(struct core *core, const struct audit_log_flush *line)
{
    char outcome[80] = "may have taken effect: this node lost leadership";
    const struct net_field fields[] = {
        {.name = "command", .text = line->command},
        {.name = "database", .number = line->database},
        {.name = "user", .text = line->user},
        {.name = "client", .text = line->address},
        {.name = line->revision != 0 ? "revision" : NULL, .number = line->revision},
        {0}};
    if (line->revision != 0)
        (void)snprintf(outcome, sizeof outcome, "took effect at revision %" PRIu64, line->revision);
    logger_metrics(core, CONFIG_INFO, "flush", fields, "%s by user %s at %s (database %u) %s",
                   line->command, line->user, line->address, line->database, outcome);
    audit_log_flush(core, line);
}

/* Returns the log index of a batch in flight, or UINT64_MAX if the batch is not proposed yet. */
static uint64_t index_of(const struct batches *batches, uint64_t number)
{
    LIST_EACH(const struct batch, batch, &batches->flying, all) {
        if (batch->number == number) return batch->index;
    }
    return UINT64_MAX;
}

void flushes_report(struct core *core)
{
    const struct shard *shard = &core->shard;
    LIST_EACH(struct flush, flush, &core->commandstats.flushes.confirmed, all) {
        if (flush->batch > shard->batches.retired_number) { /* Otherwise the batch was dropped. */
            const uint64_t index = index_of(&shard->batches, flush->batch);
            if (index > store_applied_index(shard->store)) return;
            if (store_term_at(shard->store, index) == flush->term)
                flush->line.revision = revision_of(index, flush->ordinal);
        }
        write_lines(core, &flush->line);
        drop(flush);
    }
}
