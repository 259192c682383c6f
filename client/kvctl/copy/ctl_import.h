/* ctl_import.h - what all copies share: the selection of keys, the totals and the failure. See docs/using/migrating.md
 * for usage, and docs/internals/decisions/0027 for the design.
 *
 * An unfinished copy stores its state in the target, so that the state cannot disagree with the data. Its keys are
 * named after the source:
 *
 *   kvctl-import:SOURCE        the marker (target.h)
 *   kvctl-import:SOURCE:keys   the ledger, per database: keys copied from a server, deleted when it loses them
 *   kvctl-import:SOURCE:libs   the same for function libraries
 *   kvctl-import:SOURCE:0      the fingerprints of what was written (guard.h)
 *   kvctl-import:SOURCE:N...   a value that is being staged
 *
 * The first failure is sticky: all later calls do nothing. */
#ifndef KV_KVCTL_COPY_CTL_IMPORT_H
#define KV_KVCTL_COPY_CTL_IMPORT_H

#include <stdio.h>

#include "client/kvctl/copy/conflict.h"
#include "client/kvctl/ctl_data.h"
#include "node/resp/slot_rules.h"
#include "node/types/rdb_stream.h"
#include "storage/base/limits.h"
#include "storage/format/reserved.h"

#define CTL_IMPORT_PREFIX RESERVED_IMPORT_PREFIX
#define CTL_IMPORT_WHY_SIZE 512u
#define CTL_IMPORT_TEXT_SIZE 192u

struct ctl_import {
    struct ctl *ctl;
    enum ctl_exit exit;
    int64_t timeout_ms;
    int64_t only_database;   /* source database; -1: all */
    int64_t target_database; /* receives only_database; -1: the same number */
    /* Of the keys to copy. They are sorted, and none begins with another. Without --prefix, there is an empty one. */
    struct slice prefixes[CTL_WORDS_MAX];
    uint32_t prefix_count;
    bool prunes, is_dry_run, is_forced, is_confirmed; /* --prune, --dry-run, --force, --yes */
    struct target *target;                            /* NULL: it is not open. */
    enum conflict_choice choice;
    bool accepts_losses; /* --yes. Unlike is_confirmed, a warning of eviction does not set it. */
    uint64_t conflict_count;    /* keys and libraries that stay as a client has written them */
    uint64_t revision, time_ms; /* the copied state of a FlashKV source; otherwise 0 */
    uint64_t
        archive_end_ms; /* A stopped standby has all writes that were acknowledged before this time. */
    uint64_t copy_count; /* full copies of a FlashKV source */
    bool is_export;
    bool is_from_flashkv; /* An export, or an import of a backup or an archive. */
    bool is_quiet;        /* The totals are not printed. */
    bool can_resume;      /* A failure advises to run the command again. */
    bool is_resumed;
    bool ends_at_signal; /* A signal ends the import normally. */
    uint64_t copied_count, copied_size, same_count, deleted_count, expired_count, skipped_count;
    /* Keys that the last verification found equal, changed by another client, and evicted. */
    uint64_t verified_count, changed_count, evicted_count;
    uint64_t library_count, skipped_library_count; /* in the last copy of the libraries */
    uint64_t index_count;         /* search indexes of the source that the target has received */
    uint64_t skipped_index_count; /* in the last copy of the indexes, including parts of them */
    bool has_other_dialect;       /* See ctl_import_compare_dialect(). */
    struct buf indexes;           /* those that this run has copied from Redis (index_list.h) */
    bool has_libraries;           /* The ledger of libraries may exist. */
    struct buf reported;          /* hashes of the subjects of ctl_import_is_first_report() */
    struct ctl_progress progress;

    char name[64]; /* of the marker */
    uint64_t value_size_max;
    struct buf bufs[4];
    struct rdb_scratch room;
    char type_name[RDB_NAME_SIZE];      /* of the last unsupported value */
    void (*on_exchange)(void *context); /* Called between exchanges with the target; may be NULL. */
    void *context;
    bool has_noted_downgrade; /* See target_note_downgrade(). */
};

/* ---- ctl_import.c: start and finish ---------------------------------------------------------- */

/* Calls @run with a new import and with signals caught, then prints the totals. */
enum ctl_exit ctl_import_run(struct ctl *ctl, const struct ctl_args *args,
                             void (*run)(struct ctl_import *import, const struct ctl_args *args));
/* Returns a size option of the cluster, or @otherwise if the user may not read it. */
uint64_t ctl_import_option(struct ctl_import *import, const char *name, uint64_t otherwise);
void ctl_import_fail(struct ctl_import *import, enum ctl_exit exit, const char *code,
                     const char *format, ...) __attribute__((format(printf, 4, 5)));
