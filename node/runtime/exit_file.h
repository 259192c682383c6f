/* exit_file.h - keeps the exit history (exit_history.h) in the data directory.
 *
 * While the node runs, the file has a record for this run, without a restart time. A crash fills it in, and a clean
 * shutdown removes it. The file only serves diagnosis, so no failure to read or write it stops the node. */
#ifndef KV_RUNTIME_EXIT_FILE_H
#define KV_RUNTIME_EXIT_FILE_H

#include "node/runtime/exit_history.h"
#include "storage/disk.h"

#define EXIT_FILE "exits"
#define EXIT_FILE_SIZE_MAX ((uint64_t)(EXIT_HISTORY_MAX + 1) * EXIT_SLOT_SIZE)

/* Both fill @history for a start at @wall_ms. Corrupt slots are skipped. */
void exit_file_parse(struct slice bytes, uint64_t wall_ms, struct exit_history *history);
void exit_file_read(struct disk *disk, uint64_t wall_ms, struct exit_history *history);
/* Numbers @run, the record of this run, and stores it with @history. NULL: the run ends cleanly. @room is scratch
 * space, because the heap may be broken. */
enum err exit_file_write(struct disk *disk, const struct exit_history *history,
                         struct exit_record *run, uint8_t room[EXIT_FILE_SIZE_MAX]);

#endif
