/* host_trust.h - certificate, key, authorities and revocation lists as they were at one moment, and whom a certificate
 * names.
 *
 * A certificate names a user by the alternative name URI:flashkv:user:NAME, a member by URI:flashkv:member:TOKEN:NAME.
 *
 * Revocation lists are the operator's word, as the authorities are: what one lists is refused, however old the list is,
 * and an authority needs none. OpenSSL's own check would refuse everybody on the day that a list is out of date. No
 * session is resumed, so each connection shows its certificate. */
#ifndef KV_HOST_HOST_TRUST_H
#define KV_HOST_HOST_TRUST_H

#include <openssl/ssl.h>

#include "node/host/host_issuers.h"
#include "node/setup/config.h"

#define HOST_TRUST_FILE_SIZE_MAX (16u * MIB)

enum host_trust_part {
    HOST_TRUST_CERT,
    HOST_TRUST_KEY,
    HOST_TRUST_CA,
    HOST_TRUST_CRL,
    HOST_TRUST_PARTS
};

/* Its texts are borrowed from options that do not change while the node runs. */
struct host_trust_files {
    const char *options[HOST_TRUST_PARTS];
    const char *paths[HOST_TRUST_PARTS]; /* empty: not given */
    const char *token, *member;          /* who this node is; NULL: the files are for clients */
};

struct host_trust {
    SSL_CTX *context;
    STACK_OF(X509_CRL) * lists;
    struct host_issuers issuers;
    const char *token; /* as in its files */
    uint64_t end_s;    /* The first expiry in the file of our certificate, since the epoch. */
    bool is_early;     /* Our own certificate is not valid yet, */
    bool is_over;      /* or not any more. */
};

struct host_trust_files host_trust_files(const struct config *config, bool is_peer);
/* On any thread. ERR_INVALID: @message names option, file and cause, and there is nothing to close. */
enum err host_trust_open(struct host_trust *trust, const struct host_trust_files *files,
                         char *message);
/* Connections keep what they need of it. */
void host_trust_close(struct host_trust *trust);

/* A certificate of the verified @chain is revoked, or a CA above it. NULL is allowed. */
bool host_trust_revokes_any(const struct host_trust *trust, STACK_OF(X509) * chain);
/* TLS 1.2 takes a client's key only on a curve that is allowed for the key exchange. Once that is chosen, this allows
 * the curve that is too slow for it. */
void host_trust_allow_slow_curve(SSL *ssl);
/* Gives the members of the cluster with @token that it names, with commas between them; without @token its user. NULL:
 * it names none, or several users. */
char *host_trust_names(const X509 *certificate, const char *token);
/* Why OpenSSL failed last on this thread, which is forgotten with that. */
const char *host_trust_reason(void);

#endif
