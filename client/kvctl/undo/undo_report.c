/* Prints the plan of an undo, and its result. */
#include "client/kvctl/undo/undo.h"

#include <inttypes.h>

#include "client/kvctl/timestamp.h"

#define SAMPLE_COUNT 4u /* For each action. */

static const char *const action_names[UNDO_ACTIONS] = {"restore", "delete", "keep", "unchanged"};

static enum undo_action action_of(const struct undo *undo, const struct undo_key *key)
{
    if (key->state == UNDO_WRITTEN || undo_plan_writes(undo, key))
        return key->is_new ? UNDO_DELETES : UNDO_RESTORES;
    return key->state == UNDO_DIFFERENT ? UNDO_KEEPS : UNDO_LEAVES;
}

struct undo_totals undo_report_count(const struct undo *undo)
{
    struct undo_totals totals = {0};
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        totals.key_count++;
        totals.counts[action_of(undo, walk.key)]++;
        totals.changed_count += walk.key->state == UNDO_DIFFERENT && walk.key->change_count > 0;
    }
    return totals;
}

static const char *kind_of(const struct undo *undo)
{
    const struct txn_part *mistake = &undo->mistake;
    if (undo->kind == UNDO_SINCE) return "changes";
    if (undo->undo_start_ms != 0) return "undo";
    if (mistake->swapped != 0 || (mistake->flushed_by_key != 0 && undo->has_put &&
                                  __builtin_popcount(mistake->flushed_by_key) == 2))
        return "swap";
    return (mistake->flushed | mistake->flushed_by_key) != 0 ? "flush" : "transaction";
}

static void print_sample(const struct undo *undo)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    uint32_t counts[UNDO_ACTIONS] = {[UNDO_LEAVES] = SAMPLE_COUNT};
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        const enum undo_action action = action_of(undo, walk.key);
        if (counts[action]++ >= SAMPLE_COUNT) continue;
        if (!undo->import->ctl->json) {
            (void)printf("  %-8s db %-2u \"%s\"\n", action_names[action], walk.database,
                         ctl_import_key_text(walk.name, text));
            continue;
        }
        ctl_json_object_begin(NULL);
        ctl_json_uint("db", walk.database);
        ctl_json_bytes("key", kv_bytes_of(walk.name.data, walk.name.size));
        ctl_json_text("action", action_names[action]);
        ctl_json_end();
    }
}

static void print_json(const struct undo *undo, struct undo_totals totals, bool is_done)
{
    char time[TIMESTAMP_SIZE];
    ctl_json_begin();
    ctl_json_object_begin("mistake");
    ctl_json_text("kind", kind_of(undo));
    ctl_json_text("time", timestamp_format(undo->run.mistake_ms, time));
    ctl_json_uint("time_ms", undo->run.mistake_ms);
    ctl_json_end();
    ctl_json_uint("keys", totals.key_count);
    ctl_json_uint("changed_since", undo->planned.changed_count);
    ctl_json_uint(is_done ? "restored" : "to_restore", totals.counts[UNDO_RESTORES]);
    ctl_json_uint(is_done ? "deleted" : "to_delete", totals.counts[UNDO_DELETES]);
    ctl_json_uint("kept", totals.counts[UNDO_KEEPS]);
    ctl_json_uint("unchanged", totals.counts[UNDO_LEAVES]);
    ctl_json_uint("expired", undo->import->expired_count);
    if (is_done) ctl_json_uint("verified", undo->import->verified_count);
    if (is_done) ctl_json_uint("evicted", undo->import->evicted_count);
    ctl_json_bool("resumed", undo->is_resumed);
    ctl_json_bool("dry_run", undo->import->is_dry_run);
    ctl_json_list_begin("sample");
    print_sample(undo);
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
    if (undo->is_resumed)
        ctl_note(import->ctl, &import->progress,
                 "this continues an interrupted undo; to start a new one, delete the key %s",
                 import->name);
}

void undo_report_plan(const struct undo *undo)
{
    struct ctl_import *import = undo->import;
    const struct undo_totals *totals = &undo->planned;
    char time[TIMESTAMP_SIZE];
    ctl_progress_end(&import->progress);
    print_notes(undo);
    if (import->ctl->json) {
        /* A command that runs unattended prints one object. */
        if (import->is_dry_run || !import->is_confirmed) print_json(undo, *totals, false);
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
    (void)printf("\nchanged again since: %" PRIu64 "%s\n", totals->changed_count,
                 totals->changed_count == 0 ? ""
                 : undo->overwrites         ? ", which will be overwritten"
                                            : ", which are kept unless you add --overwrite");
    print_sample(undo);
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
    (void)printf("done: %" PRIu64 " restored", totals.counts[UNDO_RESTORES]);
    print_count(totals.counts[UNDO_DELETES], "deleted");
    print_count(totals.counts[UNDO_KEEPS], "kept because they changed again");
    print_count(import->verified_count, "verified");
    print_count(import->changed_count, "changed by clients afterwards");
    print_count(import->evicted_count, "evicted");
    (void)fputc('\n', stdout);
}
