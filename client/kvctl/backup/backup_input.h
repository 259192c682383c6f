/* backup_input.h - opens a backup file for random access. A pipe or an encrypted file is first copied to an unlinked
 * temporary file. */
#ifndef KV_KVCTL_BACKUP_BACKUP_INPUT_H
#define KV_KVCTL_BACKUP_BACKUP_INPUT_H

#include "client/kvctl/backup/source.h"
#include "client/kvctl/ctl_files.h"
#include "storage/backup.h"

struct backup_input {
    const char *name; /* For messages. */
    struct ctl_files files;
    struct temporary_file *copy; /* NULL: the input is read in place. */
    struct backup backup;
    /* The result of backup_states() by shard id, since it reads all files; NULL: not known yet. */
    struct backup_state *states[SHARDS_MAX];
};

/* Call backup_input_close() after an error too. @input must not move. */
enum err backup_input_open(struct backup_input *input, const struct ctl *ctl,
                           const struct source_options *options, char *message);
void backup_input_close(struct backup_input *input);

/* Describes corruption at @offset of the data file @file_id, or of the backup itself if that is 0. Returns ERR_NEWER
 * if @err is that, and otherwise ERR_CORRUPT. */
enum err backup_input_corrupt(const struct backup_input *input, enum err err, uint64_t file_id,
                              uint64_t offset, const char *reason, char *message);

#endif
