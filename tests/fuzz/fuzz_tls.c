/* fuzz_tls.c - the edge of TLS. The first byte of an input chooses what the rest is, the second how it is cut:
 *
 *   0  bytes from the wire, to who accepts or dials: no connection opens, and nothing comes out
 *   1  what a client says after a real handshake: it arrives as it was, at a node, and so do the replies
 *   2  the same with one bit changed on the wire: only a beginning arrives, as after too many new keys
 *   3  alternative names of a certificate, a line each: a name that is found was one of them, whole
 *   4  a file of authorities: it is taken, or refused in one line */
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include <openssl/x509v3.h>

#include "node/server/host/host_tls.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"
#include "tests/node/core_fixture.h"

static struct config config;
static struct host_trust trust;

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static X509 *certificate_of(struct slice uris)
{
    X509 *certificate = X509_new();
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    for (struct slice line; input_line(&uris, &line);) {
        GENERAL_NAME *name = GENERAL_NAME_new();
        ASN1_IA5STRING *text = ASN1_IA5STRING_new();
        CHECK(ASN1_STRING_set(text, line.data, (int)line.size) == 1);
        GENERAL_NAME_set0_value(name, GEN_URI, text);
        CHECK(sk_GENERAL_NAME_push(names, name) > 0);
    }
    CHECK(X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1);
    GENERAL_NAMES_free(names);
    return certificate;
}

static int file_in_memory(char *path)
{
    const int file = memfd_create("pem", MFD_CLOEXEC);
    CHECK(file >= 0);
    (void)snprintf(path, CONFIG_PATH_MAX, "/proc/self/fd/%d", file);
    return file;
}

/* One certificate is that of both sides, and their authority. */
static void set_up(void)
{
    char message[ERR_MESSAGE_SIZE];
    EVP_PKEY *key = EVP_PKEY_Q_keygen(NULL, NULL, "EC", "P-256");
    X509 *certificate = certificate_of(slice_text("flashkv:user:fuzz"));
    BIO *file = BIO_new_fd(file_in_memory(config.tls_cert_file), BIO_NOCLOSE);
    CHECK(X509_set_version(certificate, X509_VERSION_3) == 1);
    CHECK(X509_gmtime_adj(X509_getm_notBefore(certificate), -86400) != NULL);
    CHECK(X509_gmtime_adj(X509_getm_notAfter(certificate), 86400000) != NULL);
    CHECK(X509_set_pubkey(certificate, key) == 1);
    CHECK(X509_sign(certificate, key, EVP_sha256()) > 0);
    CHECK(PEM_write_bio_X509(file, certificate) == 1);
    CHECK(PEM_write_bio_PrivateKey(file, key, NULL, NULL, 0, NULL, NULL) == 1);
    memcpy(config.tls_key_file, config.tls_cert_file, CONFIG_PATH_MAX);
    memcpy(config.tls_ca_file, config.tls_cert_file, CONFIG_PATH_MAX);
    const struct host_trust_files files = host_trust_files(&config, false);
    CHECK(host_trust_open(&trust, &files, message) == OK);
    BIO_free(file);
    X509_free(certificate);
    EVP_PKEY_free(key);
}

struct end {
    struct host_tls *tls;
    struct buf plain, wire;
};

static struct end end_open(bool is_dialling, uint8_t cut)
{
    struct end end = {.tls = host_tls_create(&trust, CONFIG_CERTIFY_YES, is_dialling)};
    if ((cut & 2) != 0) CHECK(SSL_set_max_proto_version(end.tls->ssl, TLS1_2_VERSION) == 1);
    if (is_dialling) host_tls_receive(end.tls, (struct slice){0}, &end.plain, &end.wire);
    return end;
}

static void end_close(struct end *end)
{
    host_tls_destroy(end->tls);
    buf_close(&end->plain);
    buf_close(&end->wire);
}

static void feed(struct end *to, struct slice bytes, uint8_t cut)
{
    const uint64_t step = 1 + (uint64_t)cut * cut;
    for (uint64_t at = 0; at < bytes.size; at += step) {
        const uint64_t size = bytes.size - at < step ? bytes.size - at : step;
        host_tls_receive(to->tls, slice_of(bytes.data + at, size), &to->plain, &to->wire);
    }
}

static void carry(struct end *from, struct end *to, uint8_t cut)
{
    feed(to, buf_slice(&from->wire), cut);
    from->wire.size = 0;
}

