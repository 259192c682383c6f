/* save_output.h - the destination of backup save: a new file, standard output or a FIFO, optionally encrypted.
 *
 * A file is written as FILE.partial and renamed once it is complete and durable. After an error, @message
 * (ERR_MESSAGE_SIZE) says what happened. */
#ifndef KV_KVCTL_BACKUP_SAVE_OUTPUT_H
#define KV_KVCTL_BACKUP_SAVE_OUTPUT_H

#include <limits.h>

#include "client/kvctl/backup/age.h"

struct save_output {
    const char *path;
    char partial[PATH_MAX];
    int fd;
    bool is_stdout;
    bool has_partial; /* False for a stream, and after the rename. */
    const struct age_keys *recipients;
    struct age_writer *writer;
    struct buf ciphertext;
    uint64_t size;
};

/* Keeps @path and @recipients. Close @output also after an error. ERR_INVALID: a usage error. */
enum err save_output_open(struct save_output *output, const char *path,
                          const struct age_keys *recipients, char *message);
/* Empties FILE.partial. */
enum err save_output_truncate(struct save_output *output, char *message);
/* With @is_last, also makes the backup durable under its final name. */
enum err save_output_write(struct save_output *output, struct slice data, bool is_last,
                           char *message);
/* Deletes an incomplete file. */
void save_output_close(struct save_output *output);

#endif
