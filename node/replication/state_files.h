/* state_files.h - saves the files `identity`, `peers` and `members` in the background.
 *
 * A change applies in memory at once. Whatever depends on its durability waits for state_files_status() or for
 * peering_holds_output(). On a full disk, a save uses a piece of the log's reserve, and is retried until it succeeds.
 * Any other disk error ends the process. */
#ifndef KV_REPLICATION_STATE_FILES_H
#define KV_REPLICATION_STATE_FILES_H

#include "storage/file_saver.h"

struct core;

enum state_file_kind {
    STATE_FILE_IDENTITY,
    STATE_FILE_PEERS,
    STATE_FILE_MEMBERS, /* Written after `identity`, which must announce that it exists. */
    STATE_FILE_COUNT,
};

struct state_file {
    uint64_t version;       /* Counts the changes in memory. */
    uint64_t saved_version; /* The newest one that is durable. */
    uint64_t saver_version; /* The one that the saver has; 0: none. */
    bool uses_reserve;      /* That attempt follows the release of reserved space. */
    uint64_t retry_ms; /* When to retry after a full disk; 0: the last attempt has not failed. */
    struct file_saver saver;
};

struct state_files {
    /* Peers must hear nothing, because `identity` lacks a promise or `members` is being saved. A replica that has just
     * opened a snapshot would otherwise acknowledge its membership. A full disk only lifts the latter. */
    bool holds_output;
    uint64_t promised_version; /* The newest `identity` with a promise. */
    struct state_file list[STATE_FILE_COUNT];
};

/* Notes a change of the state in memory. The next state_files_poll() starts to save it. */
static inline void state_files_change(struct state_files *files, enum state_file_kind kind)
{
    files->list[kind].version++;
}

static inline bool state_files_is_saved(const struct state_files *files, enum state_file_kind kind)
{
    return files->list[kind].saved_version == files->list[kind].version;
}

/* OK: all changes are durable. ERR_NOSPACE: the last attempt found the disk full. Otherwise ERR_AGAIN. */
enum err state_files_status(const struct state_files *files, enum state_file_kind kind);
/* Collects the results of saves, and starts those that are due. A tick follows each completion. */
void state_files_poll(struct core *core);
/* Blocks until every change is saved or has found the disk full. Not for a node that serves. */
void state_files_wait(struct core *core);

#endif
