/* Reads the source's log, and decides when to forward the changes and when to stop. */
#include "client/kvctl/export/mirror.h"

#include <inttypes.h>

#include "client/kvctl/backup/source_archive.h"
#include "client/kvctl/ctl_util.h"

/* A transaction on the target ends at the first settled state after either limit. */
#define BATCH_EFFECT_COUNT 2000u
#define BATCH_SIZE MIB
#define POLL_CLUSTER_MS 10
#define POLL_ARCHIVE_MS 250
#define HEARTBEAT_MS 1000 /* An empty transaction detects a restarted target. */
#define STATUS_MS 10000

struct follower {
    struct mirror *mirror;
    char message[ERR_MESSAGE_SIZE];
    bool is_unreachable;
    uint64_t final_index; /* The source's last index after the signal; 0: not known yet. */
    int64_t patient_ms;   /* The last time at which there was progress, or no signal. */
    int64_t forwarded_ms, status_ms;
    int64_t quiet_ms; /* Until then, no further outage is reported. */
};

/* Sleeps after @err, which is not OK. Returns false if waiting will not help. */
static bool wait_for_source(struct follower *follower, enum err err)
{
    const struct mirror *mirror = follower->mirror;
    struct ctl_import *import = mirror->import;
    if (err == ERR_NOT_FOUND) {
        ctl_note(import->ctl, &import->progress, "%s; copying all keys again from a newer snapshot",
                 follower->message);
        return false;
    }
    if (err != ERR_MORE && err != ERR_AGAIN) {
        ctl_import_fail(import, CTL_REFUSED, "source", "%s", follower->message);
        return false;
    }
    if (err == ERR_AGAIN && !follower->is_unreachable && ctl_now_ms() >= follower->quiet_ms) {
        follower->quiet_ms = ctl_now_ms() + STATUS_MS;
        ctl_note(import->ctl, &import->progress, "the source is unreachable, retrying: %s",
                 follower->message);
    }
    follower->is_unreachable = err == ERR_AGAIN;
    if (!ctl_import_is_signalled() || follower->patient_ms == 0)
        follower->patient_ms = ctl_now_ms();
    if (ctl_now_ms() - follower->patient_ms > import->timeout_ms) {
        ctl_import_fail(import, CTL_NO_ANSWER, "source",
                        "cannot catch up: %s; the target has the state at revision %" PRIu64
                        " and may lack later writes",
                        err == ERR_AGAIN ? follower->message
                                         : "the source's log ends inside a large change",
                        import->revision);
    }
    ctl_sleep_ms(mirror->options.location != NULL ? POLL_ARCHIVE_MS : POLL_CLUSTER_MS);
    return true;
}

bool mirror_settle(struct mirror *mirror)
{
    struct follower follower = {.mirror = mirror};
    struct record record;
    while (ctl_import_is_running(mirror->import) &&
           !dataset_is_settled(replay_store(mirror->replay))) {
        enum err err = replay_peek(mirror->replay, &record, follower.message);
        if (err == OK) err = replay_apply(mirror->replay, follower.message);
        if (err != OK && !wait_for_source(&follower, err)) return false;
        ctl_progress_say(&mirror->import->progress, "waiting for the rest of a large change");
    }
    return true;
}

/* FlashKV limits the size of a transaction with SWAPDB or FLUSHDB. */
static bool is_batch_full(const struct journal *journal)
{
    return journal->effect_count >= BATCH_EFFECT_COUNT || journal->size >= BATCH_SIZE ||
           journal->flushed != 0 ||
           memcmp(journal->databases, store_databases(journal->dataset->store), SPACE_DATABASES) !=
               0;
}

static enum err read_batch(struct follower *follower)
{
    struct mirror *mirror = follower->mirror;
    const int64_t begin_ms = ctl_now_ms();
    struct record record;
    do {
        enum err err = replay_peek(mirror->replay, &record, follower->message);
        if (err != OK) return err;
        journal_record(&mirror->journal, &record);
        err = replay_apply(mirror->replay, follower->message);
        if (err != OK) return err;
        follower->patient_ms = ctl_now_ms();
        follower->is_unreachable = false;
    } while (!is_batch_full(&mirror->journal) && follower->patient_ms - begin_ms < POLL_ARCHIVE_MS);
    return OK;
}

/* The last time at which the target is known to have lacked nothing. An idle source writes no entries. */
static uint64_t current_ms(const struct mirror *mirror, bool is_caught_up)
{
    const uint64_t entry_ms = mirror->import->time_ms;
    if (!is_caught_up) return entry_ms;
    const uint64_t idle_ms = mirror->options.location != NULL
                                 ? source_archive_current_ms(mirror->source)
                                 : (uint64_t)ctl_wall_ms();
    return idle_ms > entry_ms ? idle_ms : entry_ms;
}

static void show_status(struct follower *follower, enum err err)
{
    struct ctl_import *import = follower->mirror->import;
    const bool is_caught_up = err == ERR_MORE && follower->mirror->journal.size == 0;
    const char *state = is_caught_up ? "caught up" : "catching up";
    if (follower->status_ms != 0 && ctl_now_ms() - follower->status_ms < STATUS_MS) return;
    follower->status_ms = ctl_now_ms();
    const double lag_s = ((double)ctl_wall_ms() -
                          (double)current_ms(follower->mirror, is_caught_up)) /
                         1000;
    ctl_note(
        import->ctl, &import->progress, "%s: the target is at revision %" PRIu64 ", lag %.1f s",
        err == ERR_AGAIN ? "source unreachable" : state, import->revision, lag_s > 0 ? lag_s : 0);
}

bool mirror_follow(struct mirror *mirror)
{
    struct follower follower = {.mirror = mirror};
    struct store *store = mirror->dataset.store;
    while (mirror_is_ok(mirror)) {
        enum err err = OK;
        if (ctl_import_is_signalled() && follower.final_index == 0) {
            err = mirror->source->refresh(mirror->source, follower.message);
            if (err == OK) follower.final_index = mirror->source->last_index;
        }
        if (err == OK) err = read_batch(&follower);
        if ((err == OK || err == ERR_MORE || err == ERR_AGAIN) && dataset_is_settled(store)) {
            const bool is_done = follower.final_index != 0 &&
                                 store_applied_index(store) >= follower.final_index;
            if (is_done || mirror->journal.size > 0 ||
                ctl_now_ms() - follower.forwarded_ms >= HEARTBEAT_MS) {
                mirror_forward(mirror);
                follower.forwarded_ms = ctl_now_ms();
            }
            if (is_done || !mirror_is_ok(mirror)) break;
        }
        show_status(&follower, err);
        if (err != OK && !wait_for_source(&follower, err)) return false;
    }
    return true;
}
