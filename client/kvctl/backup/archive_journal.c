#include "client/kvctl/backup/archive_journal.h"

#include <pthread.h>
#include <stdlib.h>

#include "storage/base/mem.h"

#define POLL_MS 500
#define POLL_WINDOW_MS                                                                             \
    30000u /* A poll starts this far before the newest position, for a second writer. */
#define REFRESH_MS 600000 /* A poll this long after the last refresh becomes one. */
#define LISTINGS_MAX 4u

struct history {
    uint64_t cluster_id;
    uint64_t position; /* Of the object that had the head. */
    struct archive_head head;
};

struct archive_journal {
    struct archive_journal *next;
    const char *url;
    uint64_t cluster_id;
    uint32_t reference_count;
    struct archive_journal_entry *entries;
    struct buf histories;
    uint64_t serial;           /* Of the entry that was added last. */
    uint64_t newest_position;  /* Of any entry. */
    uint64_t corrupt_position; /* Of the newest corrupt object, or 0. */
    int64_t clock_offset_ms;   /* The position minus the monotonic clock. */
    uint64_t mark, listed_position;
    int64_t listed_wall_ms; /* Like listed_position; 0: never. */
    int64_t polled_ms;
};

/* Protects all journals. It is never held during a request. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct archive_journal *journals;

static void release_entry(struct archive_journal_entry *entry)
{
    if (--entry->reference_count > 0) return;
    buf_close(&entry->payload);
    mem_free(entry->items);
    mem_free(entry);
}

static void remove_entry(struct archive_journal_entry **link)
{
    struct archive_journal_entry *entry = *link;
    *link = entry->next;
    release_entry(entry);
}

static void leave(void)
{
    (void)pthread_mutex_unlock(&lock);
}

void archive_journal_detach(struct archive *archive)
{
    struct archive_journal *journal = archive->journal;
    archive->journal = NULL;
    (void)pthread_mutex_lock(&lock);
    if (journal != NULL && --journal->reference_count == 0) {
        struct archive_journal **link = &journals;
        while (*link != journal) link = &(*link)->next;
        *link = journal->next;
        while (journal->entries != NULL) remove_entry(&journal->entries);
        buf_close(&journal->histories);
        mem_free(journal);
    }
    leave();
}

/* Takes the lock, and returns the journal of the selected cluster. */
static struct archive_journal *enter(struct archive *archive)
{
    const uint64_t id = archive->parent_id != 0 ? archive->parent_id : archive->cluster_id;
    if (archive->journal != NULL && archive->journal->cluster_id != id)
        archive_journal_detach(archive);
    (void)pthread_mutex_lock(&lock);
    if (archive->journal != NULL) return archive->journal;
    struct archive_journal *journal = journals;
    while (journal != NULL &&
           (journal->cluster_id != id || strcmp(journal->url, archive->url) != 0))
        journal = journal->next;
    if (journal == NULL) {
        const struct archive_journal empty = {.next = journals,
                                              .url = archive->url,
                                              .cluster_id = id,
                                              .clock_offset_ms = 1 - ctl_now_ms()};
        journal = journals = mem_copy(&empty, sizeof empty);
    }
    journal->reference_count++;
    archive->journal = journal;
    return journal;
}

/* Returns the current position, which is after @seen. */
static uint64_t advance(struct archive_journal *journal, uint64_t seen)
{
    const int64_t now_ms = ctl_now_ms();
    if (now_ms + journal->clock_offset_ms <= (int64_t)seen)
        journal->clock_offset_ms = (int64_t)seen + 1 - now_ms;
    return (uint64_t)(now_ms + journal->clock_offset_ms);
}

static struct history *find_history(const struct archive_journal *journal, uint64_t cluster_id)
{
    for (uint64_t at = 0; at < journal->histories.size; at += sizeof(struct history)) {
        struct history *history = (void *)(journal->histories.data + at);
        if (history->cluster_id == cluster_id) return history;
    }
    return NULL;
}

