/* The archiver's thread for one shard. It reads the log, within the shard's part of the memory budget. */
#include "client/kvctl/backup/archive_stream_inner.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/kvctl/backup/archive_catalog.h"
#include "client/kvctl/backup/cutoff.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/mem.h"

#define APPLY_MS 3000 /* A follower may apply an entry this much earlier than the leader. */
#define BUDGET_SIZE (32u * MIB) /* Of all shards' buffers, and again of their large records. */
#define BUFFER_SIZE_MAX (16u * MIB)
#define DIRECT_SIZE MIB /* This much log bypasses the journal, which would write it again. */
#define OUTBOX_SIZE (8u * MIB)

STATIC_CHECK(BUFFER_SIZE_MAX + RECORD_SIZE_MAX + MIB <= ARCHIVE_PAYLOAD_SIZE_MAX,
             "a buffer fits in an object");

static struct archive *enter_lane(struct archive_shard *shard)
{
    struct archive_lane *lane = &shard->archiver->lanes[shard->id.id % ARCHIVE_STREAM_LANE_COUNT];
    (void)pthread_mutex_lock(&lane->lock);
    archiver_select(&lane->archive, shard);
    return &lane->archive;
}

static enum err leave_lane(struct archive_shard *shard, enum err err)
{
    (void)pthread_mutex_unlock(
        &shard->archiver->lanes[shard->id.id % ARCHIVE_STREAM_LANE_COUNT].lock);
    return err;
}

static bool is_full(const struct archive_shard *shard)
{
    const uint64_t size = shard->records.size;
    return size >= BUFFER_SIZE_MAX ||
           (size >= DIRECT_SIZE && size * shard->archiver->shard_count >= BUDGET_SIZE);
}

/* ---- writing --------------------------------------------------------------------------------- */

/* Records that the store has everything up to @index, or a gap for it. */
static void skip_to(struct archive_shard *shard, uint64_t index)
{
    archiver_lock(shard->archiver);
    shard->sealed_index = shard->durable_index = index;
    archiver_unlock(shard->archiver);
    shard->has_gap = false;
    shard->next_index = index + 1;
}

static enum err write_gap(struct archive_shard *shard, uint64_t index, char *message)
{
    const struct archive_object gap = {.kind = ARCHIVE_GAP,
                                       .cluster_id = shard->id.cluster_id,
                                       .first_index = shard->next_index,
                                       .index = index};
    const enum err err = leave_lane(shard, archive_put_marker(enter_lane(shard), &gap, message));
    if (err != OK) return err;
    if (gap.first_index > 1) {
        ctl_note(&shard->ctl, &(struct ctl_progress){0},
                 "recorded a gap: the entries %" PRIu64 " to %" PRIu64
                 " are not archived, because the nodes no longer retain them all; taking a new "
                 "snapshot (a higher node option retention covers longer outages)",
                 gap.first_index, index);
    }
    shard->gap_index = index;
    skip_to(shard, index);
    return OK;
}

/* Skips what another archiver has shipped meanwhile, or else records a gap up to the leader's newest entry. */
static enum err skip_lost_entries(struct archive_shard *shard, char *message)
{
    const struct archive_object archived = {.index = shard->next_index - 1};
    struct archive_catalog catalog = {0};
    enum err err = leave_lane(
        shard, archive_catalog_load(enter_lane(shard), shard->next_index, &catalog, message));
    const uint64_t index = archive_catalog_range(&catalog, &archived).index;
    archive_catalog_close(&catalog);
    if (err == OK && index > archived.index) {
        skip_to(shard, index);
        return OK;
    }
    if (err == OK) err = fetch_log_refresh(&shard->fetch, message);
    if (err != OK) return err;
    const uint64_t newest = shard->fetch.leader_index;
    return write_gap(shard, newest > shard->next_index ? newest - 1 : shard->next_index, message);
}

