#include "node/control/control.h"

enum err control_prepare(struct core *core, struct disk *disk, struct slice setup, char *message)
{
    (void)core;
    (void)disk;
    (void)setup;
    (void)message;
    return OK;
}

enum err control_start(struct core *core, char *message)
{
    (void)core;
    (void)message;
    return OK;
}

void control_tick(struct core *core)
{
    (void)core;
}

uint64_t control_turn(struct core *core)
{
    (void)core;
    return UINT64_MAX;
}

void control_close(struct core *core)
{
    (void)core;
}

void control_receive(struct core *core, const struct bus_message *message)
{
    (void)core;
    (void)message;
}
