#include "client/kv_access.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#define HELLO_SIZE 1024u /* Bounds the handshake commands without user and password. */
#define ERROR_SIZE_MAX 200u

bool kv_access_error(char *why, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)vsnprintf(why, KV_MESSAGE_SIZE, format, args);
    va_end(args);
    return false;
}

static bool is_set(const char *text)
{
    return text != NULL && text[0] != 0;
}

/* ---- password file --------------------------------------------------------------------------- */

/* Extracts the password from the @size bytes of a text file. Returns an error text, or NULL. */
static const char *parse_password(const char *bytes, size_t size, char *password)
{
    if (size >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0) {
        bytes += 3;
        size -= 3;
    }
    while (size > 0 && (bytes[size - 1] == '\n' || bytes[size - 1] == '\r')) size--;
    if (size == 0) return "it is empty";
    if (memchr(bytes, 0, size) != NULL)
        return "it contains NUL bytes, as in UTF-16; save it as UTF-8";
    if (memchr(bytes, '\n', size) != NULL)
        return "it has several lines; it must contain only the password";
    if (size >= KV_PASSWORD_SIZE) return "a password must not exceed 4096 bytes";
    explicit_bzero(password, KV_PASSWORD_SIZE);
    memcpy(password, bytes, size);
    return NULL;
}

/* On failure, returns false, fills @why and keeps the previous password. */
static bool read_password(struct kv_access *access, char *why)
{
    char bytes[KV_PASSWORD_SIZE + 8];
    char text[128];
    size_t size = 0;
    const int fd = open(access->password_file, O_RDONLY | O_CLOEXEC | O_NOCTTY);
    int error = fd < 0 ? errno : 0;
    while (fd >= 0 && error == 0 && size < sizeof bytes) {
        const ssize_t got = read(fd, bytes + size, sizeof bytes - size);
        if (got == 0) break;
        if (got > 0) size += (size_t)got;
        if (got < 0 && errno != EINTR) error = errno;
    }
    if (fd >= 0) (void)close(fd);
    (void)pthread_mutex_lock(&access->guard.mutex);
    const char *problem = error != 0 ? strerror_r(error, text, sizeof text)
                                     : parse_password(bytes, size, access->password);
    (void)pthread_mutex_unlock(&access->guard.mutex);
    explicit_bzero(bytes, sizeof bytes);
    if (problem == NULL) return true;
    return kv_access_error(why, "the password file %s: %s", access->password_file, problem);
}

/* Rereads the password file. A pipe can be read only once. */
static void reload_password(struct kv_access *access, const struct kv_log *log)
{
    char why[KV_MESSAGE_SIZE];
    struct stat file;
    if (access->password_file == NULL) return;
    if (stat(access->password_file, &file) == 0 && !S_ISREG(file.st_mode)) return;
    if (!read_password(access, why)) kv_log(log, "%s; using the previously loaded version", why);
}

/* ---- creation and release -------------------------------------------------------------------- */

static size_t size_of(const char *text)
{
    return is_set(text) ? strlen(text) + 1 : 0;
}

static const char *copy_string(char **buffer, const char *text)
{
    if (!is_set(text)) return NULL;
    const char *copy = memcpy(*buffer, text, size_of(text));
    *buffer += size_of(text);
    return copy;
}

static bool load(struct kv_access *access, const struct kv_options *options, char *why)
{
    if (is_set(options->password) && is_set(options->password_file)) {
        return kv_access_error(why,
                               "both a password and a password file are given; give one of them");
    }
    if (size_of(options->password) > KV_PASSWORD_SIZE)
        return kv_access_error(why, "a password must not exceed 4096 bytes");
    if (size_of(options->tls_server_name) > 256)
        return kv_access_error(why, "a server name must not exceed 255 bytes");
    if (is_set(options->tls_key_file) && !is_set(options->tls_cert_file)) {
        return kv_access_error(why, "a key is given without its certificate; give both");
    }
    if (is_set(options->password)) {
        memcpy(access->password, options->password, size_of(options->password));
    }
    if (access->password_file != NULL && !read_password(access, why)) return false;
    (void)pthread_mutex_lock(&access->guard.mutex);
    const bool done = !access->has_tls || kv_trust_reload(access, why);
    (void)pthread_mutex_unlock(&access->guard.mutex);
    return done;
}

enum kv_err kv_access_create(const struct kv_options *options, struct kv_access **access, char *why)
{
    const struct kv_allocator allocator = options->allocator;
    const size_t tls_size = size_of(options->tls_ca_file) + size_of(options->tls_cert_file) +
                            size_of(options->tls_key_file) + size_of(options->tls_server_name);
    const size_t login_size = size_of(options->user) + size_of(options->password_file);
    const bool has_tls = options->tls != 0 || tls_size > 0;
    const bool has_login = is_set(options->password) || login_size > 0;
    *access = NULL;
    if (!has_tls && !has_login) return KV_OK;
    struct kv_access *created = allocator.resize(allocator.context, NULL,
                                                 sizeof *created + tls_size + login_size);
    if (created == NULL) {
        (void)snprintf(why, KV_MESSAGE_SIZE, "no memory for the options");
        return KV_ERR_NOMEM;
    }
    *created = (struct kv_access){
        .allocator = allocator, .owner_count = 1, .has_tls = has_tls, .has_login = has_login};
    char *buffer = created->texts;
    created->ca_file = copy_string(&buffer, options->tls_ca_file);
    created->cert_file = copy_string(&buffer, options->tls_cert_file);
    created->key_file = copy_string(&buffer, options->tls_key_file);
    created->server_name = copy_string(&buffer, options->tls_server_name);
    created->user = copy_string(&buffer, options->user);
    created->password_file = copy_string(&buffer, options->password_file);
    if (created->key_file == NULL) created->key_file = created->cert_file;
    if (created->user == NULL) created->user = "default";
    kv_guard_init(&created->guard);
    *access = created;
    return load(created, options, why) ? KV_OK : KV_ERR_INVALID;
}

