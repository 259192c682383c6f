#include "node/server/host/host_trust.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "node/server/host/host_read.h"
#include "storage/base/check.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"

#define CIPHERS_1_2 "ECDHE+AESGCM:ECDHE+CHACHA20"
#define CIPHERS_1_3 "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256"
/* An unauthenticated client must not be able to choose a slow group. */
#define GROUPS "X25519:P-256:P-384"
#define CHAIN_SIZE_MAX (24 * 1024)
#define DER_BYTE 0x30u
#define TRUNCATED "it is truncated or corrupt"

const char *host_trust_reason(void)
{
    const char *reason = ERR_reason_error_string(ERR_peek_error());
    ERR_clear_error();
    return reason != NULL ? reason : "OpenSSL gives no reason";
}

/* ---- remote certificates -------------------------------------------------------------------------------- */

bool host_trust_revokes_any(const struct host_trust *trust, STACK_OF(X509) * chain)
{
    const int count = sk_X509_num(chain);
    for (int i = 0; i < count; i++) {
        if (host_issuers_is_listed(trust->lists, sk_X509_value(chain, i))) return true;
    }
    return count > 0 && host_issuers_revoke(&trust->issuers, sk_X509_value(chain, count - 1));
}

void host_trust_allow_slow_curve(SSL *ssl)
{
    /* If this OpenSSL lacks the curve, the handshake fails for such a key alone. */
    if (SSL_set1_groups_list(ssl, (char[]){GROUPS ":P-521"}) != 1) ERR_clear_error();
}

/* Returns the part after @prefix. The result is also empty if a zero byte or comma would change the name's meaning. */
static struct slice name_after_prefix(const GENERAL_NAME *alternative, struct slice prefix)
{
    const struct slice none = {0};
    if (alternative->type != GEN_URI) return none;
    const uint8_t *uri = ASN1_STRING_get0_data(alternative->d.uniformResourceIdentifier);
    const uint64_t size = (uint64_t)ASN1_STRING_length(alternative->d.uniformResourceIdentifier);
    if (size <= prefix.size || memcmp(uri, prefix.data, prefix.size) != 0) return none;
    for (uint64_t i = prefix.size; i < size; i++) {
        if (uri[i] <= ' ' || uri[i] > '~' || uri[i] == ',') return none;
    }
    return slice_of(uri + prefix.size, size - prefix.size);
}

char *host_trust_names(const X509 *certificate, const char *token)
{
    char prefix[NAME_SIZE_MAX + 32] = "flashkv:user:";
    struct buf names = {0};
    uint32_t count = 0;
    if (token != NULL) (void)snprintf(prefix, sizeof prefix, "flashkv:member:%s:", token);
    GENERAL_NAMES *all = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(all); i++) {
        const struct slice name = name_after_prefix(sk_GENERAL_NAME_value(all, i),
                                                    slice_text(prefix));
        if (name.size == 0) continue;
        if (count++ > 0) buf_u8(&names, ',');
        buf_append(&names, name.data, name.size);
    }
    GENERAL_NAMES_free(all);
    buf_u8(&names, 0);
    const bool is_unambiguous = token != NULL ? count > 0 : count == 1;
    char *text = is_unambiguous ? mem_copy(names.data, names.size) : NULL;
    buf_close(&names);
    return text;
}

/* ---- files: each function returns the reason for a failure, or NULL --------------------------------------- */

static const char *read_file(const char *path, struct buf *bytes)
{
    struct stat status;
    const char *why = NULL;
    const int file = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (file < 0 && errno == EACCES) return "the user of this process may not read it";
    if (file < 0) return strerror(errno);
    if (fstat(file, &status) != 0 || !S_ISREG(status.st_mode)) {
        why = "it is not a regular file";
    } else if (status.st_size == 0) {
        why = "it is empty";
    } else if ((uint64_t)status.st_size > HOST_TRUST_FILE_SIZE_MAX) {
        why = "it is larger than 16 MiB";
    } else {
        const uint64_t size = (uint64_t)status.st_size;
        if (host_read(file, 0, buf_extend(bytes, size), size) != OK) why = "it cannot be read";
    }
    (void)close(file);
    return why;
}

static bool contains(struct slice text, const char *part)
{
    return text.size > 0 && memmem(text.data, text.size, part, strlen(part)) != NULL;
}

static void wipe(struct buf *secret)
{
    if (secret->size > 0) OPENSSL_cleanse(secret->data, secret->size);
    buf_close(secret);
}

