/* Builds the OpenSSL context from the CA, certificate and key files, and rebuilds it when one of them changes. */
#include "client/kv_access.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/kv_ssl.h"

#define CIPHERS "ECDHE+AESGCM:ECDHE+CHACHA20" /* For TLS 1.2; all TLS 1.3 ciphers are AEAD. */
#define PEM_ADVICE "it must be a PEM file, with -----BEGIN CERTIFICATE-----"

static struct kv_file_stamp stamp_of(const char *path)
{
    struct stat file;
    if (path == NULL || stat(path, &file) != 0 || !S_ISREG(file.st_mode)) {
        return (struct kv_file_stamp){0};
    }
    return (struct kv_file_stamp){.inode = file.st_ino,
                                  .size = file.st_size,
                                  .changed_s = file.st_ctim.tv_sec,
                                  .changed_ns = file.st_ctim.tv_nsec};
}

/* Without this callback OpenSSL would prompt on the application's terminal. */
static int no_passphrase(char *buffer, int size, int is_writing, void *context)
{
    (void)is_writing;
    (void)context;
    if (size > 0) buffer[0] = 0;
    return -1;
}

/* Fills @why and returns false. @advice applies if the file is readable. */
static bool file_error(char *why, const char *what, const char *path, const char *advice)
{
    char text[128];
    const char *reason = kv_ssl.ERR_reason_error_string(kv_ssl.ERR_peek_error());
    if (faccessat(AT_FDCWD, path, R_OK, AT_EACCESS) != 0) {
        return kv_access_error(why, "the %s %s: %s", what, path,
                               strerror_r(errno, text, sizeof text));
    }
    return kv_access_error(why, "the %s %s: %s (%s)", what, path, advice,
                           reason != NULL ? reason : "unreadable");
}

static bool read_files(const struct kv_access *access, SSL_CTX *context, char *why)
{
    if (access->ca_file == NULL) {
        /* If none can be loaded, no server is trusted. */
        (void)kv_ssl.SSL_CTX_set_default_verify_paths(context);
    } else if (kv_ssl.SSL_CTX_load_verify_file(context, access->ca_file) != 1) {
        return file_error(why, "CA file", access->ca_file, PEM_ADVICE);
    }
    if (access->cert_file == NULL) return true;
    /* Load the key first, to distinguish a mismatched key from an unreadable one. */
    if (kv_ssl.SSL_CTX_use_PrivateKey_file(context, access->key_file, SSL_FILETYPE_PEM) != 1) {
        return access->key_file == access->cert_file
                   ? file_error(why, "certificate", access->cert_file,
                                "it contains no private key; give the key file too")
                   : file_error(why, "key", access->key_file,
                                "it must be a private key in PEM form, without a passphrase");
    }
    if (kv_ssl.SSL_CTX_use_certificate_chain_file(context, access->cert_file) != 1) {
        return file_error(why, "certificate", access->cert_file, PEM_ADVICE);
    }
    if (kv_ssl.SSL_CTX_check_private_key(context) == 1) return true;
    return kv_access_error(why, "the key %s does not belong to the certificate %s",
                           access->key_file, access->cert_file);
}

static bool configure_context(SSL_CTX *context)
{
    kv_ssl.SSL_CTX_set_verify(context, SSL_VERIFY_PEER, NULL);
    kv_ssl.SSL_CTX_set_default_passwd_cb(context, no_passphrase);
    (void)kv_ssl.SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION);
    /* The system configuration may require a newer version. */
    if (kv_ssl.SSL_CTX_ctrl(context, SSL_CTRL_GET_MIN_PROTO_VERSION, 0, NULL) < TLS1_2_VERSION &&
        kv_ssl.SSL_CTX_ctrl(context, SSL_CTRL_SET_MIN_PROTO_VERSION, TLS1_2_VERSION, NULL) != 1) {
        return false;
    }
    return kv_ssl.SSL_CTX_set_cipher_list(context, CIPHERS) == 1;
}

bool kv_trust_reload(struct kv_access *access, char *why)
{
    /* Stat the files before reading them, so that a concurrent change triggers another reload. */
    const struct kv_file_stamp stamps[] = {stamp_of(access->ca_file), stamp_of(access->cert_file),
                                           stamp_of(access->key_file)};
    if (access->context != NULL && memcmp(stamps, access->stamps, sizeof stamps) == 0) return true;
    if (!kv_ssl_load()) {
        return kv_access_error(
            why,
            "TLS needs OpenSSL %d: install it, or link with pkg-config --static --libs kvclient",
            OPENSSL_VERSION_MAJOR);
    }
    kv_ssl.ERR_clear_error();
    SSL_CTX *context = kv_ssl.SSL_CTX_new(kv_ssl.TLS_client_method());
    const bool done = context != NULL && configure_context(context)
                          ? read_files(access, context, why)
                          : kv_access_error(why, "OpenSSL cannot be set up for TLS 1.2 or newer");
    kv_ssl.ERR_clear_error();
    /* Open connections keep a reference to the old context. */
    kv_ssl.SSL_CTX_free(done ? access->context : context);
    if (!done) return false;
    access->context = context;
    memcpy(access->stamps, stamps, sizeof stamps);
    return true;
}

void kv_trust_close(struct kv_access *access)
{
    if (access->context != NULL) kv_ssl.SSL_CTX_free(access->context);
    if (access->method != NULL) kv_ssl.BIO_meth_free(access->method);
}
