#include "storage/store_partitions.h"

#include "storage/base/check.h"
#include "storage/hint_build.h"
#include "storage/store_memory.h"
#include "storage/store_space.h"

#define SORT_SIZE 20u /* Bytes per key for sorting (keysort.h), which later hold the trees. */
#define EFFECT_SIZE_TYPICAL 256u /* Used to estimate the number of effects. */
/* The lists of replaced effects may take this fraction of the index's limit, a little more than after startup. */
#define HISTORY_SHARE 12u

void store_partitions_begin(struct store_partitions *partitions, struct store *store,
                            uint32_t pass_count)
{
    const uint32_t cpu_count = store->config.disk->cpu_count;
    uint64_t expected = 0;
    *partitions = (struct store_partitions){.store = store, .count = cpu_count > 0 ? cpu_count : 1};
    if (partitions->count > STORE_PARTITIONS_MAX) partitions->count = STORE_PARTITIONS_MAX;
    for (uint32_t i = 0; i < store->manifest.file_count && pass_count == 1; i++) {
        expected += store->manifest.files[i].used / EFFECT_SIZE_TYPICAL / partitions->count;
    }
    /* A table never shrinks, and few keys with large values must not leave one that fills a small node. */
    const struct store_startup *startup = store->config.startup;
    if (expected > startup->size_max / KIB) expected = startup->size_max / KIB;
    for (uint32_t i = 0; i < partitions->count; i++) {
        struct store_partition *partition = &partitions->list[i];
        *partition = (struct store_partition){.store = store,
                                              .number = i,
                                              .count = partitions->count,
                                              .modulus = partitions->count * pass_count};
        if (i > 0) spaces_init(&partition->own_spaces, store->config.hash_seed);
        partition->spaces = i == 0 ? &store->spaces : &partition->own_spaces;
        partition->catalog = i == 0 ? &store->catalog : &partition->own;
        spaces_bulk_begin(partition->spaces, expected);
        if (i == 0) continue;
        partition->own.horizon = store->catalog.horizon;
        for (uint32_t k = 0; k < store->manifest.file_count; k++) {
            (void)file_catalog_add(&partition->own, &store->manifest.files[k]);
        }
    }
    /* Compaction has dropped only earlier deletes. */
    recent_deletes_start(&partitions->list[0].deletes,
                         revision_of(store->removed_index, BATCH_EFFECTS_MAX));
}

void store_partitions_select(struct store_partitions *partitions, uint32_t pass)
{
    const struct store *store = partitions->store;
    for (uint32_t i = 0; i < partitions->count; i++) {
        struct store_partition *partition = &partitions->list[i];
        partition->pass = pass;
        memcpy(partition->flush_revisions, store->flush_revisions, sizeof store->flush_revisions);
    }
}

/* ---- on parallel threads: a partition must not touch another partition's data ------------------------------ */

static bool is_grace_key(const struct hint_entry *entry)
{
    return reserved_in(entry->space, entry->key) && slice_equal(entry->key, STORE_GRACE_KEY);
}

/* Call before the @databases, a mask, are flushed. */
static COLD void measure_flush(struct store_partition *partition, uint32_t databases)
{
    for (uint32_t left = databases; left != 0; left &= left - 1) {
        (void)store_grace_measure(&partition->flushes, partition->catalog,
                                  (uint32_t)__builtin_ctz(left));
    }
}

static void apply_one(struct store_partition *partition, struct file_info *file,
                      const struct hint_entry *entry)
{
    const uint64_t flush_revision = partition->flush_revisions[space_database(entry->space)];
    if (entry->kind == EFFECT_FLUSH) {
        measure_flush(partition, 1u << space_database(entry->space));
    } else if (is_grace_key(entry)) {
        if (entry->kind == EFFECT_PUT && entry->value.size == sizeof(uint16_t))
            measure_flush(partition, get_u16(entry->value.data));
        /* Only the first partition may start a grace period. That key is deleted again at once. */
        if (partition->number != 0) return;
    }

    if (entry->revision < flush_revision && entry->kind != EFFECT_FLUSH) {
        const uint64_t size = align_up(EFFECT_HEADER_SIZE + entry->key.size + entry->value_size, 8);
        file->told += size;
        /* Whether a skipped put was still live at the flush is not known. */
        if (entry->kind == EFFECT_PUT && partition->pass == 0) partition->flushes.flushed += size;
        file_catalog_replaced(partition->catalog, file, revision_index(flush_revision), size);
        if (reserved_in(entry->space, entry->key)) store_note_reserved(partition->store, entry);
    } else if (partition->number == 0) {
        store_apply_entry(partition->store, file, entry);
    } else if (entry->kind != EFFECT_FLUSH) {
        store_apply_to(partition->spaces, partition->catalog, file, entry);
        /* Each tracked value belongs to one key, so only one partition writes it. */
        if (reserved_in(entry->space, entry->key)) store_note_reserved(partition->store, entry);
    } else { /* The first partition applies the rest of the flush. */
        spaces_flush(partition->spaces, space_database(entry->space));
        file_catalog_flush(partition->catalog, space_database(entry->space),
                           revision_index(entry->revision));
    }
}

