/* store_cache_inner.h - what the other parts of the store call in store_cache.c and store_preload.c. */
#ifndef KV_STORAGE_STORE_CACHE_INNER_H
#define KV_STORAGE_STORE_CACHE_INNER_H

#include "storage/hint.h"
#include "storage/store_cache.h"

/* Both take the verified @put at @place. An offer counts as a read, and is subject to admission. */
void store_cache_put(struct store *store, struct place place, struct slice put);
void store_cache_offer(struct store *store, struct place place, struct slice put);
/* The @entries of @file were applied, and have replaced the puts @dead. */
void store_cache_follow(struct store *store, uint32_t file, const struct hint_entry *entries,
                        const struct keydir_dead *dead, uint32_t count);
void store_cache_note_flush(struct store *store);
/* Call these two while store.preload is active. */
void store_preload_turn(struct store *store, uint64_t now_ms);
uint64_t store_preload_deadline(const struct store *store);
void store_preload_close(struct store *store); /* After store_reads_settle(). */

#endif
