#include "tests/sim/sim_session.h"

#include <stdarg.h>
#include <stdio.h>

#include "storage/base/check.h"
#include "tests/sim/sim.h"

#define LINE_SIZE_MAX 16384

static uint32_t client_of(const struct sim_session *session)
{
    return SIM_SESSIONS_FIRST + (uint32_t)(session - session->sim->sessions);
}

struct sim_session *sim_session_create(struct sim *sim)
{
    uint32_t at = 0;
    while (at < SIM_SESSIONS_MAX && sim->sessions[at].sim != NULL) at++;
    CHECK(at < SIM_SESSIONS_MAX);
    sim->sessions[at].sim = sim;
    return &sim->sessions[at];
}

void sim_session_disconnect(struct sim_session *session)
{
    if (session->conn != NULL) sim_net_end(session->sim, session->conn, 0);
    session->conn = NULL;
    session->in.size = 0;
}

bool sim_session_connect(struct sim_session *session, uint32_t node)
{
    sim_session_disconnect(session);
    session->conn = sim_net_dial_client(session->sim, client_of(session), node);
    return session->conn != NULL;
}

void sim_session_close(struct sim_session *session)
{
    sim_session_disconnect(session);
    buf_close(&session->in);
    buf_close(&session->text);
    resp_reply_close(&session->reply);
    *session = (struct sim_session){.step = session->step + 1};
}

void sim_session_send(struct sim_session *session, const char *format, ...)
{
    char line[LINE_SIZE_MAX + 2];
    va_list args;
    if (session->conn == NULL) return;
    va_start(args, format);
    uint64_t size = (uint64_t)vsnprintf(line, LINE_SIZE_MAX, format, args);
    va_end(args);
    CHECK(size < LINE_SIZE_MAX);
    line[size++] = '\r';
    line[size++] = '\n';
    CHECK(sim_net_send(session->sim, session->conn, 0, (const uint8_t *)line, size) == size);
}

const char *sim_session_receive(struct sim_session *session, uint64_t ms)
{
    struct sim *sim = session->sim;
    const uint64_t end = sim->now + ms * SIM_MS;
    while (session->in.size == 0 ||
           resp_read(&session->reply, buf_slice(&session->in)) != RESP_OK) {
        if (session->conn == NULL || sim->now >= end || sim->has_failed) return "";
        sim_run_for(sim, 1);
    }
    session->text.size = 0;
    buf_append(&session->text, session->in.data, session->reply.size);
    buf_u8(&session->text, 0);
    buf_shift(&session->in, session->reply.size);
    CHECK(resp_read(&session->reply, buf_slice(&session->text)) == RESP_OK);
    return (const char *)session->text.data;
}

void sim_session_wake_in(struct sim_session *session, uint64_t ms)
{
    struct sim *sim = session->sim;
    sim_schedule(sim, sim->now + ms * SIM_MS, SIM_EVENT_CLIENT, client_of(session),
                 ++session->step);
}

bool sim_session_uses_cluster_port(const struct sim *sim, uint32_t client)
{
    return client >= SIM_SESSIONS_FIRST &&
           sim->sessions[client - SIM_SESSIONS_FIRST].uses_cluster_port;
}

void sim_session_step(struct sim *sim, uint32_t client, uint64_t step)
{
    struct sim_session *session = &sim->sessions[client - SIM_SESSIONS_FIRST];
    if (step == session->step) session->wake(session, true);
}

void sim_session_bytes(struct sim *sim, uint32_t client, struct slice bytes)
{
    struct sim_session *session = &sim->sessions[client - SIM_SESSIONS_FIRST];
    buf_append(&session->in, bytes.data, bytes.size);
    if (session->wake != NULL) session->wake(session, false);
}

void sim_session_lost(struct sim *sim, uint32_t client)
{
    struct sim_session *session = &sim->sessions[client - SIM_SESSIONS_FIRST];
    session->conn = NULL;
    if (session->wake != NULL) session->wake(session, false);
}
