/* eval_script_inner.h - what the sources of eval_script.h share.
 *
 *   eval_script.c        a run, from its beginning to its end
 *   eval_script_host.c   what a script asks of the node meanwhile */
#ifndef KV_SCRIPTING_EVAL_SCRIPT_INNER_H
#define KV_SCRIPTING_EVAL_SCRIPT_INNER_H

#include "node/scripting/eval_script.h"
#include "node/monitoring/monitors.h"

#define EVAL_SCRIPT_NO_SLOT UINT32_MAX

struct eval_script_run {
    struct eval *whole;          /* Of its parts. */
    struct write_set *write_set; /* NULL: it runs at once. */
    bool is_unsliced;            /* It has the work of a transaction. */
    bool is_read_only;
    bool has_one_slot; /* All its keys must have */
    uint32_t slot;     /* this one, once it is known. */
    uint64_t units;    /* Of work so far, without that of tasks. */
    uint64_t steps;    /* Of comparing its messages with patterns. */
    /* When the clock was last compared with the units; 0: not in this turn. */
    uint64_t timed_turn, timed_ns, timed_busy_ns, timed_units;
    struct buf reply; /* Of the last call. */
    struct buf messages;
    struct buf lines; /* For the log: u8 level, sized text. */
    uint32_t line_count;
    struct monitors_lines calls;
    /* Why it was stopped, other than by whole.waits and whole.overflows. */
    const char *refusal;
    bool flushes; /* A scratch cannot. */
};

struct script_host eval_script_host(struct eval_script_run *run);
/* @is_final: it will not be run anew, so its lines go to the log. */
void eval_script_close(struct eval_script_run *run, bool is_final);

#endif
