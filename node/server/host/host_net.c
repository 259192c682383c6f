#include "node/server/host/host_net.h"

#include <stdlib.h>

#include "node/server/host/host_connection.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_process.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

static const enum config_listener listener_of[HOST_PORT_COUNT] = {
    [HOST_PORT_CLIENT] = CONFIG_CLIENT,
    [HOST_PORT_CLUSTER] = CONFIG_CLUSTER,
    [HOST_PORT_LINK] = CONFIG_PEER,
    [HOST_PORT_TLS_CLIENT] = CONFIG_TLS_CLIENT,
    [HOST_PORT_TLS_CLUSTER] = CONFIG_TLS_CLUSTER,
    [HOST_PORT_UNIX] = CONFIG_CLIENT,
};

/* NULL: that listener has no TLS. */
static struct host_tls_accept *tls_accept_of(struct host_net *net, enum host_port port_kind)
{
    if (port_kind == HOST_PORT_UNIX) return NULL;
    if (!config_takes_tls(net->config, listener_of[port_kind])) return NULL;
    return &net->tls_accepts[port_kind == HOST_PORT_LINK ? CORE_SIDE_PEERS : CORE_SIDE_CLIENTS];
}

static uint64_t net_peer_send(void *context, uint64_t node_id, const uint8_t *data, uint64_t size)
{
    struct host_net *net = context;
    return host_peers_send(&net->peers, node_id, data, size);
}

static void net_peer_close(void *context, uint64_t node_id)
{
    struct host_net *net = context;
    host_peers_break(&net->peers, node_id);
}

static void net_log(void *context, const struct net_line *line)
{
    (void)context;
    host_log_write(line);
}

static void net_log_level(void *context, int level)
{
    struct host_net *net = context;
    net->config->log_level = (enum config_log_level)level;
    host_log_level(level);
}

/* ---- accepting ------------------------------------------------------------------------------------------ */

static void accept_one(struct host_listener *listener)
{
    struct host_net *net = listener->owner;
    const enum host_port port_kind = (enum host_port)(listener - net->listeners);
    host_connection_accept(net, port_kind, listener_of[port_kind], tls_accept_of(net, port_kind));
}

void host_net_adopt_link(struct host_net *net, int file, struct slice input)
{
    host_connection_adopt(net, file, input, tls_accept_of(net, HOST_PORT_LINK));
}

/* The youngest client goes, unless a worker is about to close a handle. */
static void give_way(struct host_listener *listener)
{
    struct host_net *net = listener->owner;
    if (net->io_threads != NULL && net->io_threads->dropped_count > 0) return;
    for (struct list *at = net->open.prev; at != &net->open; at = at->prev) {
        struct host_connection *connection = LIST_ITEM(at, struct host_connection, all);
        if (connection->port_kind == HOST_PORT_LINK) continue;
        host_connection_abort(connection);
        return;
    }
}

/* When files were read again or allow-plain-* has changed, who would not be let in any more goes. */
static void judge_open(struct host_net *net)
{
    const struct config *config = net->config;
    const uint64_t rules = net->certs->taken_count << 2 | (config->allow_plain_clients ? 2u : 0u) |
                           (config->allow_plain_peers ? 1u : 0u);
    uint32_t plain_count = 0;
    uint32_t revoked_count = 0;
    if (rules == net->rules) return;
    net->rules = rules;
    host_peers_judge(&net->peers);
    const struct host_trust *trust = &net->certs->sides[CORE_SIDE_CLIENTS].trust;
    LIST_EACH(struct host_connection, connection, &net->open, all) {
        if (connection->session == NULL || !list_empty(&connection->broken)) continue;
        if (connection->is_borrowed) continue; /* Core 0 decides. */
        if (connection->port_kind == HOST_PORT_UNIX) continue;
        if (!connection->is_tls && !config_takes_plain(config, connection->caller.listener)) {
            plain_count++;
        } else if (connection->port_kind == HOST_PORT_LINK
                       ? host_tls_is_revoked(connection->socket.tls)
                       : host_trust_revokes_any(trust, connection->chain)) {
            revoked_count++;
        } else {
            continue;
        }
        list_append(&net->broken, &connection->broken);
    }
    if (plain_count > 0) {
        host_log_printf(2, "plain_closed", "plaintext connections are no longer allowed: %u closed",
                        plain_count);
    }
    if (revoked_count > 0) {
        host_log_printf(2, "revoked_closed", "connections whose certificate was revoked: %u closed",
                        revoked_count);
    }
}

