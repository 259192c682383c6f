/* host_scheduler.h - the node's I/O scheduler. All shards share it, because they share the device.
 *
 *   log writes                  never wait
 *   reads of up to one piece    as many as the window of host_congestion.h allows, round-robin among flows
 *   longer reads                a few at a time, round-robin, piece by piece
 *   DISK_LANE_BACKGROUND        piece by piece, without pauses: the log waits for its next segment
 *   bulk and background reads   piece by piece, in turn, with pauses while the foreground is slow
 *
 * The scheduler's own threads run DISK_LANE_READ. They are created on demand. All functions are thread-safe. */
#ifndef KV_SERVER_HOST_HOST_SCHEDULER_H
#define KV_SERVER_HOST_HOST_SCHEDULER_H

#include "storage/disk.h"

#define HOST_SCHEDULER_READERS_MAX 32u
#define HOST_SCHEDULER_READERS_MIN 8u

/* Something that submits reads. */
struct host_reader {
    /* Executes @op and reports its completion, on a thread of the scheduler. */
    void (*run)(struct host_reader *reader, struct disk_op *op);
};

/* Each user attaches once. False: there is no thread; see errno. */
bool host_scheduler_attach(void);
/* Waits until no thread uses @reader, whose reads must all be complete. The last user stops the threads. */
void host_scheduler_detach(const struct host_reader *reader);
/* Allows only HOST_SCHEDULER_READERS_MIN threads, for a process whose stacks count against its memory limit. */
void host_scheduler_limit_threads(void);

/* Keeps @op, of DISK_LANE_READ, until it is run. */
void host_scheduler_submit(struct host_reader *reader, struct disk_op *op);
/* Call when an event loop takes its completed reads, with the time at which the oldest one completed. */
void host_scheduler_note_lag(uint64_t completed_us);
bool host_scheduler_is_queued(const struct host_reader *reader, const struct disk_op *op);

/* Declares that the calling thread runs the operations of @lane. */
void host_scheduler_adopt_thread(enum disk_lane lane);
/* True if the calling thread must put its requests to the device between the next two functions. */
bool host_scheduler_is_metered(void);
/* Waits until the thread may use the device, and returns how many of @size bytes it may request. */
uint64_t host_scheduler_begin_request(uint64_t size);
void host_scheduler_end_request(void);
void host_scheduler_note_log_write(uint64_t size, uint64_t latency_us);

const struct disk_stats *host_scheduler_stats(void);

#endif