/* Each head is a lower bound, so the highest indexes count. A time does not, because a clock may step back. */
static void merge_head(struct archive_journal *journal, const struct archive_item *item,
                       uint64_t position)
{
    struct history added = {.cluster_id = item->object.cluster_id, .position = position};
    struct history *known = find_history(journal, added.cluster_id);
    const struct archive_head *head = &added.head;
    CHECK(archive_format_decode_head(item->bytes, &added.head));
    if (known == NULL) {
        buf_append(&journal->histories, &added, sizeof added);
        return;
    }
    struct archive_head *merged = &known->head;
    if (head->log_index > merged->log_index ||
        (head->log_index == merged->log_index && position > known->position)) {
        known->position = position;
        merged->log_index = head->log_index;
        merged->wall_ms = head->wall_ms;
        merged->log = head->log;
    }
    if (head->snapshot_index > merged->snapshot_index)
        merged->snapshot_index = head->snapshot_index;
    if (head->cut_index > merged->cut_index ||
        (head->cut_index == merged->cut_index && head->cut_sum > merged->cut_sum)) {
        merged->cut_index = head->cut_index;
        merged->cut_sum = head->cut_sum;
    }
    merged->is_sharded |= head->is_sharded;
}

bool archive_journal_contains(const struct archive_object *outer,
                              const struct archive_object *inner)
{
    return outer->writer_id == inner->writer_id && outer->first_index <= inner->first_index &&
           outer->index >= inner->index && outer->level >= inner->level;
}

static bool is_cached(const struct archive_journal *journal, const struct archive_object *object)
{
    const struct archive_journal_entry *entry = journal->entries;
    while (entry != NULL && !archive_journal_contains(&entry->object, object)) entry = entry->next;
    return entry != NULL;
}

/* Takes @payload, which is verified. */
static void insert(struct archive *archive, const struct archive_object *object,
                   struct buf *payload)
{
    struct archive_journal_entry *entry = mem_zero(sizeof *entry);
    struct archive_journal *journal = enter(archive);
    struct archive_item item;
    struct buf items = {0};
    for (struct reader reader = reader_of(buf_slice(payload));
         archive_format_next_item(&reader, &item);) {
        if (item.object.kind == ARCHIVE_HEAD) merge_head(journal, &item, object->index);
        if (item.object.kind != ARCHIVE_HEAD) buf_append(&items, &item, sizeof item);
    }
    *entry = (struct archive_journal_entry){.object = *object,
                                            .payload = *payload,
                                            .items = (void *)items.data,
                                            .item_count = (uint32_t)(items.size / sizeof item),
                                            .reference_count = 1,
                                            .serial = ++journal->serial};
    *payload = (struct buf){0};
    if (object->index > journal->newest_position) journal->newest_position = object->index;
    if (is_cached(journal, object)) {
        release_entry(entry); /* Another thread was faster. */
    } else {
        for (struct archive_journal_entry **link = &journal->entries; *link != NULL;) {
            if (archive_journal_contains(object, &(*link)->object)) {
                remove_entry(link);
            } else {
                link = &(*link)->next;
            }
        }
        entry->next = journal->entries;
        journal->entries = entry;
    }
    leave();
}

/* Forgets the entries up to @serial that @listing lacks. */
static void forget(struct archive *archive, const struct archive_objects *listing, uint64_t serial)
{
    for (struct archive_journal_entry **link = &enter(archive)->entries; *link != NULL;) {
        uint64_t i = listing->count;
        while (i > 0 && !archive_journal_contains(&listing->items[i - 1], &(*link)->object)) i--;
        if (i == 0 && (*link)->serial <= serial) {
            remove_entry(link);
        } else {
            link = &(*link)->next;
        }
    }
    leave();
}

/* Reads the newest objects first, because they may contain earlier ones. ERR_NOT_FOUND: one has disappeared. */
static enum err read_listed(struct archive *archive, const struct archive_objects *listing,
                            char *message)
{
    enum err result = OK;
    for (uint64_t i = listing->count; i > 0; i--) {
        const struct archive_object *object = &listing->items[i - 1];
        struct archive_journal *journal = enter(archive);
        const bool is_known = is_cached(journal, object);
        (void)advance(journal, object->index);
        leave();
        if (is_known) continue;
        struct buf payload = {0};
        const enum err err = archive_get(archive, object, &payload, message);
        if (err == OK) insert(archive, object, &payload);
        buf_close(&payload);
        if (err == ERR_NOT_FOUND) result = err;
        if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT) return err;
        /* What a corrupt object had is then missing, which the catalog detects. */
        if (err != ERR_CORRUPT) continue;
        journal = enter(archive);
        if (object->index > journal->corrupt_position) journal->corrupt_position = object->index;
        leave();
    }
    return result;
}

