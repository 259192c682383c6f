/* ctl_help.h - kvctl's help. deploy/manual.py makes the manual page and docs/reference/kvctl.md of `kvctl help all`. */
#ifndef KV_KVCTL_CTL_HELP_H
#define KV_KVCTL_CTL_HELP_H

#include "client/kvctl/ctl.h"

/* Prints the help for the commands that begin with @name, or only for the one whose second word is @second. @name may
 * also be "options" or "all", or NULL for the overview. Returns false, and prints nothing, for any other name. */
bool ctl_help(const char *name, const char *second);

#endif
