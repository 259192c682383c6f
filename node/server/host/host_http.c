#include "node/server/host/host_http.h"

#include <stdio.h>

#include "node/acl/login.h"
#include "node/acl/throttle.h"
#include "node/server/host/host_access.h"
#include "node/server/host/host_buffers.h"
#include "storage/base/check.h"
#include "storage/base/hash.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"

#define WAITING_POLL_MS 10u
#define PLAIN_TEXT "text/plain; charset=utf-8"

/* The page takes files and metrics from this listener alone, and none of its scripts can turn text into markup. No
 * other site may frame or embed it. */
static const char careful_headers[] =
    "Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n"
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'\r\n"
    "X-Frame-Options: DENY\r\nReferrer-Policy: no-referrer\r\n"
    "Cross-Origin-Resource-Policy: same-origin\r\nCross-Origin-Opener-Policy: same-origin\r\n";

struct http_connection {
    struct host_socket socket; /* first */
    struct host_http *http;
    struct host_tls_pending caller;
    uint64_t origin; /* host_socket_origin() */
    uint64_t deadline_ms;
    struct list all;
    struct buf out;                   /* the whole response */
    uint64_t sent_size;               /* of out */
    struct host_http_request request; /* once it is complete; borrows from `in` */
    bool is_waiting;                  /* for `login`, or else for the http-password throttle */
    struct http_login *login;
    bool is_login_required;
    bool is_allowed;   /* without the login */
    bool is_guess;     /* it has a wrong http-password, and the throttle has not been charged */
    bool offers_login; /* the response tells the web UI to offer its login form */
    bool is_answered;
    bool is_ended;    /* the end was sent; what still comes is thrown away */
    bool is_deserted; /* the client has sent its end */
    uint32_t in_size;
    uint8_t in[HOST_HTTP_REQUEST_MAX];
};

/* ---- requests ------------------------------------------------------------------------------------------- */

/* The end of the head: behind the first empty line. 0: it is not there yet. Bare line feeds count as line ends. */
static uint64_t head_end(struct slice input)
{
    for (uint64_t i = 0; i + 1 < input.size; i++) {
        if (input.data[i] != '\n') continue;
        if (input.data[i + 1] == '\n') return i + 2;
        if (input.data[i + 1] == '\r' && i + 2 < input.size && input.data[i + 2] == '\n') {
            return i + 3;
        }
    }
    return 0;
}

/* The text up to the next @end in @rest; *@rest becomes what follows. False: there is none. */
static bool cut(struct slice *rest, uint8_t end, struct slice *part)
{
    const uint8_t *at = rest->size > 0 ? memchr(rest->data, end, rest->size) : NULL;
    if (at == NULL) return false;
    *part = slice_of(rest->data, (uint64_t)(at - rest->data));
    *rest = slice_of(at + 1, rest->size - part->size - 1);
    return true;
}

static bool is_method(struct slice text)
{
    if (text.size == 0 || text.size > 16) return false;
    for (uint64_t i = 0; i < text.size; i++) {
        if (text.data[i] < 'A' || text.data[i] > 'Z') return false;
    }
    return true;
}

/* @line: "GET /path?query HTTP/1.1", without its end. */
static enum err parse_line(struct slice line, struct host_http_request *request)
{
    struct slice method;
    struct slice target;
    if (line.size > 0 && line.data[line.size - 1] == '\r') line.size--;
    if (!cut(&line, ' ', &method) || !cut(&line, ' ', &target)) return ERR_INVALID;
    if (!is_method(method)) return ERR_INVALID;
    if (!slice_equal(line, slice_text("HTTP/1.1")) && !slice_equal(line, slice_text("HTTP/1.0"))) {
        return ERR_INVALID;
    }
    request->is_head = slice_equal(method, slice_text("HEAD"));
    if (!request->is_head && !slice_equal(method, slice_text("GET"))) return ERR_AGAIN;
    if (target.size == 0 || target.data[0] != '/') return ERR_INVALID;
    const uint8_t *query = memchr(target.data, '?', target.size);
    if (query != NULL) target.size = (uint64_t)(query - target.data);
    if (target.size > HOST_HTTP_PATH_MAX) return ERR_TOO_BIG;
    for (uint64_t i = 0; i < target.size; i++) {
        if (target.data[i] <= 0x20 || target.data[i] >= 0x7f) return ERR_INVALID;
    }
    memcpy(request->path, target.data, target.size);
    request->path[target.size] = 0;
    return OK;
}

