#include "node/server/host/host_socket.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>

#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/mem.h"

#define PEER_UNSENT_SIZE (128u * 1024u) /* limit on unsent bytes in the kernel */
/* Limit per send, so that a huge reply does not delay other clients. */
#define TRY_SIZE_MAX (1u << 20)
#define DEFERRED_SIZE_MAX (16u * KIB)

/* Plaintext and ciphertext buffers shared by all TLS sockets of a thread. Each is valid for one call. */
static thread_local struct buf plain;
static thread_local struct buf wire;

void host_socket_leave_thread(void)
{
    buf_close(&plain);
    buf_close(&wire);
}

int host_socket_init(struct host_socket *socket, uv_loop_t *loop,
                     void (*written)(struct host_socket *socket))
{
    socket->copy = NULL;
    socket->tls = NULL;
    socket->deferred = (struct buf){0};
    socket->is_finishing = false;
    socket->is_write_blocked = false;
    socket->is_broken = false;
    socket->written = written;
    return uv_tcp_init(loop, &socket->tcp);
}

void host_socket_close(struct host_socket *socket)
{
    host_tls_destroy(socket->tls);
    buf_close(&socket->deferred);
}

int host_socket_handle(const struct host_socket *socket)
{
    uv_os_fd_t file = -1;
    return uv_fileno((const uv_handle_t *)&socket->tcp, &file) == 0 ? file : -1;
}

static void shut_down_writes(const struct host_socket *socket)
{
    const int file = host_socket_handle(socket);
    if (file >= 0) (void)shutdown(file, SHUT_WR); /* The next read reports a failure. */
}

static void on_write(uv_write_t *write, int status)
{
    struct host_socket *socket = write->data;
    mem_free(socket->copy);
    socket->copy = NULL;
    if (uv_is_closing((const uv_handle_t *)&socket->tcp)) return;
    if (status < 0) socket->is_broken = true;
    if (socket->deferred.size > 0) {
        host_socket_send_records(socket, buf_slice(&socket->deferred));
        buf_close(&socket->deferred);
        if (host_socket_is_writing(socket)) return;
    }
    if (socket->is_finishing) {
        shut_down_writes(socket);
    } else {
        socket->written(socket);
    }
}

static uv_buf_t buffer_of(const uint8_t *data, uint64_t size)
{
    char *base;
    memcpy(&base, &data,
           sizeof base); /* libuv's buffers are not const; it only reads from this one */
    return uv_buf_init(base, (unsigned)size);
}

static void send_copy(struct host_socket *socket, const uint8_t *data, uint64_t size)
{
    socket->copy = mem_copy(data, (size_t)size);
    socket->copy_size = size;
    socket->write.data = socket;
    const uv_buf_t buffer = buffer_of(socket->copy, size);
    if (uv_write(&socket->write, (uv_stream_t *)&socket->tcp, &buffer, 1, on_write) == 0) return;
    mem_free(socket->copy);
    socket->copy = NULL;
    socket->is_broken = true;
}

void host_socket_unsent(const struct host_socket *socket, struct buf *out)
{
    const uint64_t size = uv_stream_get_write_queue_size((const uv_stream_t *)&socket->tcp);
    if (size > 0) buf_append(out, socket->copy + socket->copy_size - size, size);
    buf_append(out, socket->deferred.data, socket->deferred.size);
}

uint64_t host_socket_sent(struct host_socket *socket, struct slice bytes, int64_t result,
                          uint64_t copy_max)
{
    if (result < 0 && result != -EAGAIN && result != -ENOBUFS && result != -EINTR) {
        socket->is_broken = true;
        return bytes.size;
    }
    const uint64_t sent = result > 0 ? (uint64_t)result : 0;
    if (sent == bytes.size) return sent;
    const uint64_t rest = bytes.size - sent < copy_max ? bytes.size - sent : copy_max;
    send_copy(socket, bytes.data + sent, rest);
    return sent + rest;
}

static uint64_t send_bytes(struct host_socket *socket, const uint8_t *data, uint64_t size,
                           uint64_t copy_max)
{
    /* send() avoids the file permission checks that libuv's write() goes through. */
    /* NOLINTNEXTLINE(clang-analyzer-unix.StdCLibraryFunctions): a closed socket gives EBADF, an error like others. */
    const ssize_t taken = send(host_socket_handle(socket), data,
                               (size_t)(size < TRY_SIZE_MAX ? size : TRY_SIZE_MAX), MSG_NOSIGNAL);
    return host_socket_sent(socket, slice_of(data, size), taken < 0 ? -errno : taken, copy_max);
}

void host_socket_send_records(struct host_socket *socket, struct slice records)
{
    if (records.size == 0 || socket->is_broken) return;
    if (!host_socket_is_writing(socket)) {
        (void)send_bytes(socket, records.data, records.size, records.size);
    } else if (socket->deferred.size + records.size <= DEFERRED_SIZE_MAX) {
        buf_append(&socket->deferred, records.data, records.size);
    } else {
        socket->is_broken = true; /* the other side triggers responses but reads none */
    }
}

struct slice host_socket_encrypt(struct host_socket *socket, struct slice bytes)
{
    wire.size = 0;
    if (host_tls_send(socket->tls, bytes, &wire)) return buf_slice(&wire);
    socket->is_broken = true;
    return (struct slice){0};
}

