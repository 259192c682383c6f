/* sim_large.h - runs in which a few effects already make a large transaction (storage/prewrite.h).
 *
 * The transactions of all other workloads then become large too. The clients here add a group of keys that every
 * write replaces or deletes as a whole, some with a TTL. They read the group on any node, at once or key by key, and
 * also flush and swap its database and transfer the leadership. The committed log gives the sequence of the group's
 * states. Each read must show one state, and none older than an earlier reply has shown. */
#ifndef KV_TESTS_SIM_SIM_LARGE_H
#define KV_TESTS_SIM_SIM_LARGE_H

#include "storage/base/prng.h"
#include "tests/sim/check_large.h"

struct sim_conn;

#define SIM_LARGE_CLIENTS 4u
#define SIM_LARGE_KEYS 6u
#define SIM_LARGE_DATABASE 14u

enum sim_large_op {
    SIM_LARGE_WRITE,
    SIM_LARGE_READ_ALL,
    SIM_LARGE_READ_EACH,
    SIM_LARGE_LIST,
    SIM_LARGE_COUNT,
    SIM_LARGE_WATCH,
    SIM_LARGE_WATCHING, /* A pause, in which others may change the key. */
    SIM_LARGE_EXEC,
    SIM_LARGE_OTHER, /* The reply says nothing about the group. */
};

struct sim_large_client {
    struct sim_conn *conn; /* NULL: it has nothing outstanding. */
    struct buf in;
    uint64_t step;
    enum sim_large_op op;
    bool is_selected;
    uint32_t reply_count; /* Replies still expected. */
    uint64_t write;       /* The number that it writes or watches. */
    uint64_t floor;       /* The oldest position that its next reply may show. */
};

/* State N of the sequence is at position 2 N, and at 2 N + 1 once it has expired. */
struct sim_large_state {
    uint64_t write; /* 0: the keys do not exist. */
    bool expires;
};

struct sim_large {
    struct sim_large_client list[SIM_LARGE_CLIENTS];
    struct prng prng;
    struct buf states;
    struct sim_large_state databases[SPACE_DATABASES];
    struct buf writes; /* One byte of flags for each. */
    uint64_t floor;    /* The newest position that any reply has shown. */
    bool has_padded;   /* A write set of several chunks was sent. */
    bool is_on;
    bool is_final;
};

/* Call before the nodes and the other workloads start. */
void sim_large_start(struct sim *sim);
void sim_large_step(struct sim *sim, uint32_t client, uint64_t step);
void sim_large_bytes(struct sim *sim, uint32_t client, struct slice bytes);
void sim_large_lost(struct sim *sim, uint32_t client);
/* Call for each committed effect, in the order in which they take effect. */
void sim_large_effect(struct sim *sim, uint32_t database, const struct effect *effect);
/* Call it for both databases of a committed SWAPDB. */
void sim_large_swap(struct sim *sim, uint32_t database);
/* In a healthy cluster: every client must get its reply. */
void sim_large_finish(struct sim *sim);
void sim_large_close(struct sim *sim);

#endif
