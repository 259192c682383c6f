/* Prints the plan of an undo, and its result. */
#include "client/kvctl/undo/undo.h"

#include <inttypes.h>
#include <unistd.h>

#include "client/kvctl/timestamp.h"
#include "client/kvctl/undo/undo_conflicts.h"
#include "client/kvctl/undo/undo_find.h"
#include "node/pubsub/feeds/commit.h"

#define SAMPLE_COUNT 4u /* For each action. */
#define TERMINAL_COUNT 20u

static const char *const action_names[UNDO_ACTIONS] = {"restore", "delete", "keep", "unchanged"};

struct undo_totals undo_report_count(const struct undo *undo)
{
    struct undo_totals totals = {0};
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        const enum undo_action action = undo_conflicts_action(undo, &walk);
        const bool conflicts = undo_conflicts_includes(walk.key);
        totals.key_count++;
        totals.counts[action]++;
        totals.conflict_count += conflicts;
        totals.held_count += action == UNDO_KEEPS && !conflicts;
        totals.filtered_count += undo_conflicts_is_filtered(undo, walk.key);
        totals.saved_count += walk.key->is_saved;
        totals.unsaved_count += undo_conflicts_saves(undo, walk.key);
    }
    return totals;
}

static const char *kind_of(const struct undo *undo)
{
    if (undo->kind == UNDO_SINCE) return "changes";
    if (undo->undo_start_ms != 0) return "undo";
    if (undo_find_is_swap(undo)) return "swap";
    return undo_find_is_flush(undo) ? "flush" : "transaction";
}

/* The argument of kvctl undo commit for the mistake. */
static const char *position_of(const struct undo *undo, char text[COMMIT_POSITION_SIZE])
{
    int size = 0;
    if (undo->start.count > 1) size = snprintf(text, COMMIT_POSITION_SIZE, "%u:", undo->run.shard);
    (void)snprintf(text + size, COMMIT_POSITION_SIZE - (size_t)size, "%" PRIu64,
                   undo->run.revision);
    return text;
}

static void print_key(const struct undo *undo, const struct undo_walk *walk, const char *action)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    if (!undo->import->ctl->json) {
        (void)printf("  %-8s db %-2u \"%s\"\n", action, walk->database,
                     ctl_import_key_text(walk->name, text));
        return;
    }
    ctl_json_object_begin(NULL);
    ctl_json_uint("db", walk->database);
    ctl_json_bytes("key", kv_bytes_of(walk->name.data, walk->name.size));
    ctl_json_text("action", action);
    ctl_json_end();
}

static void print_sample(const struct undo *undo)
{
    uint64_t counts[UNDO_ACTIONS] = {[UNDO_LEAVES] = SAMPLE_COUNT};
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        const enum undo_action action = undo_conflicts_action(undo, &walk);
        if (counts[action]++ < SAMPLE_COUNT) print_key(undo, &walk, action_names[action]);
    }

    uint64_t omitted_count = 0;
    for (enum undo_action action = 0; action < UNDO_ACTIONS; action++) {
        if (action != UNDO_LEAVES && counts[action] > SAMPLE_COUNT)
            omitted_count += counts[action] - SAMPLE_COUNT;
    }
    if (omitted_count > 0 && !undo->import->ctl->json)
        (void)printf("  and %" PRIu64 " more\n", omitted_count);
}

/* Prints at most @limit of the conflicts and the keys that they hold back. */
static void print_conflicts(const struct undo *undo, uint64_t limit)
{
    for (struct undo_walk walk = {0}; limit > 0 && undo_plan_next(undo, &walk);) {
        const enum undo_action action = undo_conflicts_action(undo, &walk);
        const bool conflicts = undo_conflicts_includes(walk.key);
        if (!conflicts && action != UNDO_KEEPS) continue;
        print_key(undo, &walk, !conflicts ? "hold" : action == UNDO_KEEPS ? "keep" : "overwrite");
        limit--;
    }
}