/* Encrypts in chunks of @copy_max bytes, which bounds the ciphertext that may have to be copied. */
static uint64_t send_encrypted(struct host_socket *socket, const uint8_t *data, uint64_t size,
                               uint64_t copy_max)
{
    uint64_t taken = 0;
    while (taken < size && !socket->is_broken && !host_socket_is_writing(socket)) {
        const uint64_t piece = size - taken < copy_max ? size - taken : copy_max;
        const struct slice records = host_socket_encrypt(socket, slice_of(data + taken, piece));
        if (taken < TRY_SIZE_MAX) {
            host_socket_send_records(socket, records);
        } else if (!socket->is_broken) {
            send_copy(socket, records.data,
                      records.size); /* the write callback requests more output */
        }
        taken += piece;
    }
    return taken;
}

uint64_t host_socket_send(struct host_socket *socket, const uint8_t *data, uint64_t size,
                          uint64_t copy_max)
{
    if (socket->is_broken || size == 0) return size;
    if (host_socket_is_writing(socket)) {
        socket->is_write_blocked = true;
        return 0;
    }
    const uint64_t taken = socket->tls != NULL ? send_encrypted(socket, data, size, copy_max)
                                               : send_bytes(socket, data, size, copy_max);
    if (socket->is_broken) return size;
    socket->is_write_blocked = taken < size;
    return taken;
}

enum host_tls_state host_socket_receive(struct host_socket *socket, struct slice *bytes)
{
    if (socket->tls == NULL) return HOST_TLS_OPEN;
    plain.size = 0;
    wire.size = 0;
    host_tls_receive(socket->tls, *bytes, &plain, &wire);
    host_socket_send_records(socket, buf_slice(&wire));
    *bytes = buf_slice(&plain);
    return socket->tls->state;
}

bool host_socket_has_hung_up(int file)
{
    struct pollfd event = {.fd = file, .events = POLLRDHUP};
    return poll(&event, 1, 0) == 1;
}

void host_socket_options(struct host_socket *socket, unsigned keepalive_s, unsigned give_up_ms)
{
    const int file = host_socket_handle(socket);
    /* These options are not needed for correctness, so failures are ignored. */
    (void)uv_tcp_nodelay(&socket->tcp, 1);
    (void)uv_tcp_keepalive(&socket->tcp, keepalive_s > 0, keepalive_s);
    if (give_up_ms == 0 || file < 0) return;
    (void)setsockopt(file, IPPROTO_TCP, TCP_USER_TIMEOUT, &give_up_ms, sizeof give_up_ms);
    /* Keep unsent data in user space, so that a heartbeat queues behind little data on a slow network. */
    (void)setsockopt(file, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &(unsigned){PEER_UNSENT_SIZE},
                     sizeof(unsigned));
}

void host_socket_delay_acks(const struct host_socket *socket)
{
    (void)setsockopt(host_socket_handle(socket), IPPROTO_TCP, TCP_QUICKACK, &(int){0}, sizeof(int));
}

void host_socket_cork(const struct host_socket *socket)
{
    (void)setsockopt(host_socket_handle(socket), IPPROTO_TCP, TCP_CORK, &(int){1}, sizeof(int));
}

void host_socket_finish(struct host_socket *socket)
{
    CHECK(!host_socket_is_writing(socket));
    socket->is_finishing = true;
    if (socket->tls != NULL) {
        wire.size = 0;
        host_tls_end(socket->tls, &wire);
        host_socket_send_records(socket, buf_slice(&wire));
    }
    if (!host_socket_is_writing(socket)) shut_down_writes(socket);
}

/* ---- remote address ------------------------------------------------------------------------------------- */

void host_socket_save_remote(struct host_socket *socket)
{
    int size = (int)sizeof socket->remote;
    if (uv_tcp_getpeername(&socket->tcp, &socket->remote.any, &size) == 0) return;
    memset(&socket->remote, 0, sizeof socket->remote);
}

void host_socket_name(const struct host_socket *socket, char *text)
{
    char host[64] = "?";
    const bool is_v6 = socket->remote.any.sa_family == AF_INET6;
    if (socket->remote.any.sa_family == AF_UNSPEC) {
        (void)snprintf(text, HOST_SOCKET_NAME_SIZE, "?");
        return;
    }
    (void)(is_v6 ? uv_ip6_name(&socket->remote.v6, host, sizeof host)
                 : uv_ip4_name(&socket->remote.v4, host, sizeof host));
    (void)snprintf(text, HOST_SOCKET_NAME_SIZE, is_v6 ? "[%s]:%u" : "%s:%u", host,
                   ntohs(is_v6 ? socket->remote.v6.sin6_port : socket->remote.v4.sin_port));
}

/* Returns the four bytes of the remote IPv4 address, also on a wildcard listener, or NULL for IPv6. */
static const uint8_t *remote_v4(const struct host_socket *socket)
{
    const struct in6_addr *v6 = &socket->remote.v6.sin6_addr;
    if (socket->remote.any.sa_family != AF_INET6)
        return (const uint8_t *)&socket->remote.v4.sin_addr;
    return IN6_IS_ADDR_V4MAPPED(v6) ? v6->s6_addr + 12 : NULL;
}

uint64_t host_socket_origin(const struct host_socket *socket)
{
    const uint8_t *v4 = remote_v4(socket);
    return v4 != NULL ? hash64(v4, 4) : hash64(&socket->remote.v6.sin6_addr, 8);
}

bool host_socket_is_loopback(const struct host_socket *socket)
{
    const uint8_t *v4 = remote_v4(socket);
    return v4 != NULL ? v4[0] == IN_LOOPBACKNET
                      : IN6_IS_ADDR_LOOPBACK(&socket->remote.v6.sin6_addr);
}
