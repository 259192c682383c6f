/* kv_ssl.h - the OpenSSL functions that libkvclient calls. Not installed, not exported.
 *
 * The library calls them through a table, so that a program can link libkvclient.a without naming OpenSSL.
 * kv_ssl_linked.c provides the table where that object is linked: in the shared library, and with -Wl,-u,kv_ssl_linked.
 * Otherwise the table is filled from the system's shared OpenSSL. */
#ifndef KV_CLIENT_KV_SSL_H
#define KV_CLIENT_KV_SSL_H

#include <stdbool.h>

#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#define KV_SSL_FUNCTIONS(EACH)                                                                     \
    EACH(BIO_clear_flags)                                                                          \
    EACH(BIO_get_data)                                                                             \
    EACH(BIO_meth_free)                                                                            \
    EACH(BIO_meth_new)                                                                             \
    EACH(BIO_meth_set_ctrl)                                                                        \
    EACH(BIO_meth_set_read)                                                                        \
    EACH(BIO_meth_set_write)                                                                       \
    EACH(BIO_new)                                                                                  \
    EACH(BIO_set_data)                                                                             \
    EACH(BIO_set_flags)                                                                            \
    EACH(BIO_set_init)                                                                             \
    EACH(ERR_clear_error)                                                                          \
    EACH(ERR_peek_error)                                                                           \
    EACH(ERR_reason_error_string)                                                                  \
    EACH(SSL_CTX_check_private_key)                                                                \
    EACH(SSL_CTX_ctrl)                                                                             \
    EACH(SSL_CTX_free)                                                                             \
    EACH(SSL_CTX_load_verify_file)                                                                 \
    EACH(SSL_CTX_new)                                                                              \
    EACH(SSL_CTX_set_cipher_list)                                                                  \
    EACH(SSL_CTX_set_default_passwd_cb)                                                            \
    EACH(SSL_CTX_set_default_verify_paths)                                                         \
    EACH(SSL_CTX_set_options)                                                                      \
    EACH(SSL_CTX_set_verify)                                                                       \
    EACH(SSL_CTX_use_PrivateKey_file)                                                              \
    EACH(SSL_CTX_use_certificate_chain_file)                                                       \
    EACH(SSL_connect)                                                                              \
    EACH(SSL_ctrl)                                                                                 \
    EACH(SSL_free)                                                                                 \
    EACH(SSL_get0_param)                                                                           \
    EACH(SSL_get_error)                                                                            \
    EACH(SSL_get_verify_result)                                                                    \
    EACH(SSL_new)                                                                                  \
    EACH(SSL_read)                                                                                 \
    EACH(SSL_set_bio)                                                                              \
    EACH(SSL_shutdown)                                                                             \
    EACH(SSL_write)                                                                                \
    EACH(TLS_client_method)                                                                        \
    EACH(X509_VERIFY_PARAM_set1_host)                                                              \
    EACH(X509_VERIFY_PARAM_set1_ip_asc)                                                            \
    EACH(X509_VERIFY_PARAM_set_hostflags)                                                          \
    EACH(X509_verify_cert_error_string)

#define KV_SSL_FIELD(name) __typeof__(name) *(name);
struct kv_ssl {
    KV_SSL_FUNCTIONS(KV_SSL_FIELD)
};

extern struct kv_ssl kv_ssl;
/* Fills kv_ssl on the first call. Returns false if OpenSSL is not available. */
bool kv_ssl_load(void);

#endif
