/* store_poll.h - reads a value or a timestamp for internal work that needs one only occasionally.
 *
 * The store owns these reads, so the caller keeps no state: after ERR_AGAIN it repeats the call in a later event loop
 * iteration, or never. A result is kept for STORE_POLL_KEEP_MS. */
#ifndef KV_STORAGE_STORE_POLL_H
#define KV_STORAGE_STORE_POLL_H

#include "storage/store.h"

#define STORE_POLL_KEEP_MS 3000u

/* Like store_value(), but it returns ERR_AGAIN instead of blocking. */
enum err store_poll_value(struct store *store, const struct keydir_entry *entry,
                          struct slice *value);
/* Gives the timestamp of the applied entry @index. Errors as for store_records_read(). */
enum err store_poll_stamp(struct store *store, uint64_t index, uint64_t *stamp_ms);

/* ---- for the store --------------------------------------------------------------------------- */

/* Makes the @stored value of the put at @revision available without a read. */
void store_poll_keep(struct store *store, uint64_t revision, struct slice stored);
void store_poll_turn(struct store *store, uint64_t now_ms);
/* Call once all reads of values are complete. */
void store_poll_close(struct store *store);

#endif
