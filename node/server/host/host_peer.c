#include "node/server/host/host_peer.h"

#include <stdio.h>

#include "node/config/config.h"
#include "node/replication/membership/addresses.h"
#include "node/replication/peering.h"
#include "node/server/core.h"
#include "node/server/host/host_connection.h"
#include "node/server/host/host_log.h"
#include "node/server/host/host_net.h"
#include "node/server/host/host_socket.h"
#include "node/server/host/host_work.h"
#include "raft/preamble.h"
#include "raft/wire.h"
#include "storage/base/check.h"
#include "storage/base/mem.h"

#define KEEPALIVE_S 10u

/* One attempt, and the connection that comes of it. */
struct host_dial {
    struct host_socket socket; /* first */
    uv_connect_t connect;
    bool is_plain;
    struct host_peer *peer; /* NULL: given up, only its closing is awaited */
};

struct host_resolve {
    struct host_work work;
    struct config_address address;
    struct addrinfo *found;
    int status;             /* of getaddrinfo() */
    struct host_peer *peer; /* NULL: nobody waits for it any more */
};

static void dial(struct host_peer *peer);
static void dial_next(struct host_peer *peer);

/* ---- ending --------------------------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    host_socket_close(handle->data);
    mem_free(handle->data);
}

static void drop_dial(struct host_peer *peer)
{
    struct host_dial *gone = peer->dial;
    peer->dial = NULL;
    if (gone == NULL) return;
    gone->peer = NULL;
    uv_close((uv_handle_t *)&gone->socket.tcp, on_closed);
}

static void drop_resolve(struct host_peer *peer)
{
    struct host_resolve *gone = peer->resolve;
    peer->resolve = NULL;
    if (gone != NULL) gone->peer = NULL;
}

static void on_pause_over(uv_timer_t *timer)
{
    dial(timer->data);
}

/* Ends what there is and waits a while before the next attempt. */
static void pause_then_dial(struct host_peer *peer)
{
    struct host_net *net = peer->net;
    drop_dial(peer);
    drop_resolve(peer);
    if (peer->is_up) {
        peer->is_up = false;
        if (uv_now(net->loop) - peer->up_ms >= HOST_GOOD_MS) {
            peer->pause_ms = HOST_PAUSE_MIN_MS;
            peer->attempts = 0;
        }
        core_peer_down(net->core, peer->id);
    }
    const uint64_t half = peer->pause_ms / 2;
    const uint64_t pause = half + prng_below(&net->peers.prng, peer->pause_ms + 1);
    peer->pause_ms *= 2;
    if (peer->pause_ms > HOST_PAUSE_MAX_MS) peer->pause_ms = HOST_PAUSE_MAX_MS;
    (void)uv_timer_start(&peer->timer, on_pause_over, pause, 0);
}

/* ---- bytes ---------------------------------------------------------------------------------------------- */

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    const struct host_dial *connection = handle->data;
    (void)suggested;
    *buffer = uv_buf_init((char *)connection->peer->net->read_buffer, HOST_READ_SIZE);
}

static void come_up(struct host_peer *peer)
{
    const struct host_tls *tls = peer->dial->socket.tls;
    (void)uv_timer_stop(&peer->timer);
    peer->is_up = true;
    peer->up_ms = uv_now(peer->net->loop);
    addresses_dialed(peer->net->core, peer->id, peer->dialled);
    if (tls != NULL) {
        core_peer_up_certified(peer->net->core, peer->id, tls->names);
    } else {
        core_peer_up(peer->net->core, peer->id);
    }
}

/* It has answered our TLS with a plain frame. */
static void meet_plain(struct host_peer *peer)
{
    if (!peer->net->config->allow_plain_peers) {
        pause_then_dial(peer);
        core_peer_distrusted(
            peer->net->core, peer->id,
            "it does not use TLS: set peer-cert-file there, or set allow-plain-peers here");
        return;
    }
    drop_dial(peer);
    peer->is_plain = true;
    peer->found_at--;
    dial_next(peer);
}

