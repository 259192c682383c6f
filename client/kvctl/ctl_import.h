/* ctl_import.h - kvctl import: what its sources share. docs/using/migrating.md tells how it is used.
 *
 * An import that has not ended keeps what the next run needs in the cluster, so that it cannot disagree with the data.
 * Its keys are named after the source:
 *
 *   kvctl-import:SOURCE        its bookmark
 *   kvctl-import:SOURCE:keys   in each database: the keys that came from a server. Only these are pruned.
 *   kvctl-import:SOURCE:libs   the function libraries that it loaded. Only these are deleted.
 *   kvctl-import:SOURCE:RUN    a collection that comes in pieces, until it is renamed
 *
 * Writes carry ids, so a change of leader repeats none. The first failure stays: all later calls do nothing. */
#ifndef KV_KVCTL_CTL_IMPORT_H
#define KV_KVCTL_CTL_IMPORT_H

#include "client/kvctl/ctl_data.h"
#include "node/types/rdb_stream.h"
#include "storage/base/limits.h"

#define CTL_IMPORT_PREFIX "kvctl-import:"
#define CTL_IMPORT_WHY_SIZE 512u
#define CTL_IMPORT_TEXT_SIZE 192u
#define CTL_IMPORT_BATCH_COUNT 256u /* commands that are sent together: as many as have ids, */
#define CTL_IMPORT_PIECE_SIZE (128u * KIB) /* and bytes of one that has many words */

/* In bookmark.databases: the import may have loaded function libraries. */
#define CTL_BOOKMARK_LIBRARIES (UINT64_C(1) << SPACE_DATABASES)

struct ctl_bookmark {
    uint64_t run;           /* A random number. */
    uint64_t databases;     /* Bit n: database n may have keys of the import's own. */
    uint64_t offset;        /* Of a file: all before it is done, */
    uint64_t skipped_count; /* but for so many keys. */
    uint64_t has_events;    /* Of a server: 1 when its notify-keyspace-events is to be put back, */
    char events[64];        /* to this. */
};

struct ctl_import {
    struct ctl *ctl;
    enum ctl_exit exit;
    int64_t timeout_ms;
    int64_t only_database; /* of the source; -1: all */
    bool is_resumed;
    bool ends_at_signal; /* A signal is no interruption. */
    uint64_t copied_count, copied_size, same_count, deleted_count, expired_count;
    uint64_t verified_count; /* keys that the last verification pass found equal */
    uint64_t library_count, skipped_library_count; /* in the last copy of the libraries */
    struct buf named_libraries;                    /* hashes of what was reported as skipped */
    struct ctl_progress progress;

    struct ctl_bookmark bookmark;
    char saved[CTL_IMPORT_TEXT_SIZE]; /* as the cluster has it; empty: it has none */
    int64_t saved_ms;
    char name[32], ledger[64], library_ledger[64], partial[64]; /* its keys */

    struct ctl_import_place {
        struct kv *kv;
        struct kv_pipeline *pipeline;
    } places[SPACE_DATABASES], *place; /* where commands go */
    uint64_t queued_count, queued_size;
    struct buf queued_keys; /* the key of each command, for complaints */
    uint64_t value_size_max;
    struct buf bufs[4];
    struct rdb_room room;
    void (*flushed)(void *context); /* may be NULL */
    void *context;
};

static inline struct kv_bytes ctl_bytes(struct slice slice)
{
    return kv_bytes_of(slice.data, slice.size);
}

/* ---- ctl_import.c: beginning and end --------------------------------------------------------- */

void ctl_import_fail(struct ctl_import *import, enum ctl_exit exit, const char *code,
                     const char *format, ...) __attribute__((format(printf, 4, 5)));
