/* listed.h - checks the option `cluster` against the data directory.
 *
 * The option defines the members once, at the first start of an empty directory. Later it must still name those
 * initial members; otherwise it describes a different cluster than the data does. Later membership changes do not
 * matter. The addresses in the option may change, and the newer address is dialled. */
#ifndef KV_REPLICATION_BOOTSTRAP_LISTED_H
#define KV_REPLICATION_BOOTSTRAP_LISTED_H

#include "node/replication/bootstrap/identity.h"

/* ERR_INVALID: the option describes another cluster; @message (512 bytes) names both clusters and the remedy. */
enum err listed_check(const struct config *config, const struct identity *identity, char *message);
/* True if the node was recovered or restored alone and the option still names its former peers. */
bool listed_names_former_peers(const struct config *config, const struct identity *identity);
/* Returns the address to dial for @member: from the option, or else from the data directory. */
const char *listed_address(const struct config *config, const struct identity_member *member);
/* True if the local peer listener is evidently not at @address, which the other nodes dial. */
bool listed_elsewhere(const struct config *config, const char *address);
/* Writes the peer listener's presumed address for other nodes. A wildcard listener gets the host of @address. */
void listed_own_address(const struct config *config, const char *address, char *text,
                        uint64_t size);

#endif