/* A terminal gets the whole list only from a dry run. */
static void list_conflicts(const struct undo *undo, struct undo_totals totals)
{
    const uint64_t count = totals.conflict_count + totals.held_count;
    const bool is_short = !undo->import->is_dry_run && isatty(STDOUT_FILENO) == 1;
    if (count == 0) return;
    (void)printf("conflicts:\n");
    print_conflicts(undo, is_short ? TERMINAL_COUNT : UINT64_MAX);
    if (is_short && count > TERMINAL_COUNT)
        (void)printf("  and %" PRIu64 " more, which --dry-run lists\n", count - TERMINAL_COUNT);
    if (totals.held_count > 0)
        (void)printf(
            "a key marked \"hold\" is left alone, because it may have the only copy of "
            "what the mistake moved out of a kept or excluded key; --save-conflicts releases it\n");
}

static void print_json(const struct undo *undo, struct undo_totals totals, bool is_done)
{
    char time[TIMESTAMP_SIZE];
    char position[COMMIT_POSITION_SIZE];
    if (undo->is_rejected && is_done)
        totals.counts[UNDO_RESTORES] = totals.counts[UNDO_DELETES] = 0;
    ctl_json_begin();
    ctl_json_object_begin("mistake");
    ctl_json_text("kind", kind_of(undo));
    ctl_json_text("time", timestamp_format(undo->run.mistake_ms, time));
    ctl_json_uint("time_ms", undo->run.mistake_ms);
    if (undo->kind != UNDO_SINCE) ctl_json_text("commit", position_of(undo, position));
    ctl_json_end();
    ctl_json_uint("keys", totals.key_count);
    ctl_json_uint("changed_since", totals.conflict_count);
    ctl_json_uint(is_done ? "restored" : "to_restore", totals.counts[UNDO_RESTORES]);
    ctl_json_uint(is_done ? "deleted" : "to_delete", totals.counts[UNDO_DELETES]);
    ctl_json_uint("kept", totals.counts[UNDO_KEEPS]);
    ctl_json_uint(is_done ? "saved" : "to_save",
                  is_done ? totals.saved_count : totals.unsaved_count);
    ctl_json_uint("unchanged", totals.counts[UNDO_LEAVES]);
    ctl_json_uint("expired", undo->import->expired_count);
    if (is_done) ctl_json_uint("verified", undo->import->verified_count);
    if (is_done) ctl_json_uint("evicted", undo->import->evicted_count);
    ctl_json_text("source", undo->reads_nodes ? "nodes" : "backup");
    ctl_json_bool("rejected", undo->is_rejected);
    ctl_json_bool("resumed", undo->is_resumed);
    ctl_json_bool("repeated", undo->is_repeated || undo->was_completed);
    ctl_json_bool("dry_run", undo->import->is_dry_run);
    ctl_json_list_begin("sample");
    print_sample(undo);
    ctl_json_end();
    ctl_json_list_begin("conflicts");
    print_conflicts(undo, UINT64_MAX);
    ctl_json_end();
    ctl_json_end_line();
}

static void print_count(uint64_t count, const char *text)
{
    if (count > 0) (void)printf(", %" PRIu64 " %s", count, text);
}

static void print_notes(const struct undo *undo)
{
    struct ctl_import *import = undo->import;
    char time[TIMESTAMP_SIZE];
    if (undo->gap_ms != 0 && undo->kind != UNDO_SINCE)
        ctl_note(import->ctl, &import->progress,
                 "part of the log after %s is gone: check that the time below is that of your "
                 "mistake; a key that was created and deleted again then will be restored",
                 timestamp_format(undo->gap_ms, time));
    if (undo->kind == UNDO_FLUSH && undo->earlier_flush_ms < undo->run.mistake_ms &&
        undo->earlier_flush_ms + UNDO_EARLIER_FLUSH_MS > undo->run.mistake_ms)
        ctl_note(import->ctl, &import->progress,
                 "this does not reverse the earlier flush at %s; if that is still to be undone, "
                 "kvctl doctor shows how",
                 timestamp_format(undo->earlier_flush_ms, time));
    if (undo->undo_start_ms != 0)
        ctl_note(import->ctl, &import->progress,
                 "an undo changed that key last: reversing it repeats the mistake that it fixed");
    if (undo->kind == UNDO_SINCE && undo->gap_end_ms != 0 && !undo_has_run_before(undo))
        ctl_note(import->ctl, &import->progress,
                 "warning: part of the log since that time is gone: make sure that this undo has "
                 "not run before%s",
                 undo->filter != NULL
                     ? ", and that no data has moved from excluded keys to selected ones"
                     : "");
    if (undo->is_repeated)
        ctl_note(import->ctl, &import->progress,
                 "this repeats the undo that began at %s, and leaves later changes alone; to "
                 "reverse those, give their time",
                 timestamp_format(undo->run.start_ms, time));
    if (undo->was_completed && undo->kind != UNDO_SINCE)
        ctl_note(import->ctl, &import->progress,
                 "this mistake was undone before; to reverse that undo, give its commit from kvctl "
                 "history to kvctl undo commit");
    if (undo->is_resumed)
        ctl_note(import->ctl, &import->progress,
                 "this continues an interrupted undo; to start a new one, delete the key %s%s",
                 import->name, undo->kind == UNDO_SINCE ? " and give another time" : "");
}

