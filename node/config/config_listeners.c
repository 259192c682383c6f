/* config_listeners.c - the listeners of a node, and which of them use TLS. */
#include <stdio.h>

#include "node/config/config_inner.h"

static const struct {
    const char *name;
    size_t offset;
    enum config_listener tls; /* the listener that serves TLS instead, if it is enabled */
} listeners[CONFIG_LISTENER_COUNT] = {
    [CONFIG_CLIENT] = {"client", offsetof(struct config, client), CONFIG_TLS_CLIENT},
    [CONFIG_CLUSTER] = {"cluster-client", offsetof(struct config, cluster_client),
                        CONFIG_TLS_CLUSTER},
    [CONFIG_PEER] = {"peer", offsetof(struct config, peer), CONFIG_PEER},
    [CONFIG_HTTP] = {"http", offsetof(struct config, http), CONFIG_TLS_HTTP},
    [CONFIG_TLS_CLIENT] = {"tls-client", offsetof(struct config, tls_client), CONFIG_TLS_CLIENT},
    [CONFIG_TLS_CLUSTER] = {"tls-cluster-client", offsetof(struct config, tls_cluster_client),
                            CONFIG_TLS_CLUSTER},
    [CONFIG_TLS_HTTP] = {"tls-http", offsetof(struct config, tls_http), CONFIG_TLS_HTTP},
};

const char *config_listener_name(enum config_listener listener)
{
    return listeners[listener].name;
}

const struct config_address *config_listener_address(const struct config *config,
                                                     enum config_listener listener)
{
    return (const void *)((const uint8_t *)config + listeners[listener].offset);
}

static bool is_on(const struct config *config, enum config_listener listener)
{
    return config_listener_address(config, listener)->host[0] != 0;
}

bool config_takes_tls(const struct config *config, enum config_listener listener)
{
    if (listener == CONFIG_PEER) return config->peer_cert_file[0] != 0;
    if (config->tls_cert_file[0] == 0 || !is_on(config, listener)) return false;
    return listeners[listener].tls == listener || !is_on(config, listeners[listener].tls);
}

bool config_takes_plain(const struct config *config, enum config_listener listener)
{
    if (!config_takes_tls(config, listener)) return is_on(config, listener);
    if (listener == CONFIG_PEER) return config->allow_plain_peers;
    return listeners[listener].tls != listener && config->allow_plain_clients;
}

enum config_listener config_listener_for(const struct config *config, bool is_cluster, bool is_tls)
{
    const enum config_listener ordinary = is_cluster ? CONFIG_CLUSTER : CONFIG_CLIENT;
    return is_tls && is_on(config, listeners[ordinary].tls) ? listeners[ordinary].tls : ordinary;
}

bool config_parse_bind(struct slice text, struct config_address *address)
{
    const bool is_optional = slice_has_prefix(text, slice_text("-"));
    if (is_optional) text = slice_of(text.data + 1, text.size - 1);
    if (slice_equal(text, slice_text("*"))) text = slice_text("0.0.0.0");
    if (slice_equal(text, slice_text("::*"))) text = slice_text("::");
    (void)snprintf(address->host, sizeof address->host - sizeof "[]:65535", "%.*s", (int)text.size,
                   (const char *)text.data);
    return is_optional;
}

enum err config_tls_related(const struct config *config, char *message)
{
    const char *auth = config->tls_auth_clients != CONFIG_CERTIFY_NO ? "yes" : "";
    const struct {
        const char *option, *value, *needed, *needed_value;
    } needs[] = {
        {"tls-cert-file", config->tls_cert_file, "tls-key-file", config->tls_key_file},
        {"tls-key-file", config->tls_key_file, "tls-cert-file", config->tls_cert_file},
        {"tls-auth-clients", auth, "tls-cert-file", config->tls_cert_file},
        {"tls-auth-clients", auth, "tls-ca-cert-file", config->tls_ca_file},
        {"tls-crl-file", config->tls_crl_file, "tls-ca-cert-file", config->tls_ca_file},
        {"tls-client", config->tls_client.host, "tls-cert-file", config->tls_cert_file},
        {"tls-cluster-client", config->tls_cluster_client.host, "tls-cert-file",
         config->tls_cert_file},
        {"tls-http", config->tls_http.host, "tls-cert-file", config->tls_cert_file},
        {"advertise-tls-client", config->advertise_tls_client, "tls-client",
         config->tls_client.host},
        {"advertise-tls-cluster-client", config->advertise_tls_cluster_client, "tls-cluster-client",
         config->tls_cluster_client.host},
        {"peer-cert-file", config->peer_cert_file, "peer-key-file", config->peer_key_file},
        {"peer-cert-file", config->peer_cert_file, "peer-ca-cert-file", config->peer_ca_file},
        {"peer-key-file", config->peer_key_file, "peer-cert-file", config->peer_cert_file},
        {"peer-ca-cert-file", config->peer_ca_file, "peer-cert-file", config->peer_cert_file},
        {"peer-crl-file", config->peer_crl_file, "peer-cert-file", config->peer_cert_file},
    };
    for (uint32_t i = 0; i < sizeof needs / sizeof needs[0]; i++) {
        if (needs[i].value[0] == 0 || needs[i].needed_value[0] != 0) continue;
        return err_say(ERR_INVALID, message,
                       "%s: it needs %s, which is not given (docs/operating/security.md)",
                       needs[i].option, needs[i].needed);
    }
    return OK;
}