static void parse_headers(struct slice rest, struct host_http_request *request)
{
    for (struct slice line, name; cut(&rest, '\n', &line);) {
        if (!cut(&line, ':', &name)) continue;
        const struct slice value = input_trim(line);
        const bool is_mozilla = value.size >= 8 && memcmp(value.data, "Mozilla/", 8) == 0;
        if (slice_equal_fold(name, "host")) request->host = value;
        if (slice_equal_fold(name, "authorization")) request->authorization = value;
        if (slice_equal_fold(name, "flashkv-authorization")) request->login = value;
        /* In some browsers a script can change the first. */
        request->is_browser |= slice_equal_fold(name, "user-agent") && is_mozilla;
        request->is_browser |= slice_equal_fold(name, "accept-language");
    }
}

enum err host_http_parse(struct slice input, struct host_http_request *request)
{
    struct slice line;
    *request = (struct host_http_request){.is_head = false};
    if (input.size > HOST_HTTP_REQUEST_MAX) return ERR_TOO_BIG;
    /* What cannot become a method is refused at once: some other protocol knocks at this port. */
    for (uint64_t i = 0; i < input.size && input.data[i] != ' '; i++) {
        if (!is_method(slice_of(input.data, i + 1))) return ERR_INVALID;
    }
    if (head_end(input) == 0) return input.size < HOST_HTTP_REQUEST_MAX ? ERR_MORE : ERR_TOO_BIG;
    input.size = head_end(input);
    if (!cut(&input, '\n', &line)) return ERR_INVALID;
    parse_headers(input, request);
    return parse_line(line, request);
}

/* ---- connections ---------------------------------------------------------------------------------------- */

static void on_closed(uv_handle_t *handle)
{
    struct http_connection *connection = handle->data;
    host_socket_close(&connection->socket);
    buf_close(&connection->out);
    password_wipe(slice_of(connection->in, sizeof connection->in));
    mem_free(connection);
}

static void end_wait(struct http_connection *connection);

static void close_now(struct http_connection *connection)
{
    if (uv_is_closing((const uv_handle_t *)&connection->socket.tcp)) return;
    end_wait(connection);
    list_remove(&connection->all);
    host_tls_accept_remove(&connection->caller);
    connection->http->count--;
    host_buffers_abandon(host_socket_handle(&connection->socket), false);
    uv_close((uv_handle_t *)&connection->socket.tcp, on_closed);
}

static void arm(struct host_http *http);

static void on_timer(uv_timer_t *timer)
{
    struct host_http *http = timer->data;
    while (!list_empty(&http->connections)) {
        struct http_connection *first = LIST_ITEM(http->connections.next, struct http_connection,
                                                  all);
        if (first->deadline_ms > uv_now(http->loop)) break;
        close_now(first);
    }
    arm(http);
}

static void arm(struct host_http *http)
{
    if (list_empty(&http->connections)) return;
    const struct http_connection *first = LIST_ITEM(http->connections.next, struct http_connection,
                                                    all);
    const uint64_t now = uv_now(http->loop);
    const uint64_t left = first->deadline_ms > now ? first->deadline_ms - now : 0;
    (void)uv_timer_start(&http->timer, on_timer, left, 0);
}

static const char *reason_of(int status)
{
    switch (status) {
    case 200: return "OK";
    case 400: return "Bad Request";
    case 401: return "Unauthorized";
    case 403: return "Forbidden";
    case 404: return "Not Found";
    case 405: return "Method Not Allowed";
    case 429: return "Too Many Requests";
    case 431: return "Request Header Fields Too Large";
    case 503: return "Service Unavailable";
    default: return "Internal Server Error";
    }
}

