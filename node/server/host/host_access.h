/* host_access.h - access control for the HTTP listener. Performs no I/O. */
#ifndef KV_SERVER_HOST_HOST_ACCESS_H
#define KV_SERVER_HOST_HOST_ACCESS_H

#include "node/server/host/host_http.h"

struct host_access_client {
    bool is_loopback;
    bool is_tls;
    bool is_certified;
    bool is_disabled;  /* the certificate names a disabled or unknown user */
    bool is_throttled; /* the address has sent too many wrong passwords */
};

/* True if a password check would decide @request. */
bool host_access_is_attempt(const struct config *config, const struct host_http_request *request,
                            struct host_access_client visitor);
/* Returns 200, or an HTTP error status with an explanation in *@why. */
int host_access_check(const struct config *config, const struct host_http_request *request,
                      struct host_access_client visitor, const char **why);

#endif
