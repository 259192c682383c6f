/* host_trail.h - where the audit log (node/users/trail.h) is written: a file, or standard error. */
#ifndef KV_HOST_HOST_TRAIL_H
#define KV_HOST_HOST_TRAIL_H

#include "storage/base/err.h"

/* @path is the option audit. Again after the file was rotated. ERR_INVALID: @message; lines go where they went. */
enum err host_trail_open(const char *path, char *message);
/* One line: the time, and these @fields of a JSON object. A line that the file does not take goes to standard error. */
void host_trail_write(const char *fields);

#endif
