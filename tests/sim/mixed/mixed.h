/* mixed.h - the workload in which all commands and features meet on the same few keys.
 *
 * Clients draw commands from mixed_forms.def, and send them alone, pipelined, in transactions and in scripts. Each seed
 * chooses its own commands, features, thresholds and faults (mixed.c).
 *
 * The oracle knows none of these features. After the run, it replays the committed commands in commit order on a plain
 * reference, and compares every reply. A command that committed nothing must be correct at some point of that order
 * between its request and its reply. Expiry and eviction are events of the same order, which the oracle accepts only
 * if the key's TTL or the database's policy allows them.
 *
 * The oracle judges permissions itself (mixed_access.h). It excuses anomalies only through mixed_exemption.h. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_H
#define KV_TESTS_SIM_MIXED_MIXED_H

#include "tests/sim/sim.h"

/* Returns true if every command of the command table has a form. Prints those that have none. */
bool mixed_has_all_commands(void);
/* Sets the options that sim_create() needs, by seed. */
void mixed_choose_cluster(struct sim_options *options);
/* Returns false if the run has failed. */
bool mixed_run(struct sim *sim);

void mixed_print_counts(const struct sim_counts *counts);
/* Returns true if every command and feature was exercised in the runs that @counts sums up. Prints the others. */
bool mixed_has_all_happened(const struct sim_counts *counts);
/* The same for the variant --races. */
void mixed_race_print_counts(const struct sim_counts *counts);
bool mixed_race_has_all_happened(const struct sim_counts *counts);

#endif
