#include "node/clients/standpoint.h"

#include <stdio.h>

#include "node/core_inner.h"

bool standpoint_is_internal(const struct core *core, const char *address)
{
    return config_networks_have(core->config->internal_clients, address);
}

struct standpoint standpoint_of(const struct session *session, bool is_cluster)
{
    return (struct standpoint){
        .is_internal = session->is_internal, .is_cluster = is_cluster, .is_tls = session->is_tls};
}

bool standpoint_find(const struct core *core, struct standpoint standpoint,
                     const struct peer_identity *member, struct config_address *address)
{
    struct config_address peer;
    const struct config_address *own = config_listener_address(
        core->config, config_listener_for(core->config, standpoint.is_cluster, standpoint.is_tls));
    const char *advertised = peer_client_address(member, standpoint.is_cluster, standpoint.is_tls);
    if (!config_parse_address(advertised, address)) return false;
    if (!standpoint.is_internal || own->host[0] == 0) return true;
    if (!config_parse_address(member->peer_address, &peer)) return true;
    peer.port = own->port;
    *address = peer;
    return true;
}

const char *standpoint_client(const struct core *core, const struct session *session,
                              const struct peer_identity *member, char *text)
{
    struct config_address address;
    text[0] = 0;
    if (!standpoint_find(core, standpoint_of(session, false), member, &address)) return text;
    const bool is_v6 = strchr(address.host, ':') != NULL;
    (void)snprintf(text, ADDRESS_SIZE_MAX + 1, is_v6 ? "[%s]:%u" : "%s:%u", address.host,
                   address.port);
    return text;
}
