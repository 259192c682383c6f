/* tls_front.h - certificates made on the spot, and TLS before a fake node: a thread for each connection passes the
 * bytes on. */
#ifndef KV_TESTS_CLIENT_TLS_FRONT_H
#define KV_TESTS_CLIENT_TLS_FRONT_H

#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include "tests/client/fake_server.h"

#define FRONT_CONNECTIONS_MAX 64
#define DAY_S 86400L

/* A file that leaves nothing behind. */
struct scrap {
    int fd;
    char path[32];
};

static inline struct scrap scrap_open(void)
{
    struct scrap file = {.fd = memfd_create("scrap", MFD_CLOEXEC)};
    CHECK(file.fd >= 0);
    (void)snprintf(file.path, sizeof file.path, "/proc/self/fd/%d", file.fd);
    return file;
}

/* As a rename does: the path of @file leads to what @other holds. */
static inline void scrap_replace(const struct scrap *file, const struct scrap *other)
{
    CHECK(dup2(other->fd, file->fd) == file->fd);
}

struct identity {
    X509 *cert;
    EVP_PKEY *key;
    struct scrap cert_file;
    struct scrap key_file;
};

static inline void identity_save(struct identity *made)
{
    made->cert_file = scrap_open();
    made->key_file = scrap_open();
    BIO *cert = BIO_new_fd(made->cert_file.fd, BIO_NOCLOSE);
    BIO *key = BIO_new_fd(made->key_file.fd, BIO_NOCLOSE);
    CHECK(PEM_write_bio_X509(cert, made->cert) == 1);
    CHECK(PEM_write_bio_PrivateKey(key, made->key, NULL, NULL, 0, NULL, NULL) == 1);
    (void)BIO_free(cert);
    (void)BIO_free(key);
}

/* For @names, such as "IP:127.0.0.1", up to @days from now. Without an @issuer it is an authority. */
static inline struct identity identity_make(const struct identity *issuer, const char *names,
                                            long days)
{
    struct identity made = {.cert = X509_new(), .key = EVP_EC_gen("P-256")};
    X509_EXTENSION *extension = issuer != NULL
                                    ? X509V3_EXT_conf(NULL, NULL, "subjectAltName", names)
                                    : X509V3_EXT_conf(NULL, NULL, "basicConstraints", "CA:TRUE");
    if (issuer == NULL) issuer = &made;
    CHECK(X509_set_version(made.cert, X509_VERSION_3) == 1);
    CHECK(X509_NAME_add_entry_by_txt(X509_get_subject_name(made.cert), "O", MBSTRING_ASC,
                                     (const uint8_t *)names, -1, -1, 0) == 1);
    CHECK(X509_set_issuer_name(made.cert, X509_get_subject_name(issuer->cert)) == 1);
    CHECK(X509_gmtime_adj(X509_getm_notBefore(made.cert), -9 * DAY_S) != NULL);
    CHECK(X509_gmtime_adj(X509_getm_notAfter(made.cert), days * DAY_S) != NULL);
    CHECK(X509_set_pubkey(made.cert, made.key) == 1);
    CHECK(X509_add_ext(made.cert, extension, -1) == 1);
    CHECK(X509_sign(made.cert, issuer->key, EVP_sha256()) > 0);
    X509_EXTENSION_free(extension);
    identity_save(&made);
    return made;
}

struct front_connection {
    struct front *front;
    int fd;
    pthread_t thread;
};

struct front {
    const struct identity *identity;
    const struct identity *clients; /* not NULL: they need a certificate of this authority */
    const char *old_ciphers;        /* not NULL: TLS 1.2 with these */
    atomic_bool is_jammed;          /* it reads nothing */
    atomic_bool cuts;               /* it closes a connection on which something comes */
    atomic_bool has_sni;            /* of the last handshake */

    struct fake fake; /* It is dialled behind a handshake that succeeded. */
    char address[64];
    SSL_CTX *context;
    int listener;
    pthread_t thread;
    struct front_connection connections[FRONT_CONNECTIONS_MAX];
    size_t count;
};