static void send_more(struct http_connection *connection)
{
    struct host_socket *socket = &connection->socket;
    const struct buf *out = &connection->out;
    if (connection->sent_size < out->size) {
        connection->sent_size += host_socket_send(socket, out->data + connection->sent_size,
                                                  out->size - connection->sent_size, 65536);
    }
    if (socket->is_broken) {
        close_now(connection);
        return;
    }
    if (connection->sent_size < out->size || host_socket_is_writing(socket)) return;
    connection->is_ended = true; /* The client closes, or the time runs out. */
    host_socket_finish(socket);
    if (connection->is_deserted) close_now(connection);
}

static void on_written(struct host_socket *socket)
{
    struct http_connection *connection = (struct http_connection *)(void *)socket;
    socket->is_write_blocked = false;
    if (connection->is_answered) send_more(connection);
}

static void respond(struct http_connection *connection, int status, const char *type,
                    struct slice body, bool is_head)
{
    struct buf *out = &connection->out;
    connection->is_answered = true;
    buf_printf(out, "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nContent-Length: %llu\r\n", status,
               reason_of(status), type, (unsigned long long)body.size);
    if (status == 401) buf_text(out, "WWW-Authenticate: Basic realm=\"kv\", charset=\"UTF-8\"\r\n");
    if (status == 429) buf_text(out, "Retry-After: 1\r\n");
    if (connection->offers_login) buf_text(out, "FlashKV-Login: available\r\n");
    if (status == 405) buf_text(out, "Allow: GET, HEAD\r\n");
    buf_printf(out, "%sConnection: close\r\n\r\n", careful_headers);
    if (!is_head) buf_append(out, body.data, body.size);
    send_more(connection);
}

/* Responds with one line: @why, or else the name of @status. */
static void refuse(struct http_connection *connection, int status, const char *why)
{
    struct buf body = {0};
    buf_printf(&body, "%s\n", why != NULL ? why : reason_of(status));
    respond(connection, status, PLAIN_TEXT, buf_slice(&body), connection->request.is_head);
    buf_close(&body);
}

/* The response has only keys that @user, which may be NULL, may see. */
static void answer(struct http_connection *connection, const struct user *user)
{
    const struct host_http *http = connection->http;
    struct buf body = {0};
    const char *type = PLAIN_TEXT;
    const int status = http->answer(http->context, user, connection->request.path, &body, &type);
    if (body.size == 0) buf_printf(&body, "%s\n", reason_of(status));
    respond(connection, status, type, buf_slice(&body), connection->request.is_head);
    buf_close(&body);
}

/* ---- authentication ------------------------------------------------------------------------------------- */

static uint64_t *throttle_of(struct host_http *http, uint64_t origin)
{
    for (uint32_t i = 0; i < HOST_HTTP_KNOWN_MAX; i++) {
        struct host_http_known *known = &http->known[i];
        if (known->seen_ms != 0 && known->origin == origin) return &known->paid_ms;
    }
    return &http->throttles[hash64_seeded(&origin, sizeof origin, http->seed) %
                            HOST_HTTP_THROTTLES];
}

/* @origin has sent the right password. Its failures stay: others may share its address. */
static void remember(struct host_http *http, uint64_t origin, uint64_t paid_ms)
{
    struct host_http_known *entry = &http->known[0];
    for (uint32_t i = 0; i < HOST_HTTP_KNOWN_MAX && entry->origin != origin; i++) {
        struct host_http_known *known = &http->known[i];
        if (known->origin == origin || known->seen_ms < entry->seen_ms) entry = known;
    }
    *entry = (struct host_http_known){
        .origin = origin, .paid_ms = paid_ms, .seen_ms = uv_now(http->loop)};
}

