/* ctl_import_digest.h - digests by which kvctl import compares a key of the source with its copy in the cluster.
 *
 * A digest is a sum of hashes, one for each element. So it depends neither on the encoding nor on the order in which
 * elements are read. It omits the delivery and idle times of a stream, which the cluster keeps by another clock.
 *
 * Source and cluster are read at different instants, and each expires data by itself. What expires before the horizon
 * may therefore be missing on one side although the copy was correct. */
#ifndef KV_KVCTL_CTL_IMPORT_DIGEST_H
#define KV_KVCTL_CTL_IMPORT_DIGEST_H

#include "client/kvctl/ctl_import.h"
#include "node/types/rdb_stream.h"

/* Zero but for the horizon: that of a key that does not exist. */
struct ctl_digest {
    uint64_t horizon_ms;      /* Unix time */
    uint64_t expiry_ms;       /* of the key; 0: never */
    uint64_t lasting;         /* Sums: of the elements that outlive the horizon, */
    uint64_t expiring;        /* of the others, */
    uint64_t counters;        /* and of the counters of a stream. */
    bool lacks_counters;      /* A stream from before Redis 7 has none. */
    uint64_t group, consumer; /* Hashes of the names that were added last. */
};

/* ---- ctl_import_digest.c --------------------------------------------------------------------- */

bool ctl_digest_is_expiring(const struct ctl_digest *digest,
                            uint64_t expiry_ms); /* before the horizon */
/* @rank is the position in a list, and 0 for other types. */
void ctl_digest_add(struct ctl_digest *digest, enum key_type type, const struct element *element,
                    uint64_t rank);
/* A consumer follows its group, and a pending entry its consumer. */
void ctl_digest_add_item(struct ctl_digest *digest, const struct rdb_stream_item *item);
/* Adds all of @value. False: it cannot be decoded. */
bool ctl_digest_add_value(struct ctl_digest *digest, struct ctl_import *import,
                          const struct rdb_value *value);

enum ctl_match {
    CTL_MATCH_EQUAL,
    CTL_MATCH_EXPIRING, /* They differ only in what expires before the horizon. */
    CTL_MATCH_DIFFERENT,
};
/* Both have the same horizon. The expiries of the keys may be @tolerance_ms apart. */
enum ctl_match ctl_digest_compare(const struct ctl_digest *source, const struct ctl_digest *copy,
                                  uint64_t tolerance_ms);

/* ---- ctl_import_read.c ----------------------------------------------------------------------- */

/* Makes the digest of @key at import.place from pages of its elements: a DUMP is limited in size. If the key cannot be
 * read, the import fails. */
void ctl_digest_read(struct ctl_digest *digest, struct ctl_import *import, struct slice key);

#endif
