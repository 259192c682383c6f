/* log_backoff.h - how often something that lasts is said: at once, then ever more rarely, so that it neither gets lost
 * in a log nor fills a disk. */
#ifndef KV_CLUSTER_LOG_BACKOFF_H
#define KV_CLUSTER_LOG_BACKOFF_H

#include <stdbool.h>
#include <stdint.h>

struct log_backoff {
    uint64_t next_ms; /* not before; all zero: nothing was said yet */
    uint64_t gap_ms;
};

/* True: say it now. The next time comes after @first_ms, then after twice as long, up to @last_ms. */
static inline bool log_backoff_due(struct log_backoff *log_backoff, uint64_t now_ms,
                                   uint64_t first_ms, uint64_t last_ms)
{
    if (now_ms < log_backoff->next_ms) return false;
    log_backoff->gap_ms = log_backoff->gap_ms == 0 ? first_ms : 2 * log_backoff->gap_ms;
    if (log_backoff->gap_ms > last_ms) log_backoff->gap_ms = last_ms;
    log_backoff->next_ms = now_ms + log_backoff->gap_ms;
    return true;
}

#endif
