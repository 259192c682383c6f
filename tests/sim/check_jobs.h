/* check_jobs.h - the model of sliced work (node/engine/jobs/job.h): each command takes effect at one point of a serial
 * order.
 *
 * Long scripts increment one counter last, which gives them an exact position in that order. Other commands are
 * bracketed by two reads of the counter. Two things must hold:
 *
 *   - A fact is a value of a key, a value of a field, or a permission of a user. It begins once and ends once, by
 *     expiry, an overwrite, a flush or an ACL change. No command sees it after one that has seen it ended.
 *   - The results of TIME do not decrease in that order, under one leader and one offset of the wall clock. */
#ifndef KV_TESTS_SIM_CHECK_JOBS_H
#define KV_TESTS_SIM_CHECK_JOBS_H

#include "storage/base/bytes.h"

struct sim;

/* Bounds of a position: the script that made the counter N is at 2 N, a command that read N at 2 N + 1. */
struct check_position {
    uint64_t first, last;
};

struct check_jobs {
    struct buf facts, times;
};

/* A new fact; its number is above 0. */
uint64_t check_jobs_add_fact(struct check_jobs *model);
void check_jobs_saw(struct sim *sim, uint64_t fact, struct check_position position);
/* The command began after @fact was acknowledged, and did not see it. */
void check_jobs_missed(struct sim *sim, uint64_t fact, struct check_position position);
/* @epoch names the leader's term and offset. */
void check_jobs_time(struct sim *sim, uint64_t epoch, uint64_t time_ms,
                     struct check_position position);
void check_jobs_close(struct check_jobs *model);

#endif
