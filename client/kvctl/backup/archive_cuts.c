#include "client/kvctl/backup/archive_cuts.h"

#include <inttypes.h>

#include "client/kvctl/backup/archive_catalog.h"
#include "client/kvctl/backup/archive_journal.h"

uint64_t archive_cuts_sum(const struct cut *cut)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < cut->count; i++) sum += cut->shards[i].index;
    return sum;
}

enum err archive_cuts_get(struct archive *archive, const struct archive_object *object,
                          struct buf *payload, char *message)
{
    char name[OBJECT_NAME_SIZE];
    struct cut cut;
    const enum err err = archive_get(archive, object, payload, message);
    if (err != OK) return err;
    for (struct reader reader = reader_of(buf_slice(payload)); cut_decode(&reader, &cut);) {
        if (reader.at == reader.end) return OK;
    }
    payload->size = 0;
    return err_say(ERR_CORRUPT, message, "the object %s is corrupt",
                   archive_format_name(object, name));
}

/* Returns the first of the objects that may have cuts after the start of number @at: another archiver's overlap it. */
static uint64_t first_overlapping(const struct archive_objects *objects, uint64_t at)
{
    const struct archive_object *object = &objects->items[at];
    while (at > 0 && objects->items[at - 1].wall_ms + ARCHIVE_CUTS_SPAN_MS > object->wall_ms) at--;
    return at;
}

/* Finds the cuts on both sides of @wall_ms. */
static enum err find_around(struct archive *archive, uint64_t wall_ms, struct cut *before,
                            struct cut *after, char *message)
{
    struct archive_objects objects = {0};
    struct buf payload = {0};
    struct cut cut;
    uint64_t later = 0;
    *before = *after = (struct cut){0};
    enum err err = archive_journal_find(archive, ARCHIVE_CUTS, 0, &objects, message);
    while (later < objects.count && objects.items[later].wall_ms <= wall_ms) later++;
    for (uint64_t i = later > 0 ? first_overlapping(&objects, later - 1) : 0;
         i <= later && i < objects.count; i++) {
        err = archive_cuts_get(archive, &objects.items[i], &payload, message);
        if (err != OK) break;
        struct reader reader = reader_of(buf_slice(&payload));
        while (cut_decode(&reader, &cut) && cut.wall_ms <= wall_ms) {
            if (cut_follows(&cut, before) ||
                (!cut_follows(before, &cut) && cut.wall_ms > before->wall_ms))
                *before = cut;
        }
        if (after->count == 0) *after = cut;
    }
    archive_objects_close(&objects);
    buf_close(&payload);
    return err;
}

enum err archive_cuts_newest(struct archive *archive, struct cut *cut, char *message)
{
    struct archive_head head;
    struct cut none;
    enum err err = archive_journal_refresh(archive, message);
    *cut = (struct cut){0};
    if (err != OK) return err;
    err = archive_get_head(archive, &head, message);
    if (err == OK && !head.is_sharded) return OK;
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT) return err;
    const bool has_head = err == OK;
    err = find_around(archive, UINT64_MAX, cut, &none, message);
    if (err != OK || (!has_head && cut->count == 0)) return err;
    const uint64_t index = cut->shards[0].index;
    if (has_head && (index > head.cut_index ||
                     (index == head.cut_index && archive_cuts_sum(cut) >= head.cut_sum)))
        return OK;
    return err_say(ERR_CORRUPT, message,
                   "%s is missing or corrupt, so the end of the archive is unknown: give --at",
                   has_head ? "the newest object in cuts/" : "the head object");
}

static bool reaches(const struct archive_catalog *catalog, uint64_t index)
{
    for (uint64_t i = 0; i < catalog->snapshots.count; i++) {
        const struct archive_object range = archive_catalog_range(catalog,
                                                                  &catalog->snapshots.items[i]);
        if (range.first_index <= index && index <= range.index) return true;
    }
    return false;
}

enum err archive_cuts_check(struct archive *archive, const struct cut *cut, char *message)
{
    const uint64_t cluster_id = archive->cluster_id;
    enum err err = cut->count > 0 ? OK
                                  : err_say(ERR_CORRUPT, message,
                                            "there is no consistent cut of the shards yet");
    for (const struct cut_shard *shard = cut->shards; shard < cut->shards + cut->count && err == OK;
         shard++) {
        struct archive_catalog catalog = {0};
        archive_select(archive, shard->id != 0 ? cluster_id : 0, shard->cluster_id);
        err = archive_catalog_load(archive, 0, &catalog, message);
        if (err == OK && !reaches(&catalog, shard->index))
            err = err_say(ERR_CORRUPT, message,
                          "shard %u cannot be restored to the newest cut (index %" PRIu64
                          "): objects are missing",
                          shard->id, shard->index);
        archive_catalog_close(&catalog);
    }
    archive_select(archive, 0, cluster_id);
    return err;
}

enum err archive_cuts_at(struct archive *archive, uint64_t wall_ms, struct cut *cut, char *message)
{
    struct cut before = {0};
    struct cut after = {0};
    enum err err = archive_journal_refresh(archive, message);
    if (err == OK) err = find_around(archive, wall_ms, &before, &after, message);
    *cut = before;
    if (before.wall_ms == wall_ms) return err;
    cut->count = 0;
    for (uint32_t id = 0; id < SHARDS_MAX; id++) {
        const struct cut_shard *shard = cut_find(&before, id);
        if (shard == NULL) shard = cut_find(&after, id);
        if (shard != NULL) cut->shards[cut->count++] = *shard;
    }
    return err;
}

/* Leaves the last cut in @cut if none follows @current. */
static bool find_following(const struct buf *payload, const struct cut *current, struct cut *cut)
{
    if (payload->size == 0) return false;
    for (struct reader reader = reader_of(buf_slice(payload));
         reader.at != reader.end && cut_decode(&reader, cut);) {
        if (cut_follows(cut, current)) return true;
    }
    return false;
}

enum err archive_cuts_next(struct archive *archive, struct archive_cuts *cache,
                           const struct cut *current, struct cut *cut, char *message)
{
    struct archive_objects objects = {0};
    uint64_t at = 0;
    cut->count = 0;
    if (find_following(&cache->payload, current, cut)) return OK;
    object_store_set_patient(archive->store, NULL);
    enum err err = archive_journal_poll(archive, message);
    if (err == OK)
        err = archive_journal_find(archive, ARCHIVE_CUTS, cache->object.index, &objects, message);
    while (at + 1 < objects.count && objects.items[at + 1].index < current->shards[0].index) at++;
    if (objects.count > 0) {
        at = first_overlapping(&objects, at);
        cache->object = objects.items[at];
    }
    for (; at < objects.count && err == OK; at++) {
        err = archive_cuts_get(archive, &objects.items[at], &cache->payload, message);
        if (err == OK && find_following(&cache->payload, current, cut)) break;
    }
    archive_objects_close(&objects);
    return err;
}
