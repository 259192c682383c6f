/* mixed_trim.h - seeds that remove ranges from packed sorted sets.
 *
 * Among all commands, a sorted set rarely grows large, stays idle until it is packed, and is then trimmed. These seeds
 * mostly read such sets, so that they are idle between the writes. */
#ifndef KV_TESTS_SIM_MIXED_TRIM_H
#define KV_TESTS_SIM_MIXED_TRIM_H

#include "tests/sim/mixed/mixed_inner.h"

bool mixed_trim_is_chosen(const struct mixed *mixed);
void mixed_trim_choose_features(struct mixed *mixed);
/* Returns the text of the next command and its *@check, or NULL for any form of mixed_forms.def. */
const char *mixed_trim_form(struct mixed *mixed, enum mixed_check *check);

#endif
