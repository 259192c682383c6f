#include "node/server/where.h"

enum where where_runs(const struct command *command, const struct where_state *state)
{
    const uint32_t flags = command->flags;
    const bool is_read = (flags & CMD_READ) != 0 && (flags & CMD_LEADER) == 0;
    const bool is_follower_read = state->reads_here && is_read && (flags & CMD_ALONE) == 0;
    /* The first matching rule wins. */
    if (state->is_lost) return WHERE_PARKED; /* A topology without a leader is useless. */
    if (state->is_lagging) return state->is_proxy ? WHERE_RETURNED : WHERE_FORWARDED;
    if (state->is_sliced) return WHERE_SLICES;
    if ((flags & CMD_LOCAL) != 0) return WHERE_LOCAL;
    if (state->leads) return WHERE_LEADER;
    if (state->is_proxy) return WHERE_RETURNED;
    if (state->reads_old && is_read) return WHERE_APPLIED;
    if ((flags & CMD_HERE) != 0 || is_follower_read || state->searches_here) return WHERE_INDEXED;
    if (!state->has_leader) return WHERE_PARKED;
    if ((flags & CMD_FORWARDED) != 0) return WHERE_FORWARDED;
    return state->redirects ? WHERE_REDIRECTED : WHERE_FORWARDED;
}
