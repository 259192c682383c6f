#include "node/server/host/host_access.h"

#include <openssl/evp.h>
#include <openssl/sha.h>

#include "storage/base/check.h"
#include "storage/base/input.h"

/* Compares hashes, so that timing does not reveal how much of a guess was right. */
static bool is_password(struct slice given, const char *password)
{
    uint8_t hashes[2][SHA256_DIGEST_LENGTH];
    CHECK(SHA256(given.data, given.size, hashes[0]) != NULL);
    CHECK(SHA256((const uint8_t *)password, strlen(password), hashes[1]) != NULL);
    return CRYPTO_memcmp(hashes[0], hashes[1], sizeof hashes[0]) == 0;
}

/* @encoded is "user:password" in Base64. The user name is ignored. */
static bool is_basic_password(struct slice encoded, const char *password)
{
    uint8_t pair[HOST_HTTP_REQUEST_MAX];
    if (encoded.size < 4 || encoded.size > sizeof pair) return false;
    const int padding = (encoded.data[encoded.size - 1] == '=') +
                        (encoded.data[encoded.size - 2] == '=');
    const int size = EVP_DecodeBlock(pair, encoded.data, (int)encoded.size) - padding;
    const uint8_t *colon = size > 0 ? memchr(pair, ':', (size_t)size) : NULL;
    const bool matches = colon != NULL &&
                         is_password(slice_of(colon + 1, (uint64_t)(pair + size - colon - 1)),
                                     password);
    OPENSSL_cleanse(pair, encoded.size);
    return matches;
}

static bool is_authorized(struct slice header, const char *password)
{
    const uint8_t *space = header.size > 0 ? memchr(header.data, ' ', header.size) : NULL;
    if (space == NULL) return false;
    const struct slice scheme = slice_of(header.data, (uint64_t)(space - header.data));
    const struct slice rest = input_trim(slice_of(space, header.size - scheme.size));
    if (slice_equal_fold(scheme, "bearer")) return is_password(rest, password);
    return slice_equal_fold(scheme, "basic") && is_basic_password(rest, password);
}

/* Defends against DNS rebinding: a site can point its name at 127.0.0.1, and a browser then lets that site read
 * these pages. An attacker cannot own an IP literal, a name without a dot, or a name that the operator configured. */
static bool is_our_host(const struct config *config, struct slice header)
{
    char host[ADDRESS_SIZE_MAX + 1] = "";
    if (header.size >= sizeof host) return false;
    if (header.size > 0) memcpy(host, header.data, header.size);
    host[strcspn(host, ":")] = 0;
    const char *dot = strrchr(host, '.');
    if (dot == NULL || host[strspn(host, "0123456789.")] == 0) return true;
    return strcasecmp(dot, ".localhost") == 0 || strcasecmp(host, config->http.host) == 0 ||
           strcasecmp(host, config->name) == 0;
}

static bool needs_no_password(const struct host_http_request *request,
                              struct host_access_client visitor)
{
    return strcmp(request->path, "/healthz") == 0 || strcmp(request->path, "/readyz") == 0 ||
           (visitor.is_certified && !visitor.is_disabled);
}

bool host_access_is_attempt(const struct config *config, const struct host_http_request *request,
                            struct host_access_client visitor)
{
    return config->http_password[0] != 0 && request->authorization.size > 0 &&
           !needs_no_password(request, visitor);
}

int host_access_check(const struct config *config, const struct host_http_request *request,
                      struct host_access_client visitor, const char **why)
{
    if (needs_no_password(request, visitor)) return 200;
    if (visitor.is_throttled && host_access_is_attempt(config, request, visitor)) {
        *why = "too many wrong passwords came from this address: try again in a second";
        return 429;
    }
    if (config->http_password[0] != 0) {
        *why = "this page needs http-password: use Basic authentication with any user, or a Bearer "
               "token";
        return is_authorized(request->authorization, config->http_password) ? 200 : 401;
    }
    if (visitor.is_disabled) {
        *why = "the user that the client certificate names is off or does not exist: see ACL LIST";
        return 403;
    }
    if (config->insecure) return 200;
    if (!visitor.is_loopback) {
        *why = "other machines need a client certificate, or http-password, which is not set";
        return 403;
    }
    if (visitor.is_tls || !request->is_browser || is_our_host(config, request->host)) return 200;
    *why = "browsers must request this page at localhost or an IP address; for other host names "
           "set http-password";
    return 403;
}
