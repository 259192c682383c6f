/* doctor_clients.c - health checks of this node's clients: connection count, and a single client that floods the
 * node. */
#include <inttypes.h>
#include <stdio.h>

#include "node/config/config.h"
#include "node/monitoring/doctor_inner.h"
#include "node/monitoring/stages.h"
#include "node/monitoring/vitals.h"
#include "node/runtime/context.h"
#include "node/session/session.h"
#include "node/session/sessions.h"
#include "node/session/user.h"

#define FEW_CLIENTS 500u /* a lower client limit is a warning regardless of load */
#define MANY_PERCENT 90u
#define MANY_OPEN_PERCENT 80u
#define FLOOD_RATE 5000u /* commands per second */
#define FLOOD_PERCENT 80u
#define OTHERS_RATE 10u /* a lower rate is assumed to be monitoring traffic */
#define BUSY_PERCENT 80u
#define WAIT_US 50000u
#define CLIENT_TEXT_SIZE 240u

/* The sessions of one client application, identified by the same host, name and user. */
struct client {
    const struct session *session; /* one of them; NULL: none */
    uint64_t weight, session_count;
};

static int host_size(const struct session *session)
{
    const char *port = strrchr(session->address, ':');
    return (int)(port != NULL ? (size_t)(port - session->address) : strlen(session->address));
}

static const char *name_of(const struct session *session)
{
    return session->name != NULL ? session->name : "";
}

static bool is_same(const struct session *a, const struct session *b)
{
    return a->user == b->user && strcmp(name_of(a), name_of(b)) == 0 &&
           host_size(a) == host_size(b) &&
           memcmp(a->address, b->address, (size_t)host_size(a)) == 0;
}

/* Returns the commands that @session sent since the last check, or 1 if @counts is NULL. The caller must visit
 * sessions in id order. */
static uint64_t weight_of(const struct session *session, const struct buf *counts, uint64_t *at)
{
    if (counts == NULL) return 1;
    const struct doctor_count *list = (const struct doctor_count *)(const void *)counts->data;
    const uint64_t count = counts->size / sizeof *list;
    while (*at < count && list[*at].id < session->id) (*at)++;
    const uint64_t before = *at < count && list[*at].id == session->id ? list[*at].command_count
                                                                       : 0;
    return session->command_count > before ? session->command_count - before : 0;
}

/* Returns the client with more than half of the total weight, or an arbitrary client if there is none (Boyer-Moore
 * majority vote). */
static struct client dominant_client(struct core *core, const struct buf *counts)
{
    struct client client = {0};
    uint64_t lead = 0;
    uint64_t at = 0;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        const uint64_t weight = weight_of(session, counts, &at);
        if (weight == 0) continue;
        if (client.session != NULL && is_same(client.session, session)) {
            lead += weight;
        } else if (weight > lead) {
            client.session = session;
            lead = weight - lead;
        } else {
            lead -= weight;
        }
    }
    at = 0;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        if (client.session == NULL || !is_same(client.session, session)) continue;
        client.weight += weight_of(session, counts, &at);
        client.session_count++;
    }
    return client;
}

static const char *client_text(const struct client *client, char text[CLIENT_TEXT_SIZE])
{
    const struct session *session = client->session;
    const bool is_one = client->session_count == 1;
    (void)snprintf(text, CLIENT_TEXT_SIZE, "%.*s (%s%.64s, %s%.64s)",
                   is_one ? (int)strlen(session->address) : host_size(session), session->address,
                   session->name != NULL ? "name " : "no name", name_of(session),
                   session->user != NULL ? "user " : "not authenticated",
                   session->user != NULL ? session->user->name : "");
    return text;
}