/* Writes @text to @pem without the characters that editors add, which make OpenSSL silently skip a certificate. */
static const char *clean_lines(struct slice text, BIO *pem)
{
    bool is_inside = false;
    for (struct slice line; input_line(&text, &line);) {
        line = input_trim(line);
        if (contains(line, "-----END") && contains(line, "-----BEGIN")) {
            return "BEGIN and END are on one line: its line breaks were lost";
        }
        if (contains(line, "-----B")) is_inside = true;
        if (contains(line, "-----END")) is_inside = false;
        if (line.size > 0) CHECK(BIO_write(pem, line.data, (int)line.size) > 0);
        CHECK(BIO_write(pem, "\n", 1) == 1);
    }
    return is_inside ? TRUNCATED : NULL;
}

static const char *read_pem(const char *path, BIO *pem)
{
    struct buf bytes = {0};
    struct buf room = {0};
    struct slice text = {0};
    const char *why = read_file(path, &bytes);
    if (why == NULL && bytes.size > 0 && bytes.data[0] == DER_BYTE &&
        !contains(buf_slice(&bytes), "-----BEGIN")) {
        why = "it is DER or PKCS#12, not PEM: convert it, for example with `openssl x509 -inform "
              "der`";
    }
    if (why == NULL) why = input_decode(buf_slice(&bytes), &room, &text);
    if (why == NULL) why = clean_lines(text, pem);
    wipe(&bytes);
    wipe(&room);
    return why;
}

/* OpenSSL's default callback would prompt on the terminal. */
static int no_passphrase(char *phrase, int size, int is_writing, void *was_requested)
{
    (void)is_writing;
    if (size > 0) phrase[0] = 0;
    if (was_requested != NULL) *(bool *)was_requested = true;
    return -1;
}

/* True if reading failed only because the input has ended. */
static bool is_at_end(void)
{
    return ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
}

static const char *load_certificates(struct host_trust *trust, enum host_trust_part part, BIO *pem)
{
    for (uint32_t count = 0;; count++) {
        long taken = 0;
        X509 *certificate = PEM_read_bio_X509_AUX(pem, NULL, no_passphrase, NULL);
        if (certificate == NULL && !is_at_end()) return TRUNCATED;
        if (certificate == NULL) return count > 0 ? NULL : "it holds no certificate in PEM";
        const uint64_t end_s = host_issuers_expiry(certificate);
        if (part == HOST_TRUST_CERT && end_s < trust->end_s) trust->end_s = end_s;
        if (part == HOST_TRUST_CA || count > 0)
            host_issuers_add(&trust->issuers, certificate, part == HOST_TRUST_CA);
        if (part == HOST_TRUST_CA) {
            taken = X509_STORE_add_cert(SSL_CTX_get_cert_store(trust->context), certificate);
        } else if (count > 0) {
            taken = SSL_CTX_add1_chain_cert(trust->context, certificate);
        } else {
            taken = SSL_CTX_use_certificate(trust->context, certificate);
            trust->is_not_yet_valid = X509_cmp_current_time(X509_get0_notBefore(certificate)) > 0;
            trust->is_expired = X509_cmp_current_time(X509_get0_notAfter(certificate)) < 0;
        }
        X509_free(certificate);
        if (taken != 1) return host_trust_reason();
    }
}

static const char *load_key(const struct host_trust *trust, BIO *pem)
{
    bool is_encrypted = false;
    EVP_PKEY *key = PEM_read_bio_PrivateKey(pem, NULL, no_passphrase, &is_encrypted);
    if (key == NULL && is_encrypted) {
        return "it is encrypted: remove the passphrase with `openssl pkey -in FILE -out NEW`";
    }
    if (key == NULL) return "it holds no private key in PEM";
    const bool fits = X509_check_private_key(SSL_CTX_get0_certificate(trust->context), key) == 1 &&
                      SSL_CTX_use_PrivateKey(trust->context, key) == 1;
    EVP_PKEY_free(key);
    return fits ? NULL
                : "it is not the key of the certificate, which must be the first in its file";
}

static const char *load_crls(const struct host_trust *trust, BIO *pem)
{
    for (uint32_t count = 0;; count++) {
        X509_CRL *list = PEM_read_bio_X509_CRL(pem, NULL, no_passphrase, NULL);
        if (list == NULL && !is_at_end()) return TRUNCATED;
        if (list == NULL) return count > 0 ? NULL : "it holds no revocation list in PEM";
        /* Sort the CRL now; otherwise the first handshake would. */
        sk_X509_REVOKED_sort(X509_CRL_get_REVOKED(list));
        CHECK(sk_X509_CRL_push(trust->lists, list) > 0);
    }
}

