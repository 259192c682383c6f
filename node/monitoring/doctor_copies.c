/* doctor_copies.c - findings about the undos, imports and standby followers that write to this cluster.
 *
 * kvctl rewrites a marker key in each of its transactions, and deletes the key when it has finished
 * (client/kvctl/copy/target.h). Every replica watches the markers of its shard, so a new leader knows their age. */
#include "node/monitoring/doctor_inner.h"

#include <stdio.h>

#include "node/engine/databases.h"
#include "node/engine/shard.h"
#include "node/engine/slots/ownership.h"
#include "node/runtime/context.h"
#include "storage/format/reserved.h"
#include "storage/store_poll.h"

#define UNDO_PREFIX RESERVED_IMPORT_PREFIX "undo:"
#define HASH_DIGITS                                                                                \
    16u /* They follow the prefix. The other keys of a copy continue with a colon. */
#define NAME_SIZE (sizeof UNDO_PREFIX + HASH_DIGITS)
#define VALUE_SIZE 512u
#define STEPS_MAX 256u /* through the keys of one database in a check */

#define UNDO_STOPPED_MS 30000u
/* An import writes nothing while it downloads or verifies. */
#define IMPORT_IDLE_MS 60000u
#define IMPORT_STOPPED_MS 600000u
#define STANDBY_LAG_MS 300000u /* An idle primary shows a lag of up to a minute. */
#define STANDBY_IDLE_MS 5000u

#define SEE_FOLLOWER "Read the output of `kvctl import --follow`"
#define SEE_RESTORED "docs/operating/standby.md#following-a-restored-primary"
#define FOLLOW_NEW_CLUSTER                                                                         \
    "If the primary was restored or recovered, run that command with `--source-cluster ID` of "    \
    "the new cluster, and once with `--prune`, which drops the writes that the primary "           \
    "lost: " SEE_RESTORED "."

/* A marker in the current check. */
struct copy_view {
    struct standby_status standby;
    uint64_t idle_ms;
    char del_command[NAME_SIZE + 32]; /* the command that deletes it */
};

/* ---- findings -------------------------------------------------------------------------------- */

static void report_undo(struct core *core, const struct copy_view *copy)
{
    char advice[FINDING_TEXT_SIZE];
    char time[FINDING_SIZE_TEXT];
    (void)snprintf(advice, sizeof advice,
                   "Unless it is still running, run the same `kvctl undo` command again. To "
                   "abandon it, run `%s`.",
                   copy->del_command);
    if (copy->idle_ms < UNDO_STOPPED_MS) {
        doctor_observe(core, DOCTOR_UNDO_RUNNING, FINDING_NOTE, "", 0, advice,
                       "An undo is running, or was interrupted just now. Its keys are only partly "
                       "restored.");
        return;
    }
    doctor_observe(core, DOCTOR_UNDO_INTERRUPTED, FINDING_WARNING, "", copy->idle_ms, advice,
                   "An undo was interrupted: it has written nothing for %s. Its keys are only "
                   "partly restored.",
                   finding_time_text(copy->idle_ms, time));
}

static void report_import(struct core *core, const struct copy_view *copy)
{
    char advice[FINDING_TEXT_SIZE];
    char time[FINDING_SIZE_TEXT];
    if (copy->idle_ms < IMPORT_IDLE_MS) return;
    (void)snprintf(advice, sizeof advice,
                   "Unless it is still running, run the same `kvctl import` command again. To "
                   "abandon it, run `%s`, and delete the keys that start with that name.",
                   copy->del_command);
    doctor_observe(core, DOCTOR_IMPORT_INTERRUPTED,
                   copy->idle_ms < IMPORT_STOPPED_MS ? FINDING_NOTE : FINDING_WARNING, "",
                   copy->idle_ms, advice,
                   "An unfinished import has written nothing for %s, so keys may be missing or "
                   "out of date.",
                   finding_time_text(copy->idle_ms, time));
}

static const char *const standby_texts[STANDBY_STATE_COUNT] = {
    [STANDBY_LOADING] = "is downloading the archive",
    [STANDBY_COPYING] = "is copying all keys, so the data is inconsistent",
    [STANDBY_CATCHING_UP] = "is catching up",
    [STANDBY_CAUGHT_UP] = "has everything in the archive",
    [STANDBY_VERIFYING] = "is verifying the keys before it stops",
    [STANDBY_UNREACHABLE] = "cannot read the next changes from the archive",
    [STANDBY_STALLED] = "finds nothing new in the archive, so the archiver or the primary is down",
    [STANDBY_AMBIGUOUS] = "finds that another cluster writes to the archive",
    [STANDBY_FINISHED] = "was stopped for a promotion",
    [STANDBY_SUPERSEDED] = "has stopped because a newer cluster continues the archive",
    [STANDBY_INCOMPLETE] = "has stopped without applying everything in the archive",
    [STANDBY_FAILED] = "has failed",
    [STANDBY_FENCED] = "has stopped because clients write to this cluster",
};

