/* host_audit_log.h - writes the audit log (node/acl/audit_log.h) to a file or to standard error. */
#ifndef KV_SERVER_HOST_HOST_AUDIT_LOG_H
#define KV_SERVER_HOST_HOST_AUDIT_LOG_H

#include "storage/base/err.h"

/* Opens @path, the value of the option audit. Call again after log rotation. ERR_INVALID: @message has the cause,
 * and the previous destination stays in use. */
enum err host_audit_log_open(const char *path, char *message);
/* Writes one line: a JSON object with the time and @fields. A thread does that, and the caller waits for it only
 * briefly. If the file write fails, or megabytes of lines wait for it, the line goes to standard error. */
void host_audit_log_write(const char *fields);

#endif