static void receive(struct host_peer *peer, struct slice bytes)
{
    struct host_socket *socket = &peer->dial->socket; /* It lasts until its handle is closed. */
    const bool is_first = socket->tls != NULL && socket->tls->handshake_size == 0;
    if (is_first && bytes.size > 0 && bytes.data[0] == (WIRE_MAGIC & 0xffu)) {
        meet_plain(peer);
        return;
    }
    const enum host_tls_state state = host_socket_receive(socket, &bytes);
    if (state == HOST_TLS_HANDSHAKE) return;
    if (state == HOST_TLS_OPEN && !peer->is_up) come_up(peer);
    /* Of one whose certificate the core has just refused nothing is taken. */
    if (peer->is_up && !socket->is_broken && bytes.size > 0) {
        core_peer_bytes(peer->net->core, peer->id, bytes.data, bytes.size);
    }
    if (state != HOST_TLS_OPEN) pause_then_dial(peer);
    if (state == HOST_TLS_FAILED) core_peer_distrusted(peer->net->core, peer->id, socket->tls->why);
}

static void on_read(uv_stream_t *socket, ssize_t size, const uv_buf_t *buffer)
{
    const struct host_dial *connection = socket->data;
    struct host_peer *peer = connection->peer;
    if (peer == NULL || size == 0) return;
    if (peer->is_up && connection->socket.is_broken) return; /* The core has given it up already. */
    if (size < 0) {
        if (!peer->is_up)
            core_peer_missed(peer->net->core, peer->id,
                             "it closed the connection during the TLS handshake");
        pause_then_dial(peer);
        return;
    }
    receive(peer, slice_of(buffer->base, (uint64_t)size));
}

static void on_written(struct host_socket *socket)
{
    const struct host_dial *connection = (const struct host_dial *)(const void *)socket;
    struct host_peer *peer = connection->peer;
    if (peer == NULL || socket->is_broken || !socket->is_write_blocked) return;
    /* is_write_blocked stays set until the rest of the frame is offered: see host_peers_idle_socket(). */
    core_peer_writable(peer->net->core, peer->id);
}

struct host_socket *host_peers_idle_socket(const struct host_peers *peers, uint64_t id)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        const struct host_peer *peer = &peers->list[i];
        if (peer->id != id || !peer->is_up) continue;
        struct host_socket *socket = &peer->dial->socket;
        return socket->is_broken || socket->is_write_blocked || host_socket_is_writing(socket)
                   ? NULL
                   : socket;
    }
    return NULL;
}

COLD void host_peers_reclaim(const struct host_peers *peers)
{
    while (peers->is_lent) uv_sleep(1);
}

uint64_t host_peers_send(struct host_peers *peers, uint64_t id, const uint8_t *data, uint64_t size)
{
    if (peers->is_lent) host_peers_reclaim(peers);
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        const struct host_peer *peer = &peers->list[i];
        if (peer->id != id || !peer->is_up) continue;
        return host_socket_send(&peer->dial->socket, data, size, HOST_COPY_PEER_SIZE);
    }
    return 0;
}

void host_peers_break(struct host_peers *peers, uint64_t id)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        const struct host_peer *peer = &peers->list[i];
        if (peer->id == id && peer->is_up) peer->dial->socket.is_broken = true;
    }
}

void host_peers_judge(struct host_peers *peers)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        const struct host_peer *peer = &peers->list[i];
        if (!peer->is_up) continue;
        struct host_socket *socket = &peer->dial->socket;
        const bool is_barred = socket->tls == NULL &&
                               !config_takes_plain(peer->net->config, CONFIG_PEER);
        if (is_barred || host_tls_is_revoked(socket->tls)) socket->is_broken = true;
    }
}

/* ---- dialling ------------------------------------------------------------------------------------------- */

/* Dialling a port of our own machine that nobody listens on may pick that very port as ours, and TCP then
 * connects the socket to itself, which keeps the other node from listening there. */