static struct host_access_client visitor_of(const struct http_connection *connection)
{
    struct host_http *http = connection->http;
    const struct host_tls *tls = connection->socket.tls;
    const char *user = tls != NULL && tls->is_certified ? tls->names : NULL;
    return (struct host_access_client){
        .is_loopback = host_socket_is_loopback(&connection->socket),
        .is_tls = tls != NULL,
        .is_certified = tls != NULL && tls->is_certified && !host_tls_is_revoked(tls),
        .is_disabled = user != NULL && login_find_enabled(http->core, user) == NULL,
        .is_throttled = !throttle_allows(*throttle_of(http, connection->origin),
                                         uv_now(http->loop)),
        .has_passwords = http->core != NULL && http_login_is_possible(http->core),
    };
}

/* An ACL user's password is a wrong http-password, and counts as one unless it proves valid. Returns whether the
 * throttle would allow another guess if all undecided ones from the same address failed. */
static bool has_room_for_guess(const struct http_connection *connection)
{
    struct host_http *http = connection->http;
    const uint64_t now_ms = uv_now(http->loop);
    uint64_t paid_ms = *throttle_of(http, connection->origin);
    LIST_EACH(const struct http_connection, other, &http->connections, all) {
        if (other->is_guess && other->origin == connection->origin)
            throttle_charge(&paid_ms, now_ms);
    }
    return throttle_allows(paid_ms, now_ms);
}

static void on_waiting_timer(uv_timer_t *timer)
{
    (void)timer; /* host_http_turn() follows. */
}

/* Nothing is read meanwhile, so the request stays in place. */
static void begin_wait(struct http_connection *connection)
{
    struct host_http *http = connection->http;
    if (connection->is_waiting) return;
    connection->is_waiting = true;
    (void)uv_read_stop((uv_stream_t *)&connection->socket.tcp);
    if (http->waiting_count++ > 0) return;
    (void)uv_timer_start(&http->waiting_timer, on_waiting_timer, WAITING_POLL_MS, WAITING_POLL_MS);
}

/* Also for a request that did not wait. */
static void end_wait(struct http_connection *connection)
{
    struct host_http *http = connection->http;
    if (connection->is_guess)
        throttle_charge(throttle_of(http, connection->origin), uv_now(http->loop));
    connection->is_guess = false;
    http_login_destroy(connection->login);
    connection->login = NULL;
    if (connection->is_waiting && --http->waiting_count == 0)
        (void)uv_timer_stop(&http->waiting_timer);
    connection->is_waiting = false;
}

/* Returns the user that the visitor would be on the client port. http-password is no credential there. */
static const struct user *user_of(const struct http_connection *connection)
{
    const struct core *core = connection->http->core;
    const struct host_tls *tls = connection->socket.tls;
    if (core == NULL) return NULL;
    if (tls != NULL && tls->is_certified && tls->names != NULL)
        return host_tls_is_revoked(tls) ? NULL : login_find_enabled(core, tls->names);
    return login_find_anonymous(core, host_socket_is_loopback(&connection->socket));
}

/* A browser prompts after a 401, which must not cover the web UI's own form. */
static int login_failure_status(const struct http_connection *connection,
                                enum authenticate_result result)
{
    if (result == AUTHENTICATE_WRONG) return connection->request.login.size > 0 ? 403 : 401;
    return result == AUTHENTICATE_THROTTLED ? 429 : 503;
}

/* Responds, unless the password check must be resumed later. */
static void run_login(struct http_connection *connection)
{
    struct host_http *http = connection->http;
    const struct user *user = NULL;
    const enum authenticate_result result = http_login_run(connection->login, &http->audited,
                                                           &user);
    if (result == AUTHENTICATE_LATER) return;
    if (result != AUTHENTICATE_OK && !connection->is_login_required) {
        answer(connection, user_of(connection));
        return;
    }
    if (result != AUTHENTICATE_OK) {
        refuse(connection, login_failure_status(connection, result),
               result == AUTHENTICATE_WRONG ? "wrong user name or password, or the user is disabled"
                                            : strchr(authenticate_error(result), ' ') + 1);
        return;
    }

    struct buf why = {0};
    if (connection->request.login.size == 0) connection->is_guess = false;
    remember(http, connection->origin, *throttle_of(http, connection->origin));
    if (connection->is_allowed ||
        http_login_permits(connection->login, connection->request.path, &why)) {
        answer(connection, user);
    } else {
        buf_u8(&why, 0);
        refuse(connection, 403, (const char *)why.data);
    }
    buf_close(&why);
}

