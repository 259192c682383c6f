/* indexer_snapshots.c - makes each index pass through the exact state of every snapshot that is searched.
 *
 * The indexer works in rounds. A round takes the keys that are queued, and reads them through the oldest snapshot that
 * the index has not passed. A key that has changed since is queued again. The indexer need not stop at the end of a
 * round, because the history (search_history.h) keeps what it replaces afterwards. */
#include "node/engine/shard.h"
#include "node/search/indexer_inner.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"
#include "storage/store_past.h"

/* For so long after a search across shards, an index is prepared for its second round. */
#define CUT_MS 10000u /* Between distant shards, a cut may take several attempts. */
#define VALIDATION_MS 3000u
#define VALIDATION_COUNT_MAX 2048u
#define VALIDATION_SHARE 512u /* Of memory-limit. */
#define DROP_COUNT_MAX 16384u /* In one iteration: more than the indexer can add. */

/* A job pins this instead of the index. */
struct hold {
    struct list link;
    uint64_t position;
};

static struct slice common_prefix(struct slice a, struct slice b)
{
    uint64_t size = 0;
    while (size < a.size && size < b.size && a.data[size] == b.data[size]) size++;
    return slice_of(a.data, size);
}

struct read_snapshot_scope indexer_scope(const struct indexer_index *index)
{
    const struct schema *schema = &index->contents.schema;
    struct slice common = schema->prefix_count > 0 ? schema->prefixes[0] : slice_text("");
    for (uint32_t i = 1; i < schema->prefix_count; i++)
        common = common_prefix(common, schema->prefixes[i]);
    return (struct read_snapshot_scope){
        .database = index->stored, .prefix = common, .is_searched = true};
}

/* Returns the first snapshot from @snapshot on in which @index may be searched, or NULL. */
static struct read_snapshot *next_searched(const struct indexer_index *index,
                                           struct read_snapshot *snapshot)
{
    while (snapshot != NULL &&
           !(read_snapshot_includes(snapshot, index->scope) && read_snapshot_is_kept(snapshot)))
        snapshot = snapshot->next;
    return snapshot;
}

/* ---- rounds ---------------------------------------------------------------------------------- */

const struct read_snapshot *indexer_pending_snapshot(const struct core *core,
                                                     const struct indexer_index *index)
{
    if (index->is_building) return NULL;
    const struct read_snapshot *snapshot = next_searched(index, core->shard->snapshots.oldest);
    while (snapshot != NULL && (snapshot->revision <= index->passed_revision ||
                                snapshot->revision < index->first_revision))
        snapshot = next_searched(index, snapshot->next);
    return snapshot;
}

bool indexer_is_held_before(const struct core *core, const struct indexer_index *index,
                            uint64_t revision)
{
    const struct read_snapshot *pending = indexer_pending_snapshot(core, index);
    return pending != NULL && pending->revision < revision;
}

void indexer_advance(const struct core *core, struct indexer_index *index)
{
    CHECK(store_changes(core->shard->store)->keys.size == 0); /* All changes are queued. */
    for (const struct read_snapshot *pending;
         (pending = indexer_pending_snapshot(core, index)) != NULL;) {
        if (index->round_revision != pending->revision) {
            index->round_revision = pending->revision;
            index->round_count = index->contents.queued_count;
        }
        if (index->is_being_changed || index->contents.taken_count < index->round_count) return;
        index->passed_revision = pending->revision;
    }
}

static uint64_t revision_of_entry(const struct keydir_entry *entry)
{
    return entry != NULL ? entry->revision : 0;
}

bool indexer_defer_later_changes(const struct core *core, struct indexer_index *index,
                                 const struct search_entry *entry)
{
    const struct read_snapshot *snapshot = indexer_pending_snapshot(core, index);
    const struct search_document *document = index->contents.slots[entry->slot].document;
    const uint16_t space = space_of_keys(index->stored);
    const struct slice key = search_key_of(entry);
    const struct keydir *keys = store_keydir(core->shard->store, space);
    if (snapshot == NULL)
        return document != NULL && document->revision == revision_of_entry(keydir_find(keys, key));
    const uint64_t revision = revision_of_entry(read_snapshot_find(snapshot, space, key));

    bool changes = revision != revision_of_entry(keydir_find(keys, key));
    /* A key may exist only in a snapshot in between. */
    while (!changes && (snapshot = next_searched(index, snapshot->next)) != NULL)
        changes = revision != revision_of_entry(read_snapshot_find(snapshot, space, key));
    if (changes) search_index_queue(&index->contents, key);
    return document != NULL && document->revision == revision;
}

