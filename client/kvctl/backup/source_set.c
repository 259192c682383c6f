#include "client/kvctl/backup/source_set.h"

#include <inttypes.h>

#include "client/kvctl/backup/backup_shards.h"
#include "client/kvctl/backup/fetch_node.h"
#include "client/kvctl/backup/replay.h"
#include "client/kvctl/backup/source_archive.h"
#include "client/kvctl/backup/source_live.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/mem.h"
#include "storage/format/effect.h"

#define POLL_PATIENCE_MS 1000

static enum err find_file_cut(struct source_set *set, char *message)
{
    set->input = mem_zero(sizeof *set->input);
    struct backup *backup = &set->input->backup;
    enum err err = backup_input_open(set->input, set->ctl, &set->options, message);
    if (err != OK || !backup->header.is_sharded) return err;
    err = backup_shards_cut(backup, &set->cut);
    if (err != OK)
        return backup_input_corrupt(set->input, err, BACKUP_SHARDS_CUT, 0,
                                    "the list of shards is missing or corrupt", message);
    backup->header.made_ms =
        set->cut.wall_ms; /* The header was written before the cut was taken. */
    if (set->options.point.wall_ms != 0 && set->options.point.wall_ms < set->cut.wall_ms)
        set->cut.wall_ms = 0;
    return OK;
}

static enum err find_archive_cut(struct source_set *set, char *message)
{
    const struct source_point point = set->options.point;
    const enum err err = source_archive_choose(set->ctl, &set->options, &set->archive, message);
    if (err != OK) return err;
    return point.wall_ms != 0 ? archive_cuts_at(&set->archive, point.wall_ms, &set->cut, message)
                              : archive_cuts_newest(&set->archive, &set->cut, message);
}

static enum err find_cut(struct source_set *set, char *message)
{
    const char *location = set->options.location;
    if (location != NULL)
        return object_store_is_url(location) ? find_archive_cut(set, message)
                                             : find_file_cut(set, message);
    const enum err err = source_cluster_open(set->ctl, NULL, &set->sources[0], message);
    return err == FETCH_NODE_SHARDED
               ? fetch_node_cut(set->ctl, FETCH_NODE_CUT_MS, &set->cut, message)
               : err;
}

static enum err reject_revision(uint64_t revision, char *message)
{
    return err_say(
        ERR_INVALID, message,
        "each shard has its own revisions, so --rev %" PRIu64 " is ambiguous: give --at "
        "TIME, or --rev SHARD:REVISION as `kvctl history` prints it after before=; 0:%" PRIu64
        " names shard 0, also before the first `shard add`",
        revision, revision);
}

/* A bare revision denotes a point before the first shard was added, and only if no other shard's log has reached it.
 * The revisions that clients see in other shards exceed that point, so source_set_check() rejects them. */
static bool is_ambiguous(const struct cut *cut, uint64_t revision)
{
    for (uint32_t at = 1; at < cut->count; at++) {
        if (revision_index(revision) <= cut->shards[at].index) return true;
    }
    return cut->count > 1 && revision_index(revision) > cut->shards[0].index;
}

/* Leaves out the other shards if --rev names only shard 0, at a point before the first shard was added. */
static enum err drop_later_shards(struct source_set *set, char *message)
{
    const uint64_t *revisions = set->options.shard_revisions;
    const struct source_point point = {.revision = revisions[0] | UINT16_MAX};
    struct source *source = NULL;
    struct replay *replay = NULL;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if ((revisions[id] != 0) != (id == 0)) return OK;
    }
    enum err err = source_set_open_at(set, 0, point, &source, message);
    if (err != OK) return err;
    err = replay_open(set->ctl, source, point, &replay, message);
    if (err == OK && !slot_owners_is_sharded(replay_store(replay))) set->cut.count = 1;
    replay_close(replay);
    source->close(source);
    return err;
}

static enum err resolve_point(struct source_set *set, char *message)
{
    const struct source_options *options = &set->options;
    set->is_sharded = set->cut.count > 0;
    set->is_consistent = set->is_sharded && options->point.revision == 0 &&
                         (options->point.wall_ms == 0 ||
                          options->point.wall_ms == set->cut.wall_ms);
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        if (options->shard_revisions[id] == 0) continue;
        if (id != 0 && cut_find(&set->cut, id) == NULL)
            return err_say(ERR_INVALID, message,
                           "--rev: the newest state of the backup has no shard %u; use --at", id);
        set->is_consistent = false;
    }
    if (options->point.revision != 0 && is_ambiguous(&set->cut, options->point.revision))
        return reject_revision(options->point.revision, message);
    if (!set->is_sharded || options->point.revision != 0) set->cut.count = 1;
    return set->cut.count > 1 ? drop_later_shards(set, message) : OK;
}

