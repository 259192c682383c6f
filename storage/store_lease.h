/* store_lease.h - the durable part of a leader lease (raft/lease.h), which is stored with the term and vote. */
#ifndef KV_STORAGE_STORE_LEASE_H
#define KV_STORAGE_STORE_LEASE_H

#include <stdint.h>

struct store;

/* Returns how long this node must stay out of elections after a restart; 0: it grants no leases. */
uint32_t store_lease_ms(const struct store *store);
/* The value is durable on return. A disk error ends the process. */
void store_save_lease(struct store *store, uint32_t lease_ms);

#endif
