/* doctor.h - what is wrong with this node and its cluster, as findings (finding.h, docs/operating/troubleshooting.md).
 *
 * Once a second a node looks at itself, and at the others as far as it sees them. What it finds travels in its vitals,
 * so that each node knows the findings of all that it hears. A finding begins when its cause has lasted for a while and
 * ends when that has been gone for a while; each is a line in the log of the node that made it.
 *
 * The doctor's part of the vitals:
 *
 *   0 u64 the sender's wall clock   8 u32 size and bytes of its version   then a u8 count of the members that it hears,
 *   each: u64 id, u64 ms by which that one's clock is ahead of the sender's at least   then its findings
 *   then u8 flags: 1, the sender stops as it was told to */
#ifndef KV_MONITORING_DOCTOR_H
#define KV_MONITORING_DOCTOR_H

#include <stdint.h>

#include "node/monitoring/finding.h"

struct core;
struct stalls_command;

enum doctor_kind {
#define KIND(name, code, patience, calm, is_told) DOCTOR_##name,
#include "node/monitoring/doctor.def"
#undef KIND
    DOCTOR_KINDS,
};

const char *doctor_code(enum doctor_kind kind);

struct doctor *doctor_create(void);
void doctor_destroy(struct doctor *doctor);
/* In each tick, also while the log is repaired. It does its work once a second. */
void doctor_look(struct core *core);
/* Of the whole cluster, the worst first; times by this node's wall clock. Valid until the next look. */
const struct findings *doctor_findings(const struct core *core);
/* The same in no order, and with those that only follow from another one. */
const struct findings *doctor_unsettled(const struct core *core);

/* A script has been running for more than a second, or @is_ended by a limit. */
void doctor_note_script(struct core *core, const struct stalls_command *script, bool is_ended);

/* Appends this node's part of its vitals. */
void doctor_tell(const struct core *core, struct buf *out);
/* Takes that of the peer at @place. ERR_CORRUPT: it is none. */
enum err doctor_hear(struct core *core, uint32_t place, struct slice part);

#endif
