/* wait_tick.h - samples the waits of all sessions, and applies their rules (node/session/wait_reason.h).
 *
 *   FORWARD_WAIT   u64 session   u32 epoch   a report (node/session/wait_state.h) */
#ifndef KV_SERVER_WAIT_TICK_H
#define KV_SERVER_WAIT_TICK_H

#include "storage/base/err.h"

struct core;
struct wire_frame;

/* Updates the metrics, marks overdue commands, and sends keepalives and reports toward the clients' nodes. */
void wait_tick(struct core *core);
/* Handles a FORWARD_WAIT. ERR_CORRUPT: the frame is malformed. */
enum err wait_tick_receive(struct core *core, const struct wire_frame *frame);
/* Asserts that every unanswered command has a reason. */
void wait_tick_check(const struct core *core);

#endif