/* Starts the password check of an ACL user if the request needs one. Otherwise, returns the reason for rejecting the
 * request's credentials, or NULL. */
static const char *start_login(struct http_connection *connection,
                               struct host_access_client visitor, int status)
{
    struct host_http *http = connection->http;
    const struct host_http_request *request = &connection->request;
    struct host_access_credentials credentials;
    char address[HOST_SOCKET_NAME_SIZE];
    const enum host_access_login login = host_access_find_login(http->config, request, visitor,
                                                                status, &credentials);
    connection->is_login_required = login == HOST_ACCESS_REQUIRED_LOGIN;
    const char *refusal = connection->is_login_required
                              ? host_access_login_refusal(http->config, request, visitor)
                              : NULL;
    if (login != HOST_ACCESS_NO_LOGIN && refusal == NULL) {
        host_socket_name(&connection->socket, address);
        connection->login = http_login_create(http->core, address, credentials.name,
                                              credentials.password);
    }
    if (login == HOST_ACCESS_OPTIONAL_LOGIN &&
        !http_login_make_optional(connection->login, &http->tolerated, http->seed)) {
        http_login_destroy(connection->login);
        connection->login = NULL;
    }
    password_wipe(slice_of(credentials.bytes, sizeof credentials.bytes));
    return refusal;
}

/* Responds to a complete request, or makes it wait. */
static void authorize(struct http_connection *connection)
{
    struct host_http *http = connection->http;
    const struct host_http_request *request = &connection->request;
    const struct host_access_client visitor = visitor_of(connection);
    const bool is_attempt = host_access_is_attempt(http->config, request, visitor);
    if (is_attempt && !visitor.is_throttled && !has_room_for_guess(connection)) {
        begin_wait(connection);
        return;
    }

    const char *why = "";
    const int status = host_access_check(http->config, request, visitor, &why);
    connection->is_allowed = status == 200;
    connection->is_guess = is_attempt && status == 401;
    connection->offers_login = request->is_browser &&
                               host_access_login_refusal(http->config, request, visitor) == NULL;
    if (is_attempt && status == 200)
        remember(http, connection->origin, *throttle_of(http, connection->origin));

    const char *refusal = start_login(connection, visitor, status);
    if (connection->login != NULL) {
        begin_wait(connection); /* The check needs the time of an iteration of the core. */
    } else if (refusal != NULL && request->login.size > 0) {
        refuse(connection, 403, refusal);
    } else if (status == 200) {
        answer(connection, user_of(connection));
    } else {
        char text[512];
        const bool adds_reason = refusal != NULL && strcmp(refusal, why) != 0;
        (void)snprintf(text, sizeof text, "%s%s%s", why, adds_reason ? "; " : "",
                       adds_reason ? refusal : "");
        refuse(connection, status, text);
    }
}

/* ---- reading -------------------------------------------------------------------------------------------- */

/* Sends a RESP error to a Redis client that has connected to the HTTP port. */
static void turn_away_client(struct http_connection *connection)
{
    const char *type = "";
    struct host_http *http = connection->http;
    connection->is_answered = true;
    (void)http->answer(http->context, NULL, "*", &connection->out, &type);
    send_more(connection);
}

/* False: *@bytes are not yet those of a request, or never will be. */
static bool unwrap(struct http_connection *connection, struct slice *bytes)
{
    if (connection->caller.tls_accept == NULL) {
        if (host_socket_receive(&connection->socket, bytes) != HOST_TLS_FAILED) return true;
        close_now(connection);
        return false;
    }
    const enum host_tls_accept_verdict verdict = host_tls_accept_read(&connection->caller, bytes);
    if (verdict == HOST_TLS_ACCEPT_PLAIN && bytes->data[0] == '*') {
        turn_away_client(connection);
    } else if (verdict == HOST_TLS_ACCEPT_PLAIN) {
        refuse(connection, 400, "this port requires TLS: use https://");
    } else if (verdict == HOST_TLS_ACCEPT_REFUSED) {
        connection->is_answered = true; /* by an alert, which a reset would overtake */
        send_more(connection);
    }
    return verdict == HOST_TLS_ACCEPT_ENTER;
}

