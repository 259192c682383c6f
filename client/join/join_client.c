#include "node/server/host/join_client.h"

#include <inttypes.h>
#include <stdio.h>
#include <uv.h>

#include "client/kv.h"
#include "node/replication/log_backoff.h"
#include "node/replication/plaintext_guard.h"
#include "node/server/host/host_log.h"
#include "raft/wire.h"

#define RETRY_MS 1000u
#define LOG_INTERVAL_MS 15000u
#define LOG_INTERVAL_MAX_MS 600000u

/* False also if the node does not report its status to this user. */
static bool is_encrypted(struct kv *kv)
{
    const struct kv_bytes name = kv_text("KV.STATUS");
    const struct kv_reply *reply = NULL;
    if (kv_command(kv, KV_READ, &name, 1, &reply) != KV_OK || reply == NULL) return false;
    for (size_t i = 0; i < reply->count; i += 2) {
        const struct kv_reply *field = &reply->items[i];
        if (field->type == KV_STRING && strcmp(field->data, "encryption_key_id") == 0) return true;
    }
    return false;
}

/* OK: @admission is the cluster's reply. Otherwise @why describes what the node is waiting for. */
static enum err request_join(struct kv *kv, const struct config *config, uint64_t directory_id,
                             struct buf *admission, const char **why)
{
    char directory[24];
    char level[8];
    const struct kv_reply *reply = NULL;
    (void)snprintf(directory, sizeof directory, "%" PRIu64, directory_id);
    (void)snprintf(level, sizeof level, "%u", WIRE_LEVEL);
    const struct kv_bytes args[] = {
        kv_text("KV.JOIN"), kv_text(config->name), kv_text(config->advertise_peer),
        kv_text(directory), kv_text(level),        kv_text(PLAINTEXT_GUARD_OPTION)};
    const size_t count = sizeof args / sizeof args[0];
    const bool lacks_key = config->encryption_key_file[0] == 0 && !config->allow_plaintext;
    enum kv_err err = kv_command(kv, KV_READ, args, lacks_key ? count : count - 1, &reply);

    /* Releases up to 0.5 lack the last argument, so this node decides. */
    if (lacks_key && err != KV_OK && strstr(kv_message(kv), "wrong number of arguments") != NULL) {
        *why = PLAINTEXT_GUARD_REASON;
        if (is_encrypted(kv)) return ERR_AGAIN;
        err = kv_command(kv, KV_READ, args, count - 1, &reply);
    }
    *why = kv_message(kv);
    if (err != KV_OK || reply == NULL || reply->data == NULL) return ERR_AGAIN;
    buf_append(admission, reply->data, reply->size);
    return OK;
}

static const char *null_if_empty(const char *text)
{
    return text[0] != 0 ? text : NULL;
}

/* Assumes that the other nodes are configured like this one. */
static void set_credentials(const struct config *config, struct kv_options *options)
{
    options->password = null_if_empty(config->join_password[0] != 0 ? config->join_password
                                                                    : config->requirepass);
    if (options->password != NULL) options->user = config->join_user;
    if (config->tls_cert_file[0] == 0) return;
    options->tls = 1;
    options->tls_ca_file = null_if_empty(config->tls_ca_file);
    if (config->tls_auth_clients != CONFIG_CERTIFY_YES) return;
    options->tls_cert_file = config->tls_cert_file;
    options->tls_key_file = null_if_empty(config->tls_key_file);
}

enum err join_client_await_admission(const struct config *config, uint64_t directory_id,
                                     struct host_keys *keys, struct buf *admission)
{
    struct kv_options options;
    struct kv *kv = NULL;
    struct log_backoff log_backoff = {0};
    char logged[256] = "";
    const char *why = "";
    kv_options_init(&options);
    options.nodes = config->join;
    set_credentials(config, &options);
    host_log_printf(1, "joining", "joining the cluster at %s as %s, peers at %s", config->join,
                    config->name, config->advertise_peer);
    if (kv_connect(&options, &kv) == KV_ERR_NOMEM) return ERR_IO;
    while (request_join(kv, config, directory_id, admission, &why) != OK) {
        const char *text = strncmp(why, "WAIT ", 5) == 0 ? why + 5 : why; /* strip the error code */
        if (strncmp(logged, text, sizeof logged - 1) != 0) log_backoff = (struct log_backoff){0};
        if (log_backoff_due(&log_backoff, uv_hrtime() / 1000000, LOG_INTERVAL_MS,
                            LOG_INTERVAL_MAX_MS)) {
            const bool is_auth_error = strstr(text, "NOAUTH") != NULL ||
                                       strstr(text, "WRONGPASS") != NULL ||
                                       strstr(text, "NOPERM") != NULL;
            host_log_printf(2, "join_waits", "waiting to join: %s%s", text,
                            is_auth_error ? " (see the options join-user and join-password)" : "");
            (void)snprintf(logged, sizeof logged, "%s", text);
        }
        uv_sleep(RETRY_MS); /* Signals end the wait (host_signal.h). */
        host_keys_poll(keys);
    }
    kv_close(kv);
    return OK;
}
