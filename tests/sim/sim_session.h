/* sim_session.h - a client connection that sends inline commands, for scenarios and simple workloads. */
#ifndef KV_TESTS_SIM_SIM_SESSION_H
#define KV_TESTS_SIM_SIM_SESSION_H

#include "node/resp/resp.h"

#define SIM_SESSIONS_MAX 64u

struct sim;

struct sim_session {
    struct sim *sim;       /* NULL: unused. */
    struct sim_conn *conn; /* NULL: disconnected. */
    struct buf in;
    struct buf text;         /* The last reply, followed by a zero byte. */
    struct resp_reply reply; /* The same, parsed. */
    uint64_t step;
    bool uses_cluster_port; /* Set it before connecting. */
    /* A workload sets this. It is called for input, for a lost connection and for the timer. */
    void (*wake)(struct sim_session *session, bool is_timer);
    void *context;
};

/* The session is disconnected, and valid until sim_session_close() or the end of the run. */
struct sim_session *sim_session_create(struct sim *sim);
/* Replaces the connection. Returns false if @node does not accept it. */
bool sim_session_connect(struct sim_session *session, uint32_t node);
void sim_session_disconnect(struct sim_session *session);
void sim_session_close(struct sim_session *session);

/* Sends one line, unless the session is disconnected. Time does not advance. */
void sim_session_send(struct sim_session *session, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Returns the next reply or push message, or "" if none arrives within @ms. Workloads must pass 0. */
const char *sim_session_receive(struct sim_session *session, uint64_t ms);
/* Replaces the timer. */
void sim_session_wake_in(struct sim_session *session, uint64_t ms);

/* @client is the number of any client. */
bool sim_session_uses_cluster_port(const struct sim *sim, uint32_t client);
void sim_session_step(struct sim *sim, uint32_t client, uint64_t step);
void sim_session_bytes(struct sim *sim, uint32_t client, struct slice bytes);
void sim_session_lost(struct sim *sim, uint32_t client);

#endif
