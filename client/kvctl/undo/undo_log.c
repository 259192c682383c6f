/* Opens the logs of all shards, and reads them to the present while shards come and go. */
#include "client/kvctl/undo/undo_log.h"

#include <inttypes.h>

#include "client/kvctl/backup/fetch_node.h"
#include "client/kvctl/backup/source_live.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/undo/undo_find.h"
#include "client/kvctl/undo/undo_nodes.h"
#include "storage/base/mem.h"

#define POLL_MS 1
#define RETRY_MS 100

/* ---- shards ---------------------------------------------------------------------------------- */

void undo_log_unload(struct undo_shard *shard)
{
    txn_reader_close(&shard->reader);
    dataset_close(&shard->dataset);
    replay_close(shard->replay);
    if (shard->source != NULL) shard->source->close(shard->source);
    fetch_node_disconnect(&shard->node);
    buf_close(&shard->state);
    buf_close(&shard->streams);
}

static void load_pages(struct txn_reader *reader, const struct buf *pages)
{
    for (struct reader in = reader_of(buf_slice(pages)); in.at != in.end;)
        txn_reader_load(reader, reader_sized(&in));
}

void undo_log_restart(const struct undo *undo, struct undo_shard *shard)
{
    struct txn_reader *reader = &shard->reader;
    if (undo->reads_nodes || shard->replay == NULL) {
        txn_reader_init_partial(reader, shard->source, shard->name.id,
                                shard->source->manifest.base_index, shard->snapshot_time);
        load_pages(reader, &shard->state);
        load_pages(reader, &shard->streams);
    } else {
        txn_reader_init(reader, shard->source, shard->name.id, replay_store(shard->replay));
    }

    shard->owns_selection = false;
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if ((undo->databases >> database & 1) == 0) continue;
        shard->owns_selection |= undo->kind == UNDO_KEY
                                     ? txn_reader_owns(reader, database, undo->argument)
                                     : reader->ownership[database].slot_count > 0;
    }
}

uint64_t undo_log_snapshot_ms(const struct undo_shard *shard)
{
    return shard->source->manifest.base_index > 0 ? shard->source->snapshot_ms : 0;
}

/* Takes @source. */
static enum err load(struct undo *undo, struct undo_shard *shard, struct source *source)
{
    const struct source_point point = {
        .revision = revision_of(source->manifest.base_index, UINT16_MAX)};
    ctl_progress_end(&undo->import->progress);
    undo_log_unload(shard);
    shard->source = source;
    const enum err err = replay_open(undo->import->ctl, source, point, &shard->replay,
                                     undo->message);
    if (err == OK) undo_log_restart(undo, shard);
    return err;
}

static const struct cut_shard *find_in(const struct cut *cut, const struct cut_shard *name)
{
    const struct cut_shard *found = cut_find(cut, name->id);
    return found != NULL && (name->id == 0 || found->cluster_id == name->cluster_id) ? found : NULL;
}

static enum err add_shard(struct undo *undo, const struct cut_shard *name, bool is_removed)
{
    const struct cut_shard *saved = undo->reads_nodes ? NULL : find_in(&undo->set->cut, name);
    const struct cut_shard *started = find_in(&undo->start, name);
    struct source *source = NULL;
    for (uint32_t at = 0; at < undo->shard_count; at++) {
        const struct cut_shard *known = &undo->shards[at]->name;
        if (known->id == name->id && (name->id == 0 || known->cluster_id == name->cluster_id))
            return OK;
    }
    if (undo->shard_count == UNDO_SHARDS_MAX)
        return err_say(ERR_FULL, undo->message, "too many shards were added and removed since");
    if (saved != NULL) name = saved;
    if (saved != NULL || (!undo->reads_nodes && undo->set->input == NULL && !undo->is_writing)) {
        const enum err err = source_live_open(undo->set, name, (struct source_point){0}, &source,
                                              undo->message);
        if (err != OK && (is_removed || (saved != NULL && err != ERR_NOT_FOUND))) return err;
    }
    struct undo_shard *shard = undo->shards[undo->shard_count++] = mem_zero(sizeof *shard);
    *shard = (struct undo_shard){.name = *name,
                                 .start_index = started != NULL ? started->index : 0,
                                 .is_removed = is_removed,
                                 .is_oldest = source == NULL,
                                 .searched_index = UINT64_MAX};
    if (undo->reads_nodes) return undo_nodes_open(undo, shard);
    if (source == NULL)
        source = source_live_create(undo->import->ctl, name,
                                    undo->set->sources[0]->manifest.cluster_id);
    return load(undo, shard, source);
}

