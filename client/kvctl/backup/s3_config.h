/* s3_config.h - where an s3:// URL points and how to reach it. docs/operating/object-stores.md lists the settings. */
#ifndef KV_KVCTL_BACKUP_S3_CONFIG_H
#define KV_KVCTL_BACKUP_S3_CONFIG_H

#include <limits.h>

#include "client/kvctl/backup/s3_http.h"

#define S3_REGION_SIZE 64u
#define S3_URL_SIZE 1024u

struct s3_config {
    char bucket[64];
    char prefix[S3_PATH_SIZE]; /* Empty, or ends with a slash. */
    char region[S3_REGION_SIZE];
    struct s3_http_url endpoint;
    bool is_path_style; /* False: the bucket is part of the endpoint's host name. */
    char sts_url[S3_URL_SIZE];
    char ca_file[PATH_MAX];
    uint64_t stall_ms;
    int64_t attempts_max;
};

/* @location: BUCKET/PREFIX. @endpoint: the option --endpoint, or NULL. Makes no connection.   ERR_INVALID */
enum err s3_config_load(const char *location, const char *endpoint, struct s3_config *config,
                        char *message);

#endif
