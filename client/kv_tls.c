/* TLS on one connection: the handshake, records, and error messages for both. */
#include "client/kv_access.h"

#include <errno.h>
#include <stdio.h>

#include "client/kv_ssl.h"

struct kv_tls {
    struct kv_access *access;
    struct kv_guard guard;
    SSL *ssl;
    int fd;
    uint32_t process; /* the process that created the connection */
    const char *address;
    char *why;
    bool is_open;               /* The handshake is done, and nothing has failed. */
    bool has_received;          /* Data has arrived, so the node accepted the client certificate. */
    bool is_write_closed;       /* The node accepts no more data. */
    char name[KV_ADDRESS_SIZE]; /* the name to verify in the certificate */
    /* Size of the record being sent. OpenSSL requires the same bytes on a retry. */
    size_t out_size;
    uint8_t out[KV_TLS_RECORD_SIZE];
};

/* ---- socket BIO; OpenSSL's own would raise SIGPIPE -------------------------------------------- */

static bool would_block(void)
{
    return errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR;
}

static int write_socket(BIO *bio, const char *data, int size)
{
    struct kv_tls *tls = kv_ssl.BIO_get_data(bio);
    kv_ssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
    if (tls->is_write_closed) return size;
    const ssize_t sent = send(tls->fd, data, (size_t)size, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) return (int)sent;
    if (would_block()) {
        kv_ssl.BIO_set_flags(bio, BIO_FLAGS_WRITE | BIO_FLAGS_SHOULD_RETRY);
        return -1;
    }
    /* Hide the error from OpenSSL, which must still read the replies or the alert that arrived before the close. */
    tls->is_write_closed = true;
    return size;
}

static int read_socket(BIO *bio, char *buffer, int size)
{
    const struct kv_tls *tls = kv_ssl.BIO_get_data(bio);
    kv_ssl.BIO_clear_flags(bio, BIO_FLAGS_RWS | BIO_FLAGS_SHOULD_RETRY);
    const ssize_t got = recv(tls->fd, buffer, (size_t)size, MSG_DONTWAIT);
    if (got < 0 && would_block())
        kv_ssl.BIO_set_flags(bio, BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY);
    return (int)got;
}