static enum err list_shards(struct undo *undo)
{
    struct cut cut;
    undo->has_released = false;
    enum err err = source_live_shards(undo->import->ctl, &cut, undo->message);
    const uint64_t cluster_id = undo->reads_nodes ? undo->start.shards[0].cluster_id
                                                  : undo->set->sources[0]->cluster_id;
    if (err == OK && cut.shards[0].cluster_id != cluster_id)
        return err_say(ERR_FOREIGN, undo->message,
                       "the source belongs to cluster %016" PRIx64
                       ", not to this one; use kvctl import to copy keys from it",
                       cluster_id);
    for (uint32_t at = 0; err == OK && at < undo->shard_count; at++)
        undo->shards[at]->is_removed = find_in(&cut, &undo->shards[at]->name) == NULL;
    for (uint32_t i = 0; err == OK && i < cut.count; i++)
        err = add_shard(undo, &cut.shards[i], false);
    return err;
}

/* A removed shard that cannot be read shows as a cutover without a release. */
static void add_removed(struct undo *undo, const struct cut *cut)
{
    for (uint32_t i = 1; i < cut->count; i++) {
        const uint32_t count = undo->shard_count;
        if (add_shard(undo, &cut->shards[i], true) == OK || undo->shard_count == count) continue;
        undo_log_unload(undo->shards[count]);
        mem_free(undo->shards[--undo->shard_count]);
    }
}

void undo_log_discover(struct undo *undo, uint64_t wall_ms)
{
    struct cut cut;
    if (!undo->reads_nodes && undo->set->input == NULL &&
        archive_cuts_at(&undo->set->archive, wall_ms, &cut, undo->message) == OK)
        add_removed(undo, &cut);
}

enum err undo_log_rewind(struct undo *undo, struct undo_shard *shard)
{
    if (undo->reads_nodes) return undo_nodes_rewind(undo, shard);
    const uint64_t base_index = shard->source->manifest.base_index;
    const uint64_t index = shard->source->earlier_index != 0 ? shard->source->earlier_index
                                                             : base_index - 1;
    const struct source_point point = {.revision = revision_of(index, UINT16_MAX)};
    struct source *source = NULL;
    enum err err = ERR_NOT_FOUND;
    if (!shard->is_oldest && base_index > 2)
        err = source_live_open(undo->set, &shard->name, point, &source, undo->message);
    shard->is_oldest = err == ERR_NOT_FOUND;
    return err == OK ? load(undo, shard, source) : err;
}

