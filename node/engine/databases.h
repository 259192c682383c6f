/* databases.h - maps the database numbers that clients use (names) to the numbers under which they are stored.
 *
 * Both range from 0 to 15, and are equal until SWAPDB swaps two names. The mapping is a reserved key
 * (RESERVED_DATABASES), so it is replicated, rolled back and visible in flight like any other key. */
#ifndef KV_ENGINE_DATABASES_H
#define KV_ENGINE_DATABASES_H

#include "node/engine/cluster_version.h"
#include "node/engine/eval.h"

#define DATABASES_RANGE_TEXT "ERR DB index is out of range"
#define DATABASES_TOO_OLD_TEXT                                                                     \
    "ERR collections and databases other than 0 require that all members run a version that "      \
    "supports them: " CLUSTER_VERSION_ADVICE

/* Returns @name in decimal. */
const char *databases_text(uint32_t name);
/* Uses the applied mapping. */
uint8_t databases_stored(const struct shard *shard, uint32_t name);
/* Returns the stored number as @eval sees it. The reply waits for any SWAPDB in flight. */
uint8_t databases_resolve(struct eval *eval, uint32_t name);
/* Switches @eval to the database @name. */
void databases_select(struct eval *eval, uint32_t name);

/* Leader: checks that all members support WIRE_LEVEL_TYPES. This and the next two return false after replying with
 * an error. */
bool databases_have_level(struct eval *eval);
/* Parses argument @at as a database name. A Cluster mode client that names a database other than 0 gets the error
 * that @what, such as "SELECT", is not allowed. */
bool databases_read_name(struct eval *eval, uint32_t at, const char *what, uint8_t *name);
/* Like databases_read_name(), for a database that will be written to. */
bool databases_read_target(struct eval *eval, uint32_t at, const char *what, uint8_t *stored);

/* Parses the arguments of SWAPDB. False after an error reply. */
bool databases_read_swapped(struct eval *eval, uint8_t names[2]);
/* Leader: exchanges two names. */
void databases_swap(struct eval *eval, uint32_t first, uint32_t second);
/* Leader: returns a bit mask of the stored databases that have keys or elements, or may have some in flight. */
uint32_t databases_in_use(const struct shard *shard);

#endif
