/* host_audit_log.h - where the audit log (node/users/audit_log.h) is written: a file, or standard error. */
#ifndef KV_HOST_HOST_AUDIT_LOG_H
#define KV_HOST_HOST_AUDIT_LOG_H

#include "storage/base/err.h"

/* @path is the option audit. Again after the file was rotated. ERR_INVALID: @message; lines go where they went. */
enum err host_audit_log_open(const char *path, char *message);
/* One line: the time, and these @fields of a JSON object. A line that the file does not take goes to standard error. */
void host_audit_log_write(const char *fields);

#endif
