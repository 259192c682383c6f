/* Copies whole keys and function libraries to the target. */
#include "client/kvctl/copy/mirror.h"

#include <inttypes.h>

#include "node/shard/shard.h"
#include "node/types/rdb_function.h"
#include "storage/base/hash.h"

bool mirror_selects(const struct mirror *mirror, uint32_t database)
{
    return mirror->import->only_database < 0 || mirror->import->only_database == database;
}

bool mirror_selects_all(const struct mirror *mirror)
{
    return mirror->import->only_database < 0 && mirror->import->prefix.size == 0;
}

static void show_progress(const struct mirror_walk *walk)
{
    char text[CTL_IMPORT_TEXT_SIZE];
    uint64_t total = 0;
    for (uint32_t id = 0; id < walk->mirror->shard_end; id++) {
        const struct mirror_shard *shard = walk->mirror->shards[id];
        if (shard != NULL)
            total += spaces_sum_keys(store_spaces(shard->dataset.store), keydir_visible);
    }
    (void)snprintf(text, sizeof text, "%s: %" PRIu64 " of at most %" PRIu64 " keys", walk->activity,
                   walk->count, total);
    ctl_progress_say(&walk->mirror->import->progress, text);
}

bool mirror_next(struct mirror_walk *walk)
{
    struct mirror *mirror = walk->mirror;
    while (mirror_is_ok(mirror)) {
        if (walk->shard != NULL && mirror_selects(mirror, walk->database) &&
            dataset_next(&walk->cursor, &walk->item)) {
            if (++walk->count % 64 == 0 || walk->item.type != KEY_STRING) show_progress(walk);
            mirror->encoder.dataset = &walk->shard->dataset;
            const struct keydir *corrupt = mirror->corrupt[walk->database];
            if (ctl_import_includes(mirror->import, walk->database, walk->item.key) &&
                (corrupt == NULL || keydir_find(corrupt, walk->item.key) == NULL) &&
                mirror_owner(mirror, walk->database, walk->item.key) == walk->shard)
                return true;
        } else if (walk->next_part == SPACE_DATABASES * SHARDS_MAX) {
            break;
        } else {
            walk->database = walk->next_part / SHARDS_MAX;
            walk->shard = mirror->shards[walk->next_part++ % SHARDS_MAX];
            if (walk->shard == NULL) continue;
            walk->stored = store_databases(walk->shard->dataset.store)[walk->database];
            walk->cursor = dataset_keys(&walk->shard->dataset, walk->stored,
                                        mirror->import->prefix);
        }
    }
    return false;
}

enum encoder_result mirror_encode(struct mirror *mirror, uint32_t database,
                                  const struct dataset_item *item, struct rdb_entry *entry)
{
    struct dataset *dataset = mirror->encoder.dataset =
        &mirror_owner(mirror, database, item->key)->dataset;
    return encoder_entry(&mirror->encoder, store_databases(dataset->store)[database], item, entry);
}

bool mirror_put(struct mirror *mirror, uint32_t database, const struct dataset_item *item)
{
    struct ctl_import *import = mirror->import;
    struct rdb_entry entry;
    const enum encoder_result result = mirror_encode(mirror, database, item, &entry);
    if (result == ENCODER_FIELD_TTLS) target_reject_field_ttls(&mirror->target, item->key);
    if (result != ENCODER_OK) return result != ENCODER_EXPIRED;
    mirror->target.avoids_restore = mirror->encoder.is_ambiguous;
    const char *why = ctl_import_key_error(0, item->key);
    if (why == NULL) why = ctl_import_put(import, &entry);
    if (why != NULL) ctl_import_skip(import, database, item->key, why);
    if (why != NULL && mirror->follows)
        ctl_import_fail(import, CTL_REFUSED, "skipped",
                        "--follow cannot continue without that key");
    return true;
}

void mirror_copy_libraries(struct mirror *mirror, bool prunes)
{
    struct buf payload = {0};
    if (!mirror_selects_all(mirror)) return;
    const uint64_t count = dataset_libraries(&mirror->shards[0]->dataset, &payload);
    rdb_function_seal(&payload);
    const uint64_t hash = hash64(payload.data, payload.size);
    if (mirror_is_ok(mirror) && hash != mirror->libraries_hash && (prunes || count > 0)) {
        (void)target_call(&mirror->target, 0,
                          TARGET_ARGS(slice_text("FUNCTION"), slice_text("RESTORE"),
                                      buf_slice(&payload),
                                      slice_text(prunes ? "FLUSH" : "REPLACE")));
        mirror->write_count++;
    }
    mirror->libraries_hash = hash;
    mirror->import->library_count = count;
    buf_close(&payload);
}

void mirror_copy(struct mirror *mirror, bool prunes)
{
    struct ctl_import *import = mirror->import;
    struct target *target = &mirror->target;
    import->copy_count++;
    mirror->libraries_hash = 0;
    for (uint32_t id = 0; id < mirror->shard_end; id++) {
        struct mirror_shard *shard = mirror->shards[id];
        if (shard != NULL)
            shard->dataset.offset_ms = store_offset(shard->dataset.store, UINT64_MAX);
    }
    target_commit(target, &(struct target_checkpoint){0});
    mirror_copy_libraries(mirror, prunes);
    if (prunes) mirror_prune(mirror);
    for (struct mirror_walk walk = {.mirror = mirror, .activity = "copying"}; mirror_next(&walk);) {
        if (!target_use(target, ctl_import_target(import, walk.database))) break;
        if (!mirror_put(mirror, walk.database, &walk.item)) {
            import->expired_count++;
            if (prunes) ctl_import_delete(import, ctl_bytes(walk.item.key));
        }
        target_commit_if_full(target);
    }
    mirror_commit(mirror);
}
