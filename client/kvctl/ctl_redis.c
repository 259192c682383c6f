#include "client/kvctl/ctl_redis.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "client/kv_broker.h"
#include "storage/base/limits.h"

#define READ_SIZE (256u * KIB)
#define KEPT_SIZE (32u * MIB)
#define WORDS_MAX 6u
#define SHOWN_SIZE_MAX 300 /* of a server's error */

static const struct resp_node null = {.kind = RESP_NULL, .span = 1};

void ctl_redis_fail(struct ctl_redis *redis, enum ctl_redis_state state, const char *format, ...)
{
    va_list arguments;
    if (redis->state != CTL_REDIS_OPEN) return;
    redis->state = state;
    va_start(arguments, format);
    (void)vsnprintf(redis->why, sizeof redis->why, format, arguments);
    va_end(arguments);
}

/* ---- bytes ----------------------------------------------------------------------------------- */

static bool await(const struct ctl_redis *redis, short events)
{
    struct pollfd slot = {.fd = redis->fd, .events = events};
    return TEMP_FAILURE_RETRY(poll(&slot, 1, (int)redis->url->timeout_ms)) > 0;
}

static void fail_connection(struct ctl_redis *redis)
{
    const char *reason = ERR_reason_error_string(ERR_get_error());
    ctl_redis_fail(redis, CTL_REDIS_LOST, "the connection broke (%s)",
                   reason != NULL ? reason : "closed by the peer");
    ERR_clear_error();
}

/* Waits after an OpenSSL call that made no progress. */
static void await_retry(struct ctl_redis *redis)
{
    if (!BIO_should_retry(redis->bio)) {
        fail_connection(redis);
    } else if (!await(redis, BIO_should_read(redis->bio) ? POLLIN : POLLOUT)) {
        ctl_redis_fail(redis, CTL_REDIS_LOST, "no answer in time");
    }
}

static void send_all(struct ctl_redis *redis)
{
    for (size_t at = 0; at < redis->out.size && redis->state == CTL_REDIS_OPEN;) {
        size_t size = 0;
        if (BIO_write_ex(redis->bio, redis->out.data + at, redis->out.size - at, &size) == 1) {
            at += size;
        } else {
            await_retry(redis);
        }
    }
    redis->out.size = 0;
}

static bool receive(struct ctl_redis *redis)
{
    if (redis->taken_size > 0) buf_shift(&redis->in, redis->taken_size);
    redis->taken_size = 0;
    buf_trim(&redis->in, KEPT_SIZE);
    const int size = BIO_read(redis->bio, buf_reserve(&redis->in, READ_SIZE), READ_SIZE);
    if (size > 0) redis->in.size += (uint64_t)size;
    return size > 0;
}

bool ctl_redis_has_more(struct ctl_redis *redis)
{
    if (redis->state != CTL_REDIS_OPEN) return false;
    if (redis->taken_size < redis->in.size || receive(redis)) return true;
    if (!BIO_should_retry(redis->bio)) fail_connection(redis);
    return false;
}

/* ---- commands -------------------------------------------------------------------------------- */

void ctl_redis_put(struct ctl_redis *redis, const char *words, struct slice last)
{
    struct slice args[WORDS_MAX + 1];
    uint32_t count = 0;
    for (; *words != 0; words += strspn(words, " ")) {
        CHECK(count < WORDS_MAX);
        args[count] = slice_of(words, strcspn(words, " "));
        words += args[count++].size;
    }
    if (last.data != NULL) args[count++] = last;
    resp_put_command(&redis->out, args, count);
}

/* The DUMP of a collection may be longer than any string that resp_read() takes. */
static bool is_bulk(struct slice bytes, struct slice *text)
{
    const uint8_t *end = bytes.data[0] == RESP_BULK ? memchr(bytes.data, '\n', bytes.size) : NULL;
    int64_t size = 0;
    if (end == NULL || end[-1] != '\r') return false;
    if (!slice_int64(slice_of(bytes.data + 1, (uint64_t)(end - bytes.data) - 2), &size))
        return false;
    *text = slice_of(end + 1, (uint64_t)size);
    return size >= 0;
}

