#include "node/monitoring/shard_reports.h"

uint64_t shard_reports_turn(struct core *core)
{
    (void)core;
    return UINT64_MAX;
}

void shard_reports_close(struct core *core)
{
    (void)core;
}

void shard_reports_receive(struct core *core, const struct bus_message *message)
{
    (void)core;
    (void)message;
}
