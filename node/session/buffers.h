/* buffers.h - frees session buffers. A session reuses its buffers, which costs too much memory with thousands of
 * sessions. */
#ifndef KV_SESSION_BUFFERS_H
#define KV_SESSION_BUFFERS_H

#include "node/session/session.h"

/* Above BUFFERS_SESSIONS_MANY sessions, a session keeps at most BUFFERS_KEPT_SIZE bytes once its replies are sent.
 * Waiting until it is idle is not enough: the process retains the memory that all sessions held during that time. */
#define BUFFERS_SESSIONS_MANY 1000u
#define BUFFERS_KEPT_SIZE (2u * KIB)

/* Frees the buffers if they are empty and together larger than @kept_size. True if they were freed. */
bool buffers_reclaim(struct session *session, uint64_t kept_size);

/* Call after the replies of @session were sent. @session_count is the number of sessions. */
static inline void buffers_after_replies(struct session *session, uint64_t session_count)
{
    if (session_count > BUFFERS_SESSIONS_MANY) (void)buffers_reclaim(session, BUFFERS_KEPT_SIZE);
}
/* The memory of those buffers. */
uint64_t buffers_size(const struct session *session);
/* Drops the first @size bytes of @requests, and shrinks it: under a flood it never becomes empty, and would stay as
 * large as it ever was. */
void buffers_shift(struct buf *requests, uint64_t size);

#endif