static enum err flush(struct archive_shard *shard, bool is_direct, char *message)
{
    struct archiver *archiver = shard->archiver;
    struct archive_object *object = &shard->pending;
    const struct archive *keys = &archiver->lanes[0].archive;
    struct buf bytes = {0};
    object->cluster_id = shard->id.cluster_id;
    object->key_id = keys->key_id;
    if (is_direct) {
        const enum err err = leave_lane(shard, archive_put(enter_lane(shard), object,
                                                           buf_slice(&shard->records),
                                                           shard->state_hash, message));
        if (err != OK) return err;
    } else {
        archive_seal(keys, object, buf_slice(&shard->records), shard->state_hash, &bytes);
    }
    archiver_lock(archiver);
    if (!is_direct) archive_format_add_item(object, buf_slice(&bytes), &archiver->outbox);
    if (is_direct) shard->durable_index = object->index;
    if (is_direct) shard->head.log = *object;
    shard->sealed_index = object->index;
    archiver_unlock(archiver);
    archiver->large_size -= shard->large_size;
    shard->large_size = 0;
    shard->unchecked_size += object->size;
    object->size = 0;
    buf_close(&shard->records);
    buf_close(&bytes);
    return OK;
}

/* ERR_MORE: there is nothing to do yet. */
static enum err write_step(struct archive_shard *shard, bool is_urgent, char *message)
{
    struct archiver *archiver = shard->archiver;
    const uint64_t goal = shard->goal_index;
    archiver_lock(archiver);
    const bool is_direct = archiver->is_legacy || shard->records.size >= DIRECT_SIZE ||
                           archiver->outbox.size >= OUTBOX_SIZE ||
                           archiver->journal_size >= archiver_journal_size(archiver) + OUTBOX_SIZE;
    /* An object that overtook the outbox would leave a hole after a crash. */
    const bool may_write = shard->durable_index == shard->sealed_index;
    archiver_unlock(archiver);
    if (shard->records.size == 0)
        return shard->has_gap && may_write ? skip_lost_entries(shard, message) : ERR_MORE;
    const bool is_due = is_urgent || shard->has_gap || is_full(shard) ||
                        ctl_now_ms() >= shard->flush_ms ||
                        (shard->pending.first_index <= goal && goal <= shard->pending.index);
    return is_due && (may_write || !is_direct) ? flush(shard, is_direct, message) : ERR_MORE;
}

/* ---- reading --------------------------------------------------------------------------------- */

void archive_shard_describe(struct archive_object *object, struct slice records,
                            int64_t clock_offset_ms)
{
    for (uint64_t at = 0, size = 0; at < records.size; at += size) {
        struct record record;
        const enum err err = record_decode_trusted(slice_of(records.data + at, records.size - at),
                                                   &record, &size);
        CHECK(err == OK);
        if (object->size > 0) CHECK(record.index == object->index + 1);
        const uint64_t wall_ms = cutoff_wall_ms(&record, clock_offset_ms);
        clock_offset_ms = (int64_t)(wall_ms - record.stamp_ms);
        if (object->size == 0)
            *object = (struct archive_object){
                .kind = ARCHIVE_LOG, .first_index = record.index, .wall_min_ms = wall_ms};
        if (wall_ms < object->wall_min_ms) object->wall_min_ms = wall_ms;
        if (wall_ms > object->wall_ms) object->wall_ms = wall_ms;
        object->index = record.index;
        object->size += size;
        object->fingerprint = fetch_log_fingerprint(records.data + at);
    }
}

/* Like fetch_log_read(), also once the cluster has become sharded. */
static enum err read_log(struct archive_shard *shard, uint64_t index, struct buf *records,
                         char *message)
{
    struct fetch_node *node = &shard->fetch.node;
    const enum err err = fetch_log_read(&shard->fetch, index, records, message);
    if (err != FETCH_NODE_SHARDED || node->is_sharded) return err;
    shard->archiver->is_sharded = true;
    fetch_node_select_shard(node, &(struct cut_shard){.cluster_id = node->cluster_id});
    return fetch_log_read(&shard->fetch, index, records, message);
}

/* Reads until the node has no more, or the buffer is full, so that a slow store gets large objects. */
static enum err read_step(struct archive_shard *shard, char *message)
{
    struct archiver *archiver = shard->archiver;
    struct fetch_log *fetch = &shard->fetch;
    struct buf *records = &shard->records;
    const int64_t end_ms = ctl_now_ms() + ARCHIVE_STREAM_FLUSH_MS / 2;
    while (!shard->has_gap && !is_full(shard) && ctl_now_ms() < end_ms) {
        const uint64_t start = records->size;
        const uint64_t large_size = fetch->deferred_size;
        if (large_size > 0 && atomic_fetch_add(&archiver->large_size, large_size) >= BUDGET_SIZE) {
            archiver->large_size -= large_size;
            break;
        }
        fetch->defers_large = large_size == 0;
        fetch->deferred_size = 0;
        const enum err err = read_log(shard, shard->next_index, records, message);
        if (records->size == start) archiver->large_size -= large_size;
        shard->has_gap = err == ERR_NOT_FOUND;
        if (err != OK) return shard->has_gap ? OK : err;
        if (fetch->deferred_size > 0) continue;
        if (records->size == start) break;
        if (start == 0) shard->flush_ms = ctl_now_ms() + ARCHIVE_STREAM_FLUSH_MS;
        archive_shard_describe(&shard->pending,
                               slice_of(records->data + start, records->size - start),
                               fetch->clock_offset_ms);
        shard->large_size += large_size;
        shard->state_hash = fetch->state_hash;
        shard->next_index = shard->pending.index + 1;
        if (shard->next_index > fetch->applied_index) break;
    }
    return OK;
}

