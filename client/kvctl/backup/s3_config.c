#include "client/kvctl/backup/s3_config.h"

#include <stdio.h>

#include "client/kvctl/backup/s3_profile.h"
#include "storage/base/input.h"

#define DNS_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789-"
#define NAME_CHARACTERS DNS_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZ_"
#define STALL_MS 10000u
#define ATTEMPTS 6

static bool consists_of(const char *text, const char *characters)
{
    return text[strspn(text, characters)] == 0;
}

static enum err parse_location(const char *location, struct s3_config *config, char *message)
{
    char text[S3_PATH_SIZE];
    const bool fits = s3_copy_value(input_trim(slice_text(location)), text, sizeof text);
    char *rest = text;
    const char *bucket = strsep(&rest, "/");
    if (!fits || strspn(bucket, NAME_CHARACTERS) == 0 ||
        !consists_of(bucket, NAME_CHARACTERS ".") || strchr(location, '?') != NULL ||
        !s3_copy_value(slice_text(bucket), config->bucket, sizeof config->bucket)) {
        return err_say(ERR_INVALID, message,
                       "an S3 URL must be s3://BUCKET/PREFIX; name the server with --endpoint, and "
                       "the credentials and region in AWS_* variables");
    }
    char *end = config->prefix;
    for (const char *part; (part = strsep(&rest, "/")) != NULL;) {
        if (strcmp(part, ".") == 0 || strcmp(part, "..") == 0) {
            return err_say(ERR_INVALID, message,
                           "the prefix of an S3 URL must not contain '%s' between slashes", part);
        }
        if (part[0] == 0) continue;
        end = mempcpy(end, part, strlen(part));
        *end++ = '/';
    }
    return OK;
}

static enum err load_limits(const struct s3_profile *profile, struct s3_config *config,
                            char *message)
{
    const struct slice timeout = s3_getenv("KVCTL_S3_TIMEOUT");
    const struct slice attempts = s3_profile_get(profile, "AWS_MAX_ATTEMPTS", "max_attempts");
    if (timeout.size > 0 && (input_ms(timeout, &config->stall_ms) != NULL ||
                             config->stall_ms < 1000 || config->stall_ms > 600000)) {
        return err_say(ERR_INVALID, message, "KVCTL_S3_TIMEOUT must be a duration from 1s to 10m");
    }
    if (attempts.size > 0 &&
        (!slice_int64(attempts, &config->attempts_max) || config->attempts_max < 1)) {
        return err_say(ERR_INVALID, message, "AWS_MAX_ATTEMPTS must be a positive number");
    }
    return OK;
}

static enum err load_region(const struct s3_profile *profile, struct s3_config *config,
                            char *message)
{
    struct slice region = s3_getenv("AWS_REGION");
    if (region.size == 0) region = s3_profile_get(profile, "AWS_DEFAULT_REGION", "region");
    if (region.size == 0) region = slice_text("us-east-1");
    if (s3_copy_value(region, config->region, sizeof config->region) &&
        consists_of(config->region, NAME_CHARACTERS))
        return OK;
    return err_say(ERR_INVALID, message,
                   "the region is invalid; set AWS_REGION to a name such as eu-west-1");
}

static struct slice find_endpoint(const struct s3_profile *profile, const char *variable,
                                  const char *key)
{
    struct slice url = s3_getenv(variable);
    if (url.size == 0) url = s3_profile_get(profile, "AWS_ENDPOINT_URL", key);
    return url.size > 0 ? url : s3_profile_get(profile, NULL, "endpoint_url");
}

/* Without a @configured URL, uses that of Amazon's @service. An invalid URL becomes "", which does not parse. */
static void resolve_endpoint(const struct s3_profile *profile, struct slice configured,
                             const char *service, const char *region, char url[S3_URL_SIZE])
{
    const bool is_fips = slice_equal_fold(
        s3_profile_get(profile, "AWS_USE_FIPS_ENDPOINT", "use_fips_endpoint"), "true");
    const bool is_dual = strcmp(service, "s3") == 0 &&
                         slice_equal_fold(s3_profile_get(profile, "AWS_USE_DUALSTACK_ENDPOINT",
                                                         "use_dualstack_endpoint"),
                                          "true");
    /* The regular STS endpoints of GovCloud are its FIPS endpoints. */
    const bool is_regular = !is_fips ||
                            (strcmp(service, "sts") == 0 && strncmp(region, "us-gov-", 7) == 0);
    (void)snprintf(url, S3_URL_SIZE, "https://%s%s%s.%s.amazonaws.com%s", service,
                   is_regular ? "" : "-fips", is_dual ? ".dualstack" : "", region,
                   strncmp(region, "cn-", 3) == 0 ? ".cn" : "");
    if (configured.size > 0) (void)s3_copy_value(configured, url, S3_URL_SIZE);
}

static enum err load_endpoints(const struct s3_profile *profile, const char *option,
                               struct s3_config *config, char *message)
{
    char text[S3_URL_SIZE];
    struct slice url = input_trim(slice_text(option != NULL ? option : ""));
    const char *origin = url.size > 0 ? "--endpoint" : "the endpoint (AWS_ENDPOINT_URL)";
    if (url.size == 0) url = find_endpoint(profile, "AWS_ENDPOINT_URL_S3", "s3.endpoint_url");
    resolve_endpoint(profile, url, "s3", config->region, text);
    resolve_endpoint(profile, find_endpoint(profile, "AWS_ENDPOINT_URL_STS", "sts.endpoint_url"),
                     "sts", config->region, config->sts_url);
    if (s3_http_parse_url(text, origin, &config->endpoint, message) != OK) return ERR_INVALID;
    if (config->endpoint.has_query)
        return err_say(ERR_INVALID, message, "%s must not contain ? or #", origin);

    /* Amazon's wildcard certificate does not cover bucket names with dots. */
    const struct slice style = s3_profile_get(profile, NULL, "s3.addressing_style");
    config->is_path_style = !slice_equal_fold(style, "virtual") &&
                            (url.size > 0 || slice_equal_fold(style, "path") ||
                             !consists_of(config->bucket, DNS_CHARACTERS));
    if (config->is_path_style) return OK;
    (void)snprintf(text, sizeof text, "%s.%s", config->bucket, config->endpoint.host);
    if (s3_copy_value(slice_text(text), config->endpoint.host, S3_HOST_SIZE)) return OK;
    return err_say(ERR_INVALID, message, "the host name in %s is too long", origin);
}

enum err s3_config_load(const char *location, const char *endpoint, struct s3_config *config,
                        char *message)
{
    struct s3_profile profile;
    *config = (struct s3_config){.stall_ms = STALL_MS, .attempts_max = ATTEMPTS};
    s3_profile_open(&profile);
    const struct slice ca_file = s3_profile_get(&profile, "AWS_CA_BUNDLE", "ca_bundle");
    enum err err = parse_location(location, config, message);
    if (err == OK) err = load_limits(&profile, config, message);
    if (err == OK) err = load_region(&profile, config, message);
    if (err == OK) err = load_endpoints(&profile, endpoint, config, message);
    if (err == OK && !s3_copy_value(ca_file, config->ca_file, sizeof config->ca_file)) {
        err = err_say(ERR_INVALID, message, "AWS_CA_BUNDLE must be the path of a file");
    }
    s3_profile_close(&profile);
    return err;
}
