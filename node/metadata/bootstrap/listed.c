#include "node/metadata/bootstrap/listed.h"

#include <stdio.h>

#include "node/metadata/bootstrap/roster.h"
#include "raft/guard.h"

#define NAMES_SIZE 121u /* buffer for a list of names in a message; longer lists are truncated */

static const struct config_member *find(const struct config *config, const char *name)
{
    for (uint32_t i = 0; i < config->member_count; i++) {
        if (strcmp(config->members[i].name, name) == 0) return &config->members[i];
    }
    return NULL;
}

static bool is_same(const struct config *config, const struct identity *identity)
{
    if (config->member_count != identity->member_count) return false;
    for (uint32_t i = 0; i < identity->member_count; i++) {
        if (find(config, identity->members[i].name) == NULL) return false;
    }
    return true;
}

static void append_name(char *names, const char *name)
{
    const size_t size = strlen(names);
    (void)snprintf(names + size, NAMES_SIZE - size, "%s%s", size > 0 ? ", " : "", name);
}

static bool is_initial(const struct identity *identity, const char *name)
{
    for (uint32_t i = 0; i < identity->member_count; i++) {
        if (strcmp(identity->members[i].name, name) == 0) return true;
    }
    return false;
}

bool listed_names_members(const struct config *config, const struct identity *identity,
                          const struct roster *roster)
{
    struct guard_configuration newest;
    struct guard_configuration committed;
    uint32_t count = 0;
    if (!roster->is_kept) return false;
    for (uint32_t i = 0; i < config->member_count; i++)
        count += is_initial(identity, config->members[i].name);

    roster_members(roster, &newest, &committed);
    for (uint32_t i = 0; i < newest.count; i++) {
        const struct roster_node *node = roster_find(roster, newest.members[i].id);
        if (newest.members[i].id == identity->node_id) continue;
        /* A member that this node has never met may have any name. */
        count += node == NULL || node->name[0] == 0 ||
                 (find(config, node->name) != NULL && !is_initial(identity, node->name));
    }
    return count >= config->member_count;
}

bool listed_names_former_peers(const struct config *config, const struct identity *identity)
{
    return config->member_count > 1 && identity->member_count == 1 &&
           identity->cluster_id != identity->storage_id;
}

enum err listed_check(const struct config *config, const struct identity *identity, char *message)
{
    char given[NAMES_SIZE] = "";
    char known[NAMES_SIZE] = "";
    if (config->member_count == 0 || is_same(config, identity)) return OK;
    if (identity->member_count == 0) return OK; /* this node joined later */
    if (listed_names_former_peers(config, identity)) return OK;
    for (uint32_t i = 0; i < config->member_count; i++) append_name(given, config->members[i].name);
    for (uint32_t i = 0; i < identity->member_count; i++)
        append_name(known, identity->members[i].name);
    if (identity->member_count == 1) {
        return err_say(ERR_INVALID, message,
                       "cluster: it lists %s, but this data directory was created by %s alone: to "
                       "start over, move the directory away; to keep its data, migrate it with a "
                       "backup (docs/operating/troubleshooting.md, \"Started alone\")",
                       given, known);
    }
    return err_say(
        ERR_INVALID, message,
        "cluster: it lists %s, but this data directory belongs to a cluster that began with "
        "%s: list those, or choose another directory with the option data",
        given, known);
}

const char *listed_find(const struct config *config, const char *name)
{
    const struct config_member *given = find(config, name);
    return given != NULL ? given->address : NULL;
}

static bool is_ip_literal(const char *host)
{
    return strchr(host, ':') != NULL || host[strspn(host, "0123456789.")] == 0;
}

bool listed_is_numeric(const char *address)
{
    struct config_address parsed;
    return config_parse_address(address, &parsed) && is_ip_literal(parsed.host);
}

/* "0.0.0.0" and "::" are wildcard addresses. */
static bool is_wildcard(const char *host)
{
    return host[strspn(host, "0:.")] == 0;
}

/* An advertised peer address takes precedence, because it may account for a relay or a mapped port. */
static struct config_address own_address(const struct config *config)
{
    struct config_address address;
    if (config->peer_advertised && config_parse_address(config->advertise_peer, &address)) {
        return address;
    }
    return config->peer;
}

bool listed_elsewhere(const struct config *config, const char *address)
{
    struct config_address dialled;
    const struct config_address own = own_address(config);
    if (!config_parse_address(address, &dialled)) return false;
    if (dialled.port != own.port) return true;
    if (!is_ip_literal(dialled.host) || !is_ip_literal(own.host) || is_wildcard(own.host))
        return false;
    return strcmp(dialled.host, own.host) != 0;
}

void listed_own_address(const struct config *config, const char *address, char *text, uint64_t size)
{
    struct config_address dialled = {0};
    const struct config_address own = own_address(config);
    (void)config_parse_address(address, &dialled);
    const char *host = is_wildcard(own.host) ? dialled.host : own.host;
    (void)snprintf(text, size, strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host,
                   (unsigned)own.port);
}
