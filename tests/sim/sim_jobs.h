/* sim_jobs.h - clients whose scripts and SORTs run in slices while keys and fields expire, the database is flushed
 * and permissions are revoked. tests/sim/check_jobs.h judges what they see.
 *
 * A slot is a key, a field of one hash, or the place of the current user. Each write gives it a new fact. */
#ifndef KV_TESTS_SIM_SIM_JOBS_H
#define KV_TESTS_SIM_SIM_JOBS_H

#include "storage/base/prng.h"
#include "tests/sim/check_jobs.h"

struct sim_conn;

#define SIM_JOBS_CLIENTS 6u
#define SIM_JOBS_DATABASE 5u /* The scripts use it together with the next one. */
#define SIM_JOBS_SLOTS 9u    /* four keys, four fields, the user */

enum sim_jobs_op {
    SIM_JOBS_SCRIPT,
    SIM_JOBS_SORT,
    SIM_JOBS_CROSS, /* Two of them want the databases of each other, in which nothing expires. */
    SIM_JOBS_WRITE,
    SIM_JOBS_READ,
    SIM_JOBS_TIME,
    SIM_JOBS_FLUSH,
    SIM_JOBS_GRANT,
    SIM_JOBS_REVOKE,
};

struct sim_jobs_client {
    struct sim_conn *conn; /* NULL: it has nothing outstanding. */
    struct buf in;
    uint64_t step;
    enum sim_jobs_op op;
    bool is_selected; /* The connection is set up, and the operation is sent. */
    uint32_t slots;   /* A bit for each that the operation reads or writes. */
    uint64_t fact;    /* That it writes or revokes, or that of its user; 0: none. */
    uint64_t epoch;
    uint64_t acknowledged[SIM_JOBS_SLOTS]; /* As of when it was sent. */
};

struct sim_jobs {
    struct sim_jobs_client list[SIM_JOBS_CLIENTS];
    struct prng prng;
    struct check_jobs model;
    uint64_t acknowledged[SIM_JOBS_SLOTS]; /* The last fact of each slot; 0: none. */
    bool is_on;
    bool is_healed; /* Every operation must be answered. */
    bool is_final;  /* No further one begins. */
};

void sim_jobs_start(struct sim *sim);
void sim_jobs_step(struct sim *sim, uint32_t client, uint64_t step);
void sim_jobs_bytes(struct sim *sim, uint32_t client, struct slice bytes);
void sim_jobs_lost(struct sim *sim, uint32_t client);
/* Runs the clients for a while in a healthy cluster. No client may starve or deadlock. */
void sim_jobs_finish(struct sim *sim);
void sim_jobs_close(struct sim *sim);

#endif