enum err source_set_open(struct ctl *ctl, const struct source_options *options,
                         struct source_set **set, char *message)
{
    struct source_set *opened = mem_zero(sizeof *opened);
    opened->ctl = ctl;
    opened->options = *options;
    enum err err = find_cut(opened, message);
    if (err == OK) err = resolve_point(opened, message);
    if (err == OK && !opened->is_consistent && opened->cut.count > 1)
        err = source_set_align(opened, message);
    if (err == OK) err = source_set_acquire(opened, 0, message);
    if (err != OK) source_set_close(opened);
    *set = err == OK ? opened : NULL;
    return err;
}

struct source_point source_set_point(const struct source_set *set, uint32_t at)
{
    const struct source_options *options = &set->options;
    const struct cut_shard *shard = &set->cut.shards[at];
    if (options->shard_revisions[shard->id] != 0)
        return (struct source_point){.revision = options->shard_revisions[shard->id]};
    if (!set->is_sharded || options->location == NULL || options->point.revision != 0 ||
        (options->point.wall_ms != 0 && !set->is_consistent))
        return options->point;
    return (struct source_point){.revision = revision_of(shard->index, UINT16_MAX)};
}

enum err source_set_open_saved(struct source_set *set, const struct cut_shard *shard,
                               struct source_point point, struct source **source, char *message)
{
    struct source_options options = set->options;
    options.point = point;
    options.parent_id = shard->id != 0 ? set->archive.cluster_id : 0;
    options.history_id = shard->id != 0 ? shard->cluster_id : set->archive.cluster_id;
    if (!set->is_sharded) shard = NULL;
    if (options.location == NULL) return source_cluster_open(set->ctl, shard, source, message);
    if (set->input != NULL) return source_file_open(set->input, shard, point, source, message);
    return source_archive_open(set->ctl, &options, source, message);
}

enum err source_set_open_at(struct source_set *set, uint32_t at, struct source_point point,
                            struct source **source, char *message)
{
    return (set->options.is_live ? source_live_open : source_set_open_saved)(
        set, &set->cut.shards[at], point, source, message);
}

enum err source_set_acquire(struct source_set *set, uint32_t at, char *message)
{
    if (set->sources[at] != NULL) return OK;
    return source_set_open_at(set, at, source_set_point(set, at), &set->sources[at], message);
}

void source_set_release(struct source_set *set, uint32_t at)
{
    if (set->sources[at] != NULL) set->sources[at]->close(set->sources[at]);
    set->sources[at] = NULL;
}

enum err source_set_tolerate(struct source_set *set, uint32_t at, enum err err, char *message)
{
    char reason[ERR_MESSAGE_SIZE];
    if (err == OK || at == 0) return err;
    memcpy(reason, message, sizeof reason);
    const bool may_skip = err == ERR_NOT_FOUND && !set->is_consistent &&
                          set->options.point.wall_ms != 0;
    return err_say(may_skip ? OK : err, may_skip ? set->skipped : message, "shard %u: %s",
                   set->cut.shards[at].id, reason);
}

enum err source_set_check(const struct source_set *set, struct store *first,
                          const struct slot_owners *owners, uint32_t databases, char *message)
{
    char problem[ERR_MESSAGE_SIZE];
    char time[TIMESTAMP_SIZE];
    if (set->options.point.revision != 0 && slot_owners_is_sharded(first))
        return reject_revision(set->options.point.revision, message);
    if (slot_owners_check(owners, databases, problem) == OK) return OK;
    const bool has_cut = !set->is_consistent && set->options.point.wall_ms != 0 &&
                         set->cut.wall_ms != 0;
    return err_say(
        ERR_NOT_FOUND, message, "cannot restore that point: %s there; %s%s (%s)", problem,
        has_cut ? "the last consistent cut before it is --at " : "choose another one with --at",
        has_cut ? timestamp_format(set->cut.wall_ms, time) : "",
        set->skipped[0] != 0 ? set->skipped
                             : "they moved around then, or their shard is not in the backup");
}

enum err source_set_poll(struct source_set *set, bool is_newest, struct cut *cut, char *message)
{
    if (set->options.location == NULL)
        return fetch_node_cut(set->ctl, POLL_PATIENCE_MS, cut, message);
    const enum err err = is_newest ? archive_cuts_newest(&set->archive, cut, message)
                                   : archive_cuts_next(&set->archive, &set->cuts, &set->cut, cut,
                                                       message);
    if (err == OK && cut->count == 0)
        return err_say(ERR_AGAIN, message, "the archive's cuts have disappeared");
    return err == OK || err == ERR_NEWER || err == ERR_CORRUPT ? err : ERR_AGAIN;
}

void source_set_close(struct source_set *set)
{
    if (set == NULL) return;
    for (uint32_t i = 0; i < SHARDS_MAX; i++) source_set_release(set, i);
    if (set->input != NULL) backup_input_close(set->input);
    mem_free(set->input);
    buf_close(&set->cuts.payload);
    archive_close(&set->archive);
    mem_free(set);
}