static enum err update(struct archive *archive, bool is_refresh, char *message)
{
    const uint64_t parent_id = archive->parent_id;
    const uint64_t cluster_id = archive->cluster_id;
    const int64_t begin_ms = ctl_now_ms();
    const int64_t wall_ms = ctl_wall_ms();
    struct archive_objects listing = {0};
    struct archive_journal *journal = enter(archive);
    const struct archive_journal before = *journal;
    const uint64_t position = advance(journal, 0);
    leave();
    is_refresh |= llabs(wall_ms - before.listed_wall_ms) > REFRESH_MS;
    if (!is_refresh && begin_ms - before.polled_ms < POLL_MS) return OK;
    uint64_t from = before.newest_position > POLL_WINDOW_MS
                        ? before.newest_position - POLL_WINDOW_MS
                        : 0;
    enum err err = ERR_NOT_FOUND;
    archive_select(archive, 0, before.cluster_id);
    for (uint32_t i = 0; i < LISTINGS_MAX && err == ERR_NOT_FOUND; i++) {
        err = is_refresh ? archive_find(archive, ARCHIVE_MARK, 0, &listing, message) : OK;
        if (is_refresh) from = archive_objects_last_index(&listing);
        if (err == OK) err = archive_find(archive, ARCHIVE_JOURNAL, from, &listing, message);
        if (err == OK) err = read_listed(archive, &listing, message);
    }
    if (err == ERR_NOT_FOUND) err = ERR_AGAIN;
    if (err == OK && is_refresh) forget(archive, &listing, before.serial);
    archive_select(archive, parent_id, cluster_id);
    archive_objects_close(&listing);
    if (err != OK) return err;
    journal = enter(archive);
    journal->polled_ms = begin_ms;
    if (is_refresh) {
        journal->mark = from;
        journal->listed_position = position;
        journal->listed_wall_ms = wall_ms;
        (void)advance(journal, from > 0 ? from + ARCHIVE_JOURNAL_MARGIN_MS : 0);
    }
    leave();
    return OK;
}

enum err archive_journal_refresh(struct archive *archive, char *message)
{
    return update(archive, true, message);
}

enum err archive_journal_poll(struct archive *archive, char *message)
{
    return update(archive, false, message);
}

enum err archive_journal_head(struct archive *archive, struct archive_head *head, char *message)
{
    enum err err = archive_journal_poll(archive, message);
    if (err != OK) return err;
    const struct archive_journal *journal = enter(archive);
    const struct history *history = find_history(journal, archive->cluster_id);
    if (journal->corrupt_position > journal->newest_position) {
        err = err_say(ERR_CORRUPT, message, "the newest object in journal/ is corrupt");
    } else if (history != NULL) {
        *head = history->head;
    } else {
        err = ERR_NOT_FOUND;
    }
    leave();
    return err;
}

/* The order of their names. */
static int compare_objects(const void *left, const void *right)
{
    const struct archive_object *a = left;
    const struct archive_object *b = right;
    if (a->index != b->index) return a->index < b->index ? -1 : 1;
    if (a->first_index != b->first_index) return a->first_index < b->first_index ? -1 : 1;
    return (a->wall_ms > b->wall_ms) - (a->wall_ms < b->wall_ms);
}

void archive_journal_add_items(struct archive *archive, enum archive_kind kind, uint64_t from,
                               struct archive_objects *objects)
{
    for (const struct archive_journal_entry *entry = enter(archive)->entries; entry != NULL;
         entry = entry->next) {
        for (uint32_t i = 0; i < entry->item_count; i++) {
            const struct archive_object *object = &entry->items[i].object;
            if (object->kind != kind || object->cluster_id != archive->cluster_id ||
                object->index < from)
                continue;
            archive_objects_add(objects, object);
            objects->items[objects->count - 1].location = entry->serial << 32 | i;
        }
    }
    leave();
    if (objects->count > 0)
        qsort(objects->items, objects->count, sizeof *objects->items, compare_objects);
}

