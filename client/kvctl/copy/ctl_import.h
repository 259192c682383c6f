/* ctl_import.h - kvctl import: code shared by all sources. See docs/using/migrating.md for usage.
 *
 * An unfinished import stores its resume state in the cluster, so that the state cannot disagree with the data. Its
 * keys are named after the source:
 *
 *   kvctl-import:SOURCE        the bookmark
 *   kvctl-import:SOURCE:keys   the ledger, per database: keys copied from a server. Only these are pruned.
 *   kvctl-import:SOURCE:libs   the function libraries that the import loaded. Only these are deleted.
 *   kvctl-import:SOURCE:RUN    a collection that is written in pieces, until it is renamed; a hash tag follows
 *
 * Backups, archives and kvctl export use mirror.h, which has a marker instead of the first three keys.
 *
 * Writes carry ids, so a leader change duplicates none. The first failure is sticky: all later calls do nothing. */
#ifndef KV_KVCTL_COPY_CTL_IMPORT_H
#define KV_KVCTL_COPY_CTL_IMPORT_H

#include <stdio.h>

#include "client/kvctl/ctl_data.h"
#include "client/resp/slot.h"
#include "node/types/rdb_stream.h"
#include "storage/base/limits.h"

#define CTL_IMPORT_PREFIX "kvctl-import:"
#define CTL_IMPORT_WHY_SIZE 512u
#define CTL_IMPORT_TEXT_SIZE 192u
#define CTL_IMPORT_BATCH_COUNT 256u        /* Commands per pipeline: as many as can carry ids. */
#define CTL_IMPORT_PIECE_SIZE (128u * KIB) /* Bytes per command that has many arguments. */

/* In bookmark.databases: the import may have loaded function libraries. */
#define CTL_BOOKMARK_LIBRARIES (UINT64_C(1) << SPACE_DATABASES)
/* From this bit on, it holds 1 + the slot of import.partial, or 0. */
#define CTL_BOOKMARK_SLOT_SHIFT 32u

struct ctl_bookmark {
    uint64_t run;           /* random id of the run */
    uint64_t databases;     /* Bit n: database n may contain the import's own keys. */
    uint64_t offset;        /* File source: everything before this offset is done. */
    uint64_t skipped_count; /* File source: keys skipped before offset. */
    uint64_t has_events;    /* Server source: 1 if notify-keyspace-events must be restored. */
    char events[64];        /* the value of notify-keyspace-events to restore */
};

struct ctl_import {
    struct ctl *ctl;
    enum ctl_exit exit;
    int64_t timeout_ms;
    int64_t only_database;      /* source database; -1: all */
    int64_t target_database;    /* receives only_database; -1: the same number */
    struct slice prefix;        /* of the keys to copy */
    struct target *target;      /* receives the commands instead of places; may be NULL */
    uint64_t revision, time_ms; /* the copied state of a FlashKV source; otherwise 0 */
    uint64_t copy_count;        /* full copies of a FlashKV source */
    bool is_export;
    bool is_from_flashkv; /* An export, or an import of a backup or an archive. */
    bool is_quiet;        /* Standard output has the data, so the totals are omitted. */
    bool is_resumed;
    bool ends_at_signal; /* A signal ends the import normally. */
    uint64_t copied_count, copied_size, same_count, deleted_count, expired_count;
    uint64_t verified_count; /* keys that the last verification pass found equal */
    uint64_t library_count, skipped_library_count; /* in the last copy of the libraries */
    struct buf reported_libraries;                 /* hashes of libraries reported as skipped */
    struct ctl_progress progress;

    struct ctl_bookmark bookmark;
    char saved[CTL_IMPORT_TEXT_SIZE]; /* the bookmark as stored; empty: none */
    int64_t saved_ms;
    char name[32], ledger[64], library_ledger[64], partial[72]; /* the import's own keys */

    struct ctl_import_connection {
        struct kv *kv;
        struct kv_pipeline *pipeline;
    } places[SPACE_DATABASES], *place; /* place is the current target database */
    uint64_t queued_count, queued_size;
    struct buf queued_keys; /* the key of each queued command, for error messages */
    uint64_t value_size_max;
    struct buf bufs[4];
    struct rdb_scratch room;
    void (*flushed)(void *context); /* may be NULL */
    void *context;
};

static inline struct kv_bytes ctl_bytes(struct slice slice)
{
    return kv_bytes_of(slice.data, slice.size);
}

/* ---- ctl_import.c: start and finish ---------------------------------------------------------- */

/* Calls @run with a new import and with signals caught, then prints the totals. */
enum ctl_exit ctl_import_run(struct ctl *ctl, const struct ctl_args *args,
                             void (*run)(struct ctl_import *import, const struct ctl_args *args));
uint64_t ctl_import_value_size_max(struct kv *kv); /* the cluster's option max-value */
/* Creates an unlinked file in TMPDIR. Returns NULL and sets errno on failure. */
FILE *ctl_import_temporary_file(void);
void ctl_import_fail(struct ctl_import *import, enum ctl_exit exit, const char *code,
                     const char *format, ...) __attribute__((format(printf, 4, 5)));
