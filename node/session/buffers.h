/* buffers.h - a session keeps its buffers from command to command, which thousands of sessions cannot afford. */
#ifndef KV_SESSION_BUFFERS_H
#define KV_SESSION_BUFFERS_H

#include "node/session/session.h"

/* Beyond so many sessions, one whose replies have all left keeps no more than so many bytes. To wait until it is idle
 * would not do: the process keeps what all of them have held within that time. */
#define BUFFERS_SESSIONS_MANY 1000u
#define BUFFERS_KEPT_SIZE (2u * KIB)

/* If nothing is in them and they take more than @kept_size together. True: they were given back. */
bool buffers_give_back(struct session *session, uint64_t kept_size);

/* After replies have left, of one of @session_count. */
static inline void buffers_after_replies(struct session *session, uint64_t session_count)
{
    if (session_count > BUFFERS_SESSIONS_MANY) (void)buffers_give_back(session, BUFFERS_KEPT_SIZE);
}

#endif
