#include "client/kvctl/backup/s3_credentials.h"

#include <arpa/inet.h>
#include <jansson.h>

#include "client/kvctl/backup/s3_process.h"
#include "client/kvctl/backup/s3_profile.h"
#include "client/kvctl/backup/s3_xml.h"
#include "client/kvctl/backup/small_file.h"
#include "client/kvctl/ctl_util.h"
#include "client/kvctl/timestamp.h"
#include "storage/base/input.h"

#define ECS_AGENT "169.254.170.2"
#define EKS_AGENT "169.254.170.23"
#define EKS_AGENT_IPV6 "[fd00:ec2::23]"
#define REPLY_SIZE_MAX 65536u

/* Each provider returns ERR_NOT_FOUND if it is not configured. */
struct chain {
    const struct s3_config *config;
    struct s3_http *http;
    struct s3_credentials *credentials;
    struct s3_profile profile;
    struct buf request;
    struct buf reply;
    char token[S3_TOKEN_SIZE]; /* Authenticates the request to a provider. */
    char reason[ERR_MESSAGE_SIZE];
};

static bool set_keys(struct s3_credentials *credentials, struct slice access_key,
                     struct slice secret_key, struct slice token)
{
    return access_key.size > 0 && secret_key.size > 0 &&
           s3_copy_value(access_key, credentials->access_key, sizeof credentials->access_key) &&
           s3_copy_value(secret_key, credentials->secret_key, sizeof credentials->secret_key) &&
           s3_copy_value(token, credentials->token, sizeof credentials->token);
}

static bool set_expiry(struct s3_credentials *credentials, const char *time)
{
    credentials->expires_ms = 0;
    return time[0] == 0 || timestamp_parse(time, 0, &credentials->expires_ms);
}

static const char *member(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));
    return value != NULL ? value : "";
}

bool s3_credentials_parse_json(struct slice text, struct s3_credentials *credentials)
{
    json_t *object = json_loadb((const char *)text.data, text.size, 0, NULL);
    const char *token = member(object, "SessionToken");
    if (token[0] == 0) token = member(object, "Token");
    const bool is_valid = set_keys(credentials, slice_text(member(object, "AccessKeyId")),
                                   slice_text(member(object, "SecretAccessKey")),
                                   slice_text(token)) &&
                          set_expiry(credentials, member(object, "Expiration"));
    json_decref(object);
    return is_valid;
}

static enum err parse_json_reply(struct chain *chain)
{
    if (s3_credentials_parse_json(buf_slice(&chain->reply), chain->credentials)) return OK;
    return err_say(
        ERR_PERMISSION, chain->reason,
        "expected JSON with AccessKeyId, SecretAccessKey and an optional RFC 3339 Expiration");
}

static enum err from_environment(struct chain *chain)
{
    const struct slice access_key = s3_getenv("AWS_ACCESS_KEY_ID");
    const struct slice secret_key = s3_getenv("AWS_SECRET_ACCESS_KEY");
    if (access_key.size == 0 && secret_key.size == 0) return ERR_NOT_FOUND;
    chain->credentials->provider = "the environment";
    if (set_keys(chain->credentials, access_key, secret_key, s3_getenv("AWS_SESSION_TOKEN")))
        return OK;
    return err_say(ERR_PERMISSION, chain->reason,
                   "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, each to one line");
}

static enum err from_file(struct chain *chain, enum s3_profile_file file)
{
    const struct s3_profile *profile = &chain->profile;
    const struct slice access_key = s3_profile_get_from(profile, file, "aws_access_key_id");
    const struct slice secret_key = s3_profile_get_from(profile, file, "aws_secret_access_key");
    const struct slice token = s3_profile_get_from(profile, file, "aws_session_token");
    if (access_key.size == 0 && secret_key.size == 0) return ERR_NOT_FOUND;
    if (set_keys(chain->credentials, access_key, secret_key, token)) return OK;
    return err_say(ERR_PERMISSION, chain->reason,
                   "set both aws_access_key_id and aws_secret_access_key");
}

static enum err from_process(struct chain *chain)
{
    const struct slice command = s3_profile_get(&chain->profile, NULL, "credential_process");
    if (command.size == 0) return ERR_NOT_FOUND;
    chain->credentials->provider = "credential_process";
    buf_append(&chain->request, command.data, command.size);
    buf_u8(&chain->request, 0);
    const char *reason = s3_process_run((const char *)chain->request.data,
                                        3 * chain->config->stall_ms, &chain->reply);
    if (reason == NULL) return parse_json_reply(chain);
    return err_say(ERR_PERMISSION, chain->reason, "%s; try it in a shell", reason);
}

