/* undo.h - kvctl undo: reverses a mistake in the running cluster (docs/internals/decisions/0035-undo.md).
 *
 * The plan lists the keys that the mistake changed. Their old values come from the state of each shard just before it.
 * The shards' logs, read from there to the present, show which keys have changed again. The copy engine then writes the
 * others, in batches that it watches while the logs are read once more.
 *
 * Functions that return an error describe it in undo.message. */
#ifndef KV_KVCTL_UNDO_UNDO_H
#define KV_KVCTL_UNDO_UNDO_H

#include "client/kvctl/copy/mirror.h"
#include "client/kvctl/undo/txn_reader.h"

#define UNDO_MARKER_PREFIX CTL_IMPORT_PREFIX "undo:"
#define UNDO_MARKER_SIZE (sizeof UNDO_MARKER_PREFIX - 1 + 16)
#define UNDO_EARLIER_FLUSH_MS                                                                      \
    600000u /* A flush this long before the last one was probably intended. */
#define UNDO_BATCH_COUNT 1000u
#define UNDO_SHARDS_MAX (2 * SHARDS_MAX) /* Including those that were removed. */

enum undo_kind { UNDO_FLUSH, UNDO_KEY, UNDO_SINCE };

/* What the marker records, so that a repeated command continues the same undo. */
struct undo_run {
    uint64_t start_ms; /* Identifies the undo, across interruptions. */
    uint64_t mistake_ms;
    uint64_t revision; /* Of a part of the mistake in this shard; 0 for UNDO_SINCE. */
    uint8_t shard;
};

struct undo_shard {
    struct cut_shard name;
    struct source *source;
    struct replay
        *replay; /* At the source's snapshot, and then just before the mistake; or NULL. */
    struct dataset dataset;
    struct txn_reader reader;
    uint64_t start_index;    /* In undo.start; 0: the shard is newer. */
    bool is_removed;         /* The cluster no longer has the shard. */
    bool is_oldest;          /* The source has no earlier snapshot. */
    uint64_t searched_index; /* The entries after it have been searched for the mistake. */
    struct txn_part last_flush;
    /* The mistake's first part here, with the databases of all its parts. The revision is 0 if there is none. */
    struct txn_part begin;
};

enum undo_state {
    UNDO_PENDING, /* It may differ from its old state. */
    UNDO_DIFFERENT,
    UNDO_SAME,
    UNDO_WRITTEN,
    UNDO_SKIPPED, /* The cluster no longer accepts its old value. */
};

struct undo_key {
    uint64_t revision;   /* As the mistake left it; see struct txn_change. */
    uint64_t changed_by; /* Identifies the last transaction in change_count. */
    uint8_t
        change_count; /* Transactions after the mistake, or after the undo began to write the key. */
    uint8_t shard;    /* Has the old state: a position in undo.shards. */
    uint8_t state;    /* enum undo_state */
    bool exists;      /* In the cluster, when the key was compared. */
    bool is_new;      /* It has no old value, so the undo deletes it. */
};

enum undo_action { UNDO_RESTORES, UNDO_DELETES, UNDO_KEEPS, UNDO_LEAVES, UNDO_ACTIONS };

struct undo_totals {
    uint64_t key_count, changed_count, counts[UNDO_ACTIONS];
};

struct undo {
    struct ctl_import *import;
    enum undo_kind kind;
    struct slice argument; /* The key or the time. */
    uint32_t databases;    /* A bit for each one that --db selects. */
    bool overwrites;
    struct undo_run run;
    bool is_resumed;
    char message[ERR_MESSAGE_SIZE];

    struct mirror mirror; /* The source and the target. Only UNDO_SINCE loads its shards. */
    char cluster[17];
    struct cut start; /* The shards' logs when the command began. */
    struct source_set *set;
    struct undo_shard *shards[UNDO_SHARDS_MAX];
    uint32_t shard_count;
    struct keydir *cutovers; /* A struct undo_cutover for each migration id. */
    bool has_released;       /* A shard has released slots since the shards were listed. */
    uint64_t gap_ms; /* Changes may be missing from the logs from this time on; 0: none are. */
    bool is_planned, is_writing;

    struct txn_part mistake; /* The part that was found, with the databases of all parts. */
    uint64_t earlier_flush_ms;
    uint64_t before_ms;       /* UNDO_FLUSH: only earlier flushes match; 0: all do. */
    struct undo_run wanted;   /* UNDO_KEY: only this part matches, unless its revision is 0. */
    struct undo_run last_own; /* The last undo with the same command line. */
    uint64_t undo_start_ms;   /* Of the earlier undo that is the mistake; or 0. */
    bool has_put;
    /* Those of the mistake. For UNDO_SINCE: only those that were committed but not resolved at the start. */
    struct keydir *transactions;

    struct keydir *plan[SPACE_DATABASES]; /* The revision is a position in keys. NULL: empty. */
    struct buf keys;                      /* struct undo_key */
    uint32_t flushed_later; /* UNDO_SINCE: databases flushed before the plan was made. */
    struct undo_totals planned;
    struct undo_key *batch[UNDO_BATCH_COUNT];
    uint32_t batch_count;
};

