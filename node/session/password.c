#include "node/session/password.h"

#include <sodium.h>

#include "node/runtime/net.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define ARGON_PREFIX "$argon2id$v=19$m=19456,t=2,p=1$"
#define BASE64 sodium_base64_VARIANT_ORIGINAL_NO_PADDING
#define SALT_CHARS 22u
#define HASH_CHARS 43u

STATIC_CHECK(PASSWORD_HASH_KIB == 19456 && PASSWORD_HASH_PASSES == 2, "ARGON_PREFIX names them");
STATIC_CHECK(PASSWORD_HASH_SIZE == crypto_hash_sha256_BYTES, "both kinds fit");

/* ---- as text ---------------------------------------------------------------------------------------------- */

static bool from_base64(const char *text, size_t chars, uint8_t *bytes, size_t size)
{
    size_t got = 0;
    return sodium_base642bin(bytes, size, text, chars, NULL, &got, NULL, BASE64) == 0 &&
           got == size;
}

bool password_parse(struct slice text, struct password *password)
{
    const char *at = (const char *)text.data;
    const size_t head = sizeof ARGON_PREFIX - 1;
    *password = (struct password){.is_argon = text.size != 2 * PASSWORD_HASH_SIZE};
    if (!password->is_argon) {
        for (uint64_t i = 0; i < text.size; i++) {
            if (memchr("0123456789abcdef", at[i], 16) == NULL) return false;
        }
        return sodium_hex2bin(password->hash, PASSWORD_HASH_SIZE, at, text.size, NULL, NULL,
                              NULL) == 0;
    }
    if (text.size != head + SALT_CHARS + 1 + HASH_CHARS) return false;
    return memcmp(at, ARGON_PREFIX, head) == 0 && at[head + SALT_CHARS] == '$' &&
           from_base64(at + head, SALT_CHARS, password->salt, PASSWORD_SALT_SIZE) &&
           from_base64(at + head + SALT_CHARS + 1, HASH_CHARS, password->hash, PASSWORD_HASH_SIZE);
}

void password_print(const struct password *password, struct buf *out)
{
    char text[2 * PASSWORD_HASH_SIZE + 1];
    if (!password->is_argon) {
        buf_text(out, sodium_bin2hex(text, sizeof text, password->hash, PASSWORD_HASH_SIZE));
        return;
    }
    buf_text(out, ARGON_PREFIX);
    buf_text(out, sodium_bin2base64(text, sizeof text, password->salt, PASSWORD_SALT_SIZE, BASE64));
    buf_u8(out, '$');
    buf_text(out, sodium_bin2base64(text, sizeof text, password->hash, PASSWORD_HASH_SIZE, BASE64));
}

void password_sha256(struct slice plain, struct password *password)
{
    *password = (struct password){0};
    CHECK(crypto_hash_sha256(password->hash, plain.data, plain.size) == 0);
}

bool password_equal(const struct password *a, const struct password *b)
{
    return a->is_argon == b->is_argon && sodium_memcmp(a->hash, b->hash, PASSWORD_HASH_SIZE) == 0;
}

void password_wipe(struct slice plain)
{
    /* Arguments point into the session's input buffer, which is writable. */
    void *bytes = NULL;
    memcpy(&bytes, &plain.data, sizeof bytes);
    if (plain.size > 0) sodium_memzero(bytes, plain.size);
}

/* ---- hashes keyed with the per-process secret -------------------------------------------------------------- */

enum purpose { FOR_RANDOM, FOR_SALT, FOR_PROOF };

/* Keyed BLAKE2b. @head has a fixed size for each @purpose. */
static void keyed_hash(const struct passwords *passwords, uint8_t purpose, struct slice head,
                       struct slice text, uint8_t *out, size_t size)
{
    crypto_generichash_state state;
    CHECK(crypto_generichash_init(&state, passwords->key, sizeof passwords->key, size) == 0);
    CHECK(crypto_generichash_update(&state, &purpose, 1) == 0);
    CHECK(crypto_generichash_update(&state, head.data, head.size) == 0);
    CHECK(crypto_generichash_update(&state, text.data, text.size) == 0);
    CHECK(crypto_generichash_final(&state, out, size) == 0);
}

