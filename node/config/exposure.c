#include "node/config/exposure.h"

#include <stdio.h>

#define CLIENT_LISTENERS                                                                           \
    (1u << CONFIG_CLIENT | 1u << CONFIG_CLUSTER | 1u << CONFIG_TLS_CLIENT |                        \
     1u << CONFIG_TLS_CLUSTER)

bool exposure_find(const struct config *config, bool is_open, char *text)
{
    text[0] = 0;
    for (enum config_listener at = 0; at < CONFIG_LISTENER_COUNT; at++) {
        const bool is_plain = config_takes_plain(config, at);
        const bool is_certified = !is_plain && config->tls_auth_clients == CONFIG_CERTIFY_YES;
        const bool is_unauthenticated = is_open && !is_certified &&
                                        (CLIENT_LISTENERS >> at & 1) != 0;
        const size_t size = strlen(text);
        if ((config->public_listeners >> at & 1) == 0 || (!is_plain && !is_unauthenticated))
            continue;
        (void)snprintf(text + size, EXPOSURE_TEXT_SIZE - size, "%s %s without %s",
                       size > 0 ? "," : "other machines reach", config_listener_name(at),
                       !is_unauthenticated ? "TLS"
                       : is_plain          ? "TLS or a password"
                                           : "a password");
    }
    return text[0] != 0;
}

bool exposure_warning(const struct config *config, bool is_open, char *warning)
{
    char text[EXPOSURE_TEXT_SIZE];
    /* Without the option insecure, other machines cannot connect as a user without a password. */
    const bool is_exposed = exposure_find(config, is_open && config->insecure, text);
    const bool is_intended = config->insecure && !config->is_excepted;
    warning[0] = 0;
    if (config->is_redis_server && config->insecure) {
        if (is_exposed)
            (void)snprintf(warning, ERR_MESSAGE_SIZE, "insecure: %s; protected-mode is off", text);
    } else if (is_exposed) {
        (void)snprintf(
            warning, ERR_MESSAGE_SIZE, "insecure: %s; %s", text,
            is_intended
                ? "--insecure allows that, so only a firewall prevents unauthorized access"
                : "set up TLS and users (docs/operating/security.md), or pass --insecure if "
                  "this is intended");
    } else if (config->insecure) {
        (void)snprintf(warning, ERR_MESSAGE_SIZE,
                       "insecure: no listener needs it; restart this node without --insecure");
    } else if (exposure_find(config, is_open, text)) {
        (void)snprintf(warning, ERR_MESSAGE_SIZE,
                       "the user default has no password: it is refused where other machines can "
                       "connect, and so is the next start; give it one, or turn it off");
    }
    return warning[0] != 0;
}

bool exposure_denies(const struct config *config, bool is_open)
{
    return config->is_redis_server && !config->insecure && is_open;
}

enum err exposure_guard(struct disk *disk)
{
    return disk->replace(disk->context, EXPOSURE_FILE, slice_text(""));
}
