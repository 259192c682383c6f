/* Rebuilds the state of the source's shards in temporary stores. */
#include "client/kvctl/copy/mirror.h"

#include <inttypes.h>

#include "client/kvctl/backup/fetch_node.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/hash.h"
#include "storage/base/list.h"
#include "storage/base/mem.h"

static void close_shard(struct mirror *mirror, uint32_t id)
{
    struct mirror_shard *shard = mirror->shards[id];
    if (shard == NULL) return;
    journal_close(&shard->journal);
    dataset_close(&shard->dataset);
    replay_close(shard->replay);
    mem_free(shard);
    mirror->shards[id] = NULL;
}

void mirror_unload(struct mirror *mirror)
{
    /* What was found beyond the loaded state does not apply to the next one. */
    mirror->status.end.snapshot_index = 0;
    while (mirror->shard_end > 0) close_shard(mirror, --mirror->shard_end);
    source_set_close(mirror->set);
    mem_free(mirror->owners);
    mirror->set = NULL;
    mirror->owners = NULL;
    mirror->encoder.dataset = NULL;
}

enum err mirror_open_source(struct mirror *mirror, struct source_point point, char *message)
{
    struct source_options options = mirror->options;
    char cluster[sizeof mirror->cluster];
    if (mirror->set != NULL) return OK;
    options.point = point;
    const enum err err = source_set_open(mirror->import->ctl, &options, &mirror->set, message);
    if (err != OK) return err;
    (void)snprintf(cluster, sizeof cluster, "%016" PRIx64, mirror->set->sources[0]->cluster_id);
    if (mirror->cluster[0] != 0 && !streq(cluster, mirror->cluster))
        return err_say(ERR_FOREIGN, message, "the source is now another cluster");
    mirror->options.cluster = memcpy(mirror->cluster, cluster, sizeof cluster);
    return OK;
}

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    const struct mirror_shard *shard = LIST_ITEM(source, struct mirror_shard, interruptible);
    if (!ctl_import_is_running(shard->mirror->import))
        return err_say(ERR_CLOSED, message, "interrupted");
    mirror_set_state(shard->mirror, STANDBY_LOADING);
    return shard->source->read_file(shard->source, file_id, offset, data, size, message);
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    const struct mirror_shard *shard = LIST_ITEM(source, struct mirror_shard, interruptible);
    if (!ctl_import_is_running(shard->mirror->import))
        return err_say(ERR_CLOSED, message, "interrupted");
    if (shard->dataset.store == NULL) mirror_set_state(shard->mirror, STANDBY_LOADING);
    const enum err err = shard->source->read_log(shard->source, index, records, message);
    source->state_hash = shard->source->state_hash;
    return err;
}

static enum err open_replay(struct mirror *mirror, uint32_t at, char *message)
{
    struct source_set *set = mirror->set;
    const uint8_t id = set->cut.shards[at].id;
    enum err err = source_set_acquire(set, at, message);
    if (err != OK) return err;
    struct mirror_shard *shard = mirror->shards[id] = mem_zero(sizeof *shard);
    mirror->shard_end = id + 1u;
    shard->mirror = mirror;
    shard->source = set->sources[at];
    shard->interruptible = *shard->source;
    shard->interruptible.read_file = read_file;
    shard->interruptible.read_log = read_log;
    err = replay_open_subset(set->ctl, &shard->interruptible, source_set_point(set, at),
                             mirror_passes_subset(mirror->passes), &shard->replay, message);
    if (err != OK) close_shard(mirror, id);
    return err;
}

/* Advances the first @count shards of a running cluster to a new cut. Doing so after each download keeps them within
 * the log that the nodes retain. */
static enum err catch_up(struct mirror *mirror, uint32_t count, char *message)
{
    struct source_set *set = mirror->set;
    struct cut cut;
    enum err err = fetch_node_cut(set->ctl, FETCH_NODE_CUT_MS, &cut, message);
    for (uint32_t at = 0; at < count && err == OK; at++) {
        const struct cut_shard *shard = &set->cut.shards[at];
        if (at >= cut.count || cut.shards[at].id != shard->id ||
            cut.shards[at].cluster_id != shard->cluster_id)
            return err_say(
                ERR_AGAIN, message,
                "a shard was added or removed during the download: run the command again");
        err = replay_advance(mirror->shards[shard->id]->replay,
                             revision_of(cut.shards[at].index, UINT16_MAX), message);
    }
    if (err == OK) set->cut = cut;
    return err;
}