/* Returns NULL if the reply is incomplete. */
static const struct resp_node *parse_reply(struct ctl_redis *redis)
{
    struct slice text;
    if (redis->taken_size == redis->in.size) return NULL;
    const struct slice left = slice_of(redis->in.data + redis->taken_size,
                                       redis->in.size - redis->taken_size);
    if (is_bulk(left, &text)) {
        const uint64_t size = (uint64_t)(text.data - left.data) + text.size + 2;
        if (size > left.size) return NULL;
        redis->taken_size += size;
        redis->bulk = (struct resp_node){.kind = RESP_BULK, .text = text, .span = 1};
        return &redis->bulk;
    }
    const enum resp_status status = resp_read(&redis->reply, left);
    if (status == RESP_MORE) return NULL;
    if (status != RESP_OK) {
        ctl_redis_fail(redis, CTL_REDIS_REFUSED, "its reply is not valid RESP");
        return &null;
    }
    redis->taken_size += redis->reply.size;
    return redis->reply.nodes;
}

const struct resp_node *ctl_redis_read(struct ctl_redis *redis)
{
    send_all(redis);
    while (redis->state == CTL_REDIS_OPEN) {
        const struct resp_node *reply = parse_reply(redis);
        if (reply != NULL) return reply;
        if (!receive(redis)) await_retry(redis);
    }
    return &null;
}

const struct resp_node *ctl_redis_check(struct ctl_redis *redis, const struct resp_node *reply,
                                        const char *name)
{
    const struct slice text = reply->text;
    if (reply->kind != RESP_ERROR) return reply;
    const bool needs_auth = text.size >= 6 && memcmp(text.data, "NOAUTH", 6) == 0;
    const char *advice = needs_auth && redis->url->is_target
                             ? " Give the password in the URL, or as KVCTL_TARGET_PASS"
                             : " Give the password in the URL, or as KVCTL_SOURCE_PASS";
    ctl_redis_fail(redis, CTL_REDIS_REFUSED, "it refuses %s: %.*s%s", name,
                   text.size < SHOWN_SIZE_MAX ? (int)text.size : SHOWN_SIZE_MAX,
                   (const char *)text.data, needs_auth ? advice : "");
    return &null;
}

const struct resp_node *ctl_redis_expect(struct ctl_redis *redis, const char *name)
{
    return ctl_redis_check(redis, ctl_redis_read(redis), name);
}

const struct resp_node *ctl_redis_call(struct ctl_redis *redis, const char *words,
                                       struct slice last)
{
    ctl_redis_put(redis, words, last);
    return ctl_redis_expect(redis, words);
}

const struct resp_node *ctl_redis_item(const struct resp_node *array, uint64_t at)
{
    const struct resp_node *item = array + 1;
    for (; at > 0 && item < array + array->span; at--) item += item->span;
    return item < array + array->span ? item : &null;
}

const struct resp_node *ctl_redis_field(const struct resp_node *array, const char *name)
{
    for (const struct resp_node *at = array + 1; at + 1 < array + array->span;
         at += 1 + at[1].span) {
        if (slice_equal_fold(at->text, name)) return at + 1;
    }
    return &null;
}

/* ---- connecting ------------------------------------------------------------------------------ */

/* Returns 0 or an errno value. */
static int open_socket(struct ctl_redis *redis, const struct addrinfo *target)
{
    const int one = 1;
    int error = 0;
    socklen_t size = sizeof error;
    redis->fd = socket(target->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (redis->fd < 0) return errno;
    (void)setsockopt(redis->fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    if (connect(redis->fd, target->ai_addr, target->ai_addrlen) != 0) error = errno;
    if (error == EINPROGRESS) {
        error = ETIMEDOUT;
        if (await(redis, POLLOUT)) (void)getsockopt(redis->fd, SOL_SOCKET, SO_ERROR, &error, &size);
    }
    return error;
}

/* Likewise. */
static int dial_one(struct ctl_redis *redis, const struct addrinfo *target)
{
    int error = 0;
    if (kv_broker_is_active()) {
        redis->fd = broker_connect();
    } else {
        error = open_socket(redis, target);
    }
    if (redis->fd < 0) return errno;
    if (error == 0) redis->bio = BIO_new_socket(redis->fd, BIO_CLOSE);
    if (redis->bio != NULL) return 0;
    (void)close(redis->fd);
    return error != 0 ? error : ENOMEM;
}

static void dial(struct ctl_redis *redis)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV};
    struct addrinfo *found = NULL;
    int error = getaddrinfo(redis->url->host, redis->url->port, &hints, &found);
    if (error != 0) {
        ctl_redis_fail(redis, CTL_REDIS_LOST, "%s", gai_strerror(error));
        return;
    }
    for (const struct addrinfo *at = found; at != NULL && redis->bio == NULL; at = at->ai_next) {
        error = dial_one(redis, at);
    }
    freeaddrinfo(found);
    if (redis->bio == NULL) ctl_redis_fail(redis, CTL_REDIS_LOST, "%s", strerror(error));
}

