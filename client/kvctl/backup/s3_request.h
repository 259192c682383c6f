/* s3_request.h - one attempt of an S3 request: refreshes the credentials, signs, sends, and interprets the status. */
#ifndef KV_KVCTL_BACKUP_S3_REQUEST_H
#define KV_KVCTL_BACKUP_S3_REQUEST_H

#include "client/kvctl/backup/s3_credentials.h"

struct s3_client {
    struct s3_config config;
    struct s3_http *http;
    struct s3_credentials credentials;
    bool has_credentials; /* False at first, and after the store has rejected them. */
    int64_t refresh_ms;   /* When to load the credentials again; wall clock. */
};

struct s3_request {
    const char *method;
    const char *name;   /* Of the object. NULL: the bucket. */
    struct slice query; /* Percent-encoded, and sorted by name. */
    struct slice body;
    char md5[32]; /* Of the body, in base64, or "". */
};

/* OK for a 2xx status. Other errors are those of object_store.h; ERR_AGAIN is a timeout. */
enum err s3_request_send(struct s3_client *client, const struct s3_request *request,
                         struct buf *reply, char *message);

#endif
