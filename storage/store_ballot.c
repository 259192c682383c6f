#include "storage/store_ballot.h"

#include "storage/store_inner.h"

COLD void store_set_ballot(struct store *store, uint64_t term, uint64_t voted_for)
{
    ballot_submit(&store->ballot, term, voted_for, store_lease_ms(store));
}

COLD void store_set_lease(struct store *store, uint32_t lease_ms)
{
    ballot_submit(&store->ballot, store_term(store), store_voted_for(store), lease_ms);
}

uint32_t store_lease_ms(const struct store *store)
{
    return store->ballot.ballot.lease_ms;
}

bool store_is_saving_ballot(const struct store *store)
{
    return store->ballot.is_saving;
}
