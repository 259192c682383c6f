/* host_acl_file.h - writes aclfile for ACL SAVE. */
#ifndef KV_SERVER_HOST_HOST_ACL_FILE_H
#define KV_SERVER_HOST_HOST_ACL_FILE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

/* Replaces the file at @path, or the one that it links to, atomically and durably, and keeps its permissions. It
 * blocks, and runs on any thread. ERR_IO: see @message, which has ERR_MESSAGE_SIZE bytes. */
enum err host_acl_file_write(const char *path, struct slice text, char *message);

#endif
