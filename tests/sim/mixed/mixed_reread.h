/* mixed_reread.h - seeds that hit the server's caches (tests/sim/check_cache.h).
 *
 * A cache admits only what is large and is read repeatedly between two changes, which random commands rarely do. Only
 * the chosen seeds draw random numbers here. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_REREAD_H
#define KV_TESTS_SIM_MIXED_MIXED_REREAD_H

#include "tests/sim/mixed/mixed_inner.h"

bool mixed_reread_is_chosen(const struct mixed *mixed);
void mixed_reread_choose_features(struct mixed *mixed);
/* Returns the text of a form with an exact reply, or NULL if the next command is to be any other. */
const char *mixed_reread_form(struct mixed *mixed);

#endif
