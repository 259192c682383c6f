/* sim_users.h - in every third run, an administrator creates users one at a time and then revokes their permissions.
 *
 * Each user stays connected to some node meanwhile and must never read a key outside its permissions. Once the
 * administrator has received the reply to the revocation, the user must not read any key, however far its node lags. */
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