enum err archive_journal_find(struct archive *archive, enum archive_kind kind, uint64_t from,
                              struct archive_objects *objects, char *message)
{
    /* Items move from the journal to the store, so it is listed second. */
    struct archive_objects stored = {0};
    objects->count = 0;
    archive_journal_add_items(archive, kind, from, objects);
    const enum err err = archive_find(archive, kind, from, &stored, message);
    for (uint64_t i = 0; i < stored.count; i++) archive_objects_add(objects, &stored.items[i]);
    if (objects->count > stored.count)
        qsort(objects->items, objects->count, sizeof *objects->items, compare_objects);
    if (err != OK) objects->count = 0;
    archive_objects_close(&stored);
    return err;
}

enum err archive_journal_get(struct archive *archive, uint64_t location, struct buf *bytes)
{
    const struct archive_journal_entry *entry = enter(archive)->entries;
    while (entry != NULL && entry->serial != location >> 32) entry = entry->next;
    if (entry != NULL) {
        const struct slice found = entry->items[location & UINT32_MAX].bytes;
        buf_append(bytes, found.data, found.size);
    }
    leave();
    return entry != NULL ? OK : ERR_NOT_FOUND;
}

/* ---- writing --------------------------------------------------------------------------------- */

struct archive_journal_state archive_journal_state(struct archive *archive)
{
    struct archive_journal *journal = enter(archive);
    const struct archive_journal_state state = {advance(journal, journal->newest_position),
                                                journal->listed_position, journal->mark};
    leave();
    return state;
}

enum err archive_journal_put(struct archive *archive, const struct archive_object *object,
                             struct buf *payload, char *message)
{
    const enum err err = archive_put(archive, object, buf_slice(payload), 0, message);
    if (err == OK) insert(archive, object, payload);
    buf_close(payload);
    return err;
}

enum err archive_journal_append(struct archive *archive, struct archive_object *last,
                                struct buf *payload, char *message)
{
    /* A write that failed may still create its object, so the next one has a later position and contains it. */
    const uint64_t position = archive_journal_state(archive).position;
    if (last->index == 0) last->index = position - 1;
    const struct archive_object object = {.kind = ARCHIVE_JOURNAL,
                                          .cluster_id = archive->cluster_id,
                                          .version = ARCHIVE_VERSION,
                                          .index = position,
                                          .first_index = last->index + 1,
                                          .writer_id = last->writer_id};
    const int64_t listed_wall_ms = enter(archive)->listed_wall_ms;
    leave();
    enum err err = archive_journal_put(archive, &object, payload, message);
    /* After a long pause or stall, another writer's mark may have passed this position. */
    if (err == OK && llabs(ctl_wall_ms() - listed_wall_ms) > ARCHIVE_JOURNAL_MARGIN_MS / 2) {
        err = archive_journal_refresh(archive, message);
        if (err == OK &&
            archive_journal_state(archive).position > position + ARCHIVE_JOURNAL_MARGIN_MS / 2)
            err = err_say(ERR_AGAIN, message, "the write took too long");
    }
    if (err == OK) *last = object;
    return err;
}

void archive_journal_add_heads(struct archive *archive, struct buf *bundle)
{
    const struct buf *histories = &enter(archive)->histories;
    for (uint64_t at = 0; at < histories->size; at += sizeof(struct history)) {
        const struct history *history = (const void *)(histories->data + at);
        archive_format_add_head(history->cluster_id, &history->head, bundle);
    }
    leave();
}

static int compare_entries(const void *left, const void *right)
{
    const struct archive_object *a = &(*(struct archive_journal_entry *const *)left)->object;
    const struct archive_object *b = &(*(struct archive_journal_entry *const *)right)->object;
    if (a->writer_id != b->writer_id) return a->writer_id < b->writer_id ? -1 : 1;
    return compare_objects(a, b);
}

struct archive_journal_entry **archive_journal_acquire(struct archive *archive, uint32_t *count)
{
    const size_t size = sizeof(struct archive_journal_entry *);
    struct buf entries = {0};
    for (struct archive_journal_entry *entry = enter(archive)->entries; entry != NULL;
         entry = entry->next) {
        entry->reference_count++;
        buf_append(&entries, (const void *)&entry, size);
    }
    leave();
    *count = (uint32_t)(entries.size / size);
    if (*count > 0) qsort(entries.data, *count, size, compare_entries);
    return (struct archive_journal_entry **)(void *)entries.data;
}

void archive_journal_release(struct archive_journal_entry **entries, uint32_t count)
{
    (void)pthread_mutex_lock(&lock);
    for (uint32_t i = 0; i < count; i++) release_entry(entries[i]);
    leave();
    mem_free((void *)entries);
}