/* ---- life ----------------------------------------------------------------------------------------------- */

void host_net_init(struct host_net *net, uv_loop_t *loop, uint64_t seed)
{
    *net = (struct host_net){
        .net =
            {
                .context = net,
                .peer_send = net_peer_send,
                .peer_close = net_peer_close,
                .log = net_log,
                .log_level = net_log_level,
            },
        .loop = loop,
    };
    host_connection_bind(&net->net);
    host_process_bind(&net->net);
    list_init(&net->open);
    list_init(&net->closing);
    list_init(&net->broken);
    list_init(&net->buffers.entries);
    net->read_buffer = mem_alloc(HOST_READ_SIZE);
    CHECK(uv_timer_init(loop, &net->linger_timer) == 0);
    net->linger_timer.data = net;
    for (uint32_t i = 0; i < HOST_PORT_COUNT; i++) {
        net->listeners[i].accept = accept_one;
        net->listeners[i].give_way = give_way;
        net->listeners[i].owner = net;
    }
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) host_tls_accept_init(&net->tls_accepts[i], loop);
    host_peers_init(&net->peers, net, seed);
}

static enum err listen_tcp(struct host_net *net, const struct config *config,
                           enum host_port port_kind, struct config_address *address, char *message)
{
    struct host_listener *listener = &net->listeners[port_kind];
    if (config->is_redis_server && address->host[0] != 0 &&
        (port_kind == HOST_PORT_CLIENT || port_kind == HOST_PORT_TLS_CLIENT))
        return host_listener_bind(listener, net->loop, config->bind, address->port, message);
    return host_listener_open(listener, net->loop, config_listener_name(listener_of[port_kind]),
                              address, message);
}

static enum err listen_unix(struct host_net *net, const struct config *config, char *message)
{
    struct host_listener *listener = &net->listeners[HOST_PORT_UNIX];
    int file = -1;
    if (config->unix_socket[0] == 0 || listener->is_open) return OK;
    const enum err err = host_unix_listen(&net->unix_socket, config->unix_socket,
                                          config->unix_socket_mode, &file, message);
    if (err == OK) host_listener_adopt(listener, net->loop, file);
    return err;
}

enum err host_net_listen(struct host_net *net, struct config *config, char *message)
{
    struct config_address *addresses[HOST_PORT_UNIX] = {
        [HOST_PORT_CLIENT] = &config->client,
        [HOST_PORT_CLUSTER] = &config->cluster_client,
        [HOST_PORT_LINK] = &config->peer,
        [HOST_PORT_TLS_CLIENT] = &config->tls_client,
        [HOST_PORT_TLS_CLUSTER] = &config->tls_cluster_client,
    };
    /* First, because fixtures wait for the TCP port and then connect to the Unix socket. */
    enum err result = listen_unix(net, config, message);
    if (result != OK) return result;
    for (enum host_port i = 0; i < HOST_PORT_UNIX; i++) {
        const enum err err = listen_tcp(net, config, i, addresses[i], message);
        if (err != OK) result = err;
        if (err != OK && err != ERR_AGAIN) break;
    }
    return result;
}

void host_net_start(struct host_net *net, struct core *core, const struct host_certs *certs,
                    uint32_t closing_max)
{
    net->core = core;
    net->closing_max = closing_max;
    net->certs = certs;
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        const bool is_peer = i == CORE_SIDE_PEERS;
        const uint32_t count_max = is_peer ? HOST_HANDSHAKES_PEER_MAX : HOST_HANDSHAKES_CLIENT_MAX;
        net->tls_accepts[i].setup = (struct host_tls_accept_setup){
            .config = net->config,
            .trust = &certs->sides[i].trust,
            .stats = core_tls_of(core),
            .certify = is_peer ? CONFIG_CERTIFY_YES : net->config->tls_auth_clients,
            .count_max = count_max < closing_max ? count_max : closing_max,
            .defers_accept = !is_peer,
            .expel = host_connection_evict,
        };
    }
}

