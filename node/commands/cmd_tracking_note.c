#include "node/commands/cmd_tracking.h"

#include "node/commands/multi/txn.h"
#include "node/commands/within.h"
#include "node/engine/jobs/job_snapshot.h"
#include "node/engine/shard.h"
#include "node/pubsub/push.h"
#include "node/pubsub/tracking/tracking.h"
#include "node/pubsub/tracking/tracking_remote.h"
#include "node/runtime/context.h"
#include "node/session/sessions.h"

#define ANY_DATABASE ((1u << SPACE_DATABASES) - 1)
#define DECLARED_SEARCH_MAX 64u /* Reporting a key again is cheaper than a longer search. */

/* Returns whether the head command's reads are tracked, given OPTIN, OPTOUT and CLIENT CACHING. */
static bool should_track(const struct tracker *tracker)
{
    const bool caching_applies = tracker->caching_number == tracking_number(tracker->session);
    if ((tracker->flags & TRACKING_OPTIN) != 0) return caching_applies;
    return (tracker->flags & TRACKING_OPTOUT) == 0 || !caching_applies;
}

/* CLIENT CACHING applies to the next command other than CLIENT, or to a whole transaction. */
static void advance_caching(struct tracker *tracker, const struct command *command)
{
    const bool is_queued = txn_is_open(tracker->session);
    if (tracker->caching_number != tracking_number(tracker->session)) return;
    if (tracker->is_caching_queued && !is_queued) {
        if (command->kind != COMMAND_TRANSACTION) tracker->caching_number = 0;
    } else if (is_queued || traits_has(command, TRAIT_KEEPS_CACHING)) {
        tracker->caching_number++;
        tracker->is_caching_queued = is_queued;
    }
}

static void note_keys(struct core *core, struct tracker *tracker, const struct command *command,
                      const struct getkeys_part *part, uint32_t databases, bool is_write)
{
    const struct getkeys_run runs[] = {getkeys_fixed(command, part->count),
                                       getkeys_movable(command, part->args, part->count)};
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step) {
            (is_write ? tracking_write : tracking_read)(core, tracker, databases, part->args[at]);
        }
    }
}

static bool is_read(const struct command *command)
{
    return (command->flags & CMD_READ) != 0 && command->kind == COMMAND_ORDINARY;
}

static bool is_sharded_write(const struct core *core, const struct command *command)
{
    return (command->flags & CMD_WRITE) != 0 && core->shard->ownership != NULL;
}

/* Returns whether a write may cause an invalidation on its own connection. */
static bool may_invalidate(struct core *core, const struct tracker *tracker,
                           const struct command *command, const struct slice *args, uint32_t count)
{
    bool has_keys = false;
    if (tracker->redirect != 0 || (tracker->flags & TRACKING_NOLOOP) != 0) return false;
    if (command->kind != COMMAND_ORDINARY) return true;
    const struct getkeys_run runs[] = {getkeys_fixed(command, count),
                                       getkeys_movable(command, args, count)};
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step) {
            if (tracking_has_key(core, args[at])) return true;
            has_keys = true;
        }
    }
    return !has_keys;
}

bool cmd_tracking_note(struct core *core, struct session *session, const struct command *command,
                       const struct slice *args, uint32_t count, bool is_forwarded)
{
    struct tracker *tracker = tracking_of(session);
    const uint64_t noted = 2 * tracking_number(session) + is_forwarded;
    struct within within;
    struct getkeys_part part;
    const bool is_write = (command->flags & CMD_WRITE) != 0 && !txn_is_open(session);
    if (noted <= tracker->noted) return true;
    if (tracking_delays(core, tracker, is_write)) return false;
    if (is_write && may_invalidate(core, tracker, command, args, count))
        tracker->write_number = tracking_number(session);
    tracker->noted = noted;
    advance_caching(tracker, command);
    const bool is_tracked = should_track(tracker);
    /* The uploaded commands may include scripts. */
    if (is_forwarded && txn_large_is_running(session)) tracking_forward_script(core, tracker);
    if (txn_is_open(session) || (!is_tracked && !is_sharded_write(core, command))) return true;
    within_init(&within, command, args, count);
    while ((command = within_next(&within, &part)) != NULL) {
        const bool is_script = command->kind == COMMAND_SCRIPT;
        const uint32_t databases = within.has_select ? ANY_DATABASE : 1u << session->database;
        if (is_script && !is_forwarded) continue;
        if (is_script && is_tracked) tracking_forward_script(core, tracker);
        if (is_sharded_write(core, command))
            note_keys(core, tracker, command, &part, databases, true);
        /* A script may select any database. */
        if (is_tracked && (is_script || is_read(command)))
            note_keys(core, tracker, command, &part, is_script ? ANY_DATABASE : databases, false);
    }
    within_close(&within);
    return true;
}

void cmd_tracking_note_call(const struct eval *part)
{
    struct tracker *tracker = tracking_of(part->session);
    if (tracker == NULL) return;
    const struct getkeys_part call = {.args = part->args, .count = part->count};
    const bool reads = is_read(part->command) || part->command->kind == COMMAND_SCRIPT;
    /* The commands of a large transaction come here before any SELECT among them has run. */
    const uint32_t databases = txn_large_is_running(part->session) ? ANY_DATABASE
                                                                   : 1u << part->selected;
    if (is_sharded_write(part->core, part->command))
        note_keys(part->core, tracker, part->command, &call, databases, true);
    /* The key may have changed since the script's snapshot, and no invalidation would follow. */
    if (reads && should_track(tracker) && !job_snapshot_require_locks(part->shard))
        note_keys(part->core, tracker, part->command, &call, databases, false);
}

/* True if the origin has tracked @key before it forwarded @script. */
static bool is_declared(const struct eval *script, struct slice key)
{
    if (script->command->kind != COMMAND_SCRIPT) return false;
    const struct getkeys_run keys = getkeys_movable(script->command, script->args, script->count);
    for (uint32_t at = keys.first; at < keys.end && at < DECLARED_SEARCH_MAX; at++) {
        if (slice_equal(script->args[at], key)) return true;
    }
    return false;
}

void cmd_tracking_note_script_call(const struct eval *script, const struct eval *part)
{
    cmd_tracking_note_call(part);
    if (!session_is_proxy(part->session) || !is_read(part->command)) return;

    const struct getkeys_run runs[] = {getkeys_fixed(part->command, part->count),
                                       getkeys_movable(part->command, part->args, part->count)};
    for (uint32_t i = 0; i < sizeof runs / sizeof runs[0]; i++) {
        for (uint32_t at = runs[i].first; at < runs[i].end; at += runs[i].step) {
            if (is_declared(script, part->args[at])) continue;
            /* A snapshot is older than the index in the report. */
            if (job_snapshot_require_locks(part->shard)) return;
            tracking_remote_report_read(part->core, part->session, part->selected, part->args[at]);
        }
    }
}