struct undo_cutover {
    uint64_t wall_ms;
    uint8_t source;
    bool is_released, is_owned;
};

static inline void undo_set_add(struct keydir *set, struct slice key, uint64_t number)
{
    keydir_put(set, key, slice_text(""), 0, number, 0, (struct place){0}, NULL);
}

/* Copies the struct that is the value of @entry. */
static inline void undo_set_read(const struct keydir_entry *entry, void *value, uint64_t size)
{
    const struct keydir_info info = keydir_info(entry);
    CHECK(info.is_inline);
    memcpy(value, info.inline_value.data, size);
}

/* ---- undo.c ---------------------------------------------------------------------------------- */

/* Fails the import unless @err is OK. Then like target_is_ok(). */
bool undo_check(struct undo *undo, enum err err);

/* ---- undo_run.c ------------------------------------------------------------------------------ */

struct target_checkpoint undo_run_encode(const struct undo_run *run);
bool undo_run_decode(struct slice marker, struct undo_run *run);

/* ---- undo_log.c: the shards and their logs --------------------------------------------------- */

/* Sets undo.start. */
enum err undo_log_mark_start(struct undo *undo);
/* Loads the newest snapshot of each shard of the cluster and of undo.set. */
enum err undo_log_open(struct undo *undo);
void undo_log_close(struct undo *undo);
/* Adds the shards that an archive had at @wall_ms. */
void undo_log_discover(struct undo *undo, uint64_t wall_ms);
/* Loads an earlier snapshot of @shard. ERR_NOT_FOUND: there is none. */
enum err undo_log_rewind(struct undo *undo, struct undo_shard *shard);
uint64_t undo_log_snapshot_ms(const struct undo_shard *shard);
/* Moves the shard's reader to the state of its replay. */
void undo_log_restart(struct undo_shard *shard);
/* Like txn_reader_next(), but waits for entries. ERR_MORE: it has read @last_index. ERR_NOT_FOUND: the log has a
 * gap. */
enum err undo_log_next(struct undo *undo, struct undo_shard *shard, uint64_t last_index,
                       struct txn_part *part);
/* Makes each source's last_index cover all acknowledged writes. */
enum err undo_log_refresh(struct undo *undo);
/* For UNDO_SINCE: reads the logs up to undo.start, and frees the snapshots. */
enum err undo_log_reach_start(struct undo *undo);
/* Reads all logs to the present, and passes each part to undo_plan_note(). */
enum err undo_log_catch_up(struct undo *undo);
struct undo_cutover undo_log_cutover(const struct keydir_entry *entry);

/* ---- undo_find.c: the transactions of the mistake -------------------------------------------- */

/* For UNDO_FLUSH and UNDO_KEY. Lists the keys that they name, and sets undo_shard.begin.
 * ERR_NOT_FOUND: the source does not reach back far enough. */
enum err undo_find(struct undo *undo);
void undo_find_add_distributed(struct undo *undo, struct slice id);
bool undo_find_includes(const struct undo *undo, const struct txn_part *part, uint8_t shard);

/* ---- undo_plan.c: the keys ------------------------------------------------------------------- */

/* The result is valid until the next key is added. */
struct undo_key *undo_plan_add(struct undo *undo, uint32_t database, struct slice key);
struct undo_key *undo_plan_find(const struct undo *undo, uint32_t database, struct slice key);
void undo_plan_clear(struct undo *undo);
/* Rebuilds the state before the mistake, and adds the keys of flushes and swaps. */
enum err undo_plan_load(struct undo *undo, uint64_t now_ms);
/* Counts the changes of @part, if it follows the mistake. */
void undo_plan_note(struct undo *undo, uint32_t at, const struct txn_part *part);

/* Zero-initialized. No key may be added meanwhile. */
struct undo_walk {
    uint32_t database;
    struct keydir_cursor cursor;
    const struct keydir_entry *entry;
    struct slice name;
    struct undo_key *key;
};
bool undo_plan_next(const struct undo *undo, struct undo_walk *walk);
static inline bool undo_plan_writes(const struct undo *undo, const struct undo_key *key)
{
    return key->state == UNDO_DIFFERENT && (key->change_count == 0 || undo->overwrites);
}

/* ---- undo_copy.c: the cluster's keys. Errors fail the import. -------------------------------- */

/* Sets the state of each key, and adds the growth to mirror.copy.room. For UNDO_SINCE it also finds the keys. */
void undo_copy_compare(struct undo *undo);
/* @total is for the progress line. */
void undo_copy_write(struct undo *undo, uint64_t total);
void undo_copy_verify(struct undo *undo, uint64_t total);

/* ---- undo_report.c --------------------------------------------------------------------------- */

struct undo_totals undo_report_count(const struct undo *undo);
void undo_report_plan(const struct undo *undo);
void undo_report_result(const struct undo *undo);

#endif
