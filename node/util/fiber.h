/* fiber.h - a function on a stack of its own, which can pause and be resumed. There is no other thread. */
#ifndef KV_UTIL_FIBER_H
#define KV_UTIL_FIBER_H

#include <stdbool.h>

struct fiber;

struct fiber *fiber_create(void (*function)(void *argument), void *argument);
/* Runs it until it pauses, or returns (true). */
bool fiber_resume(struct fiber *fiber);
void fiber_pause(struct fiber *fiber); /* from within */
/* Also one that has paused: its function does not go on. */
void fiber_destroy(struct fiber *fiber);

#endif