static inline void front_relay(struct front *front, SSL *ssl)
{
    char bytes[65536];
    struct sockaddr_in name;
    socklen_t name_size = sizeof name;
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(getsockname(front->fake.listener, (struct sockaddr *)&name, &name_size) == 0);
    CHECK(connect(fd, (struct sockaddr *)&name, name_size) == 0);
    struct pollfd slots[] = {{.fd = SSL_get_fd(ssl), .events = POLLIN},
                             {.fd = fd, .events = POLLIN}};
    for (int size = 1; size > 0 && poll(slots, 2, -1) > 0 && !front->cuts;) {
        if (slots[1].revents != 0) {
            size = (int)recv(fd, bytes, sizeof bytes, 0);
            if (size > 0) size = SSL_write(ssl, bytes, size);
        } else if (front->is_jammed) {
            (void)usleep(1000);
        } else {
            size = SSL_read(ssl, bytes, sizeof bytes);
            if (size > 0) fake_send(fd, bytes, (uint64_t)size);
        }
    }
    front->cuts = false;
    (void)shutdown(fd, SHUT_RDWR);
    (void)close(fd);
}

static inline void *front_serve(void *argument)
{
    const struct front_connection *connection = argument;
    SSL *ssl = SSL_new(connection->front->context);
    CHECK(SSL_set_fd(ssl, connection->fd) == 1);
    if (SSL_accept(ssl) == 1) {
        connection->front->has_sni = SSL_get_servername(ssl, TLSEXT_NAMETYPE_host_name) != NULL;
        front_relay(connection->front, ssl);
    }
    SSL_free(ssl);
    (void)shutdown(connection->fd, SHUT_RDWR);
    (void)close(connection->fd);
    return NULL;
}

static inline void *front_main(void *argument)
{
    struct front *front = argument;
    const int one = 1;
    sigset_t signals; /* Only for these threads: the client's SIGPIPE ends the test. */
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGPIPE);
    CHECK(pthread_sigmask(SIG_BLOCK, &signals, NULL) == 0);
    for (int fd; (fd = accept(front->listener, NULL, NULL)) >= 0;) {
        CHECK(front->count < FRONT_CONNECTIONS_MAX);
        struct front_connection *connection = &front->connections[front->count++];
        (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
        *connection = (struct front_connection){.front = front, .fd = fd};
        CHECK(pthread_create(&connection->thread, NULL, front_serve, connection) == 0);
    }
    return NULL;
}

static inline void front_start(struct front *front)
{
    struct sockaddr_in name = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof name;
    SSL_CTX *context = front->context = SSL_CTX_new(TLS_server_method());
    CHECK(SSL_CTX_use_cert_and_key(context, front->identity->cert, front->identity->key, NULL, 1) ==
          1);
    (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    if (front->clients != NULL) {
        CHECK(SSL_CTX_load_verify_file(context, front->clients->cert_file.path) == 1);
        SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
    }
    if (front->old_ciphers != NULL) {
        CHECK(SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION) == 1);
        CHECK(SSL_CTX_set_cipher_list(context, front->old_ciphers) == 1);
    }
    fake_start(&front->fake);
    front->listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CHECK(bind(front->listener, (struct sockaddr *)&name, size) == 0);
    CHECK(listen(front->listener, 64) == 0);
    CHECK(getsockname(front->listener, (struct sockaddr *)&name, &size) == 0);
    (void)snprintf(front->address, sizeof front->address, "127.0.0.1:%u", ntohs(name.sin_port));
    CHECK(pthread_create(&front->thread, NULL, front_main, front) == 0);
}

/* When its clients have closed. */
static inline void front_stop(struct front *front)
{
    (void)shutdown(front->listener, SHUT_RDWR);
    CHECK(pthread_join(front->thread, NULL) == 0);
    for (size_t i = 0; i < front->count; i++)
        CHECK(pthread_join(front->connections[i].thread, NULL) == 0);
    (void)close(front->listener);
    SSL_CTX_free(front->context);
    fake_stop(&front->fake);
}

#endif
