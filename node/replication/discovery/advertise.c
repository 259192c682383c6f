#include "node/replication/discovery/advertise.h"

#include <stdio.h>

#include "node/config/config_networks.h"
#include "node/runtime/context.h"
#include "node/session/session.h"

bool advertise_is_internal(const struct core *core, const char *address)
{
    return config_networks_have(core->config->internal_clients, address);
}

struct advertise advertise_of(const struct session *session, bool is_cluster)
{
    return (struct advertise){
        .is_internal = session->is_internal, .is_cluster = is_cluster, .is_tls = session->is_tls};
}

bool advertise_find(const struct core *core, struct advertise advertise,
                    const struct peer_identity *member, struct config_address *address)
{
    struct config_address peer;
    const struct config_address *own = config_listener_address(
        core->config, config_listener_for(core->config, advertise.is_cluster, advertise.is_tls));
    const char *advertised = peer_client_address(member, advertise.is_cluster, advertise.is_tls);
    if (!config_parse_address(advertised, address)) return false;
    if (!advertise.is_internal || own->host[0] == 0) return true;
    if (!config_parse_address(member->peer_address, &peer)) return true;
    peer.port = own->port;
    *address = peer;
    return true;
}

const char *advertise_client_address(const struct core *core, const struct session *session,
                                     const struct peer_identity *member, char *text)
{
    struct config_address address;
    text[0] = 0;
    if (!advertise_find(core, advertise_of(session, false), member, &address)) return text;
    const bool is_v6 = strchr(address.host, ':') != NULL;
    (void)snprintf(text, ADDRESS_SIZE_MAX + 1, is_v6 ? "[%s]:%u" : "%s:%u", address.host,
                   address.port);
    return text;
}
