/* doctor_zones.h - whether every shard keeps a quorum if any one zone is lost. A cluster without shards is shard 0. */
#ifndef KV_MONITORING_DOCTOR_ZONES_H
#define KV_MONITORING_DOCTOR_ZONES_H

#include "node/metadata/map/shard_map.h"

struct core;

enum zone_tolerance {
    ZONE_TOLERANCE_UNKNOWN, /* It depends on a voter that has no zone, or does not report it. */
    ZONE_TOLERANCE_UNCONFIGURED,
    ZONE_TOLERANCE_NO,
    ZONE_TOLERANCE_YES,
    ZONE_TOLERANCES,
};

/* Masks have a bit for each index of members. */
struct zone_layout {
    struct zone_member {
        const char *name;
        const char *zone; /* "": none; NULL: not reported */
    } members[SHARD_NODES_MAX];
    uint32_t member_count;
    struct zone_shard {
        uint32_t voter_count; /* 0: there is no such shard. */
        uint32_t up;          /* The voters that can vote now. */
    } shards[SHARDS_MAX];
};

struct zone_verdict {
    enum zone_tolerance tolerance;
    char member[NAME_SIZE_MAX + 1]; /* UNKNOWN: a voter whose zone is missing, or empty. */
    struct zone_failure {
        char zone[NAME_SIZE_MAX + 1];
        uint64_t shards; /* A bit for each shard that has no quorum without the zone. */
    } failures[SHARD_NODES_MAX];
    uint32_t failure_count; /* Nonzero exactly with NO. */
};

/* Returns "unknown", "unconfigured", "no" or "yes". */
const char *doctor_zones_name(enum zone_tolerance tolerance);
/* A voter without a known zone may be in any zone. */
void doctor_zones_judge(const struct zone_layout *layout, struct zone_verdict *verdict);
/* Judges the cluster as core 0 sees it now, without the members that are down. */
void doctor_zones_get(const struct core *core, struct zone_verdict *verdict);
/* Returns the zone that the peer @id has last reported: "" for none, NULL without a report. */
const char *doctor_zones_of_peer(const struct core *core, uint64_t id);
/* Appends the failures, as in "losing zone a stops shards 0, 2; losing zone b stops shard 1". */
void doctor_zones_describe(const struct zone_verdict *verdict, bool has_shards, struct buf *out);

#endif
