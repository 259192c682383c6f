/* keys_in_flight.h - lists the keys of a database including uncommitted effects, for a script that scans between
 * writes.
 *
 * The caller iterates over the applied keys and checks here whether each still exists. It then asks for the keys
 * that exist only in uncommitted batches. */
#ifndef KV_ENGINE_KEYS_IN_FLIGHT_H
#define KV_ENGINE_KEYS_IN_FLIGHT_H

#include "node/engine/eval.h"

/* Call first. The reply waits for the effects in flight, and a long script locks the database from here on. */
void keys_in_flight_begin(struct eval *eval);
/* True if the applied key @info still exists; @type receives its type. */
bool keys_in_flight_has(struct eval *eval, const struct keydir_info *info, enum key_type *type);
/* Calls @visit for each existing key that keys_in_flight_has() does not cover or reports as missing. */
void keys_in_flight_new_keys(struct eval *eval,
                             void (*visit)(void *context, struct slice key, enum key_type type),
                             void *context);
/* Appends about @count owned keys from @cursor on to @keys, each with its u32 size, and returns the next cursor. Some
 * of them may no longer exist. */
uint64_t keys_in_flight_list(struct eval *eval, uint64_t cursor, uint64_t count, struct buf *keys);
/* Returns the number of keys, in a task. Calls keys_in_flight_begin() itself. */
uint64_t keys_in_flight_count(struct eval *eval);

#endif