void *archive_shard_run(void *argument)
{
    struct archive_shard *shard = argument;
    struct fetch_log *fetch = &shard->fetch;
    shard->result = shard->is_resumed ? OK : archive_shard_resume(shard, shard->reading.message);
    for (bool is_last = shard->result != OK; !is_last;) {
        const uint64_t before = shard->next_index;
        is_last = shard->is_cancelled;
        if (!is_last && ctl_now_ms() >= shard->reading.next_ms) {
            const enum err err = read_step(shard, shard->reading.message);
            is_last = err == ERR_FOREIGN;
            if (is_last) shard->result = err;
            if (!is_last) archive_retry_note(&shard->reading, &shard->ctl, err);
            if (!is_last) shard->leader_index = fetch->leader_index;
        }
        if (ctl_now_ms() >= shard->writing.next_ms) {
            const enum err err = write_step(shard, is_last || shard->reading.failed_ms != 0,
                                            shard->writing.message);
            if (err != ERR_MORE) archive_retry_note(&shard->writing, &shard->ctl, err);
        }
        /* This extends the restorable time also while another shard prevents cuts. */
        archiver_lock(shard->archiver);
        if (!is_last && shard->sealed_index >= fetch->leader_index)
            shard->head.wall_ms = fetch->leader_wall_ms;
        archiver_unlock(shard->archiver);
        if (!is_last && (shard->next_index == before || shard->next_index > fetch->applied_index))
            ctl_sleep_ms(ARCHIVE_STREAM_POLL_MS);
    }
    shard->has_ended = true;
    return NULL;
}

/* ---- startup --------------------------------------------------------------------------------- */

/* Reads the end of the log, which checks the nodes' version, the user's permissions and fetch.last_fingerprint. */
static enum err probe_cluster(struct archive_shard *shard, char *message)
{
    struct buf records = {0};
    struct fetch_log *fetch = &shard->fetch;
    const uint64_t last_index = fetch->last_index;
    const uint64_t last_fingerprint = fetch->last_fingerprint;
    enum err err = fetch_log_refresh(fetch, message);
    fetch->refresh_ms = INT64_MAX; /* A periodic refresh has a short timeout. */
    if (err == OK) err = read_log(shard, fetch->leader_index + 1, &records, message);
    fetch->refresh_ms = 0;
    /* The records are discarded, so they must not replace the one that is compared. */
    fetch->last_index = last_index;
    fetch->last_fingerprint = last_fingerprint;
    fetch->is_compared = false;
    fetch->deferred_size = 0;
    buf_close(&records);
    return err;
}

/* A cluster's id derives from its configuration, so a cluster that was wiped and started again has the same one. */
static enum err check_history(struct archive_shard *shard, const struct archive_catalog *catalog,
                              char *message)
{
    struct fetch_log *fetch = &shard->fetch;
    const int64_t end_ms = ctl_now_ms() + APPLY_MS;
    if (catalog->logs.count > 0) {
        const struct archive_object *last = &catalog->logs.items[catalog->logs.count - 1];
        if (last->key_id != 0 && shard->archiver->lanes[0].archive.key_id == 0)
            return err_say(ERR_INVALID, message,
                           "the archive is encrypted: give --recipient, or use another URL");
        fetch->last_index = last->index;
        fetch->last_fingerprint = last->fingerprint;
    }
    enum err err = probe_cluster(shard, message);
    while (err == OK && fetch->leader_index < catalog->last_index) {
        ctl_sleep_ms(ARCHIVE_STREAM_POLL_MS);
        err = ctl_now_ms() < end_ms ? probe_cluster(shard, message) : ERR_FOREIGN;
    }
    if (err != ERR_FOREIGN) return err;
    return err_say(
        err, message,
        "the archive holds another history of cluster %016" PRIx64
        ": the cluster was created or restored again with the same id; use a new URL for it",
        shard->id.cluster_id);
}

