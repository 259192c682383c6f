/* s3_profile.h - AWS settings from the environment, and from the shared credentials and config files.
 *
 * Values are trimmed. An empty slice means that the setting is absent. */
#ifndef KV_KVCTL_BACKUP_S3_PROFILE_H
#define KV_KVCTL_BACKUP_S3_PROFILE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

enum s3_profile_file { S3_CREDENTIALS_FILE, S3_CONFIG_FILE, S3_FILE_COUNT };

struct s3_profile {
    struct slice name; /* AWS_PROFILE, AWS_DEFAULT_PROFILE, or "default". */
    bool is_named;     /* By one of these variables. */
    struct buf files[S3_FILE_COUNT];
    char error
        [ERR_MESSAGE_SIZE]; /* Why a file could not be read, or "". The default files may be missing. */
};

struct slice s3_getenv(const char *name);
/* Copies @value as a string. False if it does not fit or has control characters, which could end an HTTP header. */
bool s3_copy_value(struct slice value, char *text, size_t size);

void s3_profile_open(struct s3_profile *profile);
void s3_profile_close(struct s3_profile *profile);
/* The result borrows from @profile. The key "s3.endpoint_url" names a setting that is nested under "s3". */
struct slice s3_profile_get_from(const struct s3_profile *profile, enum s3_profile_file file,
                                 const char *key);
/* Tries the environment @variable unless that is NULL, and then @key in both files. */
struct slice s3_profile_get(const struct s3_profile *profile, const char *variable,
                            const char *key);

#endif
