/* host_trust.h - one loaded set of certificate, key, CAs and CRLs, and the identities in a certificate.
 *
 * A certificate names a user with the subject alternative name URI:flashkv:user:NAME, and a member with
 * URI:flashkv:member:TOKEN:NAME.
 *
 * CRLs are trusted as operator configuration, like the CAs. A listed certificate is rejected however old the CRL is,
 * and a CA needs no CRL. OpenSSL's own check would reject every certificate once a CRL is out of date. Sessions are
 * never resumed, so each connection presents its certificate. */
#ifndef KV_SERVER_HOST_HOST_TRUST_H
#define KV_SERVER_HOST_HOST_TRUST_H

#include <openssl/ssl.h>

#include "node/config/config.h"
#include "node/server/host/host_issuers.h"

#define HOST_TRUST_FILE_SIZE_MAX (16u * MIB)

enum host_trust_part {
    HOST_TRUST_CERT,
    HOST_TRUST_KEY,
    HOST_TRUST_CA,
    HOST_TRUST_CRL,
    HOST_TRUST_PARTS
};

/* The strings are borrowed from options that do not change at run time. */
struct host_trust_files {
    const char *options[HOST_TRUST_PARTS];
    const char *paths[HOST_TRUST_PARTS]; /* empty: not set */
    const char *token, *member;          /* this node's identity; NULL: the files are for clients */
    int version_min, version_max;        /* of TLS, as OpenSSL numbers them; 0: the newest */
};

struct host_trust {
    SSL_CTX *context;
    STACK_OF(X509_CRL) * lists;
    struct host_issuers issuers;
    const char *token; /* from struct host_trust_files */
    uint64_t end_s;    /* first expiry in the node's certificate file, in seconds since the epoch */
    bool is_not_yet_valid; /* the node's certificate is not valid yet */
    bool is_expired;       /* the node's certificate has expired */
};

struct host_trust_files host_trust_files(const struct config *config, bool is_peer);
/* Runs on any thread. ERR_INVALID: @message names the option, file and cause, and there is nothing to close. */
enum err host_trust_open(struct host_trust *trust, const struct host_trust_files *files,
                         char *message);
/* Gives a copy for another thread. Both refer to the same OpenSSL objects. @trust may be all zero. */
struct host_trust host_trust_copy(const struct host_trust *trust);
/* Open connections keep the parts of @trust that they need. */
void host_trust_close(struct host_trust *trust);

/* True if a certificate of the verified @chain, or a CA above it, is revoked. @chain may be NULL. */
bool host_trust_revokes_any(const struct host_trust *trust, STACK_OF(X509) * chain);
/* TLS 1.2 accepts a client key only on a curve that is allowed for the key exchange. After the key exchange curve is
 * chosen, this function also allows the curve that is too slow for key exchange. */
void host_trust_allow_slow_curve(SSL *ssl);
/* Gives the comma-separated members of the cluster with @token that @certificate names, or its user if there is no
 * @token. NULL: the certificate names none, or names several users. */
char *host_trust_names(const X509 *certificate, const char *token);
/* Returns and clears the last OpenSSL error on this thread. */
const char *host_trust_reason(void);

#endif