static void on_expelled(struct host_socket *socket, bool is_plain)
{
    if (!is_plain) close_now((struct http_connection *)(void *)socket);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct http_connection *connection = handle->data;
    (void)suggested;
    /* What comes behind the request is thrown away; the room is used again for that. */
    if (connection->is_answered) connection->in_size = 0;
    *buffer = uv_buf_init((char *)connection->in + connection->in_size,
                          (unsigned)(sizeof connection->in - connection->in_size));
    STATIC_CHECK(HOST_TLS_ACCEPT_READ_SIZE <= HOST_HTTP_REQUEST_MAX,
                 "the reads of host_tls_accept fit");
    if (connection->caller.tls_accept != NULL)
        buffer->len = host_tls_accept_read_size(&connection->caller);
}

static void on_read(uv_stream_t *socket, ssize_t size, const uv_buf_t *buffer)
{
    struct http_connection *connection = socket->data;
    if (size == UV_ENOBUFS) return; /* on_alloc(): more of it in the next turn. */
    if (size < 0) {
        /* A client that only ended its own half still gets its answer. */
        (void)uv_read_stop(socket);
        connection->is_deserted = true;
        if (!connection->is_answered || connection->is_ended) close_now(connection);
        return;
    }
    if (size == 0 || connection->is_answered) return;
    struct slice bytes = slice_of(buffer->base, (uint64_t)size);
    if (!unwrap(connection, &bytes) || bytes.size == 0) return;
    const uint64_t room = sizeof connection->in - connection->in_size;
    if (bytes.size > room) bytes.size = room;
    memmove(connection->in + connection->in_size, bytes.data, bytes.size);
    connection->in_size += (uint32_t)bytes.size;
    if (connection->in[0] == '*') {
        turn_away_client(connection);
        return;
    }
    switch (host_http_parse(slice_of(connection->in, connection->in_size), &connection->request)) {
    case OK: authorize(connection); break;
    case ERR_MORE: return;
    case ERR_AGAIN: refuse(connection, 405, NULL); return;
    case ERR_TOO_BIG: refuse(connection, 431, NULL); return;
    default: refuse(connection, 400, NULL); return;
    }
    if (connection->is_answered) end_wait(connection);
}

static void resume_waiting(struct host_http *http)
{
    LIST_EACH(struct http_connection, connection, &http->connections, all) {
        if (!connection->is_waiting) continue;
        (connection->login != NULL ? run_login : authorize)(connection);
        if (!connection->is_answered || !connection->is_waiting) continue; /* It may be closed. */
        end_wait(connection);
        (void)uv_read_start((uv_stream_t *)&connection->socket.tcp, on_alloc, on_read);
    }
}

static uint32_t count_from(const struct host_http *http, uint64_t origin)
{
    uint32_t count = 0;
    LIST_EACH(const struct http_connection, connection, &http->connections, all) {
        count += connection->origin == origin;
    }
    return count;
}

/* There is one too many: @newest, unless another address has more. No client may lock out health probes. */
static struct http_connection *surplus(struct http_connection *newest)
{
    const struct host_http *http = newest->http;
    const uint32_t own = count_from(http, newest->origin);
    LIST_EACH(struct http_connection, connection, &http->connections, all) {
        if (count_from(http, connection->origin) > own) return connection;
    }
    return newest;
}

