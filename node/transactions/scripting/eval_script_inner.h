/* eval_script_inner.h - internals shared by the source files of eval_script.h.
 *
 *   eval_script.c        the life cycle of a run
 *   eval_script_host.c   the callbacks from a script into the node */
#ifndef KV_TRANSACTIONS_SCRIPTING_EVAL_SCRIPT_INNER_H
#define KV_TRANSACTIONS_SCRIPTING_EVAL_SCRIPT_INNER_H

#include "node/monitoring/monitors.h"
#include "node/transactions/scripting/eval_script.h"

#define EVAL_SCRIPT_KILLED_TEXT "ERR Script killed by user with SCRIPT KILL: nothing was changed"

struct eval_script_run {
    struct eval *whole;          /* The command that the script's calls are parts of. */
    struct write_set *write_set; /* NULL: the script runs inline. */
    bool is_unsliced;            /* The script has the work budget of a transaction. */
    bool is_read_only;
    bool is_authorized, keeps_lock; /* As in struct eval_script. */
    uint64_t units;                 /* Work so far, excluding that of tasks. */
    uint64_t steps;                 /* Steps spent matching published messages against patterns. */
    /* State when the clock was last compared with the units; 0: not in this event loop iteration. */
    uint64_t timed_turn, timed_ns, timed_busy_ns, timed_units;
    struct buf reply; /* Reply of the last call. */
    struct buf messages;
    struct buf lines; /* Log lines: u8 level, sized text. */
    uint32_t line_count;
    uint32_t call_count;      /* Of data commands. */
    uint32_t node_call_count; /* See node_call.h. */
    struct monitors_lines calls;
    /* Why the script was stopped, unless by whole.waits or whole.overflows. */
    const char *refusal;
    /* In a transaction's job: the job's age and jobs.kill_count when the script started. */
    uint64_t begun_ms, kill_count;
};

struct script_host eval_script_host(struct eval_script_run *run);
/* @is_final: the script will not be restarted, so its log lines are written. */
void eval_script_close(struct eval_script_run *run, bool is_final);

#endif