static enum err choose_format(struct archiver *archiver, struct archive *archive, char *message)
{
    bool is_legacy = false;
    if (archiver->options->converts) return OK;
    const enum err err = archive_legacy_detect(archive, &is_legacy, message);
    archiver->is_legacy = is_legacy;
    if (is_legacy)
        ctl_note(archiver->ctl, &(struct ctl_progress){0},
                 "keeping the archive in the format of release 0.3; once every kvctl that reads it "
                 "is upgraded, add --format 3, which needs fewer requests");
    return err;
}

enum err archive_shard_resume(struct archive_shard *shard, char *message)
{
    struct archiver *archiver = shard->archiver;
    struct archive_catalog catalog = {0};
    enum err err = probe_cluster(shard, message);
    if (err != OK) return err;
    if (shard->id.id == 0)
        archiver->cluster_id = shard->id.cluster_id = shard->fetch.node.cluster_id;
    struct archive *archive = enter_lane(shard);
    err = archive_catalog_load(archive, ARCHIVE_CATALOG_RECENT, &catalog, message);
    if (err == OK && catalog.logs.count == 0 && catalog.from_index > 0)
        err = archive_catalog_load(archive, 0, &catalog, message);
    if (err == OK && shard->id.id != 0) err = archive_register(archive, false, message);
    if (err == OK && shard->id.id == 0) err = choose_format(archiver, archive, message);
    if (leave_lane(shard, err) == OK) err = check_history(shard, &catalog, message);
    uint64_t index = archive_objects_last_index(&catalog.logs);
    if (index < archive_objects_last_index(&catalog.gaps))
        index = archive_objects_last_index(&catalog.gaps);
    if (index < catalog.floor_index) index = catalog.floor_index - 1;
    skip_to(shard, index);
    shard->head = catalog.head;
    shard->leader_index = shard->fetch.leader_index;
    archive_catalog_close(&catalog);
    /* A new archive's log starts before its first snapshot. */
    if (err == OK && index == 0 && shard->leader_index > 1)
        err = write_gap(shard, shard->leader_index - 1, message);
    if (err != OK) return err;
    ctl_note(&shard->ctl, &(struct ctl_progress){0},
             "archiving cluster %016" PRIx64 "%s%s to %s from index %" PRIu64 ", %s, keeping %s",
             archiver->cluster_id, shard->fetch.node.is_sharded ? " shard " : "",
             shard->fetch.node.shard_text, archive->url, shard->next_index,
             archive->key_id != 0 ? "encrypted" : "not encrypted",
             archiver->options->keep != NULL ? archiver->options->keep : "everything (see --keep)");
    shard->is_resumed = true;
    return OK;
}

struct archive_shard *archive_shard_create(struct archiver *archiver, struct cut_shard id)
{
    struct archive_shard *shard = mem_zero(sizeof *shard);
    shard->archiver = archiver;
    shard->id = id;
    shard->fetch.node.ctl = &shard->ctl;
    shard->fetch.defers_large = true;
    if (id.id != 0) fetch_node_select_shard(&shard->fetch.node, &id);
    for (size_t i = 0; i < 2; i++) {
        (void)snprintf(shard->activities[i], sizeof shard->activities[i], "%s the log%s%.3s",
                       i == 0 ? "reading" : "archiving", id.id != 0 ? " of shard " : "",
                       shard->fetch.node.shard_text);
    }
    shard->reading = (struct archive_retry){.activity = shard->activities[0], .delay_max_ms = 500};
    shard->writing = (struct archive_retry){.activity = shard->activities[1], .delay_max_ms = 2000};
    shard->uploading = (struct archive_retry){.activity = "archiving a snapshot",
                                              .delay_max_ms = 30000};
    shard->pruning = (struct archive_retry){.activity = "pruning", .delay_max_ms = 600000};
    return shard;
}

void archive_shard_destroy(struct archive_shard *shard)
{
    shard->archiver->large_size -= shard->large_size;
    fetch_node_disconnect(&shard->fetch.node);
    kv_close(shard->ctl.kv);
    buf_close(&shard->records);
    mem_free(shard);
}
