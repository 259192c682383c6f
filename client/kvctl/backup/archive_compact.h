/* archive_compact.h - keeps the journal (archive_journal.h) short. It needs no private key.
 *
 * A chain is a run of one writer's objects without a hole. Its recent objects are merged into one. Once it is large or
 * old, or its writer has stopped, it is compacted: its items move to log/ and cuts/, and only the heads remain. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_COMPACT_H
#define KV_KVCTL_BACKUP_ARCHIVE_COMPACT_H

#include "client/kvctl/backup/archive_journal.h"

#define ARCHIVE_COMPACT_MERGE_COUNT 32u
#define ARCHIVE_COMPACT_AGE_MS 3600000u

/* Initialize the first four fields. Close the lists at the end. */
struct archive_compact {
    uint64_t writer_id;
    uint64_t size_max, age_ms;          /* Of that writer's chain. */
    bool is_final;                      /* All chains are compacted. */
    bool has_moved[ARCHIVE_KIND_COUNT]; /* A compaction has written an object of this kind. */
    struct archive_objects covers;      /* They make the objects that they contain obsolete. */
    struct archive_objects superseded;  /* Compacted objects whose heads a later object has. */
};

/* The bytes of memory that the chains of @writer_id take. */
uint64_t archive_compact_size(struct archive *archive, uint64_t writer_id);
/* Merges and compacts what is due. Sends no request if nothing is. @archive selects shard 0. */
enum err archive_compact_step(struct archive *archive, struct archive_compact *compact,
                              char *message);
/* Deletes the objects that the steps have made obsolete, if there are any. Readers ignore those that remain. */
enum err archive_compact_delete(struct archive *archive, struct archive_compact *compact,
                                char *message);

#endif
