/* join_client.h - asks a running cluster to admit this node.
 *
 * Until it is admitted, a node is an ordinary client of the cluster. The implementation is therefore an application
 * of libkvclient, client/join/join_client.c, which is linked into kvnode. */
#ifndef KV_SERVER_HOST_JOIN_CLIENT_H
#define KV_SERVER_HOST_JOIN_CLIENT_H

#include <stdint.h>

#include "node/config/config.h"
#include "node/server/host/host_keys.h"
#include "storage/base/bytes.h"
#include "storage/base/err.h"

/* Sends KV.JOIN once per second until the cluster accepts it, and appends the reply to @admission. Returns ERR_IO only
 * if memory runs out. Polls @keys meanwhile. */
enum err join_client_await_admission(const struct config *config, uint64_t directory_id,
                                     struct host_keys *keys, struct buf *admission);

#endif