bool mirror_resolve(struct mirror *mirror)
{
    const struct cut *cut = &mirror->set->cut;
    const uint32_t end = mirror->shard_end;
    struct keydir *decisions = keydir_create(0);
    struct dataset_intents intents[SHARDS_MAX] = {0};
    bool is_usable = true;
    for (const struct cut_shard *goal = cut->shards; goal < cut->shards + cut->count; goal++) {
        const struct mirror_shard *shard = mirror->shards[goal->id];
        if (shard == NULL) continue;
        dataset_list_decisions(shard->dataset.store, decisions);
        /* A shard that has passed the cut to settle may depend on entries that the others lack. */
        is_usable &= cut->count == 1 || shard->outcome_index <= goal->index;
    }
    for (uint32_t id = 0; id < end && is_usable; id++) {
        if (mirror->shards[id] == NULL) continue;
        intents[id] = dataset_read_intents(&mirror->shards[id]->dataset, decisions);
        is_usable = !mirror->follows || !intents[id].is_bulk;
    }
    for (uint32_t id = 0; id < end; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        if (shard != NULL && is_usable && shard->journal.dataset != NULL) {
            journal_record_intents(&shard->journal, &intents[id]);
        } else if (shard != NULL && is_usable) {
            dataset_set_intents(&shard->dataset, &intents[id]);
        }
        buf_close(&intents[id].effects);
    }
    keydir_destroy(decisions);
    return is_usable;
}

static void set_clock(struct mirror_shard *shard)
{
    const struct mirror *mirror = shard->mirror;
    struct dataset *dataset = &shard->dataset;
    const uint64_t then_ms = store_moment(dataset->store).wall_ms;
    /* The cluster's clock decides what has expired. A wrong local clock must not drop keys. */
    dataset->now_ms = mirror->target.is_cluster ? target_now_ms(&mirror->target) : then_ms;
    dataset->offset_ms = store_offset(dataset->store, UINT64_MAX);
    if (mirror->resumes_ttls && dataset->now_ms > then_ms)
        dataset->shift_ms = dataset->now_ms - then_ms;
}

static enum err open_datasets(struct mirror *mirror, char *message)
{
    const int64_t database = mirror->import->only_database;
    struct store *first = replay_store(mirror->shards[0]->replay);
    mirror->owners = slot_owners_create();
    for (uint8_t id = 0; id < (uint8_t)mirror->shard_end; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        if (shard == NULL) continue;
        shard->dataset.store = replay_store(shard->replay); /* mirror_resolve() adds the overlay. */
        const enum err err = slot_owners_add(mirror->owners, id, shard->dataset.store, message);
        if (err != OK) return err;
    }
    if (!(mirror->follows ? mirror_settle(mirror) : mirror_resolve(mirror))) return ERR_MORE;
    for (uint32_t id = 0; id < mirror->shard_end; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        if (shard == NULL) continue;
        set_clock(shard);
        if (mirror->follows) journal_init(&shard->journal, &shard->dataset);
    }
    if (mirror->follows && !mirror->set->is_sharded && mirror->set->options.point.revision == 0 &&
        slot_owners_is_sharded(first))
        return err_say(ERR_AGAIN, message, "the archive has no consistent cut of the shards yet");
    return source_set_check(mirror->set, first, mirror->owners,
                            database < 0 ? UINT32_MAX : 1u << database, message);
}

enum err mirror_open_shards(struct mirror *mirror, struct source_point point, char *message)
{
    ctl_progress_end(&mirror->import->progress);
    enum err err = mirror_open_source(mirror, point, message);
    for (uint32_t at = 0; err == OK && at < mirror->set->cut.count; at++) {
        err = source_set_tolerate(mirror->set, at, open_replay(mirror, at, message), message);
        if (err == OK && mirror->set->is_sharded && mirror->options.location == NULL)
            err = catch_up(mirror, at + 1, message);
    }
    return err == OK ? open_datasets(mirror, message) : err;
}

struct mirror_shard *mirror_owner(const struct mirror *mirror, uint32_t database, struct slice key)
{
    return mirror
        ->shards[mirror->shard_end > 1 ? slot_owners_find(mirror->owners, database, key) : 0];
}

bool mirror_has_same_slots(const struct mirror *mirror, uint32_t id)
{
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct ownership_record record;
        if (!ownership_read(replay_store(mirror->shards[id]->replay), id, database, &record))
            return false;
        if ((mirror->owners->shards[database] >> id & 1) != 0 &&
            !slot_rules_equal(&record.rules, &mirror->owners->rules[database]))
            return false;
        for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
            if (ownership_has_slot(&record, slot) != (mirror->owners->ids[database][slot] == id))
                return false;
        }
    }
    return true;
}

struct target_checkpoint mirror_checkpoint(const struct mirror *mirror)
{
    const struct dataset *first = &mirror->shards[0]->dataset;
    struct target_checkpoint checkpoint = {.index = store_applied_index(first->store),
                                           .time_ms = mirror->set->is_consistent
                                                          ? mirror->set->cut.wall_ms
                                                          : store_moment(first->store).wall_ms,
                                           .offset_ms = first->offset_ms,
                                           .state_hash = spaces_hash(store_spaces(first->store))};
    for (uint32_t id = 1; id < mirror->shard_end; id++) {
        if (mirror->shards[id] == NULL) continue;
        const struct dataset *dataset = &mirror->shards[id]->dataset;
        const uint64_t parts[] = {spaces_hash(store_spaces(dataset->store)),
                                  (uint64_t)store_offset(dataset->store, UINT64_MAX)};
        checkpoint.state_hash = hash64_seeded(parts, sizeof parts, checkpoint.state_hash);
    }
    return checkpoint;
}
