/* prefetch.h - starts the disk reads that are known in advance, while a session waits for one.
 *
 * After a miss, a scan examines the head command and those queued behind it, and requests the values that the command
 * table predicts (node/session/traits_reads.h). The session's window keeps them until their commands run
 * (node/engine/prefetch_window.h). A scan changes nothing else, so a wrong prediction costs only a read. It skips the
 * commands that the user may not run, and the keys that are locked or belong to another shard.
 *
 * A scan ends when the window is full or its work budget is spent. The next miss continues it. */
#ifndef KV_COMMANDS_PREFETCH_H
#define KV_COMMANDS_PREFETCH_H

#include "node/commands/getkeys.h"
#include "node/engine/prefetch_window.h"

struct prefetch_scan {
    struct shard *shard;
    struct session *session;
    struct prefetch_window *window;
    uint8_t database; /* Of the next command, as clients name it. */
    uint64_t number;  /* Of the next command. */
    /* The declared keys of the script that is running. */
    const struct slice *script_keys;
    uint32_t script_key_count;
    /* An item is a key or a name. The current command has had `item` of them; those before `cursor` are skipped. */
    uint64_t item, cursor;
    int64_t units; /* Work left. */
    bool is_over;
    struct session *dry_session; /* For dry runs; NULL: there was none yet. */
    /* Consecutive pops from one key need consecutive elements. */
    const struct keydir_entry *popped;
    uint64_t popped_count;
};

/* Scans the input of @session, whose head command waits for its fetch. @limits are those of its parser. */
void prefetch_input(struct shard *shard, struct session *session, const struct resp_limits *limits);

/* ---- for commands that are queued elsewhere --------------------------------------------------- */

/* Call while the head command waits for its fetch, outside any job. @input_size grows when commands arrive. Returns
 * false if there is nothing new to examine. */
bool prefetch_begin(struct prefetch_scan *scan, struct shard *shard, struct session *session,
                    uint64_t input_size);
/* Examines the next command, beginning with the head. @call may be empty or invalid. False: the scan is over. */
bool prefetch_next(struct prefetch_scan *scan, struct getkeys_part call);
void prefetch_end(struct prefetch_scan *scan);

/* ---- prefetch_reads.c ------------------------------------------------------------------------- */

/* Returns what @command reads, which is never READS_DEFAULT. */
enum command_reads_kind prefetch_reads_of(const struct command *command);
/* Requests the values of a valid @call without nested commands. */
void prefetch_call(struct prefetch_scan *scan, const struct command *command,
                   struct getkeys_part call);
/* Requests the own value of @key. */
void prefetch_key(struct prefetch_scan *scan, struct slice key);

#endif
