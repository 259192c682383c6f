#include "node/server/host/host_tls.h"

#include <stdio.h>

#include <openssl/err.h>
#include <uv.h>

#include "storage/base/check.h"
#include "storage/base/mem.h"

/* ---- the BIO that replaces a socket --------------------------------------------------------------------- */

static int bio_read(BIO *bio, char *data, size_t room, size_t *size)
{
    struct host_tls *tls = BIO_get_data(bio);
    BIO_clear_retry_flags(bio);
    *size = room < tls->input.size ? room : (size_t)tls->input.size;
    if (tls->state == HOST_TLS_HANDSHAKE) tls->handshake_size += *size;
    if (*size == 0 || tls->state == HOST_TLS_FAILED ||
        tls->handshake_size > HOST_TLS_HANDSHAKE_SIZE_MAX) {
        BIO_set_retry_read(bio);
        return 0;
    }
    memcpy(data, tls->input.data, *size);
    tls->input = slice_of(tls->input.data + *size, tls->input.size - *size);
    return 1;
}

static int bio_write(BIO *bio, const char *data, size_t size, size_t *written)
{
    const struct host_tls *tls = BIO_get_data(bio);
    buf_append(tls->wire, data, size);
    *written = size;
    return 1;
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

static BIO_METHOD *method;

static void create_method(void)
{
    method = BIO_meth_new(BIO_get_new_index() | BIO_TYPE_SOURCE_SINK, "flashkv");
    CHECK(method != NULL);
    (void)BIO_meth_set_read_ex(method, bio_read);
    (void)BIO_meth_set_write_ex(method, bio_write);
    (void)BIO_meth_set_ctrl(method, bio_control);
}

static BIO *bio_create(struct host_tls *tls)
{
    static uv_once_t once = UV_ONCE_INIT;
    uv_once(&once, create_method);
    BIO *bio = BIO_new(method);
    CHECK(bio != NULL);
    BIO_set_data(bio, tls);
    BIO_set_init(bio, 1);
    return bio;
}

/* ---- the handshake -------------------------------------------------------------------------------------- */

/* An expired CA counts as in use if it fails an otherwise unexpired certificate. OpenSSL stops before it has
 * checked the signatures, and a forged certificate must not raise an alert. */
static void note_expired_issuer(const struct host_tls *tls, const X509_STORE_CTX *check)
{
    STACK_OF(X509) *chain = X509_STORE_CTX_get0_chain(check);
    if (X509_STORE_CTX_get_error(check) != X509_V_ERR_CERT_HAS_EXPIRED) return;
    if (X509_cmp_current_time(X509_get0_notAfter(sk_X509_value(chain, 0))) <= 0) return;
    for (int i = sk_X509_num(chain) - 1; i > 0; i--) {
        if (X509_verify(sk_X509_value(chain, i - 1), X509_get0_pubkey(sk_X509_value(chain, i))) !=
            1)
            return;
    }
    host_issuers_note_use(&tls->trust->issuers, chain);
}

/* OpenSSL calls this function for each certificate of a chain, the leaf last. */
static int on_verify(int is_good, X509_STORE_CTX *check)
{
    SSL *ssl = X509_STORE_CTX_get_ex_data(check, SSL_get_ex_data_X509_STORE_CTX_idx());
    struct host_tls *tls = SSL_get_app_data(ssl);
    X509 *certificate = X509_STORE_CTX_get_current_cert(check);
    if (!is_good) {
        note_expired_issuer(tls, check);
        return 0;
    }
    if (X509_STORE_CTX_get_error_depth(check) > 0) return 1;
    if (host_trust_revokes_any(tls->trust, X509_STORE_CTX_get0_chain(check))) {
        X509_STORE_CTX_set_error(check, X509_V_ERR_CERT_REVOKED);
        return 0;
    }
    if (SSL_version(ssl) == TLS1_2_VERSION) host_trust_allow_slow_curve(ssl);
    mem_free(tls->names);
    tls->names = host_trust_names(certificate, tls->trust->token);
    if (tls->names != NULL || tls->trust->token == NULL) return 1;
    X509_STORE_CTX_set_error(check, X509_V_ERR_HOSTNAME_MISMATCH);
    return 0;
}

static void fail(struct host_tls *tls, const char *what, const char *detail)
{
    tls->state = HOST_TLS_FAILED;
    (void)snprintf(tls->why, sizeof tls->why, "%s: %s", what, detail);
}

static void fail_from_openssl(struct host_tls *tls)
{
    const long verified = SSL_get_verify_result(tls->ssl);
    const char *reason = host_trust_reason();
    const char *alert = strstr(reason, " alert ");
    if (verified == X509_V_ERR_HOSTNAME_MISMATCH) {
        fail(tls, "its certificate is refused", "it names no member with our cluster-token");
    } else if (verified == X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY ||
               verified == X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN) {
        fail(tls, "its certificate is refused", "its CA is not trusted here");
    } else if (verified != X509_V_OK) {
        fail(tls, "its certificate is refused", X509_verify_cert_error_string(verified));
    } else if (alert != NULL) {
        fail(tls, "it refuses TLS with this node", alert + strlen(" alert "));
    } else {
        fail(tls, "TLS failed", reason);
    }
}

static void on_message(int is_outgoing, int version, int type, const void *data, size_t size,
                       SSL *ssl, void *unused)
{
    (void)version;
    (void)data;
    (void)size;
    (void)unused;
    if (is_outgoing || type != SSL3_RT_HANDSHAKE) return;
    struct host_tls *tls = SSL_get_app_data(ssl);
    const uint64_t now_ms = uv_hrtime() / 1000000;
    if (now_ms >= tls->updates_end_ms) {
        tls->updates_end_ms = now_ms + HOST_TLS_UPDATES_MS;
        tls->update_count = 0;
    }
    if (++tls->update_count > HOST_TLS_UPDATES_MAX) fail(tls, "TLS failed", "too many key updates");
}

/* OpenSSL keeps both halves of the key exchange, 5 KiB on the NIST curves, and needs them only to renegotiate. Setting
 * a key's type frees its contents. */
static void free_exchange_keys(SSL *ssl)
{
    EVP_PKEY *keys[2] = {NULL, NULL};
    (void)SSL_get_tmp_key(ssl, &keys[0]); /* TLS 1.2 has already freed this key. */
    (void)SSL_get_peer_tmp_key(ssl, &keys[1]);
    for (uint32_t i = 0; i < 2; i++) {
        if (keys[i] != NULL) (void)EVP_PKEY_set_type(keys[i], EVP_PKEY_X25519);
        EVP_PKEY_free(keys[i]);
    }
}

static void do_handshake(struct host_tls *tls)
{
    ERR_clear_error();
    const int result = SSL_do_handshake(tls->ssl);
    if (tls->handshake_size > HOST_TLS_HANDSHAKE_SIZE_MAX) {
        fail(tls, "TLS failed", "its handshake is too long");
    } else if (SSL_want_read(tls->ssl) && SSL_get_state(tls->ssl) == TLS_ST_SR_CLNT_HELLO) {
        /* OpenSSL would allocate the 128 KiB that nine bytes can announce. It waits for the rest of a record
         * elsewhere. */
        fail(tls, "TLS failed", "its ClientHello is longer than its record");
    } else if (result != 1) {
        if (SSL_get_error(tls->ssl, result) != SSL_ERROR_WANT_READ) fail_from_openssl(tls);
    } else if (host_tls_is_revoked(tls)) { /* revoked after the chain was verified */
        fail(tls, "its certificate is refused", "certificate revoked");
    } else {
        tls->state = HOST_TLS_OPEN;
        host_issuers_note_use(&tls->trust->issuers, SSL_get0_verified_chain(tls->ssl));
        free_exchange_keys(tls->ssl);
        SSL_set_msg_callback(tls->ssl, on_message);
        tls->is_certified = SSL_get0_peer_certificate(tls->ssl) != NULL;
        if (tls->trust->token != NULL) CHECK(tls->names != NULL);
    }
    ERR_clear_error(); /* a leftover error would be attributed to the next connection */
}

struct host_tls *host_tls_create(const struct host_trust *trust, enum config_certify certify,
                                 bool is_dialling)
{
    static const int modes[] = {
        [CONFIG_CERTIFY_NO] = SSL_VERIFY_NONE,
        [CONFIG_CERTIFY_OPTIONAL] = SSL_VERIFY_PEER,
        [CONFIG_CERTIFY_YES] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT,
    };
    if (is_dialling || trust->token != NULL) CHECK(certify == CONFIG_CERTIFY_YES);
    struct host_tls *tls = mem_zero(sizeof *tls);
    BIO *bio = bio_create(tls);
    tls->trust = trust;
    tls->ssl = SSL_new(trust->context);
    CHECK(tls->ssl != NULL);
    CHECK(SSL_set_app_data(tls->ssl, tls) == 1);
    SSL_set_bio(tls->ssl, bio, bio);
    SSL_set_verify(tls->ssl, modes[certify], on_verify);
    if (is_dialling) {
        SSL_set_connect_state(tls->ssl);
    } else {
        SSL_set_accept_state(tls->ssl);
    }
    return tls;
}

void host_tls_destroy(struct host_tls *tls)
{
    if (tls == NULL) return;
    SSL_free(tls->ssl);
    mem_free(tls->names);
    mem_free(tls);
}

bool host_tls_is_revoked(const struct host_tls *tls)
{
    return tls != NULL && host_trust_revokes_any(tls->trust, SSL_get0_verified_chain(tls->ssl));
}

struct stack_st_X509 *host_tls_chain(const struct host_tls *tls)
{
    STACK_OF(X509) *chain = tls != NULL ? SSL_get0_verified_chain(tls->ssl) : NULL;
    if (chain == NULL) return NULL;
    chain = X509_chain_up_ref(chain);
    CHECK(chain != NULL);
    return chain;
}

/* ---- records -------------------------------------------------------------------------------------------- */

void host_tls_receive(struct host_tls *tls, struct slice input, struct buf *plain, struct buf *wire)
{
    tls->input = input;
    tls->wire = wire;
    if (tls->state == HOST_TLS_HANDSHAKE) do_handshake(tls);
    /* OpenSSL does not read ahead, and there is room for a whole record: without input nothing is left to fetch. */
    while (tls->state == HOST_TLS_OPEN && tls->input.size > 0) {
        size_t size = 0;
        uint8_t *room = buf_reserve(plain, SSL3_RT_MAX_PLAIN_LENGTH);
        if (SSL_read_ex(tls->ssl, room, SSL3_RT_MAX_PLAIN_LENGTH, &size) == 1) {
            plain->size += size;
            continue;
        }
        const int error = SSL_get_error(tls->ssl, 0);
        if (error == SSL_ERROR_ZERO_RETURN) {
            tls->state = HOST_TLS_ENDED;
        } else if (error != SSL_ERROR_WANT_READ) {
            fail_from_openssl(tls);
        }
    }
    tls->input = (struct slice){0};
}

bool host_tls_send(struct host_tls *tls, struct slice plain, struct buf *wire)
{
    size_t size = 0;
    CHECK(tls->state != HOST_TLS_HANDSHAKE);
    if (tls->state == HOST_TLS_FAILED) return false;
    tls->wire = wire;
    if (SSL_write_ex(tls->ssl, plain.data, plain.size, &size) == 1) return true;
    fail_from_openssl(tls);
    return false;
}

void host_tls_end(struct host_tls *tls, struct buf *wire)
{
    if (tls->state != HOST_TLS_OPEN && tls->state != HOST_TLS_ENDED) return;
    tls->wire = wire;
    if (SSL_shutdown(tls->ssl) < 0) ERR_clear_error();
}