static bool is_own_end(const struct host_dial *attempt)
{
    struct sockaddr_storage near = {0};
    struct sockaddr_storage far = {0};
    int near_size = (int)sizeof near;
    int far_size = (int)sizeof far;
    const uv_tcp_t *tcp = &attempt->socket.tcp;
    if (uv_tcp_getsockname(tcp, (struct sockaddr *)&near, &near_size) != 0) return false;
    if (uv_tcp_getpeername(tcp, (struct sockaddr *)&far, &far_size) != 0) return false;
    return near_size == far_size && memcmp(&near, &far, (size_t)near_size) == 0;
}

static void note_missed(const struct host_peer *peer, const char *why)
{
    char text[ADDRESS_SIZE_MAX + 100];
    (void)snprintf(text, sizeof text, "%s: %s", peer->dialled, why);
    host_log_printf(0, "peer_dial_failed", "dialling %s", text);
    core_peer_missed(peer->net->core, peer->id, text);
}

static void on_connect(uv_connect_t *connect, int status);
static void on_share_over(uv_timer_t *timer);

/* False: that failed at once. */
static bool dial_address(struct host_peer *peer, const struct sockaddr_storage *address)
{
    struct host_dial *attempt = mem_zero(sizeof *attempt);
    attempt->is_plain = peer->is_plain || !config_takes_tls(peer->net->config, CONFIG_PEER);
    peer->is_plain = false;
    int code = host_socket_init(&attempt->socket, peer->net->loop, on_written);
    if (code != 0) {
        mem_free(attempt);
        note_missed(peer, uv_strerror(code));
        return false;
    }
    attempt->socket.tcp.data = attempt;
    attempt->connect.data = attempt;
    attempt->peer = peer;
    peer->dial = attempt;
    code = uv_tcp_connect(&attempt->connect, &attempt->socket.tcp, (const struct sockaddr *)address,
                          on_connect);
    if (code == 0) return true;
    note_missed(peer, uv_strerror(code));
    drop_dial(peer);
    return false;
}

/* Dials the next address of the name, each for its share of the time; after the last one there is a pause. */
static void dial_next(struct host_peer *peer)
{
    while (peer->found_at < peer->found_count) {
        const struct sockaddr_storage *address = &peer->found[peer->found_at++];
        if (!dial_address(peer, address)) continue;
        (void)uv_timer_start(&peer->timer, on_share_over, HOST_DIAL_MS / peer->found_count, 0);
        return;
    }
    pause_then_dial(peer);
}

static void on_share_over(uv_timer_t *timer)
{
    struct host_peer *peer = timer->data;
    note_missed(peer, "no answer");
    drop_dial(peer);
    dial_next(peer);
}

static void on_connect(uv_connect_t *connect, int status)
{
    struct host_dial *attempt = connect->data;
    struct host_peer *peer = attempt->peer;
    if (peer == NULL) return;
    if (status == 0 && is_own_end(attempt)) status = UV_ECONNREFUSED;
    if (status < 0) {
        note_missed(peer, uv_strerror(status));
        drop_dial(peer);
        dial_next(peer);
        return;
    }
    host_socket_options(&attempt->socket, KEEPALIVE_S, HOST_PEER_GIVE_UP_MS);
    (void)uv_read_start((uv_stream_t *)&attempt->socket.tcp, on_alloc, on_read);
    if (peer->net->shard != 0) {
        uint8_t preamble[PREAMBLE_SIZE];
        preamble_encode(peer->net->shard, preamble);
        /* A socket without pending output accepts all of it. */
        (void)host_socket_send(&attempt->socket, preamble, sizeof preamble, sizeof preamble);
    }
    if (attempt->is_plain && config_takes_plain(peer->net->config, CONFIG_PEER)) {
        come_up(peer);
        return;
    }
    const struct host_trust *trust = &peer->net->certs->sides[CORE_SIDE_PEERS].trust;
    attempt->socket.tls = host_tls_create(trust, CONFIG_CERTIFY_YES, true);
    (void)uv_timer_start(&peer->timer, on_share_over, peer->net->config->handshake_timeout_ms, 0);
    receive(peer, (struct slice){0});
}

/* A name may be that of several machines, or have an address at which somebody else answers: each attempt begins with
 * another one. */