bool ctl_import_is_signalled(void);
bool ctl_import_is_running(struct ctl_import *import); /* neither failed nor interrupted */
/* Sets import.name for a Redis server or an RDB file with this @identity. */
void ctl_import_name(struct ctl_import *import, uint64_t identity);
/* Call with the result of target_claim(). */
void ctl_import_note_resume(struct ctl_import *import, bool has_marker);
/* Reports and counts a key that cannot be imported. */
void ctl_import_skip(struct ctl_import *import, uint64_t database, struct slice key,
                     const char *why);
/* True once for each @subject, unless the import has failed. */
bool ctl_import_is_first_report(struct ctl_import *import, const char *subject);
/* Reports once that @what, which is not a key, cannot be imported. */
void ctl_import_report_omission(struct ctl_import *import, const char *what, const char *why);
const char *ctl_import_key_text(struct slice key, char text[CTL_IMPORT_TEXT_SIZE]);

/* Replaces the contents of @out with the canonical form of a JSON @text. Returns false if FlashKV rejects the text. */
bool ctl_import_canonicalize(struct slice text, struct buf *out);
/* Like rdb_read() and rdb_stream_read(). They report the work, so that a file can release the pages already read.
 * A JSON document is returned in canonical form, or is RDB_BAD. */
bool ctl_import_next(struct rdb_reader *reader, struct element *element);
bool ctl_import_next_item(struct rdb_stream *stream, struct rdb_stream_item *item);

/* ---- ctl_import_selection.c, ctl_import_command.c: options ----------------------------------- */

/* Reads the options that all copies have. */
bool ctl_import_parse(struct ctl_import *import, const struct ctl_args *args);
/* Whether the source's @database, or a key in it, is selected. */
bool ctl_import_selects(const struct ctl_import *import, uint64_t database);
bool ctl_import_includes(const struct ctl_import *import, uint64_t database, struct slice key);
bool ctl_import_has_prefix(const struct ctl_import *import);
bool ctl_import_selects_all(const struct ctl_import *import);
uint64_t ctl_import_hash_prefixes(const struct ctl_import *import);
/* These convert the number of a selected database from the source to the target, and back. */
uint64_t ctl_import_target(const struct ctl_import *import, uint64_t database);
uint64_t ctl_import_source(const struct ctl_import *import, uint64_t database);
/* The target's database that has the marker. */
uint64_t ctl_import_state_database(const struct ctl_import *import);
/* Fails the import because a mistyped selection would copy nothing, and with --prune delete keys. */
void ctl_import_reject_selection(struct ctl_import *import);

enum ctl_import_source { CTL_IMPORT_SERVER, CTL_IMPORT_RDB, CTL_IMPORT_BACKUP };
/* Fails the import if an option does not apply to @source. */
bool ctl_import_accepts(struct ctl_import *import, const struct ctl_args *args,
                        enum ctl_import_source source);
/* Validates the database options, and connects to the cluster. */
bool ctl_import_connect(struct ctl_import *import);

/* ---- ctl_import_library.c: function libraries ------------------------------------------------ */

void ctl_import_add_library(struct buf *libraries, struct slice name, struct slice code);
/* Loads @libraries, the source's complete set, and deletes previously imported libraries that are not in it. Resets the
 * library counts. Skips a library that the cluster rejects. */
void ctl_import_libraries(struct ctl_import *import, struct slice libraries);
/* Counts libraries that cannot be imported, and reports each @what once. */
void ctl_import_skip_libraries(struct ctl_import *import, uint64_t count, const char *what,
                               const char *why);
/* Like target_finish(), and deletes the set of imported libraries with the marker. */
void ctl_import_finish(struct ctl_import *import);

/* ---- ctl_import_index.c: the search indexes of Redis ----------------------------------------- */

/* Call if the source has indexes. Notes once that --prefix excludes them. */
bool ctl_import_includes_indexes(struct ctl_import *import);
/* Creates the indexes in @source, the source's complete list (index_list.h). A different index with the same name is
 * replaced only with --prune, or if this run has copied it. */
void ctl_import_indexes(struct ctl_import *import, const struct buf *source);
/* Call with the source's default @dialect if indexes are imported, or with 0 if that is unknown. While the target has
 * another, queries change their meaning, so the import fails at its end. It never changes the setting, which also
 * applies to the target's other indexes. */
void ctl_import_compare_dialect(struct ctl_import *import, uint64_t dialect);
/* Counts and reports an index, or a part of one, that cannot be imported. */
void ctl_import_skip_index(struct ctl_import *import, const char *what, const char *why);

/* ---- ctl_import_file.c, ctl_live.c: the sources ---------------------------------------------- */

/* Imports an RDB file, or passes a backup or an archive's directory on to mirror_import(). */
void ctl_import_file(struct ctl_import *import, const struct ctl_args *args);
/* For aof_replay.h: imports the RDB data at the start of an append-only file, and gives its @size. */
enum ctl_exit ctl_import_aof_base(struct ctl *ctl, const struct ctl_args *args, uint64_t *size);
void ctl_import_live(struct ctl_import *import, const struct ctl_args *args);

#endif
