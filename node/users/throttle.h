/* throttle.h - the rate limit on wrong passwords, for AUTH and HTTP.
 *
 * Its whole state is one time, 0 at first: until when the failures so far are paid for. While it allows no attempt, a
 * right password must not be recognised either, or guessing would go on at full speed. */
#ifndef KV_USERS_THROTTLE_H
#define KV_USERS_THROTTLE_H

#include <stdbool.h>
#include <stdint.h>

#define THROTTLE_FAILURE_MS 200u /* five a second, */
#define THROTTLE_BURST_MS 1000u  /* and as many at once */

static inline bool throttle_allows(uint64_t paid_ms, uint64_t now_ms)
{
    return paid_ms + THROTTLE_FAILURE_MS <= now_ms + THROTTLE_BURST_MS;
}

static inline void throttle_charge(uint64_t *paid_ms, uint64_t now_ms)
{
    *paid_ms = (*paid_ms > now_ms ? *paid_ms : now_ms) + THROTTLE_FAILURE_MS;
}

#endif
