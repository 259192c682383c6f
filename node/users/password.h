/* password.h - passwords as they are kept, and the queue of those that are being hashed.
 *
 * A password is kept as Argon2id (19 MiB, two passes, one lane) in the PHC form, or as the SHA-256 that Redis' rule #
 * gives. Argon2id takes some 20 ms, so the host computes it on threads of its own. Who needs a hash asks again in every
 * turn until it is there. All who ask for the same password and salt share one job. */
#ifndef KV_USERS_PASSWORD_H
#define KV_USERS_PASSWORD_H

#include <stdbool.h>
#include <stdint.h>

#include "storage/base/bytes.h"

#define PASSWORD_QUEUE_MAX 64u /* jobs that are not done */
#define PASSWORD_JOBS_MAX 192u /* with those whose result may still be fetched */
#define PASSWORD_PROOF_SIZE 32u

struct net;

/* Argon2id of a password, with one lane: what the host is given. */
#define PASSWORD_HASH_KIB 19456u
#define PASSWORD_HASH_PASSES 2u
#define PASSWORD_SALT_SIZE 16u
#define PASSWORD_HASH_SIZE 32u
struct password_work {
    uint8_t *plain; /* The host overwrites it. */
    uint64_t size;
    uint8_t salt[PASSWORD_SALT_SIZE];
    uint8_t hash[PASSWORD_HASH_SIZE];
    bool is_done;               /* Set on the core's thread, and a turn follows. */
    bool has_failed;            /* for lack of memory */
    struct password_work *next; /* the host's */
};

struct password {
    bool is_argon;
    uint8_t salt[PASSWORD_SALT_SIZE];
    uint8_t hash[PASSWORD_HASH_SIZE];
    /* Somebody has logged in with it on this node: the next one is compared with this, which takes a microsecond. It
     * is keyed by a secret of this process, and never leaves its memory. */
    bool has_proof;
    uint8_t proof[PASSWORD_PROOF_SIZE];
};

struct password_job {
    struct password_work work;
    bool is_used;
    uint8_t proof[PASSWORD_PROOF_SIZE];
    uint64_t asked_ms; /* last */
};

struct passwords {
    struct net *net;
    uint8_t key[32];
    uint64_t random_count;
    uint64_t hash_count;
    struct password_job jobs[PASSWORD_JOBS_MAX];
};

/* What stands behind # in a rule. False: it is no hash. */
bool password_parse(struct slice text, struct password *password);
void password_print(const struct password *password, struct buf *out);
void password_sha256(struct slice plain, struct password *password);
bool password_equal(const struct password *a, const struct password *b); /* in constant time */
void password_wipe(struct slice plain);

void passwords_init(struct passwords *passwords, struct net *net, uint64_t seed);
void passwords_close(
    struct passwords *passwords); /* The host works on none of the jobs any more. */
void passwords_random(struct passwords *passwords, uint8_t *bytes, uint64_t size);
/* A salt that is the same for each @name as long as the process lives, and that nobody can guess. */
void passwords_salt(const struct passwords *passwords, struct slice name, uint8_t *salt);

/* @plain is @password, as far as that can be told at once. */
bool passwords_recognise(const struct passwords *passwords, const struct password *password,
                         struct slice plain);

enum passwords_state { PASSWORDS_DONE, PASSWORDS_WAITS, PASSWORDS_FULL };
#define PASSWORDS_FULL_TEXT                                                                        \
    "TRYAGAIN too many passwords are being checked on this node: try again later"
/* DONE: @password, which has a salt, has become that of @plain, with its proof. */
enum passwords_state passwords_hash(struct passwords *passwords, struct slice plain,
                                    uint64_t now_ms, struct password *password);

#endif
