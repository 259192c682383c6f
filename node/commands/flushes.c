#include "node/commands/flushes.h"

#include <inttypes.h>
#include <stdio.h>
#include <time.h>

#include "node/acl/audit_log.h"
#include "node/acl/login.h"
#include "node/engine/eval.h"
#include "node/engine/jobs/job.h"
#include "node/engine/shard.h"
#include "node/monitoring/events.h"
#include "node/monitoring/finding.h"
#include "node/pubsub/feeds/commit.h"
#include "node/runtime/context.h"
#include "node/runtime/logger.h"
#include "node/session/sessions.h"
#include "storage/base/mem.h"
#include "storage/store_space.h"

struct flush {
    struct list all;
    uint64_t term, batch;
    uint64_t session_id; /* Whose reply waits for the record, unless is_resolution. */
    uint64_t index;      /* Log index of the batch; 0: not known yet. */
    uint64_t change;     /* As in struct batch_flush. */
    uint32_t ordinal;
    uint32_t first_ordinal; /* Of the first effect of its transaction. */
    uint32_t last_ordinal;  /* Of the last one, or UINT16_MAX for the whole entry (commit.h). */
    bool is_resolution;     /* It was committed by a decision, not by this entry. */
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

static struct flush *create(const struct eval *eval, uint32_t ordinal)
{
    const struct session *session = eval->session;
    struct flush *flush = mem_zero(sizeof *flush);
    struct audit_log_flush *line = &flush->line;
    flush->session_id = session->id;
    flush->term = eval->shard->term;
    flush->batch = eval->shard->batches.open->number;
    flush->ordinal = flush->first_ordinal = ordinal;
    (void)snprintf(line->user, sizeof line->user, "%s", login_name(session));
    (void)snprintf(line->address, sizeof line->address, "%s",
                   sessions_address(eval->core, session));
    line->through = session_is_proxy(session) ? session->proxy.origin_node : 0;
    return flush;
}

static void describe(const struct eval *eval, struct flush *flush)
{
    struct audit_log_flush *line = &flush->line;
    line->database = eval->selected;
    if (!flush->is_swap) {
        const bool is_all = eval->command->databases == USES_ALL_DBS;
        (void)snprintf(line->command, sizeof line->command, is_all ? "FLUSHALL" : "FLUSHDB");
        line->databases = (uint16_t)(is_all ? UINT16_MAX : 1u << eval->selected);
        return;
    }
    for (uint32_t i = 1; i <= 2; i++) {
        int64_t database = 0;
        if (slice_int64(eval->args[i], &database)) line->databases |= (uint16_t)(1u << database);
    }
    (void)snprintf(line->command, sizeof line->command, "SWAPDB %.*s %.*s", (int)eval->args[1].size,
                   (const char *)eval->args[1].data, (int)eval->args[2].size,
                   (const char *)eval->args[2].data);
}

void flushes_note(const struct eval *eval, uint32_t ordinal)
{
    struct core *core = eval->core;
    struct list *noted = &core->flushes->noted;
    /* Flushes whose ordinal in the batch is reused were rolled back. */
    while (!list_empty(noted) && LIST_ITEM(noted->prev, struct flush, all)->ordinal >= ordinal)
        drop(LIST_ITEM(noted->prev, struct flush, all));
    struct flush *flush = create(eval, ordinal);
    if (eval->root != NULL) flush->first_ordinal = eval->root->batches.effect_count;
    flush->change = eval->shard->batches.flushes[eval->database].change;
    flush->is_swap = eval->command->plan == PLAN_SWAPDB;
    flush->stored_database = eval->database;
    describe(eval, flush);
    list_append(noted, &flush->all);
    core->outcome |= OUTCOME_FLUSHED;
}

static bool is_in_open_batch(const struct batches *batches, const struct flush *flush)
{
    if (flush->batch != batches->open->number || flush->ordinal >= batches->open->effect_count)
        return false;
    /* A rollback restores the previous flush of the database, which may be in the same batch. */
    const struct batch_flush *newest = &batches->flushes[flush->stored_database];
    return flush->is_swap || (newest->number == flush->batch && newest->change >= flush->change);
}

void flushes_confirm(struct core *core, const struct session *session, bool is_done)
{
    struct flushes *flushes = core->flushes;
    const bool wrote = is_done && session->wait_count > 0 && session_last_wait(session)->wrote;
    LIST_EACH(struct flush, flush, &flushes->noted, all) {
        if (wrote && is_in_open_batch(&core->shard->batches, flush)) {
            flush->last_ordinal = core->shard->batches.open->effect_count - 1;
            list_remove(&flush->all);
            list_append(&flushes->confirmed, &flush->all);
        } else {
            drop(flush);
        }
    }
}

/* Confirms @command once for each @selected database. It changes the @changed databases; 0: the selected one. */
static void confirm_each(const struct eval *job, const char *command, uint32_t selected,
                         uint16_t changed, uint32_t ordinal)
{
    const uint32_t last = job->shard->batches.open->effect_count - 1;
    for (; selected != 0; selected &= selected - 1) {
        struct flush *flush = create(job, ordinal);
        flush->last_ordinal = job_is_distributed(job->job) ? UINT16_MAX : last;
        flush->line.database = (uint8_t)__builtin_ctz(selected);
        flush->line.databases = (uint16_t)(changed != 0 ? changed : 1u << flush->line.database);
        (void)snprintf(flush->line.command, sizeof flush->line.command, "%s", command);
        list_append(&job->core->flushes->confirmed, &flush->all);
    }
}

void flushes_begin_grace(const struct eval *job, struct flushes_by_key flushes)
{
    uint8_t value[sizeof flushes.stored];
    if (flushes.stored == 0 || !shard_may_delete(job->shard)) return;
    put_u16(value, flushes.stored);
    shard_put_own(job->shard, STORE_GRACE_KEY, slice_of(value, sizeof value));
    shard_drop_own(job->shard, STORE_GRACE_KEY);
}

void flushes_confirm_job(const struct eval *job, struct flushes_by_key flushes, uint32_t ordinal)
{
    if (job->shard->batches.open->effect_count == ordinal) return; /* The job changed nothing. */
    confirm_each(job, "FLUSHALL", flushes.flushall, UINT16_MAX, ordinal);
    confirm_each(job, "FLUSHDB", flushes.flushdb, 0, ordinal);
    if (flushes.swap[0] != 0)
        confirm_each(job, flushes.swap, 1u << job->selected, flushes.swapped, ordinal);
}

void flushes_confirm_intent(struct core *core, const struct audit_log_flush *line, uint32_t ordinal)
{
    struct flush *flush = mem_alloc(sizeof *flush);
    *flush = (struct flush){.term = core->shard->term,
                            .batch = core->shard->batches.open->number,
                            .ordinal = ordinal,
                            .last_ordinal = UINT16_MAX,
                            .is_resolution = true,
                            .line = *line};
    list_append(&core->flushes->confirmed, &flush->all);
}

static void write_log_line(struct core *core, const struct audit_log_flush *line,
                           const struct audit_log_points *points)
{
    char outcome[80] = "may have taken effect: this node lost leadership";
    struct net_field fields[11] = {{.name = "command", .text = line->command},
                                   {.name = "database", .number = line->database},
                                   {.name = "user", .text = line->user},
                                   {.name = "client", .text = line->address},
                                   {.name = "revision_before", .number = line->revision_before},
                                   {.name = "before", .text = points->before}};
    struct net_field *field = &fields[6];
    if (line->time_ms != 0) {
        *field++ = (struct net_field){.name = "before_time", .text = points->before_time};
        *field++ = (struct net_field){.name = "commit_time", .text = points->commit_time};
    }
    if (line->revision != 0) {
        *field++ = (struct net_field){.name = "revision", .number = line->revision};
        *field = (struct net_field){.name = "commit", .text = points->commit};
        (void)snprintf(outcome, sizeof outcome, "took effect at revision %" PRIu64, line->revision);
    }
    logger_metrics(core, CONFIG_INFO, "flush", fields,
                   "%s by user %s at %s (database %u) %s; revision before: %" PRIu64
                   "; the state before it is at --rev %s%s%s",
                   line->command, line->user, line->address, line->database, outcome,
                   line->revision_before, points->before, line->time_ms != 0 ? " or --at " : "",
                   points->before_time);
}

/* The revision comes first, because a narrow terminal truncates the text. Scripts expect it as a plain number. */
static void record_event(struct core *core, const struct audit_log_flush *line,
                         const struct audit_log_points *points)
{
    struct event event = {.kind = EVENT_FLUSH, .state = line->revision_before};
    struct buf text = {0};
    event.flush = (struct event_flush){
        .time_ms = line->time_ms,
        .databases = line->databases,
        .shard = strchr(points->before, ':') != NULL ? (uint8_t)core->shard->id : EVENTS_NO_SHARD};
    /* The events of other shards get their label when they are reported to core 0. */
    if (core->shard->is_sharded && core->shard->id == 0) buf_text(&text, "(shard 0) ");
    buf_printf(&text, "%s %s (revision before: %" PRIu64 ") in database %u for user %s at %s",
               line->revision != 0 ? "executed" : "may have executed", line->command,
               line->revision_before, line->database, line->user, line->address);

    /* A truncated point could name another state. */
    const uint64_t size = text.size;
    buf_printf(&text, "; state before: --rev %s%s%s", points->before,
               line->time_ms != 0 ? " or --at " : "", points->before_time);
    if (text.size >= sizeof event.text) text.size = size;

    finding_copy(event.text, sizeof event.text, buf_slice(&text));
    finding_copy(event.member, sizeof event.member, slice_text(core->config->name));
    buf_close(&text);
    events_record(core, &event);
}

/* Formats RFC 3339 with milliseconds. */
static void format_time(uint64_t ms, char *text, size_t size)
{
    const time_t seconds = (time_t)(ms / 1000);
    struct tm parts;
    const size_t used = gmtime_r(&seconds, &parts) != NULL ? strftime(text, size, "%FT%T", &parts)
                                                           : 0;
    (void)snprintf(text + used, size - used, ".%03uZ", (uint32_t)(ms % 1000));
}

/* Returns NULL if no reply waits for @flush. */
static struct session *session_of(struct core *core, const struct flush *flush)
{
    if (flush->is_resolution) return NULL;
    LIST_EACH(struct session, proxy, &core->proxies->all, all) {
        if (proxy->id == flush->session_id) return proxy;
    }
    return sessions_find(core, flush->session_id);
}

static void report(struct core *core, struct flush *flush, bool is_certain)
{
    struct audit_log_flush *line = &flush->line;
    struct audit_log_points points = {0};
    if (line->revision_before == 0)
        line->revision_before = revision_of(flush->index, flush->first_ordinal) - 1;
    (void)commit_position(core->shard, line->revision_before, points.before);
    if (is_certain) {
        line->revision = revision_of(flush->index, flush->ordinal);
        (void)commit_position(core->shard, revision_of(flush->index, flush->last_ordinal),
                              points.commit);
    }
    if (line->time_ms != 0) {
        format_time(line->time_ms, points.commit_time, sizeof points.commit_time);
        format_time(line->time_ms - 1, points.before_time, sizeof points.before_time);
    }
    write_log_line(core, line, &points);
    audit_log_flush(core, session_of(core, flush), line, &points);
    record_event(core, line, &points);
}

/* Sets the log index of @flush. Returns false if its batch has not been proposed. */
static bool find_index(const struct batches *batches, struct flush *flush)
{
    LIST_EACH(const struct batch, batch, &batches->in_flight, all) {
        if (flush->index == 0 && batch->number == flush->batch) flush->index = batch->index;
    }
    return flush->index != 0;
}

void flushes_lose_leadership(struct core *core)
{
    LIST_EACH(struct flush, flush, &core->flushes->confirmed, all) {
        if (!find_index(&core->shard->batches, flush)) drop(flush);
    }
}

bool flushes_report(struct core *core)
{
    struct store *store = core->shard->store;
    const uint64_t applied = store_applied_index(store);
    bool is_reading = false;
    LIST_EACH(struct flush, flush, &core->flushes->confirmed, all) {
        if (!find_index(&core->shard->batches, flush)) break;
        if (flush->index <= applied) {
            /* The term is unknown if a snapshot has replaced the entry. */
            const uint64_t term = store_term_at(store, flush->index);
            if (term == flush->term && !flush->is_resolution && !is_reading)
                is_reading = !commit_entry_time(store, flush->index, &flush->line.time_ms);
            /* Later flushes wait too, but must get their index before their batch is retired. */
            if (is_reading) {
                if (term == flush->term) audit_log_expect(core, session_of(core, flush));
                continue;
            }
            if (term == flush->term || term == 0) report(core, flush, term != 0);
        } else if (store_term_at(store, applied) <= flush->term) {
            break; /* The entry can still be committed. */
        }
        drop(flush);
    }
    return !is_reading;
}
