/* host_access.h - who may see which page of the HTTP port. No input or output. */
#ifndef KV_HOST_HOST_ACCESS_H
#define KV_HOST_HOST_ACCESS_H

#include "node/host/host_http.h"

struct host_access_visitor {
    bool is_loopback;
    bool is_tls;
    bool is_certified;
};

/* 200, or the status of the refusal with a sentence in *@why. */
int host_access_judge(const struct config *config, const struct host_http_request *request,
                      struct host_access_visitor visitor, const char **why);

#endif
