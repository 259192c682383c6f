#include "node/server/host/host_listen.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "node/server/host/host_log.h"
#include "storage/base/check.h"

#define BACKLOG 1024
#define TEXT_SIZE 320u /* of an address with its port */
/* A process that was just killed keeps its ports until the kernel has taken all of it apart. */
#define WAIT_MS 3000u
#define WAIT_STEP_MS 20u
#define CHOICES_MAX 32u /* ports that are tried when any one will do */

/* ---- accepting ------------------------------------------------------------------------------------------ */

static void take_spare(struct host_listener *listener)
{
    if (listener->spare < 0) listener->spare = open("/dev/null", O_RDONLY | O_CLOEXEC);
}

static void drop_spare(struct host_listener *listener)
{
    if (listener->spare >= 0) (void)close(listener->spare);
    listener->spare = -1;
}

static int accept_from(int file)
{
    int accepted;
    do {
        accepted = accept4(file, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    } while (accepted < 0 && (errno == EINTR || errno == ECONNABORTED));
    return accepted;
}

/* No handle is left: one is made free, and whoever waits is dropped with it. */
static void refuse_all(struct host_listener *listener, int file)
{
    if (listener->spare >= 0) {
        drop_spare(listener);
    } else if (listener->give_way != NULL) {
        listener->give_way(listener);
    } else {
        (void)usleep(
            1000); /* Whoever holds one for a moment needs the processor to be done with it. */
    }
    for (int accepted = accept_from(file); accepted >= 0; accepted = accept_from(file)) {
        (void)close(accepted);
    }
}

static void on_waiting(uv_poll_t *poll, int status, int events)
{
    struct host_listen_socket *socket = poll->data;
    struct host_listener *listener = socket->listener;
    (void)events;
    if (status < 0) return;
    listener->is_due = true;
    while (listener->is_open && listener->budget > 0) {
        listener->accepted = accept_from(socket->file);
        if (listener->accepted < 0) {
            if (errno == EMFILE || errno == ENFILE) refuse_all(listener, socket->file);
            return; /* All are accepted, or gone before we came. */
        }
        listener->budget--;
        listener->accept(listener);
        if (listener->accepted >= 0) (void)close(listener->accepted);
        listener->accepted = -1;
    }
    if (!listener->is_open) return;
    socket->is_waiting = true;
    listener->is_waiting = true;
    (void)uv_poll_stop(poll);
}

int host_listener_take(struct host_listener *listener, uv_tcp_t *tcp)
{
    CHECK(listener->accepted >= 0);
    const int code = uv_tcp_open(tcp, listener->accepted);
    if (code == 0) listener->accepted = -1;
    return code;
}

void host_listener_turn(struct host_listener *listener)
{
    if (!listener->is_open) return;
    listener->budget = HOST_ACCEPT_MAX;
    take_spare(listener);
    listener->is_due = listener->spare < 0;
    if (!listener->is_waiting) return;
    listener->is_waiting = false;
    for (uint32_t i = 0; i < listener->socket_count; i++) {
        struct host_listen_socket *socket = &listener->sockets[i];
        if (!socket->is_waiting) continue;
        socket->is_waiting = false;
        (void)uv_poll_start(&socket->poll, UV_READABLE, on_waiting);
    }
}

/* ---- opening -------------------------------------------------------------------------------------------- */

/* What became of one attempt to listen on all addresses of a name. */
struct attempt {
    const char *option;
    const struct config_address *address;
    int files[HOST_LISTEN_ADDRESSES];
    uint32_t count;
    bool is_loopback;      /* all of these are for this machine alone */
    bool is_v6_only;       /* "::" does not include the addresses of IPv4 */
    uint16_t port;         /* the one that was asked for, or chosen */
    int code;              /* errno of what stopped it; 0: nothing */
    int name_code;         /* why the name is not known, as of getaddrinfo() */
    char where[TEXT_SIZE]; /* the address that it is about */
    char missing[256];     /* addresses that this machine does not have */
};

union address {
    struct sockaddr any;
    struct sockaddr_in v4;
    struct sockaddr_in6 v6;
};

static void set_port(union address *address, uint16_t port)
{
    if (address->any.sa_family == AF_INET6) {
        address->v6.sin6_port = htons(port);
    } else {
        address->v4.sin_port = htons(port);
    }
}

static bool is_loopback(const union address *address)
{
    if (address->any.sa_family == AF_INET6) return IN6_IS_ADDR_LOOPBACK(&address->v6.sin6_addr);
    return ntohl(address->v4.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
}

static uint16_t port_of(int file)
{
    union address bound = {0};
    socklen_t size = sizeof bound;
    if (getsockname(file, &bound.any, &size) != 0) return 0;
    return ntohs(bound.any.sa_family == AF_INET6 ? bound.v6.sin6_port : bound.v4.sin_port);
}

/* A listening socket, or minus errno. */
static int listen_on(const struct sockaddr *address, socklen_t size, bool is_v6_only)
{
    const int one = 1;
    const int file = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (file < 0) return -errno;
    (void)setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (address->sa_family == AF_INET6) {
        (void)setsockopt(file, IPPROTO_IPV6, IPV6_V6ONLY, &(int){is_v6_only}, sizeof(int));
    }
    if (bind(file, address, size) == 0 && listen(file, BACKLOG) == 0) return file;
    const int code = errno;
    (void)close(file);
    return -code;
}

static void give_up(struct attempt *attempt)
{
    for (uint32_t i = 0; i < attempt->count; i++) (void)close(attempt->files[i]);
    attempt->count = 0;
}

static bool is_missing(int code)
{
    return code == EADDRNOTAVAIL || code == EAFNOSUPPORT;
}

static void add_address(struct attempt *attempt, const struct addrinfo *found)
{
    union address address = {0};
    char host[INET6_ADDRSTRLEN] = "?";
    if (attempt->count == HOST_LISTEN_ADDRESSES || found->ai_addrlen > sizeof address) return;
    memcpy(&address, found->ai_addr, found->ai_addrlen);
    set_port(&address, attempt->port);
    const int file = listen_on(&address.any, found->ai_addrlen, attempt->is_v6_only);
    if (file >= 0) {
        attempt->is_loopback = is_loopback(&address) &&
                               (attempt->count == 0 || attempt->is_loopback);
        attempt->files[attempt->count++] = file;
        if (attempt->port == 0) attempt->port = port_of(file);
        return;
    }
    (void)getnameinfo(found->ai_addr, found->ai_addrlen, host, sizeof host, NULL, 0,
                      NI_NUMERICHOST);
    if (is_missing(-file)) {
        const size_t size = strlen(attempt->missing);
        (void)snprintf(attempt->missing + size, sizeof attempt->missing - size, "%s%s",
                       size > 0 ? ", " : "", host);
        return;
    }
    attempt->code = -file;
    (void)snprintf(attempt->where, sizeof attempt->where,
                   found->ai_family == AF_INET6 ? "[%s]:%u" : "%s:%u", host,
                   (unsigned)attempt->port);
}

/* A name may be listed twice with the same address. */
static bool is_repeated(const struct addrinfo *found, const struct addrinfo *address)
{
    for (const struct addrinfo *at = found; at != address; at = at->ai_next) {
        if (at->ai_addrlen == address->ai_addrlen &&
            memcmp(at->ai_addr, address->ai_addr, at->ai_addrlen) == 0) {
            return true;
        }
    }
    return false;
}

/* Either a socket for each address that this machine has, or none and the reason. */
static void try_all(struct attempt *attempt, const struct addrinfo *found)
{
    for (uint32_t i = 0; i < CHOICES_MAX; i++) {
        attempt->port = attempt->address->port;
        attempt->code = 0;
        attempt->missing[0] = 0;
        for (const struct addrinfo *at = found; at != NULL && attempt->code == 0;
             at = at->ai_next) {
            if (!is_repeated(found, at)) add_address(attempt, at);
        }
        if (attempt->code == 0) return;
        const bool is_chosen = attempt->address->port == 0 && attempt->count > 0;
        give_up(attempt);
        /* The port that one address was given is taken on another one: any other will do. */
        if (attempt->code != EADDRINUSE || !is_chosen) return;
    }
}

static void try_found(struct attempt *attempt, const struct addrinfo *found)
{
    struct sockaddr_in any = {.sin_family = AF_INET};
    const struct addrinfo all = {
        .ai_family = AF_INET, .ai_addr = (struct sockaddr *)&any, .ai_addrlen = sizeof any};
    try_all(attempt, found);
    if (attempt->count > 0 || attempt->code != 0 || attempt->is_v6_only) return;
    /* A machine without IPv6 has no "all addresses" of that kind. */
    if (strcmp(attempt->address->host, "::") == 0) try_all(attempt, &all);
}

static void wait_for_port(struct attempt *attempt, const struct addrinfo *found)
{
    if (attempt->code != EADDRINUSE) return;
    host_log_printf(
        2, "listen_waits",
        "%s: port %u is in use, perhaps by the previous process: waiting up to %u s for it",
        attempt->option, (unsigned)attempt->port, WAIT_MS / 1000);
    for (uint32_t i = 0; attempt->code == EADDRINUSE && i < WAIT_MS / WAIT_STEP_MS; i++) {
        uv_sleep(WAIT_STEP_MS);
        try_found(attempt, found);
    }
}

static void try_name(struct attempt *attempt, int family)
{
    const struct addrinfo hints = {
        .ai_family = family, .ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    attempt->name_code = getaddrinfo(attempt->address->host, NULL, &hints, &found);
    if (attempt->name_code != 0) return;
    try_found(attempt, found);
    wait_for_port(attempt, found);
    freeaddrinfo(found);
}

/* "10.0.0.300" is neither an address nor a name that could become known. */
static bool may_become_known(const char *host)
{
    return host[strspn(host, "0123456789.")] != 0;
}

static enum err explain(const struct attempt *attempt, char *message)
{
    const char *option = attempt->option;
    const char *host = attempt->address->host;
    if (attempt->name_code != 0 && !may_become_known(host)) {
        return err_say(ERR_INVALID, message, "%s: '%s' is not a valid address", option, host);
    }
    if (attempt->name_code != 0) {
        return err_say(ERR_AGAIN, message, "%s: cannot resolve '%s': %s", option, host,
                       gai_strerror(attempt->name_code));
    }
    switch (attempt->code) {
    case 0:
        return err_say(ERR_AGAIN, message,
                       "%s: '%.200s' is not an address of this machine (%.200s): give one that is, "
                       "or :%u for all",
                       option, host, attempt->missing, (unsigned)attempt->address->port);
    case EADDRINUSE:
        return err_say(ERR_IN_USE, message,
                       "%s: %s is in use by another program: stop it, or choose another port",
                       option, attempt->where);
    case EACCES:
    case EPERM:
        return err_say(ERR_PERMISSION, message,
                       "%s: this process may not listen on %s: choose a port above 1023", option,
                       attempt->where);
    default:
        return err_say(ERR_IO, message, "%s: cannot listen on %s: %s", option, attempt->where,
                       strerror(attempt->code));
    }
}

static void adopt(struct host_listener *listener, uv_loop_t *loop, const struct attempt *attempt)
{
    if (!listener->is_open) {
        listener->socket_count = 0;
        listener->is_loopback = true;
        listener->spare = -1;
    }
    CHECK(listener->socket_count + attempt->count <= HOST_LISTEN_ADDRESSES);
    for (uint32_t i = 0; i < attempt->count; i++) {
        struct host_listen_socket *socket = &listener->sockets[listener->socket_count++];
        socket->file = attempt->files[i];
        socket->listener = listener;
        socket->is_waiting = true; /* until the first host_listener_turn() */
        listener->is_waiting = true;
        CHECK(uv_poll_init(loop, &socket->poll, socket->file) == 0);
        socket->poll.data = socket;
    }
    listener->is_open = true;
    listener->is_due = true;
    listener->is_loopback &= attempt->is_loopback;
    listener->budget = 0;
    listener->accepted = -1;
    take_spare(listener);
}

enum err host_listener_open(struct host_listener *listener, uv_loop_t *loop, const char *option,
                            struct config_address *address, char *message)
{
    struct attempt attempt = {.option = option, .address = address};
    CHECK(listener->accept != NULL);
    if (address->host[0] == 0 || listener->is_open) return OK;
    try_name(&attempt, AF_UNSPEC);
    if (attempt.count == 0) return explain(&attempt, message);
    if (attempt.missing[0] != 0) {
        host_log_printf(
            2, "address_missing",
            "%s: '%s' is also %s, which this machine does not have: not listening on it", option,
            address->host, attempt.missing);
    }
    adopt(listener, loop, &attempt);
    address->port = attempt.port;
    return OK;
}

static enum err bind_one(struct host_listener *listener, uv_loop_t *loop,
                         const struct config_address *address, bool is_optional, char *message)
{
    struct attempt attempt = {.option = "bind", .address = address, .is_v6_only = true};
    try_name(&attempt, strchr(address->host, ':') != NULL ? AF_INET6 : AF_INET);
    if (attempt.code != 0) {
        /* Fixtures look for the text of errno. */
        return err_say(ERR_INVALID, message, "bind: %s: %s; choose another port", attempt.where,
                       strerror(attempt.code));
    }
    if (listener->socket_count + attempt.count > HOST_LISTEN_ADDRESSES) {
        give_up(&attempt);
        return err_say(ERR_INVALID, message, "bind: more than %u addresses", HOST_LISTEN_ADDRESSES);
    }
    if (attempt.count > 0) adopt(listener, loop, &attempt);
    if (attempt.count > 0 || is_optional) return OK;
    return err_say(ERR_INVALID, message,
                   "bind: '%s' is not an address of this machine; the prefix - makes it optional",
                   address->host);
}

enum err host_listener_bind(struct host_listener *listener, uv_loop_t *loop, const char *addresses,
                            uint16_t port, char *message)
{
    if (listener->is_open) return OK;
    for (const char *at = addresses; *at != 0; at += strspn(at, " ")) {
        struct config_address address = {.port = port};
        const size_t size = strcspn(at, " ");
        const bool is_optional = config_parse_bind(slice_of(at, size), &address);
        const enum err err = bind_one(listener, loop, &address, is_optional, message);
        if (err != OK) return err;
        at += size;
    }
    if (listener->is_open) return OK;
    return err_say(ERR_INVALID, message, "bind: this machine has none of the addresses");
}

void host_listener_adopt(struct host_listener *listener, uv_loop_t *loop, int file)
{
    adopt(listener, loop, &(struct attempt){.files = {file}, .count = 1, .is_loopback = true});
}

void host_listener_close(struct host_listener *listener)
{
    if (!listener->is_open) return;
    listener->is_open = false;
    listener->is_due = false;
    drop_spare(listener);
    for (uint32_t i = 0; i < listener->socket_count; i++) {
        uv_close((uv_handle_t *)&listener->sockets[i].poll, NULL);
        (void)close(listener->sockets[i].file);
    }
}