static void turn_listeners(struct host_net *net)
{
    bool is_tls_accept_due = false;
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++)
        is_tls_accept_due |= host_tls_accept_is_due(&net->tls_accepts[i]);
    for (uint32_t i = 0; is_tls_accept_due && i < CORE_SIDE_COUNT; i++)
        host_tls_accept_turn(&net->tls_accepts[i]);
    for (enum host_port port_kind = 0; port_kind < HOST_PORT_COUNT; port_kind++) {
        struct host_listener *listener = &net->listeners[port_kind];
        listener->is_due |= is_tls_accept_due;
        if (!listener->is_due ||
            (port_kind != HOST_PORT_LINK && host_io_threads_is_behind(net->io_threads)))
            continue;
        host_tls_accept_listen(tls_accept_of(net, port_kind), listener);
    }
}

void host_net_read(struct host_net *net)
{
    host_connection_read_batch(net);
}

void host_net_begin_turn(struct host_net *net)
{
    CHECK(net->batch.count == 0);
    net->is_turning = true;
    net->is_first_done = false;
}

bool host_net_turn(struct host_net *net)
{
    host_connection_write_batch(net);
    net->is_turning = false;
    net->is_first_done = false;
    net->net.is_batching = net->batch.ring != NULL;
    judge_open(net);
    bool reported = host_peers_turn(&net->peers);
    net->turn++;
    net->read_clients_left = HOST_TURN_SIZE;
    net->read_peers_left = HOST_TURN_SIZE;
    while (!list_empty(&net->broken)) {
        struct host_connection *connection = LIST_ITEM(net->broken.next, struct host_connection,
                                                       broken);
        list_remove(&connection->broken);
        host_connection_abort(connection);
        reported = true;
    }
    turn_listeners(net);
    return reported;
}

uint32_t host_net_public(const struct host_net *net)
{
    uint32_t bits = 0;
    for (enum host_port port_kind = 0; port_kind < HOST_PORT_COUNT; port_kind++) {
        if (host_listener_is_public(&net->listeners[port_kind]))
            bits |= 1u << listener_of[port_kind];
    }
    return bits;
}

void host_net_refuse(struct host_net *net)
{
    host_unix_remove(&net->unix_socket);
    for (enum host_port port_kind = 0; port_kind < HOST_PORT_COUNT; port_kind++) {
        if (port_kind != HOST_PORT_LINK) host_listener_close(&net->listeners[port_kind]);
    }
}

bool host_net_flushed(const struct host_net *net)
{
    LIST_EACH(const struct host_connection, connection, &net->closing, all) {
        if (host_socket_is_writing(&connection->socket)) return false;
        if (connection->remote.written_size < connection->remote.given_size) return false;
    }
    return host_peers_flushed(&net->peers);
}

void host_net_close(struct host_net *net)
{
    host_unix_remove(&net->unix_socket);
    for (uint32_t i = 0; i < HOST_PORT_COUNT; i++) host_listener_close(&net->listeners[i]);
    while (!list_empty(&net->open)) {
        host_connection_drop(LIST_ITEM(net->open.next, struct host_connection, all));
    }
    while (!list_empty(&net->closing)) {
        host_connection_drop(LIST_ITEM(net->closing.next, struct host_connection, all));
    }
    uv_close((uv_handle_t *)&net->linger_timer, NULL);
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) host_tls_accept_close(&net->tls_accepts[i]);
    host_peers_close(&net->peers);
}

void host_net_free(struct host_net *net)
{
    host_batch_close(&net->batch);
    mem_free(net->read_buffer);
    net->read_buffer = NULL;
}