static void try_wire(struct slice bytes, uint8_t cut)
{
    struct end end = end_open((cut & 1) != 0, cut);
    feed(&end, bytes, cut);
    CHECK(end.tls->state == HOST_TLS_HANDSHAKE || end.tls->state == HOST_TLS_FAILED);
    if (bytes.size > HOST_TLS_HANDSHAKE_SIZE_MAX) CHECK(end.tls->state == HOST_TLS_FAILED);
    CHECK(end.plain.size == 0);
    end_close(&end);
}

static void answer(struct end *server, struct end *client, uint8_t cut)
{
    struct fixture fixture;
    fixture_open_sized(&fixture, MIB);
    core_client_secure(fixture.core, fixture_client(&fixture, 0)->session, server->tls->names);
    const struct slice reply = slice_text(
        fixture_ask(&fixture, 0, server->plain.data, server->plain.size));
    if (reply.size > 0) CHECK(host_tls_send(server->tls, reply, &server->wire));
    carry(server, client, cut);
    CHECK(slice_equal(buf_slice(&client->plain), reply));
    fixture_close(&fixture);
}

static void try_talk(struct slice said, uint8_t cut, bool is_damaged)
{
    struct end client = end_open(true, cut);
    struct end server = end_open(false, cut);
    for (uint32_t i = 0; i < 2; i++) {
        carry(&client, &server, cut);
        carry(&server, &client, cut);
    }
    CHECK(server.tls->is_certified);
    CHECK(strcmp(server.tls->names, "fuzz") == 0);
    const uint32_t updates = (cut & 3) == 1 ? cut / 16u : 0;
    for (uint32_t i = 0; i < updates; i++) {
        CHECK(SSL_key_update(client.tls->ssl, SSL_KEY_UPDATE_REQUESTED) == 1);
        CHECK(SSL_do_handshake(client.tls->ssl) == 1);
    }
    const bool is_whole = !is_damaged && updates <= HOST_TLS_UPDATES_MAX;
    CHECK(host_tls_send(client.tls, said, &client.wire));
    if (is_damaged) client.wire.data[client.wire.size - 1 - cut % (said.size + 16)] ^= 1;
    host_tls_end(client.tls, &client.wire);
    carry(&client, &server, cut);
    CHECK(is_whole ? server.plain.size == said.size : server.plain.size < said.size);
    CHECK(slice_equal(buf_slice(&server.plain), slice_of(said.data, server.plain.size)));
    CHECK(is_whole == (server.tls->state == HOST_TLS_ENDED));
    if (is_whole) answer(&server, &client, cut);
    end_close(&client);
    end_close(&server);
}

static void try_names(struct slice uris, bool is_member)
{
    X509 *certificate = certificate_of(uris);
    char *names = host_trust_names(certificate, is_member ? "t" : NULL);
    if (names != NULL && !is_member) CHECK(strchr(names, ',') == NULL);
    for (struct slice rest = slice_text(names != NULL ? names : ""); rest.size > 0;) {
        const struct slice name = input_item(&rest);
        struct buf uri = {0};
        bool is_there = false;
        buf_text(&uri, is_member ? "flashkv:member:t:" : "flashkv:user:");
        buf_append(&uri, name.data, name.size);
        for (struct slice lines = uris, line; input_line(&lines, &line);) {
            is_there |= slice_equal(line, buf_slice(&uri));
        }
        CHECK(is_there);
        buf_close(&uri);
    }
    mem_free(names);
    X509_free(certificate);
}

static void try_file(struct slice bytes)
{
    char message[ERR_MESSAGE_SIZE] = "";
    struct host_trust other;
    const int file = file_in_memory(config.tls_ca_file);
    const struct host_trust_files files = host_trust_files(&config, false);
    CHECK(write(file, bytes.data, bytes.size) == (ssize_t)bytes.size);
    if (host_trust_open(&other, &files, message) == OK) {
        host_trust_close(&other);
    } else {
        CHECK(strstr(message, "tls-ca-cert-file") == message);
        CHECK(strchr(message, '\n') == NULL);
    }
    (void)close(file);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 3) return 0;
    if (trust.context == NULL) set_up();
    const struct slice rest = slice_of(data + 2, size - 2);
    switch (data[0] % 5) {
    case 0: try_wire(rest, data[1]); break;
    case 1: try_talk(rest, data[1], false); break;
    case 2: try_talk(rest, data[1], true); break;
    case 3: try_names(rest, (data[1] & 1) != 0); break;
    default: try_file(rest); break;
    }
    return 0;
}
