/* removal.h - moves aside the data of a node that was removed from its cluster.
 *
 * The file REMOVED is written first. It records the removal and the location of the data. The files then move to
 * DIR/removed-N, with `identity` last. Without REMOVED, the next start would find an empty directory and might
 * bootstrap a new cluster under the old name. */
#ifndef KV_METADATA_BOOTSTRAP_REMOVAL_H
#define KV_METADATA_BOOTSTRAP_REMOVAL_H

#include "storage/disk.h"

#define REMOVAL_FILE "REMOVED"
#define REMOVAL_TEXT_SIZE 256u

/* Moves all files of node @name aside. @text (REMOVAL_TEXT_SIZE) receives the content of REMOVED. Safe to retry
 * after an interruption. Returns disk errors. */
enum err removal_run(struct disk *disk, const char *name, char *text);
/* ERR_NOT_FOUND: the node was not removed. OK: @text describes the removal, and an interrupted removal_run() has
 * been completed. */
enum err removal_read(struct disk *disk, char *text);
/* Makes the directory usable for another node. */
enum err removal_forget(struct disk *disk);

#endif
