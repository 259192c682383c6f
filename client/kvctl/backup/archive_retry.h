/* archive_retry.h - backoff and logging for an activity of the archiver that is retried forever. */
#ifndef KV_KVCTL_BACKUP_ARCHIVE_RETRY_H
#define KV_KVCTL_BACKUP_ARCHIVE_RETRY_H

#include "client/kvctl/ctl.h"
#include "storage/base/err.h"

/* Initialize the first two fields. */
struct archive_retry {
    const char *activity; /* "reading the log" */
    int64_t delay_max_ms;
    _Atomic int64_t
        failed_ms; /* The start of the outage; 0: there is none. Any thread may read it. */
    int64_t logged_ms;
    int64_t next_ms;                /* The earliest time for the next attempt. */
    char message[ERR_MESSAGE_SIZE]; /* The attempt writes its error here. */
};

/* Records an attempt's result. Logs the start and the end of an outage, and a reminder each minute. */
void archive_retry_note(struct archive_retry *retry, const struct ctl *ctl, enum err err);

#endif
