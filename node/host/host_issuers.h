/* host_issuers.h - the CA certificates that a node has for one side of TLS: which are revoked, and which are in use.
 *
 * Every CA of the CA file is a trust anchor, so OpenSSL ends a chain at the first one and ignores those above it.
 * A revocation is therefore passed down here: a CA is revoked when a CRL lists it, or when it has a revoked issuer and
 * no valid one. It may have both after a cross-signing, or when its issuer got a new certificate for the same key.
 *
 * Bundles keep CAs that nobody uses any more. So the expiry of a CA matters only if the node's own certificate or one
 * of a handshake leads to it, or if no other CA is left afterwards. */
#ifndef KV_HOST_HOST_ISSUERS_H
#define KV_HOST_HOST_ISSUERS_H

#include <stdbool.h>
#include <stdint.h>

#include <openssl/x509.h>

struct host_issuer {
    X509 *certificate;
    uint64_t end_s;  /* since the epoch */
    bool is_trusted; /* It is in the CA file, and not only behind the node's certificate. */
    bool is_revoked;
    bool is_renewed; /* A trusted one with its name and key expires later. */
    bool is_used;
};

/* All zero: there are none. */
struct host_issuers {
    struct host_issuer *list;
    uint32_t count, revoked_count;
};

uint64_t host_issuers_expiry(const X509 *certificate); /* since the epoch; never 0 */
bool host_issuers_is_listed(STACK_OF(X509_CRL) * lists, X509 *certificate);

/* Keeps a reference to @certificate. */
void host_issuers_add(struct host_issuers *issuers, X509 *certificate, bool is_trusted);
/* Once all are added. @own is the node's certificate. */
void host_issuers_link(struct host_issuers *issuers, STACK_OF(X509_CRL) * lists, X509 *own);
void host_issuers_close(struct host_issuers *issuers);

/* Whether the last certificate of a verified chain is revoked. It may stem from earlier files. */
bool host_issuers_revoke(const struct host_issuers *issuers, X509 *anchor);
/* The other side of a handshake has a genuine certificate with this @chain. NULL is allowed. */
void host_issuers_note_use(const struct host_issuers *issuers, STACK_OF(X509) * chain);

/* UINT64_MAX: there is none. */
struct host_issuers_ends {
    uint64_t needed_s; /* The first expiry that matters, which may be past. */
    uint64_t other_s;  /* The next one of a CA that is not known to be in use. */
};
struct host_issuers_ends host_issuers_ends(const struct host_issuers *issuers, uint64_t now_s);

#endif
