/* config_networks.h - the list of networks in the option internal-clients. */
#ifndef KV_CONFIG_CONFIG_NETWORKS_H
#define KV_CONFIG_CONFIG_NETWORKS_H

#include "storage/base/bytes.h"

bool config_networks_valid(struct slice text);
/* True if one of the @networks contains @address, a host:port. */
bool config_networks_have(const char *networks, const char *address);

#endif