void indexer_forget_past(const struct core *core, struct indexer_index *index)
{
    index->first_revision = store_newest_revision(core->shard->store);
    index->round_revision = 0;
}

bool indexer_keep_for_searches(const struct core *core, const struct indexer_index *index)
{
    const struct shard *shard = core->shard;
    if (index->passed_revision == 0) return false;
    for (struct read_snapshot *snapshot = next_searched(index, shard->snapshots.oldest);
         snapshot != NULL && snapshot->revision <= index->passed_revision;
         snapshot = next_searched(index, snapshot->next)) {
        if (!shard->eviction.awaits_indexer && !memory_is_full(shard)) return true;
        snapshot->loss = READ_SNAPSHOT_REPLACED;
    }
    return false;
}

/* ---- the history ----------------------------------------------------------------------------- */

void indexer_expect_search(const struct core *core, struct indexer_index *index, bool is_for_cut)
{
    const uint64_t wait_ms = is_for_cut ? CUT_MS : VALIDATION_MS;
    *(is_for_cut ? &index->cut_ms : &index->validation_ms) = core->now_ms + wait_ms;
}

void indexer_note_cut(struct core *core, uint32_t database)
{
    struct read_snapshot_scope scope = {0};
    if (core->indexer == NULL) return;
    LIST_EACH(const struct indexer_index, index, &core->indexer->indexes, link) {
        if (index->stored != database || core->now_ms >= index->cut_ms) continue;
        if (!scope.is_searched) scope = index->scope;
        scope.prefix = common_prefix(scope.prefix, index->scope.prefix);
    }
    if (scope.is_searched) read_snapshot_retain(core->shard, scope);
}

static bool keeps_for_validation(const struct core *core, const struct indexer_index *index)
{
    const struct search_history *history = &index->contents.history;
    return core->now_ms < index->validation_ms && history->count <= VALIDATION_COUNT_MAX &&
           search_history_size(history, search_history_begin(history)) <=
               core->config->memory_size / VALIDATION_SHARE &&
           memory_is_available(core->shard, MEMORY_SMALL_SIZE);
}

static void free_hold(struct hold *hold)
{
    list_remove(&hold->link);
    mem_free(hold);
}

/* Returns the first position that a job holds, or the end. Frees the holds of the others. */
static uint64_t held_position(const struct core *core, struct indexer_index *index)
{
    uint64_t position = index->contents.history.end;
    LIST_EACH(struct hold, hold, &index->holds, link) {
        if (!jobs_is_pinned(&core->shard->jobs, hold)) {
            free_hold(hold);
        } else if (hold->position < position) {
            position = hold->position;
        }
    }
    return position;
}

void indexer_hold(struct core *core, struct indexer_index *index, struct job *job,
                  uint64_t position)
{
    CHECK(position >= search_history_begin(&index->contents.history));
    (void)held_position(core, index); /* Without writes, nothing else frees the old holds. */
    struct hold *hold = mem_alloc(sizeof *hold);
    hold->position = position;
    list_append(&index->holds, &hold->link);
    job_pin(job, hold);
}

void indexer_close_holds(struct indexer_index *index)
{
    LIST_EACH(struct hold, hold, &index->holds, link) free_hold(hold);
}

uint64_t indexer_trim_history(struct core *core, struct indexer_index *index)
{
    struct search_index *contents = &index->contents;
    const struct search_history *history = &contents->history;
    if (history->count == 0) return 0;
    const struct read_snapshot *oldest = next_searched(index, core->shard->snapshots.oldest);
    const uint64_t first_later = oldest != NULL ? search_history_seek(history, oldest->revision)
                                                : history->end;
    const uint64_t held = held_position(core, index);
    uint64_t end = first_later < held ? first_later : held;
    const uint64_t kept_size = search_history_size(history, end);
    if (jobs_is_pinned(&core->shard->jobs, index)) return kept_size;

    if (contents->is_changing && contents->changing_position < end)
        end = contents->changing_position;
    for (uint32_t i = 0; search_history_begin(history) < end && !keeps_for_validation(core, index);
         i++) {
        if (i == DROP_COUNT_MAX) {
            core->more = true;
            break;
        }
        search_index_drop_change(contents);
    }
    return kept_size;
}
