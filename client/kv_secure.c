/* Parses TLS and authentication options from a command line, and validates options. */
#include "client/kv_handle.h"

#include <stdio.h>

/* Returns the field for the option named by the first @size bytes of @arg, or NULL for an unknown option. */
static const char **find_field(struct kv_options *options, const char *arg, size_t size)
{
    const struct {
        const char *name;
        const char **field;
    } rows[] = {
        {"--cacert", &options->tls_ca_file},
        {"--cert", &options->tls_cert_file},
        {"--key", &options->tls_key_file},
        {"--sni", &options->tls_server_name},
        {"--user", &options->user},
        {"--pass", &options->password},
        {"--pass-file", &options->password_file},
    };
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        if (strlen(rows[i].name) == size && memcmp(rows[i].name, arg, size) == 0) {
            return rows[i].field;
        }
    }
    return NULL;
}

enum kv_err kv_options_from_args(struct kv_options *options, int *argc, char **argv)
{
    int kept = 1;
    int at = 1;
    if (options->struct_size <= offsetof(struct kv_options, password_file) || *argc < 1) {
        return KV_ERR_INVALID;
    }
    for (; at < *argc && strcmp(argv[at], "--") != 0; at++) {
        char *arg = argv[at];
        const size_t size = strcspn(arg, "=");
        const char **field = find_field(options, arg, size);
        if (strcmp(arg, "--tls") == 0) {
            options->tls = 1;
        } else if (field == NULL) {
            argv[kept++] = arg;
        } else if (arg[size] == 0 && at + 1 == *argc) {
            return KV_ERR_INVALID;
        } else {
            *field = arg[size] != 0 ? arg + size + 1 : argv[++at];
            /* --cacert "$UNSET" must not result in a plaintext connection. */
            if (field == &options->tls_ca_file) options->tls = 1;
        }
    }
    while (at < *argc) argv[kept++] = argv[at++];
    if (kept < *argc) argv[kept] = NULL;
    *argc = kept;
    return KV_OK;
}

enum kv_err kv_options_check(const struct kv_options *options, char *message, size_t size)
{
    struct kv *kv = NULL;
    const enum kv_err err = kv_handle_create(options, NULL, &kv);
    (void)snprintf(message, size, "%s", kv_message(kv));
    kv_close(kv);
    return err;
}
