#include "client/kvctl/undo/undo_filter.h"

#include "client/kvctl/undo/undo_copy.h"
#include "client/kvctl/undo/undo_find.h"
#include "storage/base/mem.h"

/* The change of one key by a transaction with several keys. */
struct change {
    struct txn_name transaction;
    uint8_t shard; /* A position in undo.shards. */
    uint8_t database;
    bool is_selected, removes, writes;
};

struct undo_filter {
    struct buf
        changes; /* For each: a sized struct change and its sized key, in the order of each log. */
    struct keydir
        *moves; /* The transactions that have removed data which the undo does not restore. */
    struct keydir *writers; /* The transactions that have written a selected key. */
    struct keydir *receivers[SPACE_DATABASES]; /* The selected keys that the moves have written. */
    struct keydir
        *partners[SPACE_DATABASES]; /* The writers' excluded keys. The revision is the shard. */
    struct keydir *
        contents; /* The new_hash of each key to be replaced. The revision is 1 if an excluded key lost it. */
};

static struct undo_filter *filter_of(struct undo *undo)
{
    if (undo->filter != NULL || ctl_import_selects_all(undo->import)) return undo->filter;
    const uint64_t seed = undo->run.start_ms;
    struct undo_filter *filter = undo->filter = mem_zero(sizeof *filter);
    filter->moves = keydir_create(seed);
    filter->writers = keydir_create(seed);
    filter->contents = keydir_create(seed);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        filter->receivers[database] = keydir_create(seed);
        filter->partners[database] = keydir_create(seed);
    }
    return filter;
}

void undo_filter_close(struct undo *undo)
{
    struct undo_filter *filter = undo->filter;
    if (filter == NULL) return;
    buf_close(&filter->changes);
    keydir_destroy(filter->moves);
    keydir_destroy(filter->writers);
    keydir_destroy(filter->contents);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        keydir_destroy(filter->receivers[database]);
        keydir_destroy(filter->partners[database]);
    }
    mem_free(filter);
    undo->filter = NULL;
}

/* Returns false if @set has @key already. */
static bool insert(struct keydir *set, struct slice key, uint64_t number)
{
    if (keydir_find(set, key) != NULL) return false;
    undo_set_add(set, key, number);
    return true;
}

/* ---- transactions ---------------------------------------------------------------------------- */

void undo_filter_note(struct undo *undo, uint32_t at, const struct txn_part *part)
{
    struct undo_filter *filter = filter_of(undo);
    /* A swap keeps the names of its keys, and undo_source_load() rejects one that --db divides. */
    if (filter == NULL || __builtin_popcount(part->flushed_by_key) == 2) return;

    const struct txn_name name = undo_find_name(part, undo->shards[at]->name.id);
    const uint64_t size = filter->changes.size;
    struct reader changes = part->changes;
    uint64_t count = 0;
    bool writes_selection = false;
    for (struct txn_change logged; txn_reader_next_change(&changes, &logged); count++) {
        const struct change change = {
            .transaction = name,
            .shard = (uint8_t)at,
            .database = (uint8_t)logged.database,
            .is_selected = ctl_import_includes(undo->import, logged.database, logged.key),
            .removes = (logged.flow & TXN_REMOVES) != 0,
            .writes = logged.flow != TXN_REMOVES && logged.revision != TXN_SAME_REVISION};
        writes_selection |= change.is_selected && change.writes;
        buf_sized(&filter->changes, slice_of(&change, sizeof change));
        buf_sized(&filter->changes, logged.key);
    }

    const uint32_t whole_databases = ctl_import_has_prefix(undo->import) ? 0 : undo->databases;
    const bool flushes_excluded = (part->flushed & ~whole_databases) != 0;
    if (flushes_excluded) undo_set_add(filter->moves, slice_of(&name, sizeof name), 0);
    if (!part->is_distributed && !part->is_large &&
        (!writes_selection || count + flushes_excluded < 2)) {
        filter->changes.size = size;
    } else if (writes_selection) {
        undo_set_add(filter->writers, slice_of(&name, sizeof name), 0);
    }
}

/* Returns true if it has found a further move or receiver. */
static bool trace_change(struct undo_filter *filter, const struct change *change, struct slice key)
{
    const struct slice name = slice_of(&change->transaction, sizeof change->transaction);
    struct keydir *receivers = filter->receivers[change->database];
    if (keydir_find(filter->writers, name) == NULL) return false;
    if (!change->is_selected) (void)insert(filter->partners[change->database], key, change->shard);

    if (change->removes && (!change->is_selected || keydir_find(receivers, key) != NULL) &&
        insert(filter->moves, name, 0))
        return true;
    return change->is_selected && change->writes && keydir_find(filter->moves, name) != NULL &&
           insert(receivers, key, 0);
}

/* The logs of different shards have no common order, so the changes are read until nothing more is found. */
void undo_filter_trace(struct undo *undo)
{
    struct undo_filter *filter = filter_of(undo);
    for (bool has_found = filter != NULL; has_found;) {
        has_found = false;
        for (struct reader in = reader_of(buf_slice(&filter->changes)); in.at != in.end;) {
            struct change change;
            memcpy(&change, reader_sized(&in).data, sizeof change);
            has_found |= trace_change(filter, &change, reader_sized(&in));
        }
    }
    if (filter != NULL) buf_close(&filter->changes);
}

