#include "node/migration/migration.h"

uint64_t migration_turn(struct core *core)
{
    (void)core;
    return UINT64_MAX;
}

void migration_close(struct core *core)
{
    (void)core;
}
