/* check_elements.h - do anchors and elements agree, once the sweeper has nothing left to do?
 *
 * Each anchor counts its elements. A sorted set has each member under its name and under its score, a hash each expiry
 * of a field among its dues, a list no position outside of its bounds. No element is without an anchor. */
#ifndef KV_TESTS_SIM_CHECK_ELEMENTS_H
#define KV_TESTS_SIM_CHECK_ELEMENTS_H

#include "storage/format/element.h"

struct sim;

/* How many of this kind @node has applied and not yet seen done. */
uint64_t check_elements_gc_tasks(struct sim *sim, uint32_t node, enum element_gc_task gc_task);
/* Waits for the sweeper of a healthy cluster, then looks at the leader. Fails the run. */
void check_elements(struct sim *sim);

#endif