/* The marker's own time also covers the period before this node started. It comes from another member's clock, so it
 * counts only if the marker is seen not to change. */
static uint64_t silent_ms_of(const struct core *core, const struct copy_view *copy)
{
    const uint64_t updated_ms = copy->standby.updated_ms;
    const uint64_t age_ms = updated_ms < core->wall_ms ? core->wall_ms - updated_ms : 0;
    return copy->idle_ms >= STANDBY_IDLE_MS && age_ms > copy->idle_ms ? age_ms : copy->idle_ms;
}

static bool has_other_cluster(enum standby_state state)
{
    return state == STANDBY_AMBIGUOUS || state == STANDBY_SUPERSEDED;
}

static void report_standby_running(struct core *core, const struct standby_status *standby)
{
    char time[FINDING_SIZE_TEXT];
    const bool has_lag = standby->lag_ms != 0 || standby->caught_up_ms != 0;
    doctor_observe(
        core, DOCTOR_STANDBY_RUNNING, FINDING_NOTE, "", 0,
        "Let only `kvctl import --follow` write to it. To promote it, see "
        "docs/operating/standby.md#promoting-a-standby.",
        "This is a standby of cluster %016" PRIx64 ". The follower %s (state %s, lag %s).",
        standby->cluster_id, standby_texts[standby->state], standby_state_name(standby->state),
        has_lag ? finding_time_text(standby->lag_ms, time) : "unknown");
}

static void report_standby_stopped(struct core *core, const struct copy_view *copy,
                                   uint64_t silent_ms)
{
    const enum standby_state state = copy->standby.state;
    const char *text = standby_texts[state];
    char advice[FINDING_TEXT_SIZE];
    char time[FINDING_SIZE_TEXT];
    (void)snprintf(
        advice, sizeof advice, SEE_FOLLOWER "%s If you have promoted this cluster, run `%s`.",
        has_other_cluster(state)
            ? ". " FOLLOW_NEW_CLUSTER
            : ", and start it again. If the primary was restored or recovered, see " SEE_RESTORED
              ".",
        copy->del_command);
    if (!standby_has_exited(state) && state != STANDBY_VERIFYING) text = "is dead or stuck";
    doctor_observe(core, DOCTOR_STANDBY_STOPPED, FINDING_WARNING, "", silent_ms, advice,
                   "This standby no longer follows its primary: the follower %s. It last wrote %s "
                   "ago.",
                   text, finding_time_text(silent_ms, time));
}

static void report_standby(struct core *core, const struct copy_view *copy)
{
    const struct standby_status *standby = &copy->standby;
    const uint64_t silent_ms = silent_ms_of(core, copy);
    if (standby_has_exited(standby->state) || silent_ms >= STANDBY_SILENT_MS) {
        report_standby_stopped(core, copy, silent_ms);
        return;
    }

    const bool is_copying = standby->state == STANDBY_LOADING || standby->state == STANDBY_COPYING;
    const bool is_stuck = standby->state >= STANDBY_UNREACHABLE;
    const bool lags = is_copying || is_stuck || standby->lag_ms >= STANDBY_LAG_MS;
    if (!lags || doctor_open_ms(core, DOCTOR_STANDBY_LAGS, "") == 0)
        report_standby_running(core, standby);
    if (!lags) return;

    char time[FINDING_SIZE_TEXT];
    const bool is_first_copy = is_copying && standby->lag_ms == 0 && standby->caught_up_ms == 0;
    doctor_observe(core, DOCTOR_STANDBY_LAGS, is_first_copy ? FINDING_NOTE : FINDING_WARNING, "", 0,
                   has_other_cluster(standby->state) ? SEE_FOLLOWER ". " FOLLOW_NEW_CLUSTER
                                                     : SEE_FOLLOWER
                       ", and check that `kvctl backup stream` runs on the primary.",
                   "This standby lags behind its primary%s%s: the follower %s.",
                   standby->lag_ms != 0 ? " by " : "",
                   standby->lag_ms != 0 ? finding_time_text(standby->lag_ms, time) : "",
                   standby_texts[standby->state]);
}

