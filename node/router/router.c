#include "node/router/router.h"

uint64_t router_turn(struct core *core)
{
    (void)core;
    return UINT64_MAX;
}

void router_close(struct core *core)
{
    (void)core;
}
