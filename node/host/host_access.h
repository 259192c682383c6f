/* host_access.h - who may see which page of the HTTP port. No input or output. */
#ifndef KV_HOST_HOST_ACCESS_H
#define KV_HOST_HOST_ACCESS_H

#include "node/host/host_http.h"

struct host_access_visitor {
    bool is_loopback;
    bool is_tls;
    bool is_certified;
    bool is_disabled;  /* Its certificate names a user that is off, or does not exist. */
    bool is_throttled; /* Too many wrong passwords came from its address. */
};

/* A password would decide @request. */
bool host_access_is_attempt(const struct config *config, const struct host_http_request *request,
                            struct host_access_visitor visitor);
/* 200, or the status of the refusal with a sentence in *@why. */
int host_access_judge(const struct config *config, const struct host_http_request *request,
                      struct host_access_visitor visitor, const char **why);

#endif