static enum err from_profile(struct chain *chain)
{
    const struct s3_profile *profile = &chain->profile;
    chain->credentials->provider = "the AWS profile";
    /* Keys next to role_arn belong to a different identity than the role. */
    const bool has_role = s3_profile_get(profile, NULL, "role_arn").size > 0;
    enum err err = has_role ? ERR_NOT_FOUND : from_file(chain, S3_CREDENTIALS_FILE);
    if (err == ERR_NOT_FOUND) err = from_process(chain);
    if (err == ERR_NOT_FOUND && !has_role) err = from_file(chain, S3_CONFIG_FILE);
    if (err != ERR_NOT_FOUND) return err;
    if (has_role || s3_profile_get(profile, NULL, "sso_role_name").size > 0) {
        return err_say(ERR_PERMISSION, chain->reason,
                       "role_arn and SSO are not supported; use a second profile with "
                       "`credential_process = aws configure export-credentials --profile %.*s`",
                       (int)profile->name.size, (const char *)profile->name.data);
    }
    if (!profile->is_named) return ERR_NOT_FOUND;
    return err_say(ERR_PERMISSION, chain->reason, "'%.*s' is missing or has no keys; %s",
                   (int)profile->name.size, (const char *)profile->name.data,
                   profile->error[0] != 0 ? profile->error : "check AWS_PROFILE");
}

static enum err read_token(struct chain *chain, struct slice name)
{
    char path[PATH_MAX];
    (void)s3_copy_value(name, path, sizeof path); /* An invalid path becomes "". */
    const int code = small_file_read_text(path, &chain->reply);
    if (code == 0 && chain->reply.size > 0 &&
        s3_copy_value(input_trim(buf_slice(&chain->reply)), chain->token, sizeof chain->token))
        return OK;
    return err_say(ERR_PERMISSION, chain->reason, "cannot read the token in %s: %s", path,
                   code != 0 ? strerror(code) : "it must be one line");
}

static enum err fetch(struct chain *chain, struct s3_http_request request)
{
    long status = 0;
    char code[64];
    request.reply_size_max = REPLY_SIZE_MAX;
    const enum err err = s3_http_send(chain->http, &request, &status, &chain->reply, chain->reason);
    if (err != OK || status == 200) return err;
    s3_xml_text(buf_slice(&chain->reply), "/Error/Code", code, sizeof code);
    return err_say(status >= 500 || status == 429 ? ERR_IO : ERR_PERMISSION, chain->reason,
                   "HTTP %ld%s%s; check the role and the token", status, code[0] != 0 ? " " : "",
                   code);
}

static enum err parse_sts_reply(struct chain *chain)
{
    struct s3_credentials *found = chain->credentials;
    const struct slice reply = buf_slice(&chain->reply);
    char time[64];
    s3_xml_text(reply, "/Credentials/AccessKeyId", found->access_key, sizeof found->access_key);
    s3_xml_text(reply, "/Credentials/SecretAccessKey", found->secret_key, sizeof found->secret_key);
    s3_xml_text(reply, "/Credentials/SessionToken", found->token, sizeof found->token);
    s3_xml_text(reply, "/Credentials/Expiration", time, sizeof time);
    if (found->access_key[0] != 0 && found->secret_key[0] != 0 && set_expiry(found, time))
        return OK;
    return err_say(ERR_IO, chain->reason, "the reply is malformed; check AWS_ENDPOINT_URL_STS");
}

