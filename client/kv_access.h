/* kv_access.h - TLS and authentication for client connections. Not installed, not exported.
 *
 * All engines created from the same options share one struct kv_access: the handles of a pool, the feeds of a handle,
 * and the connections of kv_status(). Loading the system's CAs takes longer than many handshakes.
 *
 * OpenSSL has internal locks, which a fork() in another thread would leave locked in the child. The library therefore
 * calls OpenSSL only under a guard (kv_process.h): the access's or the connection's, never both. Every @why buffer has
 * KV_MESSAGE_SIZE bytes. */
#ifndef KV_CLIENT_KV_ACCESS_H
#define KV_CLIENT_KV_ACCESS_H

#include <stdatomic.h>
#include <sys/uio.h>

#include "client/kv_inner.h"

#define KV_PASSWORD_SIZE 4097u    /* including the NUL */
#define KV_TLS_RECORD_SIZE 16384u /* maximum payload of a TLS record */

/* File attributes, used to detect that a file has changed. All zero: not a regular file. */
struct kv_file_stamp {
    uint64_t inode;
    int64_t size;
    int64_t changed_s;
    int64_t changed_ns;
};

struct kv_access {
    struct kv_allocator allocator;
    atomic_size_t owner_count;
    bool has_tls;
    bool has_login;
    /* This and the next five strings point into texts, or are NULL if not given. */
    const char *ca_file;
    const char *cert_file;
    const char *key_file;
    const char *server_name;
    const char *user;
    const char *password_file;
    struct kv_guard guard; /* protects the fields below */
    struct ssl_ctx_st *context;
    struct bio_method_st *method;
    struct kv_file_stamp stamps[3]; /* of the files from which context was built */
    char password[KV_PASSWORD_SIZE];
    char texts[];
};

/* ---- kv_access.c: options and passwords ------------------------------------------------------ */

/* Formats an error message into @why. Always returns false. */
bool kv_access_error(char *why, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Creates *@access, or sets it to NULL if @options enable neither TLS nor authentication. KV_ERR_INVALID fills @why but
 * still sets *@access, so that a handle that is used despite the error does not connect in plaintext. */
enum kv_err kv_access_create(const struct kv_options *options, struct kv_access **access,
                             char *why);
struct kv_access *kv_access_share(struct kv_access *access); /* NULL is allowed */
void kv_access_release(struct kv_access *access);            /* NULL is allowed */
/* Whether new connections authenticate as a user, by password or certificate. @access may be NULL. */
bool kv_access_has_user(const struct kv_access *access);
/* Adds the authenticating HELLO to the empty @batch. Returns false if out of memory. @access may be NULL. */
bool kv_access_hello(struct kv_access *access, struct kv_batch *batch, const struct kv_log *log);
/* Fills @why from the error @text that the node at @address returned for HELLO. Returns true if the error is
 * permanent. */
bool kv_access_hello_error(struct kv_access *access, const char *address, struct slice text,
                           char *why);

/* ---- kv_trust.c: TLS files; call under the guard of the access ------------------------------- */

/* Rebuilds access->context if the files have changed. On failure, returns false, fills @why and keeps the old
 * context. */
bool kv_trust_reload(struct kv_access *access, char *why);
void kv_trust_close(struct kv_access *access);

/* ---- kv_tls.c: one connection ---------------------------------------------------------------- */

struct kv_tls;

/* Sets up TLS on the connected socket @fd. The object borrows @access, @address and @why until it is destroyed. This
 * function and those below fill @why on failure. Errors: KV_SOCKET_NOMEM, KV_SOCKET_DISTRUST. */
enum kv_socket_status kv_tls_create(struct kv_access *access, int fd, const char *address,
                                    char *why, const struct kv_log *log, struct kv_tls **tls);
/* Continues the handshake. KV_SOCKET_TIMEOUT: call again when the socket is readable, or writable if *@is_full is
 * set. */
enum kv_socket_status kv_tls_handshake(struct kv_tls *tls, bool *is_full);
/* Like sendmsg(), but sends at most one record. A record counts as sent even if the kernel accepted only part of it,
 * because it cannot be recalled. kv_tls_has_unsent() is then true, and the next call sends the rest and returns 0. */
ssize_t kv_tls_send(struct kv_tls *tls, const struct iovec *parts, size_t count);
bool kv_tls_has_unsent(const struct kv_tls *tls);
/* Reads one whole record into @buffer, which has KV_TLS_RECORD_SIZE bytes, so no buffered data is hidden from poll().
 * KV_SOCKET_TIMEOUT: no complete record has arrived. */
enum kv_socket_status kv_tls_receive(struct kv_tls *tls, uint8_t *buffer, size_t *size);
void kv_tls_destroy(struct kv_tls *tls); /* Call before closing the socket. @tls may be NULL. */

#endif
