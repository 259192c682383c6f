/* ctl_database.h - kvctl's commands for the usage, budgets and eviction policies of databases. */
#ifndef KV_KVCTL_CTL_DATABASE_H
#define KV_KVCTL_CTL_DATABASE_H

#include "client/kvctl/ctl.h"

enum ctl_exit ctl_database_list(struct ctl *ctl, const struct ctl_args *args);
enum ctl_exit ctl_database_set(struct ctl *ctl, const struct ctl_args *args);

#endif