void undo_log_close(struct undo *undo)
{
    while (undo->shard_count > 0) {
        undo_log_unload(undo->shards[--undo->shard_count]);
        mem_free(undo->shards[undo->shard_count]);
    }
    keydir_destroy(undo->cutovers);
    keydir_destroy(undo->transactions);
    keydir_destroy(undo->batches);
    undo->cutovers = undo->transactions = undo->batches = NULL;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* Returns OK after a pause if the request that gave @err should be repeated, or @shard turns out to be removed. */
static enum err await_retry(struct undo *undo, const struct undo_shard *shard, enum err err,
                            int64_t *deadline_ms)
{
    char reason[ERR_MESSAGE_SIZE];
    if (*deadline_ms == 0) *deadline_ms = ctl_now_ms() + undo->import->timeout_ms;
    if (!ctl_import_is_running(undo->import)) return ERR_CLOSED;
    if (err == ERR_MORE) {
        (void)err_say(err, undo->message, "no node has the newest entries of the log");
    } else if (shard != NULL && shard->name.id != 0 && !shard->is_removed) {
        memcpy(reason, undo->message, sizeof reason);
        if (list_shards(undo) == OK && shard->is_removed) return OK;
        memcpy(undo->message, reason, sizeof reason);
    }
    if (err != ERR_MORE && err != ERR_AGAIN) return err;
    if (ctl_now_ms() > *deadline_ms) return ERR_AGAIN;
    ctl_sleep_ms(err == ERR_MORE ? POLL_MS : RETRY_MS);
    return OK;
}

static enum err list_patiently(struct undo *undo)
{
    enum err err = OK;
    for (int64_t deadline_ms = 0; err == OK && (err = list_shards(undo)) != OK;)
        err = await_retry(undo, NULL, err, &deadline_ms);
    return err;
}

static enum err take_cut(struct undo *undo, struct cut *cut)
{
    enum err err = OK;
    for (int64_t deadline_ms = 0;
         err == OK && (err = source_live_shards(undo->import->ctl, cut, undo->message)) != OK;)
        err = await_retry(undo, NULL, err, &deadline_ms);
    return err;
}

enum err undo_log_mark_start(struct undo *undo)
{
    return take_cut(undo, &undo->start);
}

/* A node that replies with an error has no usable replica of the shard, and forwards its reads. */
static bool is_replica_behind(struct undo *undo, const struct cut_shard *shard)
{
    const struct resp_node *reply = target_try(
        &undo->mirror.target, ctl_import_state_database(undo->import),
        TARGET_COMMAND("KV.BACKUP", slice_text("LOG"), TARGET_NUMBER(shard->index + 1),
                       slice_text("SHARD"), TARGET_NUMBER(shard->id)));
    for (uint32_t i = 1; i + 1 < reply->span; i += 2) {
        if (slice_equal(reply[i].text, slice_text("applied")))
            return (uint64_t)reply[i + 1].integer < shard->index;
    }
    return false;
}

enum err undo_log_await_replicas(struct undo *undo)
{
    struct target *target = &undo->mirror.target;
    struct cut cut;
    if (!target->may_be_stale || !target_is_ok(target)) return OK;

    const enum err err = take_cut(undo, &cut);
    const int64_t deadline_ms = ctl_now_ms() + undo->import->timeout_ms;
    /* Without shards, kvctl is connected to the leader. */
    for (uint32_t at = 0; err == OK && cut.count > 1 && at < cut.count; at++) {
        while (target_is_ok(target) && is_replica_behind(undo, &cut.shards[at])) {
            if (ctl_now_ms() > deadline_ms)
                return err_say(ERR_AGAIN, undo->message,
                               "%s lags behind the leader of shard %u, so its reads may be stale; "
                               "check kvctl doctor, and run the command again",
                               target->url.address, cut.shards[at].id);
            ctl_sleep_ms(RETRY_MS);
        }
    }
    return err;
}

enum err undo_log_open(struct undo *undo)
{
    undo->cutovers = keydir_create(0);
    undo->transactions = keydir_create(0);
    undo->batches = keydir_create(0);
    const enum err err = list_patiently(undo);
    if (err == OK && undo->kind != UNDO_SINCE && !undo->reads_nodes)
        add_removed(undo, &undo->set->cut);
    return err;
}

static enum err refresh(struct undo *undo, struct undo_shard *shard)
{
    enum err err = OK;
    for (int64_t deadline_ms = 0; err == OK && !shard->is_removed;) {
        err = shard->source->refresh(shard->source, undo->message);
        if (err == OK) break;
        err = await_retry(undo, shard, err, &deadline_ms);
    }
    return err;
}

enum err undo_log_refresh(struct undo *undo)
{
    enum err err = OK;
    for (uint32_t at = 0; err == OK && at < undo->shard_count; at++)
        err = refresh(undo, undo->shards[at]);
    return err;
}

struct undo_cutover undo_log_cutover(const struct keydir_entry *entry)
{
    struct undo_cutover cutover = {0};
    if (entry != NULL) undo_set_read(entry, &cutover, sizeof cutover);
    return cutover;
}

static void note_cutover(struct undo *undo, const struct txn_part *part)
{
    const struct slice id = slice_of(&part->cutover.id, sizeof part->cutover.id);
    struct undo_cutover cutover = undo_log_cutover(keydir_find(undo->cutovers, id));
    if (part->cutover.state == MIGRATION_RELEASED) {
        undo->has_released |= !cutover.is_released;
        cutover.is_released = true;
        cutover.target = part->cutover.peer;
        if (!cutover.is_owned) cutover.wall_ms = part->wall_ms;
    } else {
        cutover.is_owned = true;
        cutover.source = part->cutover.peer;
        cutover.wall_ms = part->wall_ms;
    }
    keydir_put(undo->cutovers, id, slice_of(&cutover, sizeof cutover), 0, 0, 0, (struct place){0},
               NULL);
}

enum err undo_log_next(struct undo *undo, struct undo_shard *shard, uint64_t last_index,
                       struct txn_part *part)
{
    struct txn_reader *reader = &shard->reader;
    for (int64_t deadline_ms = 0;;) {
        const uint64_t position = reader->position;
        enum err err = txn_reader_next(reader, last_index, part, undo->message);
        if (err == OK && reader->position < position) {
            ctl_progress_say(&undo->import->progress, "reading the log");
            if (!ctl_import_is_running(undo->import)) return ERR_CLOSED;
        }
        if (err == OK && part->cutover.state != MIGRATION_NONE) note_cutover(undo, part);
        undo->has_lost_log |= err == ERR_NOT_FOUND;
        if (err == OK || err == ERR_NOT_FOUND || (err == ERR_MORE && reader->index >= last_index))
            return err;
        err = await_retry(undo, shard, err, &deadline_ms);
        if (err != OK) return err;
        if (shard->is_removed) return ERR_NOT_FOUND;
    }
}

static enum err scan_shard(struct undo *undo, uint32_t at, undo_visitor *visit)
{
    struct undo_shard *shard = undo->shards[at];
    struct txn_part part;
    enum err err = OK;
    while (err == OK && undo_log_snapshot_ms(shard) >= undo->run.mistake_ms)
        err = undo_log_rewind(undo, shard);
    if (err == ERR_NOT_FOUND && undo->reads_nodes)
        return err_say(err, undo->message, "it begins after that time");
    if (err != OK && err != ERR_NOT_FOUND) return err;
    if (err == ERR_NOT_FOUND) undo_log_extend_gap(undo, undo_log_snapshot_ms(shard));

    err = refresh(undo, shard);
    while (err == OK && (err = undo_log_next(undo, shard, shard->source->last_index, &part)) == OK)
        visit(undo, at, &part);
    if (err == ERR_NOT_FOUND && !undo->reads_nodes)
        err = undo_nodes_read_retained(undo, at, shard->reader.index, shard->source->last_index,
                                       visit);
    undo_log_restart(undo, shard);
    return err == ERR_MORE ? OK : err;
}

void undo_log_extend_gap(struct undo *undo, uint64_t wall_ms)
{
    if (wall_ms >= undo->run.mistake_ms && wall_ms > undo->gap_end_ms) undo->gap_end_ms = wall_ms;
}

enum err undo_log_scan(struct undo *undo, undo_visitor *visit)
{
    struct keydir_cursor cursor;
    enum err err = OK;
    for (uint32_t at = 0; err == OK && at < undo->shard_count; at++)
        err = scan_shard(undo, at, visit);

    /* Slots have arrived from a shard that was removed, together with its log. */
    for (const struct keydir_entry *entry = keydir_seek(undo->cutovers, slice_text(""), &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        const struct undo_cutover cutover = undo_log_cutover(entry);
        if (!cutover.is_released) undo_log_extend_gap(undo, cutover.wall_ms);
    }
    return err;
}

/* ---- reaching the present -------------------------------------------------------------------- */

static void note_gap(struct undo *undo, uint64_t wall_ms)
{
    if (wall_ms < undo->run.mistake_ms) wall_ms = undo->run.mistake_ms;
    if (undo->gap_ms == 0 || wall_ms < undo->gap_ms) undo->gap_ms = wall_ms;
}

static bool has_planned_slots(const struct undo *undo, const struct txn_reader *reader)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        if (undo->plan[database] != NULL && reader->ownership[database].slot_count > 0) return true;
    }
    return false;
}