static long control_socket(BIO *bio, int command, long number, void *pointer)
{
    (void)bio;
    (void)number;
    (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

static bool attach_socket(struct kv_tls *tls)
{
    struct kv_access *access = tls->access;
    if (access->method == NULL) {
        access->method = kv_ssl.BIO_meth_new(BIO_TYPE_SOURCE_SINK, "kvclient");
        if (access->method == NULL) return false;
        (void)kv_ssl.BIO_meth_set_write(access->method, write_socket); /* These cannot fail. */
        (void)kv_ssl.BIO_meth_set_read(access->method, read_socket);
        (void)kv_ssl.BIO_meth_set_ctrl(access->method, control_socket);
    }
    BIO *bio = kv_ssl.BIO_new(access->method);
    if (bio == NULL) return false;
    kv_ssl.BIO_set_data(bio, tls);
    kv_ssl.BIO_set_init(bio, 1);
    kv_ssl.SSL_set_bio(tls->ssl, bio, bio);
    return true;
}

/* ---- creation and destruction ---------------------------------------------------------------- */

/* Returns false for an invalid name. OpenSSL would match an empty name to any host, and a name with a leading dot to
 * any subdomain. */
static bool choose_name(struct kv_tls *tls)
{
    char port[8];
    if (tls->access->server_name != NULL) {
        (void)snprintf(tls->name, sizeof tls->name, "%s", tls->access->server_name);
    } else if (!kv_address_parse(tls->address, tls->name, port)) {
        return false;
    }
    /* Certificates have neither the zone of an IPv6 address nor the dot at the end of a name. */
    size_t size = strcspn(tls->name, "%");
    if (size > 0 && tls->name[size - 1] == '.') size--;
    tls->name[size] = 0;
    return size > 0 && tls->name[0] != '.';
}

static bool set_verify_name(struct kv_tls *tls)
{
    X509_VERIFY_PARAM *params = kv_ssl.SSL_get0_param(tls->ssl);
    if (kv_ssl.X509_VERIFY_PARAM_set1_ip_asc(params, tls->name) == 1) return true; /* no SNI */
    kv_ssl.X509_VERIFY_PARAM_set_hostflags(params, X509_CHECK_FLAG_NO_PARTIAL_WILDCARDS);
    return kv_ssl.X509_VERIFY_PARAM_set1_host(params, tls->name, 0) == 1 &&
           kv_ssl.SSL_ctrl(tls->ssl, SSL_CTRL_SET_TLSEXT_HOSTNAME, TLSEXT_NAMETYPE_host_name,
                           tls->name) == 1;
}

static enum kv_socket_status create_ssl(struct kv_tls *tls, const struct kv_log *log)
{
    struct kv_access *access = tls->access;
    if (!choose_name(tls)) {
        (void)snprintf(tls->why, KV_MESSAGE_SIZE, "%s: the server name is not a valid host name",
                       tls->address);
        return KV_SOCKET_DISTRUST;
    }
    (void)pthread_mutex_lock(&access->guard.mutex);
    const bool is_current = kv_trust_reload(access, tls->why);
    const bool has_context = access->context != NULL;
    if (has_context) tls->ssl = kv_ssl.SSL_new(access->context);
    const bool done = tls->ssl != NULL && attach_socket(tls) && set_verify_name(tls);
    (void)pthread_mutex_unlock(&access->guard.mutex);
    if (!has_context) return KV_SOCKET_DISTRUST;
    if (!is_current) kv_log(log, "%s; using the previously loaded version", tls->why);
    return done ? KV_SOCKET_OK : KV_SOCKET_NOMEM;
}

enum kv_socket_status kv_tls_create(struct kv_access *access, int fd, const char *address,
                                    char *why, const struct kv_log *log, struct kv_tls **tls)
{
    enum kv_socket_status status = KV_SOCKET_NOMEM;
    struct kv_tls *created = access->allocator.resize(access->allocator.context, NULL,
                                                      sizeof *created);
    if (created != NULL) {
        *created = (struct kv_tls){
            .access = access, .fd = fd, .process = kv_process(), .address = address, .why = why};
        kv_guard_init(&created->guard);
        status = create_ssl(created, log);
    }
    if (status == KV_SOCKET_NOMEM) (void)snprintf(why, KV_MESSAGE_SIZE, "no memory for TLS");
    if (status != KV_SOCKET_OK) kv_tls_destroy(created);
    *tls = status == KV_SOCKET_OK ? created : NULL;
    return status;
}

/* SSL_get_error() is reliable only if the thread's error queue was empty before the call. */
static void lock_ssl(struct kv_tls *tls)
{
    (void)pthread_mutex_lock(&tls->guard.mutex);
    if (kv_ssl.ERR_peek_error() != 0) kv_ssl.ERR_clear_error();
}

/* The application may use OpenSSL too, and must not see the library's errors. */
static void unlock_ssl(struct kv_tls *tls)
{
    if (kv_ssl.ERR_peek_error() != 0) kv_ssl.ERR_clear_error();
    (void)pthread_mutex_unlock(&tls->guard.mutex);
}

void kv_tls_destroy(struct kv_tls *tls)
{
    if (tls == NULL) return;
    const struct kv_allocator allocator = tls->access->allocator;
    if (tls->ssl != NULL) {
        lock_ssl(tls);
        /* A close_notify from a child process would close its parent's connection. */
        if (tls->is_open && tls->out_size == 0 && tls->process == kv_process()) {
            (void)kv_ssl.SSL_shutdown(tls->ssl);
        }
        kv_ssl.SSL_free(tls->ssl);
        unlock_ssl(tls);
    }
    kv_guard_close(&tls->guard);
    explicit_bzero(tls->out, tls->out_size);
    (void)allocator.resize(allocator.context, tls, 0);
}

/* ---- failures -------------------------------------------------------------------------------- */

static void explain_certificate(const struct kv_tls *tls, long verify_result)
{
    const char *reason = kv_ssl.X509_verify_cert_error_string(verify_result);
    const char *file = tls->access->ca_file;
    if (verify_result == X509_V_ERR_HOSTNAME_MISMATCH ||
        verify_result == X509_V_ERR_IP_ADDRESS_MISMATCH) {
        (void)snprintf(tls->why, KV_MESSAGE_SIZE,
                       "%s: its certificate is not valid for %s; connect to a name that it lists, "
                       "or give one as the server name (SNI)",
                       tls->address, tls->name);
    } else if (verify_result == X509_V_ERR_CERT_HAS_EXPIRED ||
               verify_result == X509_V_ERR_CERT_NOT_YET_VALID) {
        (void)snprintf(tls->why, KV_MESSAGE_SIZE,
                       "%s: its %s; renew it, or set this machine's clock", tls->address, reason);
    } else {
        (void)snprintf(tls->why, KV_MESSAGE_SIZE,
                       "%s: its certificate is not trusted by the CAs of %s (%s); give the "
                       "certificate of the cluster's authority",
                       tls->address, file != NULL ? file : "the system", reason);
    }
}

/* Describes OpenSSL's @reason if the failure is permanent. Returns NULL if it may be transient. */
static const char *permanent_cause(const struct kv_tls *tls, int reason)
{
    switch (reason) {
    case SSL_R_WRONG_VERSION_NUMBER:
    case SSL_R_PACKET_LENGTH_TOO_LONG: return "this port does not speak TLS";
    case SSL_R_UNSUPPORTED_PROTOCOL:
    case SSL_R_TLSV1_ALERT_PROTOCOL_VERSION: return "no TLS version in common";
    case SSL_R_TLSV1_UNRECOGNIZED_NAME: return "it does not know the server name (SNI)";
    case SSL_R_SSLV3_ALERT_HANDSHAKE_FAILURE:
        return "it wants a client certificate, or ciphers that we do not offer";
    case SSL_R_TLSV13_ALERT_CERTIFICATE_REQUIRED:
    case SSL_R_SSLV3_ALERT_BAD_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_UNSUPPORTED_CERTIFICATE:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_REVOKED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_EXPIRED:
    case SSL_R_SSLV3_ALERT_CERTIFICATE_UNKNOWN:
    case SSL_R_TLSV1_ALERT_UNKNOWN_CA:
    case SSL_R_TLSV1_ALERT_ACCESS_DENIED:
    case SSL_R_TLSV1_ALERT_DECRYPT_ERROR:
        return tls->access->cert_file != NULL
                   ? "it rejected the client certificate"
                   : "it wants a client certificate; give one and its key";
    default: return NULL;
    }
}

/* Classifies @error from SSL_get_error(). In TLS 1.3, a rejection of the client certificate arrives after the
 * handshake. */
static enum kv_socket_status classify_error(struct kv_tls *tls, int error)
{
    if (error == SSL_ERROR_NONE) return KV_SOCKET_OK;
    if (error == SSL_ERROR_WANT_READ || error == SSL_ERROR_WANT_WRITE) return KV_SOCKET_TIMEOUT;
    const long verify_result = kv_ssl.SSL_get_verify_result(tls->ssl);
    const unsigned long code = kv_ssl.ERR_peek_error();
    const char *reason = code != 0 ? kv_ssl.ERR_reason_error_string(code) : NULL;
    const char *transient = tls->is_open ? "the connection broke"
                                         : "the TLS handshake broke off: the node is stopping or "
                                           "full, or the port does not use TLS";
    const bool may_be_permanent = !tls->has_received && ERR_GET_LIB(code) == ERR_LIB_SSL;
    const char *permanent = may_be_permanent ? permanent_cause(tls, ERR_GET_REASON(code)) : NULL;
    tls->is_open = false;
    if (verify_result != X509_V_OK) {
        explain_certificate(tls, verify_result);
        return KV_SOCKET_DISTRUST;
    }
    (void)snprintf(tls->why, KV_MESSAGE_SIZE, "%s: %s (%s)", tls->address,
                   permanent != NULL ? permanent : transient,
                   reason != NULL ? reason : "closed by the peer");
    return permanent != NULL ? KV_SOCKET_DISTRUST : KV_SOCKET_LOST;
}

/* ---- handshake and records ------------------------------------------------------------------- */

enum kv_socket_status kv_tls_handshake(struct kv_tls *tls, bool *is_full)
{
    lock_ssl(tls);
    const int error = kv_ssl.SSL_get_error(tls->ssl, kv_ssl.SSL_connect(tls->ssl));
    const enum kv_socket_status status = classify_error(tls, error);
    unlock_ssl(tls);
    tls->is_open = status == KV_SOCKET_OK;
    *is_full = error == SSL_ERROR_WANT_WRITE;
    return status;
}

static size_t fill_record(struct kv_tls *tls, const struct iovec *parts, size_t count)
{
    for (size_t i = 0; i < count && tls->out_size < sizeof tls->out; i++) {
        const size_t space = sizeof tls->out - tls->out_size;
        const size_t size = parts[i].iov_len < space ? parts[i].iov_len : space;
        memcpy(tls->out + tls->out_size, parts[i].iov_base, size);
        tls->out_size += size;
    }
    return tls->out_size;
}

ssize_t kv_tls_send(struct kv_tls *tls, const struct iovec *parts, size_t count)
{
    const size_t accepted = tls->out_size == 0 ? fill_record(tls, parts, count) : 0;
    lock_ssl(tls);
    const int result = kv_ssl.SSL_write(tls->ssl, tls->out, (int)tls->out_size);
    const int error = kv_ssl.SSL_get_error(tls->ssl, result);
    const enum kv_socket_status status = classify_error(tls, error);
    unlock_ssl(tls);
    if (tls->is_write_closed || (status != KV_SOCKET_OK && status != KV_SOCKET_TIMEOUT)) {
        errno = EPIPE; /* The peer cannot read a partial record, so it counts as not sent. */
        return -1;
    }
    if (status == KV_SOCKET_OK) {
        explicit_bzero(tls->out, tls->out_size); /* It may have held the password. */
        tls->out_size = 0;
    } else if (accepted == 0) {
        errno = EAGAIN;
        return -1;
    }
    return (ssize_t)accepted;
}

bool kv_tls_has_unsent(const struct kv_tls *tls)
{
    return tls->out_size > 0;
}

enum kv_socket_status kv_tls_receive(struct kv_tls *tls, uint8_t *buffer, size_t *size)
{
    lock_ssl(tls);
    const int result = kv_ssl.SSL_read(tls->ssl, buffer, KV_TLS_RECORD_SIZE);
    const enum kv_socket_status status = classify_error(tls,
                                                        kv_ssl.SSL_get_error(tls->ssl, result));
    unlock_ssl(tls);
    *size = result > 0 ? (size_t)result : 0;
    if (result > 0) tls->has_received = true;
    return status;
}