static void take_found(struct host_peer *peer, const struct addrinfo *found)
{
    uint32_t count = 0;
    for (const struct addrinfo *at = found; at != NULL && count < HOST_DIAL_ADDRESSES;) {
        count++;
        at = at->ai_next;
    }
    for (uint32_t i = 0; i < count; i++, found = found->ai_next) {
        memcpy(&peer->found[(i + peer->attempts) % count], found->ai_addr, found->ai_addrlen);
    }
    peer->found_count = count;
    peer->found_at = 0;
}

static void run_resolve(void *context)
{
    struct host_resolve *resolve = context;
    const struct addrinfo hints = {.ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM};
    char port[8];
    (void)snprintf(port, sizeof port, "%u", (unsigned)resolve->address.port);
    resolve->status = getaddrinfo(resolve->address.host, port, &hints, &resolve->found);
}

static const char *resolve_error(int status)
{
    if (status == EAI_NONAME) return uv_strerror(UV_EAI_NONAME);
    return status == EAI_AGAIN ? uv_strerror(UV_EAI_AGAIN) : gai_strerror(status);
}

static void on_resolved(void *context)
{
    struct host_resolve *resolve = context;
    struct host_peer *peer = resolve->peer;
    if (peer != NULL) {
        peer->resolve = NULL;
        if (resolve->status != 0) note_missed(peer, resolve_error(resolve->status));
        take_found(peer, resolve->status == 0 ? resolve->found : NULL);
        dial_next(peer);
    }
    if (resolve->status == 0) freeaddrinfo(resolve->found);
    mem_free(resolve);
}

/* The lookup is not cancelled: the resolver has its own timeout, and tries its second name server after the first. */
static void on_slow_look_up(uv_timer_t *timer)
{
    note_missed(timer->data, "no name server has answered yet");
}

static void look_up(struct host_peer *peer, const struct config_address *address)
{
    struct host_resolve *resolve = mem_alloc(sizeof *resolve);
    *resolve = (struct host_resolve){.work = {.name = "name lookup",
                                              .run = run_resolve,
                                              .done = on_resolved,
                                              .context = resolve},
                                     .address = *address,
                                     .peer = peer};
    if (!host_work_start(&resolve->work, peer->net->loop)) {
        mem_free(resolve);
        note_missed(peer, "no thread is available to look its name up");
        pause_then_dial(peer);
        return;
    }
    peer->resolve = resolve;
    (void)uv_timer_start(&peer->timer, on_slow_look_up, HOST_DIAL_MS, 0);
}

/* Replaces the name in @address, and in peer->dialled, with the source address of the peer's own connection, if any. */
static void use_source_address(struct host_peer *peer, struct config_address *address)
{
    const struct host_connection *incoming = peering_connection(peer->net->core, peer->id);
    struct sockaddr_storage source = {0};
    int size = (int)sizeof source;
    char host[INET6_ADDRSTRLEN];
    if (incoming == NULL ||
        uv_tcp_getpeername(&incoming->socket.tcp, (struct sockaddr *)&source, &size) != 0 ||
        uv_ip_name((struct sockaddr *)&source, host, sizeof host) != 0)
        return;
    (void)snprintf(address->host, sizeof address->host, "%s", host);
    (void)snprintf(peer->dialled, sizeof peer->dialled,
                   source.ss_family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
                   (unsigned)address->port);
}

/* Returns false if @address has a host name. */
static bool set_numeric(struct host_peer *peer, const struct config_address *address)
{
    return uv_ip4_addr(address->host, address->port, (struct sockaddr_in *)peer->found) == 0 ||
           uv_ip6_addr(address->host, address->port, (struct sockaddr_in6 *)peer->found) == 0;
}

