/* s3_credentials.h - the AWS credential provider chain: environment, web identity, profile, container endpoint.
 *
 * A provider is used only if it is configured. The instance metadata service is never contacted. */
#ifndef KV_KVCTL_BACKUP_S3_CREDENTIALS_H
#define KV_KVCTL_BACKUP_S3_CREDENTIALS_H

#include "client/kvctl/backup/s3_config.h"

#define S3_TOKEN_SIZE 16384u

struct s3_credentials {
    char access_key[256];
    char secret_key[256];
    char token[S3_TOKEN_SIZE]; /* The session token, or "". */
    uint64_t expires_ms;       /* Wall clock; 0: unknown. */
    const char *provider;      /* For messages. */
};

/* Reads the provider's files again on each call.
 *   ERR_PERMISSION      ERR_IO, ERR_AGAIN  the provider's server is unavailable */
enum err s3_credentials_load(const struct s3_config *config, struct s3_http *http,
                             struct s3_credentials *credentials, char *message);
/* Parses the output of credential_process, or the reply of a container endpoint. */
bool s3_credentials_parse_json(struct slice text, struct s3_credentials *credentials);
/* Container credentials may use plain HTTP only on loopback and with the agents of ECS and EKS. */
bool s3_credentials_is_container_url(const struct s3_http_url *url);

#endif
