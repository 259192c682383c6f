#include "node/global/global.h"

uint64_t global_turn(struct core *core)
{
    (void)core;
    return UINT64_MAX;
}

void global_close(struct core *core)
{
    (void)core;
}

void global_receive(struct core *core, const struct bus_message *message)
{
    (void)core;
    (void)message;
}