static void dial(struct host_peer *peer)
{
    struct config_address address;
    const char *told = core_peer_announced(peer->net->core, peer->id);
    const bool is_known = told != NULL && peer->attempts % 2 == 1;
    CHECK(peer->dial == NULL);
    CHECK(peer->resolve == NULL);
    (void)snprintf(peer->dialled, sizeof peer->dialled, "%s", is_known ? told : peer->address);
    peer->attempts++;
    peer->found_count = 1;
    peer->found_at = 0;
    if (!config_parse_address(peer->dialled, &address)) {
        note_missed(peer, "it is not host:port");
        pause_then_dial(peer);
        return;
    }
    if (is_known && strcmp(told, peer->address) == 0 && !set_numeric(peer, &address))
        use_source_address(peer, &address);
    if (set_numeric(peer, &address)) {
        dial_next(peer);
    } else {
        look_up(peer, &address);
    }
}

/* ---- the list of members -------------------------------------------------------------------------------- */

static bool is_member(const struct core *core, const struct host_peer *peer)
{
    for (uint32_t i = 0; i < core_peer_count(core); i++) {
        uint64_t id;
        const char *address;
        core_peer_get(core, i, &id, &address);
        if (id == peer->id) return strcmp(address, peer->address) == 0;
    }
    return false;
}

static void forget(struct host_peer *peer)
{
    drop_dial(peer);
    drop_resolve(peer);
    (void)uv_timer_stop(&peer->timer);
    if (peer->is_up) core_peer_down(peer->net->core, peer->id);
    peer->is_up = false;
    peer->id = 0;
}

static struct host_peer *add(struct host_peers *peers, uint64_t id, const char *address)
{
    struct host_peer *place = NULL;
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        if (peers->list[i].id == id) return &peers->list[i];
        if (peers->list[i].id == 0 && place == NULL) place = &peers->list[i];
    }
    CHECK(place != NULL);
    place->id = id;
    memcpy(place->address, address, strlen(address) + 1);
    place->pause_ms = HOST_PAUSE_MIN_MS;
    place->attempts = 0;
    dial(place);
    return place;
}

/* The members are who and where they were, and no connection has broken: so it is in nearly every turn. */
static bool is_unchanged(const struct host_peers *peers, const struct core *core)
{
    if (core_peer_count(core) != peers->member_count) return false;
    for (uint32_t i = 0; i < peers->member_count; i++) {
        const struct host_peer *peer = peers->members[i];
        uint64_t id;
        const char *address;
        core_peer_get(core, i, &id, &address);
        if (id != peer->id || strcmp(address, peer->address) != 0) return false;
        if (peer->is_up && peer->dial->socket.is_broken) return false;
    }
    return true;
}

bool host_peers_turn(struct host_peers *peers)
{
    struct core *core = peers->list[0].net->core;
    bool reported = false;
    if (is_unchanged(peers, core)) return false;
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        struct host_peer *peer = &peers->list[i];
        if (peer->id == 0) continue;
        if (!is_member(core, peer)) {
            forget(peer);
            reported = true;
        } else if (peer->is_up && peer->dial->socket.is_broken) {
            pause_then_dial(peer);
            reported = true;
        }
    }
    peers->member_count = core_peer_count(core);
    for (uint32_t i = 0; i < peers->member_count; i++) {
        uint64_t id;
        const char *address;
        core_peer_get(core, i, &id, &address);
        peers->members[i] = add(peers, id, address);
    }
    return reported;
}

bool host_peers_flushed(const struct host_peers *peers)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        const struct host_peer *peer = &peers->list[i];
        if (peer->is_up && host_socket_is_writing(&peer->dial->socket)) return false;
    }
    return true;
}

void host_peers_init(struct host_peers *peers, struct host_net *net, uint64_t seed)
{
    *peers = (struct host_peers){.prng = prng_seed(seed)};
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        struct host_peer *peer = &peers->list[i];
        peer->net = net;
        CHECK(uv_timer_init(net->loop, &peer->timer) == 0);
        peer->timer.data = peer;
    }
}

void host_peers_close(struct host_peers *peers)
{
    for (uint32_t i = 0; i < PEERS_MAX; i++) {
        struct host_peer *peer = &peers->list[i];
        drop_dial(peer);
        drop_resolve(peer);
        peer->is_up = false;
        uv_close((uv_handle_t *)&peer->timer, NULL);
    }
}
