/* s3_process.h - runs the command of the AWS setting credential_process. */
#ifndef KV_KVCTL_BACKUP_S3_PROCESS_H
#define KV_KVCTL_BACKUP_S3_PROCESS_H

#include "storage/base/bytes.h"

/* Runs @command in the shell, without standard input, and appends up to 64 KiB of its standard output to @output.
 * Returns NULL if it exits with status 0 within @timeout_ms, and otherwise the reason. */
const char *s3_process_run(const char *command, uint64_t timeout_ms, struct buf *output);

#endif
