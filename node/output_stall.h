/* output_stall.h - clients that do not read what they are sent: they are given room, or closed. */
#ifndef KV_NODE_OUTPUT_STALL_H
#define KV_NODE_OUTPUT_STALL_H

#include <stdbool.h>

struct core;
struct session;

/* Now and then, for each client, the oldest connection first: gives it room, or closes it. *@first: none has waited for
 * room yet. */
void output_stall_tick(struct core *core, struct session *session, bool *first);
/* Once a turn: closes those for whom more messages are held than may be. */
void output_stall_close_over(struct core *core);
/* Once a turn: closes the slowest while all that is unread is too much. */
void output_stall_turn(struct core *core);

#endif
