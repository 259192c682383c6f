/* store_probe.h - measures how well the disk serves reads.
 *
 * The probe reads a block of the vote file, which every replica has and which never moves. It uses the lane of the
 * clients' reads, and bypasses the page cache. */
#ifndef KV_STORAGE_STORE_PROBE_H
#define KV_STORAGE_STORE_PROBE_H

#include "storage/store.h"

#define STORE_PROBE_HUNG_MS 3000u

struct store_probe_result {
    bool is_pending;
    bool has_failed; /* The last probe got an I/O error, or the probe or a client's read hangs. */
    /* Of the last completed probe, without the share of this store's other reads; 0: there is none. */
    uint64_t read_us;
};

/* Does nothing while a probe is pending. */
void store_probe_begin(struct store *store, uint64_t now_ms);
/* Call at least once per second, because it also times the oldest read of a client. */
struct store_probe_result store_probe_poll(struct store *store, uint64_t now_ms);

#endif