/* The reader needs the shard's present state to continue, which only a snapshot has. */
static enum err skip_gap(struct undo *undo, struct undo_shard *shard)
{
    struct ctl *ctl = undo->import->ctl;
    struct source *source = NULL;
    struct replay *replay = NULL;
    const uint64_t wall_ms = shard->reader.wall_ms;
    ctl_progress_end(&undo->import->progress);
    if (has_planned_slots(undo, &shard->reader)) note_gap(undo, wall_ms);
    enum err err = source_cluster_open(ctl, shard->name.id != 0 ? &shard->name : NULL, &source,
                                       undo->message);
    if (err == FETCH_NODE_SHARDED)
        err = source_cluster_open(ctl, &(struct cut_shard){.cluster_id = shard->source->cluster_id},
                                  &source, undo->message);
    if (err == OK) err = replay_open(ctl, source, (struct source_point){0}, &replay, undo->message);
    if (err == OK)
        txn_reader_init(&shard->reader, shard->source, shard->name.id, replay_store(replay));
    if (has_planned_slots(undo, &shard->reader)) note_gap(undo, wall_ms);
    replay_close(replay);
    if (source != NULL) source->close(source);
    return err;
}

static enum err read_to_present(struct undo *undo, uint32_t at)
{
    struct undo_shard *shard = undo->shards[at];
    struct txn_part part;
    enum err err = refresh(undo, shard);
    while (err == OK) {
        err = undo_log_next(undo, shard, shard->source->last_index, &part);
        if (err == OK) undo_plan_note(undo, at, &part);
        if (err == ERR_NOT_FOUND && !shard->is_removed && !undo->is_planned && !undo->reads_nodes) {
            const uint64_t index = shard->reader.index;
            err = skip_gap(undo, shard);
            if (err == OK)
                err = undo_nodes_read_retained(undo, at, index, shard->reader.index,
                                               undo_plan_note);
            if (err == OK) err = refresh(undo, shard);
        }
    }
    if (err != ERR_MORE && err != ERR_NOT_FOUND) return err;
    /* A shard is removed only after it has released all slots. */
    if (shard->is_removed ? !has_planned_slots(undo, &shard->reader) : err == ERR_MORE) return OK;
    if (undo->is_planned && (undo->gap_ms == 0 || !shard->is_removed))
        return err_say(ERR_AGAIN, undo->message,
                       "the cluster no longer has the log since the undo began, so later changes "
                       "could be overwritten; run the command again");
    note_gap(undo, shard->reader.wall_ms);
    return OK;
}