bool undo_filter_is_receiver(const struct undo *undo, uint32_t database, struct slice key)
{
    return undo->filter != NULL && keydir_find(undo->filter->receivers[database], key) != NULL;
}

/* ---- contents -------------------------------------------------------------------------------- */

static void visit_partners(struct undo *undo, void (*visit)(struct undo *undo, uint32_t database,
                                                            struct slice name, uint8_t shard))
{
    struct keydir_cursor cursor;
    for (uint32_t database = 0; undo->filter != NULL && database < SPACE_DATABASES; database++) {
        for (const struct keydir_entry *entry =
                 keydir_seek(undo->filter->partners[database], slice_text(""), &cursor);
             entry != NULL; entry = keydir_next(&cursor)) {
            if (undo_compares_states(undo) || undo->shards[entry->revision]->begin.revision != 0)
                visit(undo, database, keydir_entry_key(entry), (uint8_t)entry->revision);
        }
    }
}

static void add_to_plan(struct undo *undo, uint32_t database, struct slice name, uint8_t shard)
{
    undo_plan_add(undo, database, name)->shard = shard;
}

static void remove_from_plan(struct undo *undo, uint32_t database, struct slice name, uint8_t shard)
{
    (void)shard;
    CHECK(keydir_remove(undo->plan[database], name, NULL));
    undo->keys.size -= sizeof(struct undo_key); /* The excluded keys were added last. */
}

enum err undo_filter_load(struct undo *undo, uint64_t now_ms)
{
    visit_partners(undo, add_to_plan);
    const enum err err = undo_plan_load(undo, now_ms);
    visit_partners(undo, remove_from_plan);
    return err;
}

/* The tag is the hash of the key's old contents. A copy with a TTL is about to be lost, too. */
static void note_loss(void *context, const struct verifier_key *read)
{
    struct undo_filter *filter = context;
    const uint32_t hash = (uint32_t)read->tag;
    if ((uint32_t)read->copy.content != hash || read->copy.expiry_ms != 0)
        undo_set_add(filter->contents, slice_of(&hash, sizeof hash), 1);
}

/* Reads an excluded key from the cluster only if a selected one has its old contents. */
static void check_excluded(struct undo *undo, uint32_t database, struct slice name, uint8_t shard)
{
    struct rdb_entry entry;
    struct ctl_digest digest = {0};
    if (!undo_copy_is_ok(undo) ||
        undo_copy_load(undo, database, name, &(struct undo_key){.shard = shard}, &entry) == NULL ||
        !ctl_digest_add_value(&digest, undo->import, &entry.value))
        return;

    const uint32_t hash = (uint32_t)digest.content;
    if (keydir_find(undo->filter->contents, slice_of(&hash, sizeof hash)) == NULL) return;
    verifier_add(&undo->mirror.copy.verifier,
                 &(struct verifier_key){
                     .database = database, .key = name, .size = digest.size, .tag = hash});
}

static void check_all_excluded(struct undo *undo, struct mirror_shard *shard)
{
    for (uint32_t database = 0; shard != NULL && database < SPACE_DATABASES; database++) {
        struct dataset_cursor cursor = dataset_keys(
            &shard->dataset, store_databases(shard->dataset.store)[database], slice_text(""));
        for (struct dataset_item item; undo_copy_is_ok(undo) && dataset_next(&cursor, &item);) {
            if (!ctl_import_includes(undo->import, database, item.key))
                check_excluded(undo, database, item.key, 0);
        }
    }
}

static void find_lost_contents(struct undo *undo)
{
    struct mirror *mirror = &undo->mirror;
    mirror->copy.verifier = (struct verifier){
        .target = &mirror->target, .visit = note_loss, .context = undo->filter};
    if (undo_compares_states(undo) && undo->gap_end_ms != 0) {
        for (uint32_t id = 0; id < mirror->shard_end; id++)
            check_all_excluded(undo, mirror->shards[id]);
    } else {
        visit_partners(undo, check_excluded);
    }
    verifier_flush(&mirror->copy.verifier);
}

static bool loses_contents(const struct undo_key *key)
{
    return key->exists && key->state == UNDO_DIFFERENT && key->new_hash != key->old_hash;
}

void undo_filter_mark_keys(struct undo *undo)
{
    struct undo_filter *filter = undo->filter;
    if (filter == NULL) return;
    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        const struct undo_key *key = walk.key;
        if (loses_contents(key) && (key->is_new || key->is_distinctive))
            undo_set_add(filter->contents, slice_of(&key->new_hash, sizeof key->new_hash), 0);
    }
    if (keydir_count(filter->contents) > 0) find_lost_contents(undo);

    for (struct undo_walk walk = {0}; undo_plan_next(undo, &walk);) {
        struct undo_key *key = walk.key;
        if (!loses_contents(key) || key->is_undone) continue;
        const struct keydir_entry *equal = keydir_find(
            filter->contents, slice_of(&key->new_hash, sizeof key->new_hash));
        key->has_excluded_data = undo_filter_is_receiver(undo, walk.database, walk.name) ||
                                 (equal != NULL && equal->revision != 0);
    }
}
