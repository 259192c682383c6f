/* session_head.h - ends a session's head command, and releases its job, locks and values. */
#ifndef KV_ENGINE_SESSION_HEAD_H
#define KV_ENGINE_SESSION_HEAD_H

#include "node/session/session.h"

/* Consumes @size bytes of input: the head command, whose values are not needed any more. */
void session_consume(struct session *session, uint64_t size);
void session_discard_input(struct session *session); /* Also resets the parser. */
/* Also unlinks the session from all lists. */
void session_destroy(struct session *session);
/* Discards what a SCAN has collected so far. */
void session_head_end_scan(struct session *session);

#endif
