/* eval_job.h - runs a command that has parts (eval_nested.h) as a job with a write set (node/engine/jobs/write_set.h).
 *
 * EXEC, KV.TXN, KV.ONCE and scripts first run inline. One that exceeds a log entry or its work budget is rolled back,
 * and its function is called again in a job. The job can be dropped at any pause, so that function keeps its memory in
 * eval_job_buf().
 *
 * A write set cannot hold a flush, a SWAPDB or a change of the function libraries. A job that meets one is restarted
 * inline, unsliced and with a larger budget. If the command exceeds that too, it is oversized: it runs as a job again,
 * where a flush deletes each key, and the others fail the whole command. A distributed job counts as oversized. */
#ifndef KV_TRANSACTIONS_EVAL_JOB_H
#define KV_TRANSACTIONS_EVAL_JOB_H

#include "node/commands/flushes.h"
#include "node/engine/jobs/write_set.h"
#include "node/metrics/commandstats.h"
#include "node/monitoring/monitors.h"

struct eval_job {
    struct write_set write_set;      /* Must be first: see eval_job_of(). */
    struct buf messages;             /* What its scripts publish at the commit. */
    struct monitors_lines lines;     /* What monitors get at the commit. */
    struct resp_parser parser;       /* For the commands of an EXEC. */
    struct eval_script_job *scripts; /* NULL: no script has run. */
    struct planner *planner;         /* NULL unless it coordinates a transaction across shards. */
    struct buf part_times;           /* Of a router's batch, as commandstats.part_times. */
    struct commandstats_tally tally; /* Counted when the job has ended. */
    struct buf *bufs[10];            /* See eval_job_buf(). */
    uint32_t buf_count;
    uint32_t part_number;          /* How many parts of an EXEC have been executed. */
    bool only_searches;            /* The other parts are all searches of one database. */
    struct flushes_by_key flushes; /* Reported after the commit. */
    bool changes_libraries;        /* Its write set has a change of them. */
    bool flushes_scripts;          /* At the commit. */
    /* A reserved key that the job has locked, and deletes along with the commit; empty: none. */
    struct slice dropped_key;
};

/* @eval has a write set. */
static inline struct eval_job *eval_job_of(const struct eval *eval)
{
    return (struct eval_job *)eval->write_set;
}

/* True if the job reads nothing but the indexed keys of one database from its search @part on, so that a snapshot can
 * replace its locks. */
bool eval_job_only_searches(const struct eval *part);
/* True if @part of a job belongs to a router's batch and must be timed for the slow log. */
bool eval_job_times_part(const struct eval *part);
/* Sets the execution time of part @number of a router's batch. 0: it was not timed. */
void eval_job_set_part_time(struct eval_job *state, uint32_t number, uint64_t ns);
/* The command's function calls this first. True if the command runs as a job, which calls that function again. */
bool eval_job_resume(struct eval *eval);
/* Evaluates @part of a job. The write set is not entered. */
void eval_job_run_part(struct eval *part);
/* The same in this shard, whatever its keys are. */
void eval_job_run_local(struct eval *part);
/* For a job with another function. The result lasts until the job is dropped. */
struct eval_job *eval_job_open(struct eval *job);

/* Returns an empty buffer: @local, unless @eval runs in a job. Close buffers in reverse order. */
struct buf *eval_job_buf(const struct eval *eval, struct buf *local);
void eval_job_buf_close(const struct eval *eval, struct buf *buf);

#endif
