/* eval_script.h - a script or a function as one command: what it calls are parts (eval_nested.h), all of one entry.
 *
 * It is tried at once, in the machine that the shard keeps. One that has more work than fits in a turn is undone, and
 * run anew as a job, with a machine and a batch of its own (node/shard/write_set.h). So it can be dropped in any pause,
 * and is at its time limit and by SCRIPT KILL.
 *
 * As in Redis an error of the script leaves what it has done. A limit leaves nothing. */
#ifndef KV_SCRIPTING_EVAL_SCRIPT_H
#define KV_SCRIPTING_EVAL_SCRIPT_H

#include "node/lua/script.h"
#include "node/shard/eval.h"

#define EVAL_SCRIPT_JOBS_MAX 4u

struct eval_script {
    struct script_call call;
    uint32_t flags;    /* Of a function: enum script_flag. */
    struct slice text; /* Of EVAL, which keeps it. Else data is NULL, and the cluster has it. */
};

/* The first thing that the command's function asks. True: it is a job, which calls that function once more. */
bool eval_script_goes_on(struct eval *eval);
void eval_script_run(struct eval *eval, const struct eval_script *script);

/* Compiles a script. With @outline it is a library, as in script_load_library(). All calls of one command or
 * transaction share the work that eval_mark() allows. False: an error was replied, or eval.overflows. */
bool eval_script_load(struct eval *eval, const char *sha, struct slice text, struct buf *outline);

/* False: none is running. */
bool eval_script_kill(struct shard *shard);

#endif
