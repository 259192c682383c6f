/* host_audit_log.h - writes the audit log (node/acl/audit_log.h) to a file or to standard error. */
#ifndef KV_SERVER_HOST_HOST_AUDIT_LOG_H
#define KV_SERVER_HOST_HOST_AUDIT_LOG_H

#include <uv.h>

#include "storage/base/err.h"
#include "storage/base/list.h"

/* An event loop that is woken as its lines are written. Its owner initializes the first two fields. */
struct host_audit_log_waiter {
    uv_async_t async;
    struct list link;
    uint64_t number; /* Of its last line. */
};

/* Opens @path, the value of the option audit. Call again after log rotation. ERR_INVALID: @message has the cause,
 * and the previous destination stays in use. */
enum err host_audit_log_open(const char *path, char *message);
/* Queues one line for the writer thread: a JSON object with the time and @fields. If the file write fails, or megabytes
 * of lines wait for it, the line goes to standard error. Returns the number that host_audit_log_written() must reach.
 * Keeps @waiter until then or until host_audit_log_cancel(). With NULL, the caller waits, for at most 2 seconds. */
uint64_t host_audit_log_write(const char *fields, struct host_audit_log_waiter *waiter);
uint64_t host_audit_log_written(void);
void host_audit_log_cancel(struct host_audit_log_waiter *waiter);

#endif
