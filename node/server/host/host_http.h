/* host_http.h - a small HTTP/1.1 server for health checks, metrics and the status page.
 *
 * GET and HEAD only, one request on a connection, no body in, everything bounded: HOST_HTTP_REQUEST_MAX bytes of
 * request, HOST_HTTP_CONNECTIONS_MAX connections, HOST_HTTP_TIMEOUT_MS from the first byte in to the last byte out.
 * What is answered comes from one function; this module knows no page. */
#ifndef KV_SERVER_HOST_HOST_HTTP_H
#define KV_SERVER_HOST_HOST_HTTP_H

#include <uv.h>

#include "node/server/host/host_listen.h"
#include "node/server/host/host_socket.h"
#include "node/server/host/host_tls_accept.h"
#include "node/server/http_login.h"
#include "storage/base/bytes.h"
#include "storage/base/list.h"

#define HOST_HTTP_REQUEST_MAX 8192u
#define HOST_HTTP_PATH_MAX 255u
#define HOST_HTTP_CONNECTIONS_MAX 64u
#define HOST_HTTP_TIMEOUT_MS 5000u
#define HOST_HTTP_THROTTLES 4096u /* shared by all addresses, */
#define HOST_HTTP_KNOWN_MAX 64u /* except this many recent ones that have sent the right password */

/* ---- requests: no input or output ----------------------------------------------------------------------- */

struct host_http_request {
    char path[HOST_HTTP_PATH_MAX + 1]; /* without the query; begins with '/' */
    bool is_head;                      /* HEAD: what GET answers, without the body */
    struct slice host, authorization;  /* values of these headers, borrowed from the input */
    /* FlashKV-Authorization, from the web UI's login form. It leaves Authorization to http-password or a proxy. Another
     * site cannot make a browser send it, because the preflight request fails. */
    struct slice login;
    bool is_browser; /* by its headers */
};

/* Reads the head of a request. Returns
 *   OK           it is whole and asks for @request->path
 *   ERR_MORE     a valid beginning
 *   ERR_INVALID  not HTTP/1.0 or 1.1: answer 400
 *   ERR_AGAIN    whole, but no GET or HEAD: answer 405
 *   ERR_TOO_BIG  longer than HOST_HTTP_REQUEST_MAX, or its path is too long: answer 431 */
enum err host_http_parse(struct slice input, struct host_http_request *request);

/* ---- the server ----------------------------------------------------------------------------------------- */

struct host_http {
    uv_loop_t *loop;
    const struct config *config;
    struct host_listener listener, tls_listener;
    struct host_tls_accept tls_accept;
    struct list connections; /* oldest first, which is also the order of their deadlines */
    uint32_t count;
    uint32_t count_max;
    uv_timer_t timer;
    /* Fills @body (empty) and @type with what @path shows; returns the HTTP status, 404 for no such page. The path "*"
     * stands for a client of the Redis protocol: the body alone is sent. The visitor may see the keys of @user, or none
     * if that is NULL. */
    int (*answer)(void *context, const struct user *user, const char *path, struct buf *body,
                  const char **type);
    void *context;
    struct core *core; /* for the ACL users; may be NULL */
    /* Requests that wait for a password check. The timer causes event loop iterations while there are any. */
    uint32_t waiting_count;
    uv_timer_t waiting_timer;
    struct http_login_audited audited;
    struct http_login_tolerated tolerated;
    /* Wrong passwords by address (node/acl/throttle.h). A scraper has a throttle of its own, which guesses from
     * other addresses cannot exhaust, however many these are. */
    uint64_t seed;
    uint64_t throttles[HOST_HTTP_THROTTLES];
    struct host_http_known {
        uint64_t origin, paid_ms;
        uint64_t seen_ms; /* with the right password; 0: this entry is free */
    } known[HOST_HTTP_KNOWN_MAX];
};

void host_http_init(struct host_http *http, uv_loop_t *loop);
/* Keeps @config. Errors as host_listener_open. Nobody is served before answer is set and host_http_turn was called. */
enum err host_http_listen(struct host_http *http, struct config *config, char *message);
/* Before the first turn, if a listener has TLS. Keeps both. */
void host_http_secure(struct host_http *http, const struct host_trust *trust,
                      struct core_tls *stats);
void host_http_turn(struct host_http *http); /* after each turn: accepts, and checks passwords */
uint64_t host_http_kernel_size(const struct host_http *http); /* the memory of its socket buffers */
void host_http_close(struct host_http *http);

#endif
