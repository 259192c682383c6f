#include "node/metrics/status.h"

#include <inttypes.h>
#include <stdio.h>

#include "node/acl/login.h"
#include "node/acl/users.h"
#include "node/commands/access.h"
#include "node/config/exposure.h"
#include "node/engine/cluster_version.h"
#include "node/engine/shard.h"
#include "node/metrics/metrics.h"
#include "node/metrics/workload.h"
#include "node/monitoring/overview.h"
#include "node/monitoring/page.h"
#include "node/monitoring/readiness.h"
#include "node/monitoring/vitals.h"
#include "node/replication/outage.h"
#include "node/replication/repair/repair_records.h"
#include "node/runtime/context.h"

static const char *role_of(const struct core *core)
{
    if (replica_role(core->shard->replica) == REPLICA_LEADER) return "leader";
    return (core->peers->self_votes & PEER_VOTES_NEWEST) != 0 ? "follower" : "learner";
}

/* Ignores an empty @text. Sanitizes the text, which may contain a path and is embedded in JSON and HTML. */
static void warn(struct status *status, const char *text)
{
    if (text[0] == 0 || status->warning_count == STATUS_WARNINGS_MAX) return;
    char *warning = status->warnings[status->warning_count++];
    (void)snprintf(warning, STATUS_WARNING_SIZE, "%s", text);
    for (char *at = warning; *at != 0; at++) {
        if (*at < ' ' || *at > '~' || strchr("\"\\<>&", *at) != NULL) *at = '?';
    }
}

/* Every warning of KV.STATUS and /status is added here. */
static void add_warnings(const struct core *core, struct status *status)
{
    const struct config *config = core->config;
    char text[ERR_MESSAGE_SIZE];
    if (exposure_warning(config, users_are_open(core->users), text)) warn(status, text);
    if (login_warning(core, text)) warn(status, text);
    for (uint32_t i = 0; i < CORE_SIDE_COUNT; i++) {
        warn(status, core->tls.sides[i].ending);
        warn(status, core->tls.sides[i].stale);
    }
    if (config->allow_plain_clients && config->tls_cert_file[0] != 0) {
        warn(status, "allow-plain-clients is on: turn it off once all clients use TLS");
    }
    if (config->allow_plain_peers && config->peer_cert_file[0] != 0) {
        warn(status, "allow-plain-peers is on: turn it off once all nodes use TLS");
    }
}

const char *status_client(const struct peer_identity *member, bool is_cluster)
{
    const char *ordinary = peer_client_address(member, is_cluster, false);
    return ordinary[0] != 0 ? ordinary : peer_client_address(member, is_cluster, true);
}

void status_of(struct core *core, struct status *status)
{
    const struct replica *replica = core->shard->replica;
    struct store *store = core->shard->store;
    *status = (struct status){
        .name = core->identity->name,
        .role = role_of(core),
        .leader = peers_name(core->peers, replica_leader(replica)),
        .term = replica_term(replica),
        .committed = replica_committed(replica),
        .applied = store_applied_index(store),
        .last = store_last_index(store),
        .keys = shard_view_node_key_count(core),
        .disk_size = shard_view_node_disk_size(core),
        .version = KV_VERSION,
        .client = status_client(&core->peers->self, false),
        .peer = core->peers->self.peer_address,
        .cluster = core->config->cluster_token,
        .level = cluster_version_logged(core->shard),
        .active_version = cluster_version_active(core->shard),
        .can_roll_back = cluster_version_can_roll_back(core->shard),
    };
    (void)snprintf(status->id, sizeof status->id, "%016" PRIx64, core->identity->node_id);
    add_warnings(core, status);
    vitals_health(core, status->health);
}

/* ---- HTTP ---------------------------------------------------------------------------------------------------- */

static void status_json(const struct core *core, const struct status *status, struct buf *body)
{
    struct json json = {.out = body};
    json_map(&json, NULL);
    json_text(&json, "name", status->name);
    json_text(&json, "id", status->id);
    json_text(&json, "role", status->role);
    json_text(&json, "leader", status->leader);
    json_number(&json, "term", status->term);
    json_number(&json, "committed", status->committed);
    json_number(&json, "applied", status->applied);
    json_number(&json, "last", status->last);
    json_number(&json, "keys", status->keys);
    json_number(&json, "disk_bytes", status->disk_size);
    json_text(&json, "version", status->version);
    json_text(&json, "health", status->health);
    json_text(&json, "client", status->client);
    json_text(&json, "peer", status->peer);
    json_text(&json, "cluster", status->cluster);
    json_number(&json, "level", status->level);
    json_text(&json, "tls_client", core->peers->self.tls_client_address);
    json_list(&json, "warnings");
    for (uint32_t i = 0; i < status->warning_count; i++) {
        json_text(&json, NULL, status->warnings[i]);
    }
    json_end(&json);
    overview_put_version(core, &json);
    outage_json(core, &json);
    overview_put_shards(core, &json);
    json_end(&json);
}

void status_deny_client(const struct core *core, const char *purpose, struct buf *out)
{
    const char *client = status_client(&core->peers->self, false);
    buf_printf(out, "-DENIED this port is for %s; clients are served at %s\r\n", purpose,
               client[0] != 0 ? client : status_client(&core->peers->self, true));
}

int status_http(struct core *core, const struct user *user, const char *path, struct buf *body,
                const char **type)
{
    struct status status;
    char text[400];
    *type = "text/plain; charset=utf-8";
    if (strcmp(path, "/healthz") == 0) {
        buf_text(body, "ok\n");
        return core->failed == 0 ? 200 : 503;
    }
    if (strcmp(path, "*") == 0) {
        status_deny_client(core, "HTTP", body);
        return 400;
    }
    if (page_get(path, body, type)) return 200;
    const bool is_repairing = repair_records_active(core->shard);
    if (!is_repairing && (core->shard->store == NULL || core->shard->replica == NULL)) {
        buf_text(body, "not started\n");
        return 503;
    }
    if (strcmp(path, "/metrics") == 0) {
        *type = "text/plain; version=0.0.4; charset=utf-8";
        metrics_prometheus(core, body);
        return 200;
    }
    if (strcmp(path, "/overview") == 0) {
        *type = "application/json";
        const struct overview_viewer viewer = {user, access_index_databases(user),
                                               access_sees_clients(user)};
        overview_put(core, NULL, viewer, JSON_AS_TEXT, body);
        return 200;
    }
    if (strcmp(path, "/overview/history") == 0) {
        *type = "application/json";
        overview_put_history(core, JSON_AS_TEXT, body);
        return 200;
    }
    if (strcmp(path, "/overview/workload") == 0) {
        *type = "application/json";
        workload_put(core, user, JSON_AS_TEXT, body);
        return 200;
    }
    if (is_repairing) {
        repair_records_describe(core->shard, text, sizeof text);
        buf_printf(body, "%s\n", text);
        return 503;
    }
    if (strcmp(path, "/readyz") == 0) {
        const bool serving = readiness_is_ready(core, text);
        buf_printf(body, "%s\n", serving ? "ok" : text);
        return serving ? 200 : 503;
    }
    status_of(core, &status);
    if (strcmp(path, "/status") == 0) {
        *type = "application/json";
        status_json(core, &status, body);
        return 200;
    }
    buf_text(body, "not found; available paths: / /healthz /readyz /metrics /status /overview "
                   "/overview/history /overview/workload\n");
    return 404;
}
