/* sim_token_feed.h - a client that follows the accounts of the bank (sim_bank.h) with a feed of the split database, and
 * resumes it on any node from its revision token.
 *
 * It must get the puts of each account in the order of the logical log, without gaps or duplicates. */
#ifndef KV_TESTS_SIM_SIM_TOKEN_FEED_H
#define KV_TESTS_SIM_SIM_TOKEN_FEED_H

#include "tests/sim/sim_bank.h"

struct sim_token_feed {
    struct prng prng;
    char token[1024]; /* Empty: the next feed starts from the present. */
    /* Positions in sim_bank.changes, by account: no put before the first may arrive, and all from the second must. */
    uint64_t allowed[SIM_BANK_ACCOUNTS], required[SIM_BANK_ACCOUNTS];
};

void sim_token_feed_start(struct sim *sim);
/* Returns true if no put is outstanding. */
bool sim_token_feed_finished(struct sim *sim);

#endif
