#include "storage/store_lease.h"

#include "storage/store_inner.h"

uint32_t store_lease_ms(const struct store *store)
{
    return store->ballot.ballot.lease_ms;
}

void store_save_lease(struct store *store, uint32_t lease_ms)
{
    store->ballot.ballot.lease_ms = lease_ms;
    store_save_ballot(store, store_term(store), store_voted_for(store));
}