static enum err from_web_identity(struct chain *chain)
{
    const struct slice token_file = s3_getenv("AWS_WEB_IDENTITY_TOKEN_FILE");
    char role[2048];
    char session[128];
    struct s3_http_url url;
    if (token_file.size == 0) return ERR_NOT_FOUND;
    chain->credentials->provider = "the web identity";
    if (!s3_copy_value(s3_getenv("AWS_ROLE_ARN"), role, sizeof role) || role[0] == 0 ||
        !s3_copy_value(s3_getenv("AWS_ROLE_SESSION_NAME"), session, sizeof session)) {
        return err_say(ERR_PERMISSION, chain->reason,
                       "set a valid AWS_ROLE_ARN, and optionally AWS_ROLE_SESSION_NAME");
    }
    enum err err = s3_http_parse_url(chain->config->sts_url, "AWS_ENDPOINT_URL_STS", &url,
                                     chain->reason);
    if (err == OK) err = read_token(chain, token_file);
    if (err != OK) return err;
    struct buf *form = &chain->request;
    buf_text(form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    s3_http_escape(form, role, false);
    buf_text(form, "&RoleSessionName=");
    s3_http_escape(form, session[0] != 0 ? session : "kvctl", false);
    buf_text(form, "&WebIdentityToken=");
    s3_http_escape(form, chain->token, false);
    err = fetch(chain, (struct s3_http_request){.method = "POST",
                                                .url = chain->config->sts_url,
                                                .body = buf_slice(form)});
    return err == OK ? parse_sts_reply(chain) : err;
}

bool s3_credentials_is_container_url(const struct s3_http_url *url)
{
    static const char *const hosts[] = {"localhost", "[::1]", ECS_AGENT, EKS_AGENT, EKS_AGENT_IPV6};
    uint8_t address[4];
    for (size_t i = 0; i < sizeof hosts / sizeof hosts[0]; i++) {
        if (streq(url->host, hosts[i])) return true;
    }
    return url->is_https || (inet_pton(AF_INET, url->host, address) == 1 && address[0] == 127);
}

static enum err from_container(struct chain *chain)
{
    const struct slice relative = s3_getenv("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
    const struct slice uri = relative.size > 0 ? relative
                                               : s3_getenv("AWS_CONTAINER_CREDENTIALS_FULL_URI");
    const struct slice token_file = s3_getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
    char text[S3_URL_SIZE];
    struct s3_http_url url;
    if (uri.size == 0) return ERR_NOT_FOUND;
    chain->credentials->provider = "the container endpoint";
    (void)snprintf(text, sizeof text, "%s%.*s", relative.size > 0 ? "http://" ECS_AGENT : "",
                   (int)uri.size, (const char *)uri.data);
    if (s3_http_parse_url(text, "its URI", &url, chain->reason) != OK) return ERR_PERMISSION;
    if (!s3_credentials_is_container_url(&url)) {
        return err_say(
            ERR_PERMISSION, chain->reason,
            "AWS_CONTAINER_CREDENTIALS_FULL_URI must use https, loopback, or the ECS or EKS agent");
    }
    if (!s3_copy_value(s3_getenv("AWS_CONTAINER_AUTHORIZATION_TOKEN"), chain->token,
                       sizeof chain->token)) {
        return err_say(ERR_PERMISSION, chain->reason,
                       "AWS_CONTAINER_AUTHORIZATION_TOKEN must be one line");
    }
    if (token_file.size > 0 && read_token(chain, token_file) != OK) return ERR_PERMISSION;
    if (chain->token[0] != 0) buf_printf(&chain->request, "Authorization: %s\n", chain->token);
    const struct s3_http_request request = {
        .method = "GET", .url = text, .headers = buf_slice(&chain->request), .is_direct = true};
    const enum err err = fetch(chain, request);
    return err == OK ? parse_json_reply(chain) : err;
}

enum err s3_credentials_load(const struct s3_config *config, struct s3_http *http,
                             struct s3_credentials *credentials, char *message)
{
    struct chain chain = {.config = config, .http = http, .credentials = credentials};
    *credentials = (struct s3_credentials){0};
    s3_profile_open(&chain.profile);
    enum err err = from_environment(&chain);
    if (err == ERR_NOT_FOUND) err = from_web_identity(&chain);
    if (err == ERR_NOT_FOUND) err = from_profile(&chain);
    if (err == ERR_NOT_FOUND) err = from_container(&chain);
    if (err == ERR_NOT_FOUND) {
        err = err_say(ERR_PERMISSION, message,
                      "no credentials%s%s; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or see "
                      "docs/operating/object-stores.md",
                      chain.profile.error[0] != 0 ? ": " : "", chain.profile.error);
    } else if (err != OK) {
        err = err_say(err, message, "no credentials from %s: %s", credentials->provider,
                      chain.reason);
    }
    s3_profile_close(&chain.profile);
    small_file_wipe(&chain.request);
    small_file_wipe(&chain.reply);
    explicit_bzero(chain.token, sizeof chain.token);
    return err;
}