void doctor_check_connections(struct core *core)
{
    const uint64_t max = sessions_max(core);
    const bool lacks_files = max < core->config->max_connections;
    const enum doctor_kind kind = lacks_files ? DOCTOR_FEW_FILES : DOCTOR_CONNECTIONS;
    const char *advice = lacks_files
                             ? "Raise the open file limit (`ulimit -n`, LimitNOFILE in systemd, "
                               "ulimits in a container) and restart this node."
                             : "Use `CLIENT LIST` to find clients that keep connections open, or "
                               "raise the limit: `CONFIG SET max-connections N`.";
    char text[CLIENT_TEXT_SIZE];
    char source[CLIENT_TEXT_SIZE + 48] = "";
    const uint64_t percent = doctor_open_ms(core, kind, NULL) > 0 ? MANY_OPEN_PERCENT
                                                                  : MANY_PERCENT;
    if (core->sessions->count * 100 >= max * percent) {
        const struct client client = dominant_client(core, NULL);
        const bool is_full = core->sessions->count >= max;
        if (client.session_count * 2 > core->sessions->count) {
            (void)snprintf(source, sizeof source, " %" PRIu64 " of them are from %s.",
                           client.session_count, client_text(&client, text));
        }
        if (is_full && !lacks_files) advice = finding_advice_connection_limit;
        doctor_observe(
            core, kind, is_full ? FINDING_CRITICAL : FINDING_WARNING, NULL, 0, advice,
            "The node has %" PRIu64 " of the %" PRIu64 " client connections that %s allows%s.%s",
            core->sessions->count, max, lacks_files ? "its open file limit" : "max-connections",
            is_full ? ", and rejects new ones" : "", source);
    } else if (lacks_files) {
        doctor_observe(core, kind, max >= FEW_CLIENTS ? FINDING_NOTE : FINDING_WARNING, NULL, 0,
                       advice,
                       "The open file limit allows only %" PRIu64 " clients instead of the %" PRIu64
                       " set by max-connections.",
                       max, core->config->max_connections);
    }
}

/* Returns true if the main thread was saturated or requests were slow since the last check. */
static bool sample_overload(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const struct latency *requests = core->stages->requests;
    const uint64_t count = requests[STAGES_READ].count + requests[STAGES_WRITE].count;
    const uint64_t us = requests[STAGES_READ].sum_us + requests[STAGES_WRITE].sum_us;
    const bool is_busy = (core->rounds.sum_us - doctor->busy_us) / 10 >=
                         doctor->elapsed_ms * BUSY_PERCENT;
    const bool is_slow = count > doctor->request_count &&
                         (us - doctor->request_us) / (count - doctor->request_count) >= WAIT_US;
    doctor->busy_us = core->rounds.sum_us;
    doctor->request_count = count;
    doctor->request_us = us;
    return is_busy || is_slow;
}

/* @commands came from this node's clients and @forwarded from clients of other nodes. A flood delays both. */
static void report_flood(struct core *core, uint64_t commands, uint64_t forwarded,
                         bool is_overloaded)
{
    const struct doctor *doctor = core->doctor;
    const struct client client = dominant_client(core, &doctor->counts);
    char text[CLIENT_TEXT_SIZE];
    char advice[FINDING_TEXT_SIZE];
    if (client.session == NULL || client.weight * 100 < commands * FLOOD_PERCENT) return;
    if (client.weight > commands) commands = client.weight;
    const uint64_t others_s = (commands - client.weight + forwarded) * 1000 / doctor->elapsed_ms;
    const bool delays_others = is_overloaded && others_s >= OTHERS_RATE;
    (void)snprintf(advice, sizeof advice,
                   "If this load is unintended, stop the client. On this node, `CLIENT LIST` shows "
                   "its connections, and `CLIENT KILL ID %" PRIu64 "` closes %s.",
                   client.session->client.id, client.session_count == 1 ? "it" : "one");
    doctor_observe(
        core, DOCTOR_FLOOD, delays_others ? FINDING_WARNING : FINDING_NOTE, NULL, 0, advice,
        "The client at %s sends %" PRIu64 " commands per second over %" PRIu64
        " connection%s, %" PRIu64 " %% of this node's client commands.%s",
        client_text(&client, text), client.weight * 1000 / doctor->elapsed_ms, client.session_count,
        client.session_count == 1 ? "" : "s", client.weight * 100 / commands,
        delays_others ? " The node is overloaded, and other clients wait." : "");
}

/* Scans the sessions only while the command rate is high. */
void doctor_check_flood(struct core *core)
{
    struct doctor *doctor = core->doctor;
    const uint64_t all = vitals_counter_delta(core->stats.commands_total, &doctor->commands_total);
    const uint64_t forwarded = vitals_counter_delta(core->stats.forwarded_in_total,
                                                    &doctor->forwarded_total);
    const uint64_t commands = all > forwarded ? all - forwarded : 0;
    const bool is_overloaded = sample_overload(core);
    const uint64_t rate = doctor_open_ms(core, DOCTOR_FLOOD, NULL) > 0 ? FLOOD_RATE / 2
                                                                       : FLOOD_RATE;
    if (commands * 1000 / doctor->elapsed_ms < rate) {
        buf_close(&doctor->counts);
        return;
    }
    if (doctor->counts.size > 0) report_flood(core, commands, forwarded, is_overloaded);
    doctor->counts.size = 0;
    LIST_EACH(struct session, session, &core->sessions->all, all) {
        const struct doctor_count count = {session->id, session->command_count};
        buf_append(&doctor->counts, &count, sizeof count);
    }
}
