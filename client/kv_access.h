/* kv_access.h - how a client gets in: whom it trusts, who it is, TLS on a connection. Not installed, not exported.
 *
 * One access is shared by all engines that come from the same options: the handles of a pool, the feeds of a handle,
 * those that ask for a status. Reading the system's authorities takes longer than many handshakes.
 *
 * OpenSSL has locks of its own, which a fork() in another thread would leave locked in the child. So it is called only
 * under a guard (kv_process.h): that of the access or that of the connection, never both. Each @why has
 * KV_MESSAGE_SIZE bytes. */
#ifndef KV_CLIENT_KV_ACCESS_H
#define KV_CLIENT_KV_ACCESS_H

#include <stdatomic.h>
#include <sys/uio.h>

#include "client/kv_inner.h"

#define KV_PASSWORD_SIZE 4097u    /* with its zero byte */
#define KV_TLS_RECORD_SIZE 16384u /* the most that one record holds */

/* By this a file is known to be another. All zero: there is no regular file. */
struct kv_stamp {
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
    const char *ca_file; /* These lie in texts; NULL: not given. */
    const char *cert_file;
    const char *key_file;
    const char *server_name;
    const char *user;
    const char *password_file;
    struct kv_guard guard; /* over what follows */
    struct ssl_ctx_st *context;
    struct bio_method_st *method;
    struct kv_stamp stamps[3]; /* of the files that context was made of */
    char password[KV_PASSWORD_SIZE];
    char texts[];
};

/* ---- kv_access.c: options and passwords ------------------------------------------------------ */

/* Gives *@access, which is NULL when @options ask for neither TLS nor a user. With KV_ERR_INVALID and @why it is given
 * too, so that a handle which is used all the same does not connect without TLS. */
enum kv_err kv_access_create(const struct kv_options *options, struct kv_access **access,
                             char *why);
struct kv_access *kv_access_share(struct kv_access *access); /* NULL is allowed */
void kv_access_release(struct kv_access *access);            /* NULL is allowed */
/* Whether a new connection is that of a user, by password or certificate. NULL is allowed. */
bool kv_access_names_user(const struct kv_access *access);
/* Adds HELLO, which logs in, to the empty @batch; false: no memory. @access may be NULL. */
bool kv_access_hello(struct kv_access *access, struct kv_batch *batch, const struct kv_log *log);
/* The node at @address answered that with the error @text: fills @why. True: it will not change its mind. */
bool kv_access_refused(struct kv_access *access, const char *address, struct slice text, char *why);

/* ---- kv_trust.c: the files of TLS; under the guard of the access ------------------------------ */

/* Makes access->context of the files, if they changed. False with @why: it stays what it was. */
bool kv_trust_renew(struct kv_access *access, char *why);
void kv_trust_close(struct kv_access *access);

/* ---- kv_tls.c: one connection ---------------------------------------------------------------- */

struct kv_tls;

/* TLS on the connected socket @fd; keeps @access, @address and @why until it is destroyed. Failures, here and below,
 * fill @why. KV_SOCKET_NOMEM, KV_SOCKET_DISTRUST. */
enum kv_socket_status kv_tls_create(struct kv_access *access, int fd, const char *address,
                                    char *why, const struct kv_log *log, struct kv_tls **tls);
/* Goes on with the handshake. KV_SOCKET_TIMEOUT: again when the socket is readable, or with *@is_full writable. */
enum kv_socket_status kv_tls_shake(struct kv_tls *tls, bool *is_full);
/* As sendmsg(), one record at most. A record counts as sent even if the system took only a part of it, since it cannot
 * be taken back. Then kv_tls_has_unsent(), and the next call sends the rest and gives 0. */
ssize_t kv_tls_send(struct kv_tls *tls, const struct iovec *parts, size_t count);
bool kv_tls_has_unsent(const struct kv_tls *tls);
/* One whole record into @room of KV_TLS_RECORD_SIZE bytes: nothing stays behind that poll() would not see.
 * KV_SOCKET_TIMEOUT: there is none yet. */
enum kv_socket_status kv_tls_receive(struct kv_tls *tls, uint8_t *room, size_t *size);
void kv_tls_destroy(struct kv_tls *tls); /* before its socket is closed; NULL is allowed */

#endif
