/* eval_script.h - executes a script or function as one command. Its calls are parts (eval_nested.h) of one log
 * entry.
 *
 * A script first runs inline, in the shard's machine. If its work does not fit in one event loop iteration, it is
 * rolled back and restarted as a job, with its own machine and batch (node/transactions/eval_job.h). A job can be
 * dropped at any pause, which is how the time limit and SCRIPT KILL end it.
 *
 * As in Redis, a script that raises an error keeps its earlier writes. A script that exceeds a limit is rolled back. */
#ifndef KV_TRANSACTIONS_SCRIPTING_EVAL_SCRIPT_H
#define KV_TRANSACTIONS_SCRIPTING_EVAL_SCRIPT_H

#include "node/engine/eval.h"
#include "node/lua/script.h"

struct eval_job;

struct eval_script {
    struct script_call call;
    uint32_t flags; /* A function's flags: enum script_flag. */
    /* Source passed to EVAL, which stores it. Otherwise data is NULL, and the cluster has the source. */
    struct slice text;
    /* Only for the scripts of node/commands/script_cache/lock_scripts.h. */
    bool is_builtin;    /* The text is a substitute, and is not stored. */
    bool is_authorized; /* The user may access its declared keys with any of its commands. */
    bool keeps_lock;    /* As in struct eval. */
};

/* The command's function calls this first. True if the script runs as a job, which calls that function again. */
bool eval_script_resume_job(struct eval *eval);
void eval_script_run(struct eval *eval, const struct eval_script *script);

/* Compiles a script, or a library if @outline is given (see script_load_library()). All calls in one command or
 * transaction share the work budget of eval_mark(). False if an error was replied or eval.overflows is set. */
bool eval_script_load(struct eval *eval, const char *sha, struct slice text, struct buf *outline);

/* ---- scripts in a job. They share a machine, and are stored when the job commits ------------- */

/* For a job whose command is a script: locks the declared keys, and calls job_prepare(). */
void eval_script_open_job(struct eval_job *state);
/* SCRIPT LOAD as a part of a job. */
void eval_script_load_at_commit(struct eval *eval);
/* True if a function that the job has called was replaced or deleted since. */
bool eval_script_is_replaced(struct eval_job *state);
/* True if the job has executed SCRIPT LOAD or SCRIPT FLUSH. */
bool eval_script_changes_at_commit(const struct eval_job *state);
void eval_script_store_all(struct eval_job *state);
void eval_script_close_job(struct eval_job *state, bool is_final);

/* False if no script is running. */
bool eval_script_kill(struct shard *shard);
/* Executes @part, which changes functions or flushes scripts, in a distributed job of shard 0. */
void eval_script_change_in_job(struct eval *part);
/* Call once the write set is prepared. Ends the job if such a change cannot be committed with it. */
void eval_script_check_size(const struct eval_job *state);
/* True if the script is stored, as @eval sees it: a job loads and flushes scripts only at its commit. */
bool eval_script_exists(struct eval *eval, const char *sha);

#endif
