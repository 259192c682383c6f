#include "node/server/host/host_notice.h"

#include <poll.h>
#include <sys/socket.h>

#include "node/runtime/context.h"
#include "node/server/host/host_watchdog.h"
#include "raft/handshake.h"

#define WRITABLE_WAIT_MS 20

/* Bypasses libuv, whose loop belongs to the core's thread. */
static void send_frame(struct host_socket *socket, const struct wire_frame *frame)
{
    /* The crashed thread may hold a lock of malloc(). */
    uint8_t room[2 * (WIRE_HEADER_SIZE + POISON_ENTRY_SIZE)];
    struct buf plain = {.data = room, .capacity = sizeof room};
    struct buf encrypted = {0};
    wire_encode(&plain, frame);

    const int file = host_socket_handle(socket);
    const struct buf *bytes = socket->tls != NULL ? &encrypted : &plain;
    const bool is_sent = (socket->tls == NULL ||
                          host_tls_send(socket->tls, buf_slice(&plain), &encrypted)) &&
                         send(file, bytes->data, bytes->size, MSG_NOSIGNAL) == (ssize_t)bytes->size;
    /* Nothing may follow a part of a frame, or a missing TLS record. */
    if (!is_sent) (void)shutdown(file, SHUT_RDWR);
    buf_close(&encrypted);
}

static void send_all(void *argument)
{
    struct host_notice *notice = argument;
    for (uint32_t i = 0; i < notice->count; i++) {
        struct pollfd event = {.fd = host_socket_handle(notice->sockets[i]), .events = POLLOUT};
        if (poll(&event, 1, WRITABLE_WAIT_MS) == 1)
            send_frame(notice->sockets[i], &notice->frames[i]);
    }
    notice->peers->is_lent = false;
}

bool host_notice_send(struct host_notice *notice, struct host_net *net,
                      const struct fingerprint *fingerprint, bool is_suspect)
{
    const struct peers *peers = net->core->peers;
    if (net->peers.is_lent) return false;

    notice->peers = &net->peers;
    notice->count = 0;
    poison_encode(fingerprint, is_suspect, notice->body);
    for (uint32_t i = 0; i < peers->count; i++) {
        const struct peer *peer = &peers->list[i];
        struct host_socket *socket = host_peers_idle_socket(&net->peers, peer->identity.node_id);
        if (socket == NULL || !peer->is_connected || peer->level < WIRE_LEVEL_FINALIZE) continue;
        struct wire_frame *frame = &notice->frames[notice->count];
        *frame = handshake_frame(peers, peer->identity.node_id, WIRE_POISON);
        frame->body = slice_of(notice->body, sizeof notice->body);
        notice->sockets[notice->count++] = socket;
    }

    net->peers.is_lent = net->peers.was_lent = true;
    if (host_watchdog_delegate(send_all, notice)) return true;
    net->peers.is_lent = false;
    return false;
}
