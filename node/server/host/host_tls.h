/* host_tls.h - the TLS state of one connection, independent of its socket: bytes in, bytes out.
 *
 * All input is consumed, and all output goes to the caller's buffers. Only a partial record is buffered here, so an
 * idle connection holds no buffer.
 *
 * The state is created on a core's thread. After the handshake it no longer needs its struct host_trust and may move
 * to another thread. */
#ifndef KV_SERVER_HOST_HOST_TLS_H
#define KV_SERVER_HOST_HOST_TLS_H

#include "node/server/host/host_trust.h"

#define HOST_TLS_HANDSHAKE_SIZE_MAX (32u * KIB) /* limit on the other side's handshake data */
/* Rate limit for post-handshake messages such as key updates, which are small but expensive to process. */
#define HOST_TLS_UPDATES_MAX 8u
#define HOST_TLS_UPDATES_MS 10000u
#define HOST_TLS_WHY_SIZE 160u

enum host_tls_state {
    HOST_TLS_HANDSHAKE,
    HOST_TLS_OPEN,
    HOST_TLS_ENDED, /* the other side has finished sending; this side may still send */
    HOST_TLS_FAILED,
};

struct host_tls {
    SSL *ssl;
    const struct host_trust *trust;
    enum host_tls_state state;
    bool is_certified; /* the other side has presented a valid certificate */
    /* Names in that certificate (host_trust_names()); a peer always has at least one. */
    char *names;
    char why[HOST_TLS_WHY_SIZE]; /* reason for the failure */
    uint64_t handshake_size;
    uint32_t update_count;
    uint64_t updates_end_ms; /* time at which update_count is reset */
    struct slice input;      /* during a call: input that OpenSSL has not read yet */
    struct buf *wire;        /* during a call: buffer for OpenSSL's output */
};

/* Gives a new state. Keeps @trust, which may be reloaded in place. @certify sets whether the other side must present
 * a certificate. The dialling side starts the handshake by calling host_tls_receive() with empty input. */
struct host_tls *host_tls_create(const struct host_trust *trust, enum config_certify certify,
                                 bool is_dialling);
void host_tls_destroy(struct host_tls *tls); /* accepts NULL */

/* Appends the plaintext of @input to @plain and the bytes to send to @wire, even on failure. */
void host_tls_receive(struct host_tls *tls, struct slice input, struct buf *plain,
                      struct buf *wire);
/* Encrypts @plain after the handshake. Returns false if the connection has failed. */
bool host_tls_send(struct host_tls *tls, struct slice plain, struct buf *wire);
/* Ends the sending direction. */
void host_tls_end(struct host_tls *tls, struct buf *wire);
/* Checks the other side's certificate against the current CRLs. Returns false for NULL. */
bool host_tls_is_revoked(const struct host_tls *tls);
/* Gives the other side's verified chain, for revocation checks while another thread owns @tls. NULL: no chain. */
struct stack_st_X509 *host_tls_chain(const struct host_tls *tls);

#endif
