/* sim_users.h - an administrator makes one user after the other, and takes its rights away again. In every third run.
 *
 * The user keeps a connection to some node meanwhile. It never gets a key of others. Once the administrator was told
 * that its rights are gone it gets no key at all, however far its node lags. */
#ifndef KV_TESTS_SIM_SIM_USERS_H
#define KV_TESTS_SIM_SIM_USERS_H

#include "storage/base/bytes.h"
#include "storage/base/prng.h"

struct sim;
struct sim_conn;

#define SIM_USERS_CLIENTS 2u /* the administrator, the user */

enum sim_users_stage {
    SIM_USERS_GRANT,
    SIM_USERS_LOG_IN,
    SIM_USERS_OWN,
    SIM_USERS_FOREIGN,
    SIM_USERS_REVOKE,
    SIM_USERS_AFTER
};

struct sim_users {
    struct sim_conn *conns[SIM_USERS_CLIENTS];
    struct prng prng;
    struct buf in;
    enum sim_users_stage stage;
    bool is_asking, is_final;
    uint64_t step;
    uint32_t number;  /* of the user */
    uint64_t refused; /* users that were served, and then refused */
};

void sim_users_start(struct sim *sim);
void sim_users_step(struct sim *sim, uint64_t step);
void sim_users_bytes(struct sim *sim, struct slice bytes);
void sim_users_lost(struct sim *sim, uint32_t client);

#endif
