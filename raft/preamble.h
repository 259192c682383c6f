/* preamble.h - names the shard of a peer connection, so that all shards of a node share one peer port.
 *
 * The dialling side sends the preamble first, before the TLS handshake. Connections of shard 0 have none.
 *
 *   0 bytes F5 'K' 'S'   3 u8 shard id
 *
 * No peer frame, TLS record or UTF-8 text starts with that byte. The preamble is not authenticated: a connection that
 * reaches the wrong shard fails the peer handshake, because each shard has its own cluster id. */
#ifndef KV_RAFT_PREAMBLE_H
#define KV_RAFT_PREAMBLE_H

#include "storage/base/bytes.h"
#include "storage/base/err.h"

#define PREAMBLE_SIZE 4u

/* Zero-initialized. */
struct preamble {
    uint8_t size;  /* Bytes consumed so far. */
    uint8_t shard; /* Set with the last byte. */
};

void preamble_encode(uint8_t shard, uint8_t bytes[PREAMBLE_SIZE]);
/* Consumes the preamble from the start of *@bytes, the connection's next input. Call again only after ERR_MORE.
 * ERR_NOT_FOUND: the connection has no preamble, and nothing was consumed. ERR_CORRUPT: close the connection. */
enum err preamble_read(struct preamble *preamble, struct slice *bytes);

#endif