/* A node with more memory may have written a file that alone is too much for this one. */
static bool is_too_big(const struct store_partition *partition)
{
    const struct store_startup *startup = partition->store->config.startup;
    /* The limit allows for hints of the usual size. */
    const uint64_t usual_size = startup->size_max / 8;
    const uint64_t hint_size = partition->reader.file_size;
    const bool is_whole = partition->store->config.subset ==
                          NULL; /* A subset only counts its keys. */
    const uint64_t extra = is_whole && hint_size > usual_size ? hint_size - usual_size : 0;
    return spaces_sum(partition->spaces, keydir_used) * partition->count + extra >
           startup->size_max;
}

static bool is_own(const struct store_partition *partition, const struct hint_entry *entry)
{
    const struct keydir *any = partition->spaces->keydirs[0]; /* All keydirs share a seed. */
    if (partition->modulus == 1) return true;
    /* A later pass skips what the flushes removed, and must keep the keys of the earlier passes. */
    if (entry->kind == EFFECT_FLUSH || is_grace_key(entry)) return partition->pass == 0;
    const uint32_t share = partition->pass * partition->count + partition->number;
    return keydir_partition(any, entry->key, partition->modulus) == share;
}

static void note_delete(struct store_partition *partition, const struct hint_entry *entry)
{
    struct recent_deletes *deletes = &partition->deletes;
    if (entry->kind != EFFECT_DELETE || space_has_elements(entry->space) ||
        entry->revision <= deletes->start_revision)
        return;
    if (entry->revision <= partition->delete_revision) {
        /* A hint was corrupt, and is being applied again. */
        recent_deletes_start(deletes, partition->delete_revision);
        return;
    }
    /* Another partition may have the last write of an expired key, so it counts as the latest possible one. */
    const bool is_expiry = (entry->flags & EFFECT_FLAG_EXPIRED) != 0;
    recent_deletes_add(deletes, entry->space, entry->key, entry->revision,
                       entry->revision - is_expiry);
    partition->delete_revision = entry->revision;
}

static void apply_partition(void *context)
{
    struct store_partition *partition = context;
    struct hint_entry entries[KEYDIR_WARM_MAX * STORE_PARTITIONS_MAX];
    struct file_info *file = file_catalog_find(partition->catalog, partition->file);
    uint32_t count = 0;
    while ((partition->err = hint_reader_some(&partition->reader, entries,
                                              KEYDIR_WARM_MAX * partition->count, &count)) == OK) {
        uint32_t own = 0;
        for (uint32_t i = 0; i < count; i++) {
            if (partition->number == 0 && partition->pass == 0) note_delete(partition, &entries[i]);
            if (is_own(partition, &entries[i]) && store_indexes(partition->store, &entries[i]))
                entries[own++] = entries[i];
        }
        for (uint32_t i = 0; i < own; i++) {
            const uint32_t left = own - i;
            if (i % KEYDIR_WARM_MAX == 0) {
                spaces_warm(partition->spaces, &entries[i],
                            left < KEYDIR_WARM_MAX ? left : KEYDIR_WARM_MAX, true);
            }
            apply_one(partition, file, &entries[i]);
        }
        if (is_too_big(partition)) {
            partition->err = ERR_TOO_BIG;
            return;
        }
    }
    if (partition->err == ERR_NOT_FOUND) partition->err = OK;
}

static void sort_partition(void *context)
{
    const struct spaces *spaces = ((struct store_partition *)context)->spaces;
    SPACES_EACH(space, spaces->made) keydir_bulk_sort(spaces->keydirs[space]);
}

static void build_partition(void *context)
{
    const struct store_partition *partition = context;
    const struct spaces *spaces = &partition->store->spaces;
    SPACES_EACH(space, spaces->made) {
        keydir_bulk_build(spaces->keydirs[space], partition->number, partition->count);
    }
}

