#include "node/config/config_networks.h"

#include <arpa/inet.h>
#include <stdio.h>

#include "node/config/config.h"
#include "storage/base/input.h"

#define V4_SIZE 4u
#define V6_SIZE 16u
#define NETWORK_SIZE_MAX (INET6_ADDRSTRLEN + sizeof "/128")

struct network {
    uint8_t bytes[V6_SIZE]; /* IPv4 uses the first V4_SIZE */
    uint32_t size;
    uint32_t bits; /* prefix length */
};

/* An IPv4-mapped IPv6 address counts as IPv4. */
static bool parse_host(const char *text, struct network *network)
{
    static const uint8_t mapped[V6_SIZE - V4_SIZE] = {[10] = 0xff, [11] = 0xff};
    network->size = strchr(text, ':') != NULL ? V6_SIZE : V4_SIZE;
    if (inet_pton(network->size == V6_SIZE ? AF_INET6 : AF_INET, text, network->bytes) != 1) {
        return false;
    }
    if (network->size == V6_SIZE && memcmp(network->bytes, mapped, sizeof mapped) == 0) {
        memmove(network->bytes, network->bytes + sizeof mapped, V4_SIZE);
        network->size = V4_SIZE;
    }
    network->bits = network->size * 8;
    return true;
}

static bool parse_network(struct slice item, struct network *network)
{
    char text[NETWORK_SIZE_MAX + 1];
    int64_t bits = 0;
    if (item.size == 0 || item.size > NETWORK_SIZE_MAX) return false;
    memcpy(text, item.data, item.size);
    text[item.size] = 0;
    char *slash = strchr(text, '/');
    if (slash == NULL) return parse_host(text, network);
    *slash = 0;
    if (!parse_host(text, network) || !slice_int64(slice_text(slash + 1), &bits)) return false;
    if (bits < 0 || bits > network->bits) return false;
    network->bits = (uint32_t)bits;
    return true;
}

static bool contains(const struct network *network, const struct network *address)
{
    const uint32_t whole = network->bits / 8;
    const uint32_t rest = network->bits % 8;
    if (network->size != address->size) return false;
    if (memcmp(network->bytes, address->bytes, whole) != 0) return false;
    return rest == 0 || (network->bytes[whole] ^ address->bytes[whole]) >> (8 - rest) == 0;
}

bool config_networks_valid(struct slice text)
{
    struct network network;
    if (text.size > 0 && text.data[text.size - 1] == ',') return false;
    while (text.size > 0) {
        if (!parse_network(input_trim(input_item(&text)), &network)) return false;
    }
    return true;
}

bool config_networks_have(const char *networks, const char *address)
{
    char host[INET6_ADDRSTRLEN + 1];
    struct network one;
    struct network from;
    struct slice rest = slice_text(networks);
    const bool is_v6 = address[0] == '[';
    const char *end = strrchr(address, is_v6 ? ']' : ':');
    if (end == NULL || (size_t)(end - address) >= sizeof host) return false;
    (void)snprintf(host, sizeof host, "%.*s", (int)(end - address) - is_v6, address + is_v6);
    if (!parse_host(host, &from)) return false;
    while (rest.size > 0) {
        if (parse_network(input_trim(input_item(&rest)), &one) && contains(&one, &from))
            return true;
    }
    return false;
}