bool ctl_import_is_signalled(void);
bool ctl_import_goes_on(struct ctl_import *import);        /* neither failed nor interrupted */
uint64_t ctl_import_home(const struct ctl_import *import); /* the database of the bookmark */
/* Takes over the bookmark of the source with this @identity, or makes one. */
void ctl_import_begin(struct ctl_import *import, uint64_t identity);
void ctl_import_save(struct ctl_import *import); /* the bookmark, behind all that is queued */
bool ctl_import_is_save_due(const struct ctl_import *import);
void ctl_import_end(struct ctl_import *import); /* removes its keys */
/* Names and counts a key that cannot be imported. */
void ctl_import_skip(struct ctl_import *import, uint64_t database, struct slice key,
                     const char *why);
const char *ctl_import_key_text(struct slice key, char text[CTL_IMPORT_TEXT_SIZE]);

/* ---- ctl_import_queue.c: commands for the cluster -------------------------------------------- */

/* Whether a key of the source's @database is to be imported, and which database of the cluster gets it. */
bool ctl_import_wants(const struct ctl_import *import, uint64_t database, struct slice key);
uint64_t ctl_import_target(const struct ctl_import *import, uint64_t database);
/* Commands go to the cluster's database @target from now on. False: the import has failed. */
bool ctl_import_use(struct ctl_import *import, uint64_t target);
/* The same, after the bookmark has noted that database. */
bool ctl_import_enter(struct ctl_import *import, uint64_t target);
/* Whether @err, of a call with import.place, is KV_OK. Else the import fails. */
bool ctl_import_check(struct ctl_import *import, enum kv_err err);
/* A write whose key follows the name of the command. */
void ctl_import_queue(struct ctl_import *import, const struct kv_bytes *args, size_t count);
/* The same for one that makes too many changes for KV.ONCE. A change of leader may make it fail. */
void ctl_import_queue_long(struct ctl_import *import, const struct kv_bytes *args, size_t count);
void ctl_import_delete(struct ctl_import *import, struct kv_bytes key);
bool ctl_import_flush(struct ctl_import *import); /* false: the import has failed */
/* Runs one command behind those. The reply is a nil when that fails. */
const struct kv_reply *ctl_import_call(struct ctl_import *import, unsigned flags,
                                       const struct kv_bytes *args, size_t count);

/* ---- ctl_import_key.c, ctl_import_stream.c: one key ------------------------------------------ */

/* Why the cluster cannot have a key of this name; NULL: it can. */
const char *ctl_import_unfit(uint64_t target, struct slice key);
/* Writes the key, which is not in import.room. Gives why that cannot be, or NULL. */
const char *ctl_import_put(struct ctl_import *import, const struct rdb_entry *entry);
struct kv_bytes ctl_digits(uint64_t number, char text[RDB_DIGITS_SIZE]);
/* As rdb_stream_read(), and reports the work to the room. */
bool ctl_import_next_item(struct rdb_stream *stream, struct rdb_stream_item *item);
/* Queues a RESTORE of the code and body in import.bufs[2], which have @count elements. */
void ctl_import_restore(struct ctl_import *import, const struct rdb_entry *entry, uint64_t count);
/* Builds the valid stream @value as import.partial. @item_count counts the groups, consumers and pending entries in
 * the bytes of its @groups. */
void ctl_import_stream(struct ctl_import *import, const struct rdb_value *value,
                       struct slice groups, uint64_t item_count);

/* ---- ctl_import_library.c: function libraries ------------------------------------------------ */

void ctl_import_add_library(struct buf *libraries, struct slice name, struct slice code);
/* Loads @libraries, which are all that the source has, and deletes imported ones that are not among them. Counts from
 * 0. A library that the cluster refuses is skipped. */
void ctl_import_libraries(struct ctl_import *import, struct slice libraries);
/* Counts libraries that cannot be imported, and reports each @what once. */
void ctl_import_skip_libraries(struct ctl_import *import, uint64_t count, const char *what,
                               const char *why);

/* ---- ctl_import_file.c, ctl_live.c: the sources ---------------------------------------------- */

void ctl_import_file(struct ctl_import *import, const char *path);
void ctl_import_live(struct ctl_import *import, const struct ctl_args *args);

#endif