/* ---- markers --------------------------------------------------------------------------------- */

static bool has_prefix(struct slice key, const char *prefix)
{
    return key.size >= strlen(prefix) && memcmp(key.data, prefix, strlen(prefix)) == 0;
}

/* Returns the size of the marker's name with which @key begins, or 0. Findings are shown to users without access to
 * keys, so only the names that kvctl generates are accepted. */
static uint64_t name_size_of(struct slice key)
{
    const uint64_t begin = strlen(has_prefix(key, UNDO_PREFIX) ? UNDO_PREFIX
                                                               : RESERVED_IMPORT_PREFIX);
    if (key.size < begin + HASH_DIGITS) return 0;
    for (uint64_t at = begin; at < begin + HASH_DIGITS; at++)
        if (key.data[at] == 0 || strchr("0123456789abcdef", key.data[at]) == NULL) return 0;
    return begin + HASH_DIGITS;
}

/* Returns false while the value is being read. */
static bool read_standby(struct store *store, const struct keydir_entry *entry,
                         struct standby_status *status)
{
    const struct keydir_info info = keydir_info(entry);
    char text[VALUE_SIZE];
    struct slice value;
    if (info.type != KEY_STRING || info.value_size >= VALUE_SIZE) return true;
    const enum err err = store_poll_value(store, entry, &value);
    if (err != OK) return err != ERR_AGAIN;
    finding_copy(text, sizeof text, value);
    *status = standby_status_parse(text);
    return true;
}

static void check_marker(struct core *core, const struct keydir_entry *entry, uint32_t database,
                         struct doctor_markers *seen)
{
    const struct doctor_markers *before = &core->doctor->markers;
    const struct keydir_info info = keydir_info(entry);
    const bool is_undo = has_prefix(info.key, UNDO_PREFIX);
    struct doctor_marker *marker = &seen->list[seen->count++];
    *marker = (struct doctor_marker){.revision = info.revision, .changed_ms = core->now_ms};
    for (uint32_t i = 0; i < before->count; i++)
        if (before->list[i].revision == info.revision) *marker = before->list[i];
    if (!doctor_speaks_for_shard(core)) return;

    if (!is_undo && !marker->is_read && !read_standby(core->shard->store, entry, &marker->standby))
        return;
    marker->is_read = true;
    struct copy_view copy = {.standby = marker->standby,
                             .idle_ms = core->now_ms - marker->changed_ms};
    (void)snprintf(copy.del_command, sizeof copy.del_command, "kvctl --db %u del %.*s", database,
                   (int)info.key.size, (const char *)info.key.data);
    if (is_undo) {
        report_undo(core, &copy);
    } else if (copy.standby.state == STANDBY_NONE) {
        report_import(core, &copy);
    } else {
        report_standby(core, &copy);
    }
}

static void check_database(struct core *core, uint32_t database, struct doctor_markers *seen)
{
    struct shard *shard = core->shard;
    const struct keydir *keys =
        store_spaces(shard->store)->keydirs[space_of_keys(databases_stored(shard, database))];
    struct keydir_cursor cursor;
    if (keys == NULL) return;
    const struct keydir_entry *entry = keydir_seek(keys, slice_text(RESERVED_IMPORT_PREFIX),
                                                   &cursor);
    for (uint32_t step = 0; entry != NULL && step < STEPS_MAX; step++) {
        const struct slice key = keydir_entry_key(entry);
        if (!has_prefix(key, RESERVED_IMPORT_PREFIX) || seen->count == DOCTOR_MARKERS_MAX) return;
        const uint64_t size = name_size_of(key);
        if (size == 0) {
            entry = keydir_next(&cursor);
            continue;
        }
        if (size == key.size && ownership_has_key(ownership_get(shard, database), key))
            check_marker(core, entry, database, seen);

        /* The copy may have staged many values. */
        uint8_t next[NAME_SIZE];
        memcpy(next, key.data, size);
        next[size] = UINT8_MAX;
        entry = keydir_seek(keys, slice_of(next, size + 1), &cursor);
    }
}

void doctor_check_copies(struct core *core, struct doctor *doctor)
{
    struct doctor_markers seen = {0};
    for (uint32_t database = 0; database < SPACE_DATABASES; database++)
        check_database(core, database, &seen);
    doctor->markers = seen;
}
