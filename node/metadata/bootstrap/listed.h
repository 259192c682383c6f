/* listed.h - checks the option `cluster` against the data directory.
 *
 * The option defines the members once, at the first start of an empty directory. Later it must name those
 * initial members or current ones; otherwise it describes a different cluster than the data does. Its addresses may
 * change (node/replication/membership/addresses.h). */
#ifndef KV_METADATA_BOOTSTRAP_LISTED_H
#define KV_METADATA_BOOTSTRAP_LISTED_H

#include "node/metadata/bootstrap/identity.h"

struct roster;

/* ERR_INVALID: the option describes another cluster; @message (512 bytes) names both clusters and the remedy. */
enum err listed_check(const struct config *config, const struct identity *identity, char *message);
/* True if the membership has changed, and the option names only current and initial members. listed_check() and
 * listed_names_former_peers() then do not apply. */
bool listed_names_members(const struct config *config, const struct identity *identity,
                          const struct roster *roster);
/* True if the node was recovered or restored alone and the option still names its former peers. */
bool listed_names_former_peers(const struct config *config, const struct identity *identity);
/* Returns the option's address for @name, or NULL. */
const char *listed_find(const struct config *config, const char *name);
/* True if @address has an IP address instead of a host name. */
bool listed_is_numeric(const char *address);
/* True if the local peer listener is evidently not at @address, which the other nodes dial. */
bool listed_elsewhere(const struct config *config, const char *address);
/* Writes the peer listener's presumed address for other nodes. A wildcard listener gets the host of @address. */
void listed_own_address(const struct config *config, const char *address, char *text,
                        uint64_t size);

#endif