void passwords_init(struct passwords *passwords, struct net *net, uint64_t seed)
{
    passwords->net = net;
    put_u64(passwords->key, seed);
    if (net->random != NULL) net->random(net->context, passwords->key, sizeof passwords->key);
}

void passwords_close(struct passwords *passwords)
{
    for (uint32_t i = 0; i < PASSWORD_JOBS_MAX; i++) mem_free(passwords->jobs[i].work.plain);
}

void passwords_random(struct passwords *passwords, uint8_t *bytes, uint64_t size)
{
    uint8_t seed[randombytes_SEEDBYTES];
    uint8_t count[8];
    put_u64(count, ++passwords->random_count);
    keyed_hash(passwords, FOR_RANDOM, slice_of(count, sizeof count), slice_text(""), seed,
               sizeof seed);
    randombytes_buf_deterministic(bytes, size, seed);
}

void passwords_salt(const struct passwords *passwords, struct slice name, uint8_t *salt)
{
    keyed_hash(passwords, FOR_SALT, slice_text(""), name, salt, PASSWORD_SALT_SIZE);
}

static void compute_proof(const struct passwords *passwords, const uint8_t *salt,
                          struct slice plain, uint8_t *proof)
{
    keyed_hash(passwords, FOR_PROOF, slice_of(salt, PASSWORD_SALT_SIZE), plain, proof,
               PASSWORD_PROOF_SIZE);
}

bool passwords_verify_fast(const struct passwords *passwords, const struct password *password,
                           struct slice plain)
{
    struct password given;
    if (!password->is_argon) {
        password_sha256(plain, &given);
        return password_equal(password, &given);
    }
    compute_proof(passwords, password->salt, plain, given.proof);
    return password->has_proof &&
           sodium_memcmp(password->proof, given.proof, PASSWORD_PROOF_SIZE) == 0;
}

/* ---- the queue -------------------------------------------------------------------------------------------- */

static struct password_job *find_job(struct passwords *passwords, const uint8_t *proof)
{
    for (uint32_t i = 0; i < PASSWORD_JOBS_MAX; i++) {
        struct password_job *job = &passwords->jobs[i];
        if (job->is_used && memcmp(job->proof, proof, PASSWORD_PROOF_SIZE) == 0) return job;
    }
    return NULL;
}

/* Returns an unused job, or a finished one that was not polled recently. Returns NULL if the queue is full. */
static struct password_job *spare_job(struct passwords *passwords)
{
    struct password_job *spare = NULL;
    uint32_t queued = 0;
    for (uint32_t i = 0; i < PASSWORD_JOBS_MAX; i++) {
        struct password_job *job = &passwords->jobs[i];
        if (job->is_used && !job->work.is_done) {
            queued++;
        } else if (spare == NULL || !job->is_used || job->asked_ms < spare->asked_ms) {
            spare = job;
        }
    }
    return queued < PASSWORD_QUEUE_MAX ? spare : NULL;
}

enum passwords_state passwords_hash(struct passwords *passwords, struct slice plain,
                                    uint64_t now_ms, struct password *password)
{
    compute_proof(passwords, password->salt, plain, password->proof);
    struct password_job *job = find_job(passwords, password->proof);
    if (job == NULL) {
        job = spare_job(passwords);
        if (job == NULL) return PASSWORDS_FULL;
        mem_free(job->work.plain);
        *job = (struct password_job){
            .is_used = true, .work = {.plain = mem_alloc(plain.size + 1), .size = plain.size}};
        if (plain.size > 0) memcpy(job->work.plain, plain.data, plain.size);
        memcpy(job->work.salt, password->salt, PASSWORD_SALT_SIZE);
        memcpy(job->proof, password->proof, PASSWORD_PROOF_SIZE);
        passwords->hash_count++;
        passwords->net->hash(passwords->net->context, &job->work);
    }
    job->asked_ms = now_ms;
    if (!job->work.is_done) return PASSWORDS_WAITS;
    if (job->work.has_failed) {
        job->is_used = false;
        return PASSWORDS_FULL;
    }
    memcpy(password->hash, job->work.hash, PASSWORD_HASH_SIZE);
    password->is_argon = password->has_proof = true;
    return PASSWORDS_DONE;
}
