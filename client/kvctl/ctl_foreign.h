/* ctl_foreign.h - suggests kvctl's equivalent of a command or option of another tool. */
#ifndef KV_KVCTL_CTL_FOREIGN_H
#define KV_KVCTL_CTL_FOREIGN_H

#include "storage/base/input.h"

/* Replaces the word in @guess if @name has an equivalent. */
void ctl_foreign_guess(struct input_guess *guess, const char *name);

#endif
