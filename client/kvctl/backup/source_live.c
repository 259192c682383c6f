#include "client/kvctl/backup/source_live.h"

#include "client/kvctl/backup/fetch_log.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

struct live_source {
    struct source source; /* Borrows the manifest of the saved source. */
    struct source *saved; /* NULL: there is none. */
    uint64_t saved_index; /* Later entries are read from the cluster. */
    struct fetch_log log;
};

static enum err read_file(struct source *source, uint64_t file_id, uint64_t offset, void *data,
                          uint64_t size, char *message)
{
    struct source *saved = ((struct live_source *)source)->saved;
    return saved->read_file(saved, file_id, offset, data, size, message);
}

/* A cluster that was created again has the same id. The last saved record shows whether it has the same history. */
static void expect_last(struct fetch_log *log, struct slice records)
{
    struct record record;
    for (uint64_t at = 0, size = 0; at < records.size; at += size) {
        const struct slice rest = slice_of(records.data + at, records.size - at);
        if (record_decode_trusted(rest, &record, &size) != OK) return;
        log->last_index = record.index;
        log->last_fingerprint = fetch_log_fingerprint(rest.data);
        log->is_compared = false;
    }
}

static enum err read_log(struct source *source, uint64_t index, struct buf *records, char *message)
{
    struct live_source *self = (struct live_source *)source;
    if (index <= self->saved_index) {
        const enum err err = self->saved->read_log(self->saved, index, records, message);
        source->state_hash = self->saved->state_hash;
        if (err == OK) expect_last(&self->log, buf_slice(records));
        return err;
    }
    records->size = 0;
    enum err err = fetch_log_read(&self->log, index, records, message);
    if (err == FETCH_NODE_SHARDED) {
        fetch_node_select_shard(&self->log.node,
                                &(struct cut_shard){.cluster_id = source->cluster_id});
        err = fetch_log_read(&self->log, index, records, message);
    }
    source->state_hash = self->log.state_hash;
    return err;
}

static enum err refresh(struct source *source, char *message)
{
    struct live_source *self = (struct live_source *)source;
    const enum err err = fetch_log_refresh(&self->log, message);
    if (err != OK) return err;
    if (self->log.leader_index < self->saved_index)
        return err_say(ERR_FOREIGN, message,
                       "the cluster's log is shorter than the saved one: it was created again");
    source->last_index = self->log.leader_index;
    return OK;
}

static void close_source(struct source *source)
{
    struct live_source *self = (struct live_source *)source;
    if (self->saved != NULL) self->saved->close(self->saved);
    fetch_node_disconnect(&self->log.node);
    mem_free(self);
}

static struct source *create(struct ctl *ctl, const struct cut_shard *shard, struct source state,
                             struct source *saved)
{
    struct live_source *self = mem_zero(sizeof *self);
    state.read_file = read_file;
    state.read_log = read_log;
    state.refresh = refresh;
    state.close = close_source;
    self->source = state;
    self->saved = saved;
    self->saved_index = state.last_index;
    /* A follower may learn of a commit only with the next heartbeat. */
    self->log.node.prefers_leader = true;
    self->log.switch_ms = INT64_MAX;
    self->log.node.ctl = ctl;
    self->log.node.cluster_id = state.cluster_id;
    if (shard->id != 0) fetch_node_select_shard(&self->log.node, shard);
    return &self->source;
}

struct source *source_live_create(struct ctl *ctl, const struct cut_shard *shard,
                                  uint64_t storage_id)
{
    const struct source empty = {.cluster_id = shard->cluster_id,
                                 .manifest.cluster_id = storage_id};
    return create(ctl, shard, empty, NULL);
}

static enum err open_newest(struct source_set *set, const struct cut_shard *shard,
                            struct source **saved, char *message)
{
    const enum err err = source_set_open_saved(set, shard, (struct source_point){0}, saved,
                                               message);
    if (err != OK || set->input == NULL) return err;
    /* Any revision but the newest makes a file offer its log. */
    const struct source_point point = {.revision = revision_of((*saved)->manifest.base_index, 0)};
    (*saved)->close(*saved);
    return source_set_open_saved(set, shard, point, saved, message);
}

enum err source_live_open(struct source_set *set, const struct cut_shard *shard,
                          struct source_point point, struct source **source, char *message)
{
    char ignored[ERR_MESSAGE_SIZE];
    struct source *saved = NULL;
    const bool has_point = point.revision != 0 || point.wall_ms != 0;
    enum err err = has_point ? source_set_open_saved(set, shard, point, &saved, message)
                             : open_newest(set, shard, &saved, message);
    /* The file of a sharded backup opens for any later revision. */
    if (err == OK && revision_index(point.revision) > saved->last_index) {
        saved->close(saved);
        err = err_say(ERR_NOT_FOUND, message, "its log ends before that point");
    }
    if (err == OK) *source = create(set->ctl, shard, *saved, saved);
    if (err != ERR_NOT_FOUND || !has_point || open_newest(set, shard, &saved, ignored) != OK)
        return err;
    struct source *live = create(set->ctl, shard, *saved, saved);
    const bool is_later = point.revision != 0 ? revision_index(point.revision) > saved->last_index
                                              : point.wall_ms > saved->snapshot_ms;
    struct buf records = {0};
    const bool is_reachable = is_later && refresh(live, ignored) == OK &&
                              read_log(live, saved->last_index + 1, &records, ignored) == OK;
    buf_close(&records);
    if (is_reachable) *source = live;
    if (!is_reachable) close_source(live);
    return is_reachable ? OK : err;
}

enum err source_live_shards(struct ctl *ctl, struct cut *cut, char *message)
{
    struct fetch_log *log = mem_zero(sizeof *log);
    struct buf records = {0};
    log->node.ctl = ctl;
    enum err err = fetch_log_refresh(log, message);
    if (err == OK) err = fetch_log_read(log, log->leader_index + 1, &records, message);
    *cut = (struct cut){
        .count = 1, .shards[0] = {.cluster_id = log->node.cluster_id, .index = log->leader_index}};
    fetch_node_disconnect(&log->node);
    buf_close(&records);
    mem_free(log);
    return err == FETCH_NODE_SHARDED ? fetch_node_cut(ctl, FETCH_NODE_CUT_MS, cut, message) : err;
}
