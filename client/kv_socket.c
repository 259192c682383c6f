#include "client/kv_inner.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "client/kv_broker.h"

#define PORT_DEFAULT "6379"
#define PORT_SIZE 6u /* "65535" and its zero byte */

int64_t kv_now_ms(void)
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static bool port_parse(const char *text, char *port)
{
    uint32_t number = 0;
    const size_t size = strlen(text);
    if (size == 0 || size >= PORT_SIZE) return false;
    for (size_t i = 0; i < size; i++) {
        if (text[i] < '0' || text[i] > '9') return false;
        number = number * 10 + (uint32_t)(text[i] - '0');
    }
    if (number == 0 || number > 65535) return false;
    memcpy(port, text, size + 1);
    return true;
}

bool kv_address_parse(const char *address, char *host, char *port)
{
    const char *begin = address;
    const char *end = NULL;
    const char *colon = NULL;
    if (strlen(address) >= KV_ADDRESS_SIZE) return false;
    if (*address == '[') {
        begin = address + 1;
        end = strchr(begin, ']');
        if (end == NULL) return false;
        if (end[1] == ':') {
            colon = end + 1;
        } else if (end[1] != 0) {
            return false;
        }
    } else {
        colon = strchr(address, ':');
        end = colon != NULL ? colon : address + strlen(address);
        if (colon != NULL && strchr(colon + 1, ':') != NULL) return false; /* v6 wants brackets */
    }
    if (end == begin) return false;
    memcpy(host, begin, (size_t)(end - begin));
    host[end - begin] = 0;
    return port_parse(colon != NULL ? colon + 1 : PORT_DEFAULT, port);
}

static enum kv_socket_status verdict_of(int error)
{
    if (error == 0) return KV_SOCKET_OK;
    if (error == EINPROGRESS || error == EINTR) return KV_SOCKET_TIMEOUT;
    return error == ECONNREFUSED ? KV_SOCKET_NOBODY : KV_SOCKET_LOST;
}

enum kv_socket_status kv_socket_dial(int *fd, const struct sockaddr *target, socklen_t size,
                                     int *error)
{
    const int one = 1;
    if (kv_broker_is_active()) {
        *fd = broker_connect();
        *error = *fd >= 0 ? 0 : errno;
        return *error == 0 ? KV_SOCKET_OK : KV_SOCKET_LOST;
    }
    *fd = socket(target->sa_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (*fd < 0) {
        *error = errno;
        return KV_SOCKET_LOST;
    }
    /* Commands are small and answered at once: waiting for more bytes to send would only cost time. */
    (void)setsockopt(*fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    (void)setsockopt(*fd, SOL_SOCKET, SO_KEEPALIVE, &one, sizeof one);
    *error = connect(*fd, target, size) == 0 ? 0 : errno;
    return verdict_of(*error);
}

enum kv_socket_status kv_socket_dialled(int fd, int *error)
{
    socklen_t size = sizeof *error;
    *error = 0;
    if (getsockopt(fd, SOL_SOCKET, SO_ERROR, error, &size) != 0) *error = errno;
    return verdict_of(*error);
}

bool kv_socket_numeric(const char *host, const char *port, struct addrinfo **found)
{
    const struct addrinfo hints = {.ai_family = AF_UNSPEC,
                                   .ai_socktype = SOCK_STREAM,
                                   .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV};
    return getaddrinfo(host, port, &hints, found) == 0;
}

const struct addrinfo *kv_socket_target(const struct addrinfo *found, uint32_t at)
{
    uint32_t count = 1;
    for (const struct addrinfo *each = found->ai_next; each != NULL; each = each->ai_next) count++;
    for (at %= count; at > 0; at--) found = found->ai_next;
    return found;
}

void kv_socket_close(int *fd)
{
    if (*fd >= 0) (void)close(*fd);
    *fd = -1;
}

bool kv_socket_alive(int fd)
{
    char byte;
    return recv(fd, &byte, 1, MSG_PEEK | MSG_DONTWAIT) < 0 &&
           (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR);
}