struct kv_access *kv_access_share(struct kv_access *access)
{
    if (access != NULL) access->owner_count++;
    return access;
}

void kv_access_release(struct kv_access *access)
{
    if (access == NULL || --access->owner_count > 0) return;
    (void)pthread_mutex_lock(&access->guard.mutex);
    kv_trust_close(access);
    (void)pthread_mutex_unlock(&access->guard.mutex);
    kv_guard_close(&access->guard);
    explicit_bzero(access->password, sizeof access->password);
    (void)access->allocator.resize(access->allocator.context, access, 0);
}

/* ---- authentication -------------------------------------------------------------------------- */

bool kv_access_has_user(const struct kv_access *access)
{
    return access != NULL && (access->has_login || access->cert_file != NULL);
}

bool kv_access_hello(struct kv_access *access, struct kv_batch *batch, const struct kv_log *log)
{
    char password[KV_PASSWORD_SIZE];
    struct kv_bytes args[5] = {KV_TEXT("HELLO"), KV_TEXT("3"), KV_TEXT("AUTH")};
    if (access == NULL || !access->has_login) return kv_batch_add(batch, true, args, 2) == KV_OK;
    reload_password(access, log);
    (void)pthread_mutex_lock(&access->guard.mutex);
    memcpy(password, access->password, sizeof password);
    (void)pthread_mutex_unlock(&access->guard.mutex);
    args[3] = kv_text(access->user);
    args[4] = kv_text(password);
    /* A buffer that grew later would leave the password behind in freed memory. */
    const bool done = kv_buffer_reserve(batch->allocator, &batch->out,
                                        args[3].size + args[4].size + HELLO_SIZE) &&
                      kv_batch_add(batch, true, args, 5) == KV_OK;
    explicit_bzero(password, sizeof password);
    return done;
}

static bool contains_password(struct kv_access *access, struct slice text)
{
    (void)pthread_mutex_lock(&access->guard.mutex);
    const size_t size = strlen(access->password);
    const bool found = size > 0 && memmem(text.data, text.size, access->password, size) != NULL;
    (void)pthread_mutex_unlock(&access->guard.mutex);
    return found;
}

/* Files and environment variables often pick up invisible characters or shell quotes. */
static const char *password_hint(struct kv_access *access)
{
    const char *hint = "";
    (void)pthread_mutex_lock(&access->guard.mutex);
    const char *password = access->password;
    const size_t size = strlen(password);
    if (size > 0 && strchr(" \t\r\n", password[size - 1]) != NULL) {
        hint = "; the password ends with whitespace, which counts as part of it";
    } else if (size > 0 && strchr(" \t\r\n", password[0]) != NULL) {
        hint = "; the password begins with whitespace, which counts as part of it";
    } else if (size > 2 && strchr("\"'", password[0]) != NULL &&
               password[size - 1] == password[0]) {
        hint = "; the password is in quotes, which count as part of it";
    }
    (void)pthread_mutex_unlock(&access->guard.mutex);
    return hint;
}

bool kv_access_hello_error(struct kv_access *access, const char *address, struct slice text,
                           char *why)
{
    const bool has_login = access != NULL && access->has_login;
    const bool is_permanent = kv_unwelcome(text);
    if (has_login && kv_begins(text, "WRONGPASS")) {
        (void)snprintf(why, KV_MESSAGE_SIZE,
                       "WRONGPASS %s rejected the user %.64s: the password is wrong, or the user "
                       "is unknown or disabled%s",
                       address, access->user, password_hint(access));
        return true;
    }
    if (!has_login && kv_begins(text, "NOAUTH")) {
        (void)snprintf(
            why, KV_MESSAGE_SIZE, "NOAUTH %s wants a user and a password%s", address,
            kv_access_has_user(access)
                ? ": the client certificate names no user, or one that is unknown or disabled"
                : "");
        return true;
    }
    /* Servers quote the arguments of a command that they do not know. */
    if (has_login && (kv_begins(text, "ERR unknown") || kv_begins(text, "NOPROTO"))) {
        (void)snprintf(why, KV_MESSAGE_SIZE, "%s: the server cannot authenticate with HELLO 3",
                       address);
        return true;
    }
    if (has_login && contains_password(access, text)) text = slice_text("authentication failed");
    (void)snprintf(
        why, KV_MESSAGE_SIZE, "%s%s%.*s", is_permanent ? "" : address, is_permanent ? "" : ": ",
        (int)(text.size < ERROR_SIZE_MAX ? text.size : ERROR_SIZE_MAX), (const char *)text.data);
    return is_permanent;
}
