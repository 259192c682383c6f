/* Parses the URL of an import source or export target. */
#include "client/kvctl/ctl_redis.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

/* Decodes %XX. Returns false if the text does not fit in @size bytes or contains a NUL. */
static bool decode(const char *at, const char *end, char *out, size_t size)
{
    for (; at < end; at++, out++) {
        if (--size == 0) return false;
        *out = *at;
        if (*at == '%' && end - at > 2 && isxdigit((uint8_t)at[1]) && isxdigit((uint8_t)at[2])) {
            const char digits[] = {at[1], at[2], 0};
            *out = (char)strtol(digits, NULL, 16);
            at += 2;
        }
        if (*out == 0) return false;
    }
    *out = 0;
    return true;
}

/* Without a colon, the text is the password, as in redis-cli. */
static bool parse_userinfo(const char *at, const char *end, struct ctl_redis_url *url)
{
    const char *colon = memchr(at, ':', (size_t)(end - at));
    if (colon != NULL && !decode(at, colon, url->user, sizeof url->user)) return false;
    return decode(colon != NULL ? colon + 1 : at, end, url->password, sizeof url->password);
}

static const char *parse_address(const char *at, const char *end, struct ctl_redis_url *url)
{
    const bool is_v6 = *at == '[';
    const char *host_end = at + strcspn(at, is_v6 ? "]/" : ":/");
    int64_t port = 0;
    if ((is_v6 && *host_end != ']') || host_end == at + is_v6 ||
        !decode(at + is_v6, host_end, url->host, sizeof url->host)) {
        return "its host is missing or malformed; put an IPv6 address in brackets";
    }
    at = host_end + is_v6;
    if (at != end && (*at != ':' || !decode(at + 1, end, url->port, sizeof url->port) ||
                      !ctl_number(kv_text(url->port), 1, UINT16_MAX, &port))) {
        return "its port must be a number from 1 to 65535";
    }
    (void)snprintf(url->address, sizeof url->address, is_v6 ? "[%s]:%s" : "%s:%s", url->host,
                   url->port);
    return NULL;
}

const char *ctl_redis_url_parse(const char *text, struct ctl_redis_url *url)
{
    static const char *const schemes[] = {"redis://", "rediss://", "valkey://", "valkeys://"};
    const char *at = NULL;
    *url = (struct ctl_redis_url){.port = "6379", .database = -1};
    for (size_t i = 0; i < sizeof schemes / sizeof schemes[0]; i++) {
        if (strncasecmp(text, schemes[i], strlen(schemes[i])) != 0) continue;
        at = text + strlen(schemes[i]);
        url->has_tls = i % 2 == 1;
    }
    if (at == NULL) return "it begins with neither redis:// nor rediss://";
    const char *sign = strrchr(at, '@');
    if (sign != NULL && !parse_userinfo(at, sign, url)) {
        return "its user or password is too long, or contains a NUL byte";
    }
    if (sign != NULL) at = sign + 1;
    const char *path = at + strcspn(at, "/");
    if (strlen(path) > 1 && !ctl_number(kv_text(path + 1), 0, INT32_MAX, &url->database)) {
        return "only the number of a database may follow the address";
    }
    return parse_address(at, path, url);
}

const char *ctl_redis_url_from_args(const struct ctl_args *args, bool is_target,
                                    struct ctl_redis_url *url)
{
    const char *password = getenv(is_target ? "KVCTL_TARGET_PASS" : "KVCTL_SOURCE_PASS");
    const char *error = ctl_redis_url_parse(args->words[0].data, url);
    if (error != NULL) return error;
    if (password != NULL && url->password[0] == 0) {
        (void)snprintf(url->password, sizeof url->password, "%s", password);
    }
    url->ca_file = args->options[is_target ? CTL_TARGET_CACERT : CTL_SOURCE_CACERT].data;
    url->cert_file = args->options[is_target ? CTL_TARGET_CERT : CTL_SOURCE_CERT].data;
    url->key_file = args->options[is_target ? CTL_TARGET_KEY : CTL_SOURCE_KEY].data;
    const bool has_files = url->ca_file != NULL || url->cert_file != NULL || url->key_file != NULL;
    return has_files && !url->has_tls ? "certificates are given, so it must begin with rediss://"
                                      : NULL;
}