/* A wrong CRL file would silently revoke nothing. */
static const char *check_crls(const struct host_trust *trust)
{
    STACK_OF(X509_OBJECT) *known = X509_STORE_get0_objects(SSL_CTX_get_cert_store(trust->context));
    for (int i = 0; i < sk_X509_CRL_num(trust->lists); i++) {
        const X509_NAME *issuer = X509_CRL_get_issuer(sk_X509_CRL_value(trust->lists, i));
        if (X509_OBJECT_retrieve_by_subject(known, X509_LU_X509, issuer) != NULL) return NULL;
    }
    return "none of its CRLs is signed by a trusted CA: use the right file, or add its issuer to "
           "the CA file";
}

static const char *load_file(struct host_trust *trust, enum host_trust_part part, const char *path)
{
    BIO *pem = BIO_new(BIO_s_mem()); /* wiped when it is freed */
    CHECK(pem != NULL);
    ERR_clear_error();
    const char *why = read_pem(path, pem);
    if (why == NULL && part == HOST_TRUST_KEY) {
        why = load_key(trust, pem);
    } else if (why == NULL && part == HOST_TRUST_CRL) {
        why = load_crls(trust, pem);
        if (why == NULL) why = check_crls(trust);
    } else if (why == NULL) {
        why = load_certificates(trust, part, pem);
    }
    BIO_free(pem);
    return why;
}

/* ---- TLS context ---------------------------------------------------------------------------------------- */

/* Verifies this node's certificate as a peer with the same CAs would, ignoring the time. */
static int verify_own(SSL_CTX *context, int purpose)
{
    STACK_OF(X509) *chain = NULL;
    X509_STORE_CTX *check = X509_STORE_CTX_new();
    CHECK(check != NULL);
    (void)SSL_CTX_get0_chain_certs(context, &chain);
    CHECK(X509_STORE_CTX_init(check, SSL_CTX_get_cert_store(context),
                              SSL_CTX_get0_certificate(context), chain) == 1);
    X509_STORE_CTX_set_flags(check, X509_V_FLAG_NO_CHECK_TIME);
    CHECK(X509_STORE_CTX_set_purpose(check, purpose) == 1);
    const int result = X509_verify_cert(check) == 1 ? X509_V_OK : X509_STORE_CTX_get_error(check);
    X509_STORE_CTX_free(check);
    return result;
}

static enum err check_member(const struct host_trust *trust, const struct host_trust_files *files,
                             char *message)
{
    const char *path = files->paths[HOST_TRUST_CERT];
    char *names = host_trust_names(SSL_CTX_get0_certificate(trust->context), files->token);
    bool is_named = false;
    for (struct slice rest = slice_text(names != NULL ? names : ""); rest.size > 0;) {
        is_named |= slice_equal(input_item(&rest), slice_text(files->member));
    }
    mem_free(names);
    if (!is_named) {
        return err_say(ERR_INVALID, message,
                       "peer-cert-file %.200s: it is not for this name and cluster-token: it needs "
                       "the alternative name URI:flashkv:member:%s:%s (deploy/certs --token)",
                       path, files->token, files->member);
    }
    int result = verify_own(trust->context, X509_PURPOSE_SSL_SERVER);
    if (result == X509_V_OK) result = verify_own(trust->context, X509_PURPOSE_SSL_CLIENT);
    if (result == X509_V_OK) return OK;
    return err_say(ERR_INVALID, message,
                   "peer-cert-file %.200s: %s: it must be signed by a CA in peer-ca-cert-file, for "
                   "serverAuth and clientAuth",
                   path, X509_verify_cert_error_string(result));
}