static const char *fate_of_conflicts(const struct undo *undo)
{
    const bool saves = undo->save_prefix.size > 0;
    if (undo->is_rejected) return ", so nothing is restored without --keep-newer or --overwrite";
    if (undo->import->choice == CONFLICT_OVERWRITE)
        return saves
                   ? ", which will be overwritten after their newer values are saved"
                   : ", which will be overwritten; --save-conflicts would save their newer values";
    if (saves) return ", which are kept; their old values will be saved";
    return ", which are kept unless you add --overwrite";
}

void undo_report_plan(const struct undo *undo)
{
    struct ctl_import *import = undo->import;
    const struct undo_totals *totals = &undo->planned;
    char time[TIMESTAMP_SIZE];
    char position[COMMIT_POSITION_SIZE];
    ctl_progress_end(&import->progress);
    print_notes(undo);
    if (import->ctl->json) {
        /* A command that runs unattended prints one object. */
        if (import->is_dry_run || !import->is_confirmed || undo->is_rejected)
            print_json(undo, *totals, false);
        return;
    }
    (void)printf("%s: %s %s %s\nkeys: %" PRIu64 " affected",
                 undo->is_resumed ? "resuming" : "mistake", kind_of(undo),
                 undo->kind == UNDO_SINCE ? "since" : "at",
                 timestamp_format(undo->run.mistake_ms, time), totals->key_count);
    print_count(totals->counts[UNDO_RESTORES], "to restore");
    print_count(totals->counts[UNDO_DELETES], "to delete");
    print_count(totals->counts[UNDO_LEAVES], "already as before");
    print_count(import->expired_count, "more have expired");
    (void)printf("\nchanged again since: %" PRIu64 "%s\n", totals->conflict_count,
                 totals->conflict_count > 0 ? fate_of_conflicts(undo) : "");
    print_sample(undo);
    if (undo->kind != UNDO_SINCE) (void)printf("commit: %s\n", position_of(undo, position));
    if (import->is_dry_run || undo->is_rejected || !import->is_confirmed)
        list_conflicts(undo, *totals);
    if (import->is_dry_run) (void)printf("dry run: nothing was changed\n");
    (void)fflush(stdout); /* ctl_flush() reports a failure. */
}

void undo_report_result(const struct undo *undo)
{
    struct ctl_import *import = undo->import;
    const struct undo_totals totals = undo_report_count(undo);
    ctl_progress_end(&import->progress);
    if (import->ctl->json) {
        print_json(undo, totals, true);
        return;
    }
    list_conflicts(undo, totals);
    if (undo->is_rejected) return;
    (void)printf("done: %" PRIu64 " restored", totals.counts[UNDO_RESTORES]);
    print_count(totals.counts[UNDO_DELETES], "deleted");
    print_count(totals.counts[UNDO_KEEPS] - totals.held_count, "kept because they changed again");
    print_count(import->verified_count, "verified");
    print_count(import->changed_count, "changed by clients afterwards");
    print_count(import->evicted_count, "evicted");
    print_count(totals.held_count, "held");
    print_count(totals.saved_count, "saved under the prefix");
    (void)fputc('\n', stdout);
}
