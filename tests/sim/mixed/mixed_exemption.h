/* mixed_exemption.h - the only way to excuse what a single Redis without faults or limits would not have done.
 *
 * A checker describes such an anomaly, and fails the run unless a row of mixed_exemptions.def permits it, or one of
 * mixed_known_issues.def attributes it to a listed defect. Checkers do not look at the faults or limits of a run. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_EXEMPTION_H
#define KV_TESTS_SIM_MIXED_MIXED_EXEMPTION_H

#include "tests/sim/mixed/mixed_form.h"

struct mixed_op;

/* The comments name the fields of struct mixed_anomaly that are set. Most kinds also have `op`. */
enum mixed_anomaly_kind {
    ANOMALY_ERROR,        /* text; part, unless the whole request has failed. */
    ANOMALY_NO_REVISION,  /* KV.GET fails. text; keys: those that its transaction has changed. */
    ANOMALY_STALE_DENIAL, /* A permission is denied although it was granted again. */
    ANOMALY_DISCONNECT,   /* The connection is closed before the reply. */
    ANOMALY_TIMEOUT,      /* The client gives up waiting. */
    ANOMALY_DELAY,        /* The client has waited for another MIXED_WAIT_MS. */
    ANOMALY_ABORT, /* EXEC aborts although no watched key has changed. keys: the absent ones. */
    ANOMALY_MISSED_EXPIRY, /* EXEC succeeds although a watched hash lost a field. position: after that. */
    ANOMALY_REPEATED,  /* A write is executed more than once. */
    ANOMALY_OVERTAKES, /* op takes effect before `earlier` of its pipeline. */
    ANOMALY_SKIPS,     /* op is executed, but not the unanswered write `earlier` of its pipeline. */
    ANOMALY_NOT_SHED,  /* op is executed seconds after its client has given up. */
    /* The reply to op is cached until end_at, although at ms its node has acknowledged a write, */
    ANOMALY_HIDDEN_WRITE,
    ANOMALY_STALE_CACHE,    /* or any change is a second old. */
    ANOMALY_EARLY_MESSAGE,  /* A message of op overtakes the write of `earlier`. */
    ANOMALY_NO_SNAPSHOT,    /* A scan combines several states. part. */
    ANOMALY_WRONG_SCAN,     /* A read fits no combination of states. */
    ANOMALY_EARLY_TTL,      /* ms: by how much. set_ms. */
    ANOMALY_EARLY_DEADLINE, /* The same for an absolute time. */
    ANOMALY_LATE_EXPIRY,    /* The same for both, in the other direction. is_absolute, keys. */
    ANOMALY_UNEQUAL_TTLS,   /* Equal TTLs of one transaction end ms apart. */
    /* A script's TIME precedes that of `earlier` by ms, and both have changed keys. Without op, they share a shard. */
    ANOMALY_TIME_GOES_BACK,
};

struct mixed_anomaly {
    enum mixed_anomaly_kind kind;
    const struct mixed_op *op, *earlier;
    const struct mixed_part *part;
    struct slice text;
    uint64_t keys, position;
    int64_t ms;
    uint64_t set_ms;  /* When the command that set the TTL was sent. */
    bool is_absolute; /* The wall clock was used to set or to report the expiry. */
    uint64_t end_at;  /* In microseconds. */
    /* A checker does not set this. */
    const struct mixed *mixed;
};

bool mixed_exemption_applies(const struct mixed *mixed, struct mixed_anomaly anomaly);
#define MIXED_IS_EXEMPT(mixed, anomaly, ...)                                                       \
    mixed_exemption_applies(mixed, (struct mixed_anomaly){.kind = anomaly, __VA_ARGS__})

#endif
