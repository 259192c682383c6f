/* keys_in_flight.h - all keys of a database with the effects in flight, for a script that lists keys between its
 * writes.
 *
 * Whoever walks the applied keys asks here whether each still exists, and for those that only flight has. */
#ifndef KV_SHARD_KEYS_IN_FLIGHT_H
#define KV_SHARD_KEYS_IN_FLIGHT_H

#include "node/shard/eval.h"

/* First of all. The reply waits for what is in flight; a long script holds the database from here on. */
void keys_in_flight_begin(struct eval *eval);
/* Whether the applied key @info exists; if so, with which @type. */
bool keys_in_flight_has(struct eval *eval, const struct keydir_info *info, enum key_type *type);
/* Calls @visit for each key that exists and for which keys_in_flight_has() is not asked, or says no. */
void keys_in_flight_new_keys(struct eval *eval,
                             void (*visit)(void *context, struct slice key, enum key_type type),
                             void *context);
/* How many exist. It begins by itself. */
uint64_t keys_in_flight_count(struct eval *eval);

#endif
