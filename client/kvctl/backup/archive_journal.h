/* archive_journal.h - the recent end of an archive: one object per interval with all shards' new log, heads and cut.
 *
 * The process keeps one copy of a cluster's journal in memory, for all threads and shards. Readers see its items as log
 * objects and cuts, until archive_compact.h moves them to objects of their own.
 *
 * Objects are named by a position: a millisecond clock that stays ahead of every position that it has seen.
 * One writer's objects have consecutive ranges. An object is obsolete once another one contains it. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_JOURNAL_H
#define KV_KVCTL_BACKUP_ARCHIVE_JOURNAL_H

#include "client/kvctl/backup/archive.h"

/* A mark stays this far behind the positions that its writer has seen, because another writer may lag. */
#define ARCHIVE_JOURNAL_MARGIN_MS 600000u

/* An object in memory. It does not change. */
struct archive_journal_entry {
    struct archive_object object;
    struct buf payload;
    struct archive_item *items; /* Without the heads. */
    uint32_t item_count;
    uint32_t reference_count;
    uint64_t serial;
    struct archive_journal_entry *next; /* While it is cached. */
};

struct archive_journal_state {
    uint64_t position;        /* Now. */
    uint64_t listed_position; /* When the last refresh began. */
    uint64_t mark;
};

/* Lists the journal from its mark, reads what is new, and forgets what has disappeared. */
enum err archive_journal_refresh(struct archive *archive, char *message);
/* Reads only the newest objects, and at most twice a second. */
enum err archive_journal_poll(struct archive *archive, char *message);
void archive_journal_detach(struct archive *archive);

/* Polls. ERR_NOT_FOUND: the selected history is not in the journal. ERR_CORRUPT: the newest object is corrupt. */
enum err archive_journal_head(struct archive *archive, struct archive_head *head, char *message);
/* Adds the selected history's cached items of @kind from the index @from on, and sorts @objects. */
void archive_journal_add_items(struct archive *archive, enum archive_kind kind, uint64_t from,
                               struct archive_objects *objects);
/* Like archive_find(), with these items. */
enum err archive_journal_find(struct archive *archive, enum archive_kind kind, uint64_t from,
                              struct archive_objects *objects, char *message);
/* Appends the bytes of an item. ERR_NOT_FOUND: it has moved. */
enum err archive_journal_get(struct archive *archive, uint64_t location, struct buf *bytes);

/* The rest is for writers. @archive selects shard 0. */
struct archive_journal_state archive_journal_state(struct archive *archive);
/* Takes @payload. */
enum err archive_journal_put(struct archive *archive, const struct archive_object *object,
                             struct buf *payload, char *message);
/* Takes @payload, and writes it after @last, which it updates. At first, @last has only a writer_id. */
enum err archive_journal_append(struct archive *archive, struct archive_object *last,
                                struct buf *payload, char *message);
/* Appends an item for the head of every history, including removed shards. */
void archive_journal_add_heads(struct archive *archive, struct buf *bundle);
/* Gives the cached entries, ordered by writer and position. */
struct archive_journal_entry **archive_journal_acquire(struct archive *archive, uint32_t *count);
void archive_journal_release(struct archive_journal_entry **entries, uint32_t count);
/* True if @outer makes @inner obsolete, or is the same object. */
bool archive_journal_contains(const struct archive_object *outer,
                              const struct archive_object *inner);

#endif
