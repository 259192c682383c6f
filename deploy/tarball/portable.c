/* portable.c - adapts the tarball's libraries, which are Debian's, to any host. The launcher preloads it. */
#include <dlfcn.h>
#include <nss.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* The paths that are compiled into Debian's OpenSSL and libcurl. */
#define OPENSSL_CA_FILE "/usr/lib/ssl/cert.pem"
#define CURL_CA_FILE "/etc/ssl/certs/ca-certificates.crt"

/* The host's nsswitch.conf and openssl.cnf name modules and settings for other versions of glibc and OpenSSL. The
 * services chosen here are built into glibc. If a call fails, the host's settings apply. */
__attribute__((constructor)) static void ignore_host_modules(void)
{
    (void)__nss_configure_lookup("hosts", "files dns");
    (void)__nss_configure_lookup("services", "files");
    (void)__nss_configure_lookup("passwd", "files");
    (void)__nss_configure_lookup("group", "files");
    (void)OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, NULL);
}

/* Returns the host's CA file if @path is a default one that the host lacks, and otherwise @path. */
static const char *on_this_host(const char *path)
{
    static const char *const ca_files[] = {
        CURL_CA_FILE,                                        /* Debian, Ubuntu, Arch */
        "/etc/pki/tls/certs/ca-bundle.crt",                  /* RHEL, Amazon Linux */
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora */
        "/etc/ssl/ca-bundle.pem",                            /* SUSE */
        "/etc/ssl/cert.pem",                                 /* Alpine */
    };
    if (strcmp(path, OPENSSL_CA_FILE) != 0 && strcmp(path, CURL_CA_FILE) != 0) return path;
    if (access(path, F_OK) == 0) return path;
    for (size_t i = 0; i < sizeof ca_files / sizeof ca_files[0]; i++) {
        if (access(ca_files[i], F_OK) == 0) return ca_files[i];
    }
    return path;
}

/* OpenSSL opens CA files with fopen(), also for libcurl. SSL_CERT_FILE would reach child processes, but not libcurl. */
FILE *fopen(const char *filename, const char *modes)
{
    FILE *(*next)(const char *, const char *);
    void *symbol = dlsym(RTLD_NEXT, "fopen");
    memcpy((void *)&next, (const void *)&symbol, sizeof next);
    return next(filename != NULL ? on_this_host(filename) : NULL, modes);
}

FILE *fopen64(const char *filename, const char *modes) __attribute__((alias("fopen")));