bool ctl_import_is_signalled(void);
bool ctl_import_is_running(struct ctl_import *import); /* neither failed nor interrupted */
uint64_t
ctl_import_state_database(const struct ctl_import *import); /* the database of the bookmark */
/* Takes over the bookmark of the source with this @identity, or creates one. */
void ctl_import_begin(struct ctl_import *import, uint64_t identity);
/* Writes the bookmark after all queued commands. */
void ctl_import_save(struct ctl_import *import);
/* Sets import.partial to a name in @slot, because a rename to another slot may copy the data. SLOT_COUNT: any. */
void ctl_import_name_partial(struct ctl_import *import, uint64_t number, uint32_t slot);
bool ctl_import_is_save_due(const struct ctl_import *import);
void ctl_import_end(struct ctl_import *import); /* removes the import's own keys */
/* Reports and counts a key that cannot be imported. */
void ctl_import_skip(struct ctl_import *import, uint64_t database, struct slice key,
                     const char *why);
const char *ctl_import_key_text(struct slice key, char text[CTL_IMPORT_TEXT_SIZE]);

/* ---- ctl_import_command.c: options ----------------------------------------------------------- */

enum ctl_import_source { CTL_IMPORT_SERVER, CTL_IMPORT_RDB, CTL_IMPORT_BACKUP };
/* Fails the import if an option does not apply to @source. */
bool ctl_import_accepts(struct ctl_import *import, const struct ctl_args *args,
                        enum ctl_import_source source);
/* Validates the database options, and connects to the cluster. */
bool ctl_import_connect(struct ctl_import *import);

/* ---- ctl_import_queue.c: commands for the cluster -------------------------------------------- */

/* Whether a key of the source's @database is imported, and the cluster database that receives it. */
bool ctl_import_includes(const struct ctl_import *import, uint64_t database, struct slice key);
uint64_t ctl_import_target(const struct ctl_import *import, uint64_t database);
/* Directs subsequent commands to the cluster's database @target. Returns false if the import has failed. */
bool ctl_import_use(struct ctl_import *import, uint64_t target);
/* Like ctl_import_use(), but first records the database in the bookmark. */
bool ctl_import_enter(struct ctl_import *import, uint64_t target);
/* Returns whether @err, from a call on import.place, is KV_OK. Any other value fails the import. */
bool ctl_import_check(struct ctl_import *import, enum kv_err err);
/* Queues a write whose key is its first argument. */
void ctl_import_queue(struct ctl_import *import, const struct kv_bytes *args, size_t count);
/* The same. A write that @is_long makes too many changes for KV.ONCE, so a leader change may make it fail. */
void ctl_import_queue_write(struct ctl_import *import, const struct kv_bytes *args, size_t count,
                            bool is_long);
void ctl_import_delete(struct ctl_import *import, struct kv_bytes key);
bool ctl_import_flush(struct ctl_import *import); /* false: the import has failed */
/* Executes one command after the queued ones. Returns a nil reply on failure. */
const struct kv_reply *ctl_import_call(struct ctl_import *import, unsigned flags,
                                       const struct kv_bytes *args, size_t count);

/* ---- ctl_import_key.c, ctl_import_stream.c: one key ------------------------------------------ */

/* Returns why the cluster cannot store a key with this name, or NULL. */
const char *ctl_import_key_error(uint64_t target, struct slice key);
/* Writes the key, which must not point into import.room. Returns why it cannot be imported, or NULL. */
const char *ctl_import_put(struct ctl_import *import, const struct rdb_entry *entry);
struct kv_bytes ctl_digits(uint64_t number, char text[RDB_DIGITS_SIZE]);
/* Like rdb_stream_read(), and reports the work to the reader's struct rdb_scratch. */
bool ctl_import_next_item(struct rdb_stream *stream, struct rdb_stream_item *item);
/* Queues a RESTORE of the code and body in import.bufs[2], which have @count elements. */
void ctl_import_restore(struct ctl_import *import, const struct rdb_entry *entry, uint64_t count);
/* Builds the valid stream @value as import.partial. @item_count counts the groups, consumers and pending entries in
 * the bytes of its @groups. */
void ctl_import_stream(struct ctl_import *import, const struct rdb_value *value,
                       struct slice groups, uint64_t item_count);

/* ---- ctl_import_library.c: function libraries ------------------------------------------------ */

void ctl_import_add_library(struct buf *libraries, struct slice name, struct slice code);
/* Loads @libraries, the source's complete set, and deletes previously imported libraries that are not in it. Resets the
 * library counts. Skips a library that the cluster rejects. */
void ctl_import_libraries(struct ctl_import *import, struct slice libraries);
/* Counts libraries that cannot be imported, and reports each @what once. */
void ctl_import_skip_libraries(struct ctl_import *import, uint64_t count, const char *what,
                               const char *why);

/* ---- ctl_import_file.c, ctl_live.c: the sources ---------------------------------------------- */

/* Imports an RDB file, or passes a backup or an archive's directory on to mirror_import(). */
void ctl_import_file(struct ctl_import *import, const struct ctl_args *args);
void ctl_import_live(struct ctl_import *import, const struct ctl_args *args);

#endif