static enum err reach_start(struct undo *undo, uint32_t at)
{
    struct undo_shard *shard = undo->shards[at];
    struct keydir_cursor cursor;
    struct txn_part part;
    enum err err = OK;
    while (err == OK && shard->reader.index > shard->start_index)
        err = undo_log_rewind(undo, shard);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    replay_close(shard->replay);
    shard->replay = NULL;
    while ((err = undo_log_next(undo, shard, shard->start_index, &part)) == OK)
        undo_plan_note(undo, at, &part);
    for (const struct keydir_entry *entry =
             keydir_seek(shard->reader.decisions, slice_text(""), &cursor);
         entry != NULL; entry = keydir_next(&cursor))
        undo_find_add_distributed(undo, keydir_entry_key(entry));
    return err == ERR_MORE || err == ERR_NOT_FOUND ? OK : err;
}

enum err undo_log_reach_start(struct undo *undo)
{
    enum err err = OK;
    for (uint32_t at = 0; err == OK && at < undo->shard_count; at++) err = reach_start(undo, at);
    return err;
}

/* Whether the logs lack one side of a migration after the mistake, and with it the changes of the slots there. */
static bool is_incomplete(const struct undo *undo, struct undo_cutover cutover)
{
    if (cutover.wall_ms < undo->run.mistake_ms) return false;
    if (!cutover.is_released) return true;
    for (uint32_t at = 0; !cutover.is_owned && at < undo->shard_count; at++) {
        const struct undo_shard *shard = undo->shards[at];
        if (shard->name.id == cutover.target && undo_log_snapshot_ms(shard) >= cutover.wall_ms)
            return true;
    }
    return false;
}

enum err undo_log_catch_up(struct undo *undo)
{
    struct keydir_cursor cursor;
    enum err err = OK;
    /* Before writing, a second pass finds the release of each cutover that the first has seen. */
    const uint32_t pass_count = undo->is_writing ? 1 : 2;
    for (uint32_t pass = 0; pass < pass_count; pass++) {
        for (uint32_t at = 0; err == OK && at < undo->shard_count; at++) {
            err = read_to_present(undo, at);
            if (err == OK && undo->has_released) err = list_patiently(undo);
        }
    }
    if (undo->is_writing || undo_compares_states(undo)) return err;
    for (const struct keydir_entry *entry = keydir_seek(undo->cutovers, slice_text(""), &cursor);
         entry != NULL; entry = keydir_next(&cursor)) {
        if (is_incomplete(undo, undo_log_cutover(entry))) note_gap(undo, undo->run.mistake_ms);
    }
    return err;
}