/* Returns the file that failed to load, or NULL. */
static const char *load_files(SSL_CTX *context, const struct ctl_redis_url *url)
{
    const char *key_file = url->key_file != NULL ? url->key_file : url->cert_file;
    if (url->ca_file == NULL) {
        /* If none can be loaded, no server is trusted. */
        (void)SSL_CTX_set_default_verify_paths(context);
    } else if (SSL_CTX_load_verify_file(context, url->ca_file) != 1) {
        return url->ca_file;
    }
    if (url->cert_file == NULL) return NULL;
    if (SSL_CTX_use_certificate_chain_file(context, url->cert_file) != 1) return url->cert_file;
    return SSL_CTX_use_PrivateKey_file(context, key_file, SSL_FILETYPE_PEM) == 1 ? NULL : key_file;
}

static bool expect_host(SSL *ssl, const char *host)
{
    if (X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(ssl), host) == 1) return true;
    return SSL_set1_host(ssl, host) == 1 && SSL_set_tlsext_host_name(ssl, (uintptr_t)host) == 1;
}

static void handshake(struct ctl_redis *redis)
{
    SSL *ssl = NULL;
    (void)BIO_get_ssl(redis->bio, &ssl);
    SSL_set_verify(ssl, SSL_VERIFY_PEER, NULL);
    if (SSL_set_min_proto_version(ssl, TLS1_2_VERSION) != 1 ||
        !expect_host(ssl, redis->url->server_name != NULL ? redis->url->server_name
                                                          : redis->url->host)) {
        fail_connection(redis);
    }
    while (redis->state == CTL_REDIS_OPEN && BIO_do_handshake(redis->bio) != 1) {
        const long verdict = SSL_get_verify_result(ssl);
        if (verdict != X509_V_OK) {
            ctl_redis_fail(redis, CTL_REDIS_REFUSED,
                           "its certificate is not trusted (%s); use a host name that it lists, "
                           "and give its CA with --%s-cacert",
                           X509_verify_cert_error_string(verdict),
                           redis->url->is_target ? "target" : "source");
        }
        await_retry(redis);
    }
}

static void start_tls(struct ctl_redis *redis)
{
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    const char *bad_file = context != NULL ? load_files(context, redis->url) : NULL;
    BIO *filter = context != NULL && bad_file == NULL ? BIO_new_ssl(context, 1) : NULL;
    SSL_CTX_free(context);
    if (bad_file != NULL) {
        ctl_redis_fail(redis, CTL_REDIS_REFUSED,
                       "%s cannot be read, or is not a matching PEM certificate or key", bad_file);
    }
    if (filter == NULL) {
        fail_connection(redis);
        return;
    }
    redis->bio = BIO_push(filter, redis->bio);
    handshake(redis);
}

/* The server's error text is not shown, because it may quote the password. */
static void authenticate(struct ctl_redis *redis)
{
    struct slice args[3] = {slice_text("AUTH"), slice_text(redis->url->user)};
    const uint32_t count = args[1].size > 0 ? 3 : 2;
    args[count - 1] = slice_text(redis->url->password);
    resp_put_command(&redis->out, args, count);
    if (ctl_redis_read(redis)->kind == RESP_ERROR) {
        ctl_redis_fail(
            redis, CTL_REDIS_REFUSED,
            "authentication failed: the user or password is wrong, or the server requires none");
    }
    explicit_bzero(redis->out.data, redis->out.capacity);
}

void ctl_redis_open(struct ctl_redis *redis, const struct ctl_redis_url *url)
{
    ctl_redis_close(redis);
    redis->state = CTL_REDIS_OPEN;
    redis->url = url;
    dial(redis);
    if (redis->state == CTL_REDIS_OPEN && url->has_tls) start_tls(redis);
    if (url->password[0] != 0 || url->user[0] != 0) authenticate(redis);
}

void ctl_redis_close(struct ctl_redis *redis)
{
    BIO_free_all(redis->bio);
    buf_close(&redis->out);
    buf_close(&redis->in);
    resp_reply_close(&redis->reply);
    *redis = (struct ctl_redis){.state = CTL_REDIS_CLOSED};
}