static bool set_up(SSL_CTX *context, const struct host_trust_files *files)
{
    (void)SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION |
                                           SSL_OP_NO_TICKET | SSL_OP_CIPHER_SERVER_PREFERENCE |
                                           SSL_OP_PRIORITIZE_CHACHA);
    (void)SSL_CTX_set_mode(context, SSL_MODE_RELEASE_BUFFERS | SSL_MODE_NO_AUTO_CHAIN);
    (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    (void)SSL_CTX_set_max_cert_list(context, CHAIN_SIZE_MAX);
    if (SSL_CTX_get_security_level(context) < 2) SSL_CTX_set_security_level(context, 2);
    /* An intermediate CA can be trusted without trusting everything else that its root has signed. */
    return X509_STORE_set_flags(SSL_CTX_get_cert_store(context), X509_V_FLAG_PARTIAL_CHAIN) == 1 &&
           SSL_CTX_set_min_proto_version(context, files->version_min) == 1 &&
           SSL_CTX_set_max_proto_version(context, files->version_max) == 1 &&
           SSL_CTX_set_cipher_list(context, CIPHERS_1_2) == 1 &&
           SSL_CTX_set_ciphersuites(context, CIPHERS_1_3) == 1 &&
           SSL_CTX_set1_groups_list(context, (char[]){GROUPS}) == 1 &&
           SSL_CTX_set_num_tickets(context, 0) == 1;
}

struct host_trust_files host_trust_files(const struct config *config, bool is_peer)
{
    if (is_peer) {
        return (struct host_trust_files){
            .options = {"peer-cert-file", "peer-key-file", "peer-ca-cert-file", "peer-crl-file"},
            .paths = {config->peer_cert_file, config->peer_key_file, config->peer_ca_file,
                      config->peer_crl_file},
            .token = config->cluster_token,
            .member = config->name,
            .version_min = TLS1_3_VERSION,
        };
    }
    return (struct host_trust_files){
        .options = {"tls-cert-file", "tls-key-file", "tls-ca-cert-file", "tls-crl-file"},
        .paths = {config->tls_cert_file, config->tls_key_file, config->tls_ca_file,
                  config->tls_crl_file},
        .version_min = config->rejects_tls_1_2 ? TLS1_3_VERSION : TLS1_2_VERSION,
        .version_max = config->rejects_tls_1_3 ? TLS1_2_VERSION : 0,
    };
}

enum err host_trust_open(struct host_trust *trust, const struct host_trust_files *files,
                         char *message)
{
    enum err err = OK;
    *trust = (struct host_trust){.context = SSL_CTX_new(TLS_method()),
                                 .lists = sk_X509_CRL_new_null(),
                                 .token = files->token,
                                 .end_s = UINT64_MAX};
    if (trust->context == NULL || !set_up(trust->context, files)) {
        err = err_say(ERR_INVALID, message, "%s: OpenSSL cannot be set up: %s",
                      files->options[HOST_TRUST_CERT], host_trust_reason());
    }
    for (enum host_trust_part part = 0; err == OK && part < HOST_TRUST_PARTS; part++) {
        const char *path = files->paths[part];
        if (strstr(path, "-----BEGIN") != NULL) {
            err = err_say(ERR_INVALID, message, "%s: expected the path of a file, not its content",
                          files->options[part]);
            break;
        }
        const char *why = path[0] != 0 ? load_file(trust, part, path) : NULL;
        if (why == NULL) continue;
        err = err_say(ERR_INVALID, message, "%s %.200s: %s", files->options[part], path, why);
    }
    if (err == OK && files->token != NULL) err = check_member(trust, files, message);
    if (err == OK)
        host_issuers_link(&trust->issuers, trust->lists, SSL_CTX_get0_certificate(trust->context));
    if (err != OK) host_trust_close(trust);
    ERR_clear_error();
    return err;
}

struct host_trust host_trust_copy(const struct host_trust *trust)
{
    struct host_trust copy = *trust;
    if (trust->context == NULL) return copy;
    CHECK(SSL_CTX_up_ref(copy.context) == 1);
    copy.issuers = host_issuers_copy(&trust->issuers);
    copy.lists = sk_X509_CRL_dup(trust->lists);
    CHECK(copy.lists != NULL);
    for (int i = 0; i < sk_X509_CRL_num(copy.lists); i++) {
        X509_CRL *list = sk_X509_CRL_value(copy.lists, i);
        /* OpenSSL would sort the entries on the first lookup, while another thread may read them. */
        STACK_OF(X509_REVOKED) *entries = X509_CRL_get_REVOKED(list);
        if (!sk_X509_REVOKED_is_sorted(entries)) sk_X509_REVOKED_sort(entries);
        CHECK(X509_CRL_up_ref(list) == 1);
    }
    return copy;
}

void host_trust_close(struct host_trust *trust)
{
    SSL_CTX_free(trust->context);
    host_issuers_close(&trust->issuers);
    sk_X509_CRL_pop_free(trust->lists, X509_CRL_free);
    *trust = (struct host_trust){.context = NULL};
}