static void accept_one(struct host_listener *listener)
{
    struct host_http *http = listener->owner;
    struct http_connection *connection = mem_zero(sizeof *connection);
    connection->http = http;
    list_init(&connection->all);
    if (host_socket_init(&connection->socket, http->loop, on_written) != 0) {
        mem_free(connection);
        return;
    }
    connection->socket.tcp.data = connection;
    const bool was_empty = list_empty(&http->connections);
    list_append(&http->connections, &connection->all);
    http->count++;
    connection->deadline_ms = uv_now(http->loop) + HOST_HTTP_TIMEOUT_MS;
    if (was_empty) arm(http);
    const int code = host_listener_take(listener, &connection->socket.tcp);
    if (code != 0) {
        close_now(connection);
        return;
    }
    const enum config_listener kind = listener == &http->listener ? CONFIG_HTTP : CONFIG_TLS_HTTP;
    host_buffers_limit(host_socket_handle(&connection->socket), HOST_BUFFERS_TIGHT_SIZE);
    host_socket_save_remote(&connection->socket);
    connection->origin = host_socket_origin(&connection->socket);
    connection->caller = (struct host_tls_pending){.socket = &connection->socket, .listener = kind};
    if (config_takes_tls(http->config, kind))
        host_tls_accept_add(&http->tls_accept, &connection->caller);
    (void)uv_read_start((uv_stream_t *)&connection->socket.tcp, on_alloc, on_read);
    if (http->count > http->count_max) close_now(surplus(connection));
}

/* ---- life ----------------------------------------------------------------------------------------------- */

void host_http_init(struct host_http *http, uv_loop_t *loop)
{
    *http = (struct host_http){
        .loop = loop, .count_max = HOST_HTTP_CONNECTIONS_MAX, .seed = uv_hrtime()};
    list_init(&http->connections);
    http->listener.accept = accept_one;
    http->listener.owner = http;
    http->tls_listener = http->listener;
    host_tls_accept_init(&http->tls_accept, loop);
    CHECK(uv_timer_init(loop, &http->timer) == 0);
    http->timer.data = http;
    CHECK(uv_timer_init(loop, &http->waiting_timer) == 0);
}

enum err host_http_listen(struct host_http *http, struct config *config, char *message)
{
    http->config = config;
    const enum err err = host_listener_open(&http->listener, http->loop, "http", &config->http,
                                            message);
    if (err != OK) return err;
    return host_listener_open(&http->tls_listener, http->loop, "tls-http", &config->tls_http,
                              message);
}

void host_http_secure(struct host_http *http, const struct host_trust *trust,
                      struct core_tls *stats)
{
    /* Never demanded: probes of health have no certificate. */
    const bool is_asked = http->config->tls_auth_clients != CONFIG_CERTIFY_NO;
    http->tls_accept.setup = (struct host_tls_accept_setup){
        .config = http->config,
        .trust = trust,
        .stats = stats,
        .certify = is_asked ? CONFIG_CERTIFY_OPTIONAL : CONFIG_CERTIFY_NO,
        .count_max = http->count_max * 3 / 4,
        .expel = on_expelled,
    };
}

void host_http_turn(struct host_http *http)
{
    if (http->waiting_count > 0) resume_waiting(http);
    if (http->config->tls_cert_file[0] == 0) {
        host_listener_turn(&http->listener);
        return;
    }
    host_tls_accept_turn(&http->tls_accept);
    host_tls_accept_listen(config_takes_tls(http->config, CONFIG_HTTP) ? &http->tls_accept : NULL,
                           &http->listener);
    host_tls_accept_listen(&http->tls_accept, &http->tls_listener);
}

uint64_t host_http_kernel_size(const struct host_http *http)
{
    uint64_t size = 0;
    LIST_EACH(const struct http_connection, connection, &http->connections, all)
        size += host_buffers_measure(host_socket_handle(&connection->socket));
    return size;
}

void host_http_close(struct host_http *http)
{
    host_listener_close(&http->listener);
    host_listener_close(&http->tls_listener);
    host_tls_accept_close(&http->tls_accept);
    while (!list_empty(&http->connections)) {
        close_now(LIST_ITEM(http->connections.next, struct http_connection, all));
    }
    uv_close((uv_handle_t *)&http->timer, NULL);
    uv_close((uv_handle_t *)&http->waiting_timer, NULL);
}
