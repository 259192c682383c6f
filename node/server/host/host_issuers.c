#include "node/server/host/host_issuers.h"

#include <time.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"

#define DEPTH_MAX 16u /* chain depth above the node's certificate; cross-signing creates cycles */

uint64_t host_issuers_expiry(const X509 *certificate)
{
    struct tm end = {0};
    const time_t seconds = ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) ? timegm(&end)
                                                                                  : 0;
    return seconds > 0 ? (uint64_t)seconds : 1;
}

bool host_issuers_is_listed(STACK_OF(X509_CRL) * lists, X509 *certificate)
{
    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        X509_REVOKED *entry = NULL;
        if (X509_CRL_get0_by_cert(sk_X509_CRL_value(lists, i), &entry, certificate) == 1)
            return true;
    }
    return false;
}

static struct host_issuer *find(const struct host_issuers *issuers, const X509 *certificate)
{
    for (uint32_t i = 0; i < issuers->count; i++) {
        if (X509_cmp(issuers->list[i].certificate, certificate) == 0) return &issuers->list[i];
    }
    return NULL;
}

void host_issuers_add(struct host_issuers *issuers, X509 *certificate, bool is_trusted)
{
    struct host_issuer *known = find(issuers, certificate);
    if (known != NULL) {
        known->is_trusted |= is_trusted;
        return;
    }
    issuers->list = mem_resize(issuers->list, (issuers->count + 1) * sizeof *issuers->list);
    CHECK(X509_up_ref(certificate) == 1);
    issuers->list[issuers->count++] = (struct host_issuer){
        .certificate = certificate,
        .end_s = host_issuers_expiry(certificate),
        .is_trusted = is_trusted};
}

struct host_issuers host_issuers_copy(const struct host_issuers *issuers)
{
    struct host_issuers copy = *issuers;
    copy.list = mem_copy(issuers->list, issuers->count * sizeof *issuers->list);
    for (uint32_t i = 0; i < copy.count; i++) CHECK(X509_up_ref(copy.list[i].certificate) == 1);
    return copy;
}

void host_issuers_close(struct host_issuers *issuers)
{
    for (uint32_t i = 0; i < issuers->count; i++) X509_free(issuers->list[i].certificate);
    mem_free(issuers->list);
    *issuers = (struct host_issuers){0};
}

/* Also verifies the signature, because two CAs may have the same name. */
static bool has_issued(X509 *issuer, X509 *subject)
{
    if (X509_check_issued(issuer, subject) != X509_V_OK) return false;
    (void)ERR_set_mark();
    const bool is_signed = X509_verify(subject, X509_get0_pubkey(issuer)) == 1;
    (void)ERR_pop_to_mark();
    return is_signed;
}

/* ---- revocation ------------------------------------------------------------------------------------------- */

/* A root counts as its own valid issuer. */
static bool has_only_revoked_issuers(const struct host_issuers *issuers, X509 *subject)
{
    const uint64_t now_s = (uint64_t)time(NULL);
    bool has_revoked = false;
    for (uint32_t i = 0; i < issuers->count && !has_revoked; i++) {
        const struct host_issuer *issuer = &issuers->list[i];
        has_revoked = issuer->is_revoked && has_issued(issuer->certificate, subject);
    }
    for (uint32_t i = 0; i < issuers->count && has_revoked; i++) {
        const struct host_issuer *issuer = &issuers->list[i];
        if (!issuer->is_revoked && issuer->end_s > now_s &&
            has_issued(issuer->certificate, subject))
            return false;
    }
    return has_revoked;
}

static void mark_revoked(struct host_issuers *issuers, STACK_OF(X509_CRL) * lists)
{
    for (uint32_t before = UINT32_MAX; before != issuers->revoked_count;) {
        before = issuers->revoked_count;
        for (uint32_t i = 0; i < issuers->count; i++) {
            struct host_issuer *issuer = &issuers->list[i];
            if (issuer->is_revoked) continue;
            issuer->is_revoked = host_issuers_is_listed(lists, issuer->certificate) ||
                                 has_only_revoked_issuers(issuers, issuer->certificate);
            issuers->revoked_count += issuer->is_revoked;
        }
    }
}

bool host_issuers_revoke(const struct host_issuers *issuers, X509 *anchor)
{
    if (issuers->revoked_count == 0) return false;
    const struct host_issuer *known = find(issuers, anchor);
    return known != NULL ? known->is_revoked : has_only_revoked_issuers(issuers, anchor);
}

/* ---- expiry ----------------------------------------------------------------------------------------------- */

static bool is_renewed(const struct host_issuers *issuers, const struct host_issuer *old)
{
    for (uint32_t i = 0; i < issuers->count; i++) {
        const struct host_issuer *other = &issuers->list[i];
        if (other->is_trusted && !other->is_revoked && other->end_s > old->end_s &&
            X509_subject_name_cmp(other->certificate, old->certificate) == 0 &&
            X509_PUBKEY_eq(X509_get_X509_PUBKEY(other->certificate),
                           X509_get_X509_PUBKEY(old->certificate)) == 1)
            return true;
    }
    return false;
}

/* Returns the issuer that expires last, or NULL if none is known. */
static struct host_issuer *issuer_of(const struct host_issuers *issuers, X509 *subject)
{
    struct host_issuer *found = NULL;
    for (uint32_t i = 0; i < issuers->count; i++) {
        struct host_issuer *issuer = &issuers->list[i];
        if ((found == NULL || issuer->end_s > found->end_s) &&
            has_issued(issuer->certificate, subject))
            found = issuer;
    }
    return found;
}

void host_issuers_link(struct host_issuers *issuers, STACK_OF(X509_CRL) * lists, X509 *own)
{
    struct host_issuer *last = NULL;
    mark_revoked(issuers, lists);
    for (uint32_t i = 0; i < issuers->count; i++) {
        struct host_issuer *issuer = &issuers->list[i];
        issuer->is_renewed = is_renewed(issuers, issuer);
        if (!issuer->is_trusted || issuer->is_revoked) continue;
        if (last == NULL || issuer->end_s > last->end_s) last = issuer;
    }
    if (last != NULL) last->is_used = true;
    struct host_issuer *issuer_above = issuer_of(issuers, own);
    for (uint32_t depth = 0; issuer_above != NULL && depth < DEPTH_MAX; depth++) {
        issuer_above->is_used = true;
        if (X509_self_signed(issuer_above->certificate, 0) == 1) return;
        issuer_above = issuer_of(issuers, issuer_above->certificate);
    }
}

void host_issuers_note_use(const struct host_issuers *issuers, STACK_OF(X509) * chain)
{
    for (int i = 0; i < sk_X509_num(chain); i++) {
        struct host_issuer *issuer = find(issuers, sk_X509_value(chain, i));
        if (issuer != NULL) issuer->is_used = true;
    }
}

struct host_issuers_expiries host_issuers_expiries(const struct host_issuers *issuers,
                                                   uint64_t now_s)
{
    struct host_issuers_expiries ends = {.needed_s = UINT64_MAX, .other_s = UINT64_MAX};
    for (uint32_t i = 0; i < issuers->count; i++) {
        const struct host_issuer *issuer = &issuers->list[i];
        if (!issuer->is_trusted || issuer->is_revoked || issuer->is_renewed) continue;
        if (!issuer->is_used && issuer->end_s <= now_s) continue;
        uint64_t *end_s = issuer->is_used ? &ends.needed_s : &ends.other_s;
        if (issuer->end_s < *end_s) *end_s = issuer->end_s;
    }
    return ends;
}