/* ---- on the calling thread --------------------------------------------------------------------------------- */

static void run_parallel(struct store_partitions *partitions, void (*work)(void *partition))
{
    void *list[STORE_PARTITIONS_MAX];
    for (uint32_t i = 0; i < partitions->count; i++) list[i] = &partitions->list[i];
    disk_share(partitions->store->config.disk, work, list, partitions->count);
}

static void store_readahead_done(struct disk_op *op)
{
    ((struct store_readahead *)op->owner)->is_done = true;
}

/* Starts reading the hint of @file. */
static enum err readahead_begin(struct store_partitions *partitions, const struct log_file *file)
{
    struct disk *disk = partitions->store->config.disk;
    struct store_readahead *ahead = &partitions->ahead;
    char name[HINT_NAME_SIZE];
    uint64_t size = 0;
    hint_name(name, partitions->store->config.folder, file->number);
    *ahead = (struct store_readahead){.handle = -1};
    enum err err = disk->open(disk->context, name, false, &ahead->handle);
    if (err != OK) return err;
    err = disk->size(disk->context, ahead->handle, &size);
    if (err == OK && size > UINT32_MAX) err = ERR_CORRUPT; /* Too large for one entry per effect. */
    if (err != OK) {
        disk->close(disk->context, ahead->handle);
        return err;
    }
    (void)buf_reserve_exact(&ahead->bytes, size);
    ahead->op = (struct disk_op){.kind = DISK_READ,
                                 .lane = DISK_LANE_READ,
                                 .file = ahead->handle,
                                 .size = size,
                                 .into = buf_extend(&ahead->bytes, size),
                                 .done = store_readahead_done,
                                 .owner = ahead};
    ahead->number = file->number;
    disk->submit(disk->context, &ahead->op);
    return OK;
}

/* Waits for the read. The caller must close @bytes. */
static enum err readahead_end(struct store_partitions *partitions, struct buf *bytes)
{
    struct disk *disk = partitions->store->config.disk;
    struct store_readahead *ahead = &partitions->ahead;
    if (!ahead->is_done) disk->wait(disk->context, &ahead->op);
    disk->close(disk->context, ahead->handle);
    *bytes = ahead->bytes;
    ahead->bytes = (struct buf){0};
    ahead->number = 0;
    return ahead->op.result;
}

/* The start of the retained log is not known yet, and the last compaction may have been long before it. */
static void fit_history(struct store_partitions *partitions)
{
    struct store *store = partitions->store;
    const uint64_t size_max = store->config.startup->size_max / HISTORY_SHARE + MIB;
    for (;;) {
        uint64_t size = store->history.flushes.size;
        for (uint32_t i = 0; i < partitions->count; i++)
            size += partitions->list[i].catalog->replaced_memory;
        if (size <= size_max || !store_history_release_segment(store)) return;

        for (uint32_t i = 1; i < partitions->count; i++)
            file_catalog_advance(&partitions->list[i].own, store->catalog.horizon);
    }
}

static enum err apply(struct store_partitions *partitions, const struct log_file *file)
{
    struct file_info *shelved = file_catalog_find(&partitions->store->catalog, file->number);
    shelved->items = partitions->list[0].reader.entry_count;
    shelved->hint_size = partitions->list[0].reader.file_size;
    run_parallel(partitions, apply_partition);
    fit_history(partitions);
    enum err err = OK;
    for (uint32_t i = 0; i < partitions->count; i++) {
        hint_reader_close(&partitions->list[i].reader);
        if (partitions->list[i].err != OK) err = partitions->list[i].err;
    }
    return err;
}

enum err store_partitions_file(struct store_partitions *partitions, const struct log_file *file,
                               const struct log_file *next)
{
    const struct hint_segment segment = hint_build_segment(partitions->store->config.cluster_id,
                                                           file);
    struct buf bytes = {0};
    enum err err = partitions->ahead.number == file->number ? OK
                                                            : readahead_begin(partitions, file);
    if (err == OK) err = readahead_end(partitions, &bytes);
    /* An error in the next hint is reported when that hint is applied. */
    if (next != NULL) (void)readahead_begin(partitions, next);
    for (uint32_t i = 0; i < partitions->count && err == OK; i++) {
        struct store_partition *partition = &partitions->list[i];
        partition->file = file->number;
        err = hint_reader_begin(&partition->reader, &segment, bytes.size, buf_slice(&bytes));
    }
    if (err == OK) err = apply(partitions, file);
    buf_close(&bytes);
    return err;
}

