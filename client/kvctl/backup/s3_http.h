/* s3_http.h - blocking HTTP requests with bounded replies, for the S3 client. Redirects are never followed.
 *
 * libcurl is loaded on first use, because linking it would add about 6 ms to every kvctl command. */
#ifndef KV_KVCTL_BACKUP_S3_HTTP_H
#define KV_KVCTL_BACKUP_S3_HTTP_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define S3_HOST_SIZE 320u
#define S3_PATH_SIZE 512u

struct s3_http;

struct s3_http_url {
    bool is_https;
    bool has_query;
    char host[S3_HOST_SIZE]; /* An IPv6 address is in brackets. */
    char port[8];            /* With its colon. Empty for the scheme's default port. */
    char path[S3_PATH_SIZE]; /* Without a trailing slash. */
};

struct s3_http_request {
    const char *method; /* Only PUT and POST have a body. */
    const char *url;
    struct slice headers; /* Lines of the form "name:value\n". */
    struct slice body;
    uint64_t reply_size_max;
    bool is_direct; /* Ignores the proxy variables. */
};

/* Accepts http:// and https:// URLs without a user name. Messages call the URL @origin.   ERR_INVALID */
enum err s3_http_parse_url(const char *text, const char *origin, struct s3_http_url *url,
                           char *message);
/* Appends @text, percent-encoded as RFC 3986 and Signature Version 4 require. */
void s3_http_escape(struct buf *out, const char *text, bool is_path);

/* Keeps @ca_file until s3_http_destroy(); "" selects the system's CAs.   ERR_INVALID  libcurl is not installed */
enum err s3_http_create(const char *ca_file, uint64_t stall_ms, struct s3_http **http,
                        char *message);
void s3_http_destroy(struct s3_http *http);
/* OK if a complete reply arrived, with any @status. Replaces the contents of @reply.
 *   ERR_AGAIN  a timeout      ERR_INVALID  the certificate is not trusted      ERR_TOO_BIG      ERR_IO */
enum err s3_http_send(struct s3_http *http, const struct s3_http_request *request, long *status,
                      struct buf *reply, char *message);
/* A header of the last reply, or "". Valid until the next call. */
const char *s3_http_header(struct s3_http *http, const char *name);

#endif
