/* host_socket.h - sending on a TCP connection, and TLS over it, shared by clients, peers and HTTP.
 *
 * Sending tries the socket at once; what it does not take is copied, up to a bound, and sent when there is
 * room. While such a copy is under way nothing more is accepted. An error while sending is not reported
 * from within the send but marks the socket as broken: the owner looks at it when no core function is on the stack. */
#ifndef KV_HOST_HOST_SOCKET_H
#define KV_HOST_HOST_SOCKET_H

#include <stdbool.h>
#include <stdint.h>

#include <uv.h>

#include "node/host/host_tls.h"

#define HOST_SOCKET_NAME_SIZE 96u

/* First member of its owner's struct. */
struct host_socket {
    uv_tcp_t tcp;
    uv_write_t write;
    union {
        struct sockaddr any;
        struct sockaddr_in v4;
        struct sockaddr_in6 v6;
    } far;                /* of one that was accepted */
    uint8_t *copy;        /* under way; NULL: none */
    struct host_tls *tls; /* NULL: plain. The owner sets it, and the socket takes it. */
    struct buf later;     /* what TLS itself has to say, behind the copy */
    bool is_finishing;    /* the end follows the copy */
    bool is_clogged; /* something was not accepted: the owner is to be told when there is room */
    bool is_broken;  /* sending failed; everything further is accepted and dropped */
    /* The copy was sent (or dropped, when the socket broke). Not called for a socket being closed. */
    void (*written)(struct host_socket *socket);
};

/* Gives libuv's error, or 0. */
int host_socket_init(struct host_socket *socket, uv_loop_t *loop,
                     void (*written)(struct host_socket *socket));
/* When its handle is closed. */
void host_socket_close(struct host_socket *socket);
/* Before a thread ends that has had sockets. */
void host_socket_leave_thread(void);
/* *@bytes were read, and become what they say, until this thread's next call. A plain socket is always open. */
enum host_tls_state host_socket_receive(struct host_socket *socket, struct slice *bytes);
/* Accepts up to what the socket takes plus @copy_max bytes; returns how much that was. */
uint64_t host_socket_send(struct host_socket *socket, const uint8_t *data, uint64_t size,
                          uint64_t copy_max);
/* For who sends by itself, on a plain socket that is not writing: send() of @bytes gave @result, a size or a negative
 * errno. Goes on and returns as host_socket_send(). */
uint64_t host_socket_sent(struct host_socket *socket, struct slice bytes, int64_t result,
                          uint64_t copy_max);
int host_socket_handle(const struct host_socket *socket); /* -1: it is closed */
static inline bool host_socket_is_writing(const struct host_socket *socket)
{
    return socket->copy != NULL;
}
/* No delay, keepalive after @keepalive_s seconds; @give_up_ms: how long sent bytes may stay unacknowledged
 * before the connection is dead (0: the system's choice). */
void host_socket_options(struct host_socket *socket, unsigned keepalive_s, unsigned give_up_ms);
/* Where nothing is sent back, TCP acknowledges each small message by a packet of its own, before the read returns. With
 * this it does so for every second one, until a pause of some 40 ms. */
void host_socket_delay_acks(const struct host_socket *socket);
/* Holds a last partial segment back until host_socket_finish(), or for 200 ms, so that it carries the FIN. */
void host_socket_cork(const struct host_socket *socket);
/* Tells the other side that nothing more comes; it may still be read from. */
void host_socket_finish(struct host_socket *socket);

/* When it is accepted: the system forgets the other side's address once that has hung up. */
void host_socket_note_far(struct host_socket *socket);
/* The other side: as "address:port" in HOST_SOCKET_NAME_SIZE bytes; a hash of its address, or its network of IPv6. */
void host_socket_name(const struct host_socket *socket, char *text);
uint64_t host_socket_origin(const struct host_socket *socket);
bool host_socket_is_loopback(const struct host_socket *socket);

#endif