enum err store_partitions_hint(struct store_partitions *partitions, const struct log_file *file,
                               const struct hint *hint)
{
    for (uint32_t i = 0; i < partitions->count; i++) {
        partitions->list[i].file = file->number;
        hint_reader_memory(&partitions->list[i].reader, hint);
    }
    const enum err err = apply(partitions, file);
    if (err != OK) CHECK(err == ERR_TOO_BIG); /* The hint was just built. */
    return err;
}

static uint64_t merge_size(const struct spaces *spaces)
{
    return spaces_sum(spaces, keydir_memory) + SORT_SIZE * spaces_sum(spaces, keydir_count);
}

uint64_t store_partitions_memory(struct store_partitions *partitions, uint64_t size_max)
{
    uint64_t size = 0;
    for (uint32_t i = 0; i < partitions->count; i++) {
        struct spaces *spaces = partitions->list[i].spaces;
        while (spaces_bury(spaces, UINT16_MAX)) {}
        /* Replaying deletes fragments the memory as they did the first time. */
        SPACES_EACH(space, spaces->made) {
            if (merge_size(spaces) <= size_max / partitions->count) break;
            for (uint32_t cursor = 0; keydir_defrag(spaces->keydirs[space], &cursor);) {}
        }
        size += merge_size(spaces);
    }
    return size;
}

static void add_counts(struct file_catalog *catalog, struct file_catalog *partition)
{
    for (uint32_t i = 0; i < partition->count; i++) {
        struct file_info *part = partition->files[i];
        struct file_info *file = file_catalog_find(catalog, part->file.number);
        SPACES_EACH(space, SPACES_OF_KEYS) {
            const uint32_t database = space_database(space);
            file_catalog_live_add(file, space, part->live_of[database]);
            file->unflushed_of[database] += part->unflushed_of[database];
        }
        file->deletes += part->deletes;
        file->told += part->told;
        file->has_expiry_changes |= part->has_expiry_changes;
        while (part->replaced.first != NULL) replaced_move(&part->replaced, &file->replaced);
    }
    catalog->replaced_memory += partition->replaced_memory;
    partition->replaced_memory = 0;
}

/* Merges the other partitions' keydirs for @space into the first partition. */
static void join_space(struct store_partitions *partitions, uint16_t space)
{
    struct keydir *others[STORE_PARTITIONS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 1; i < partitions->count; i++) {
        struct keydir **own = &partitions->list[i].own_spaces.keydirs[space];
        if (*own != NULL) others[count++] = *own;
        *own = NULL;
    }
    keydir_bulk_join(partitions->store->spaces.keydirs[space], others, count);
}

static void join(struct store_partitions *partitions)
{
    struct spaces *spaces = &partitions->store->spaces;
    for (uint32_t i = 1; i < partitions->count; i++) {
        struct store_partition *partition = &partitions->list[i];
        SPACES_EACH(space, partition->spaces->made) (void)spaces_keydir(spaces, space);
        add_counts(&partitions->store->catalog, &partition->own);
    }
    run_parallel(partitions, sort_partition);
    SPACES_EACH(space, spaces->made) join_space(partitions, space);
    run_parallel(partitions, build_partition);
    spaces_bulk_end(spaces);
}

/* Each pass has about the same share of the keys. */
static void report_flushes(const struct store_partitions *partitions)
{
    const uint64_t pass_count = partitions->list[0].modulus / partitions->count;
    struct flush_sizes sizes = {};
    for (uint32_t i = 0; i < partitions->count; i++) {
        sizes.flushed += partitions->list[i].flushes.flushed * pass_count;
        sizes.backlog += partitions->list[i].flushes.backlog * pass_count;
    }
    store_grace_loaded(&partitions->store->compact.grace, sizes);
}

void store_partitions_end(struct store_partitions *partitions, bool is_good)
{
    struct buf bytes = {0};
    if (partitions->ahead.number != 0)
        (void)readahead_end(partitions, &bytes); /* Startup has already failed. */
    buf_close(&bytes);
    if (is_good) {
        join(partitions);
        report_flushes(partitions);
        CHECK(partitions->store->recent_deletes.rings == NULL);
        partitions->store->recent_deletes = partitions->list[0].deletes;
    } else {
        recent_deletes_close(&partitions->list[0].deletes);
    }
    for (uint32_t i = 1; i < partitions->count; i++) {
        spaces_close(&partitions->list[i].own_spaces);
        file_catalog_close(&partitions->list[i].own);
    }
}
