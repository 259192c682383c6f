/* cmd_script.h - what the commands for scripts and functions share. */
#ifndef KV_SCRIPTING_CMD_SCRIPT_H
#define KV_SCRIPTING_CMD_SCRIPT_H

#include "node/lua/script.h"
#include "node/shard/eval.h"

#define CMD_SCRIPT_DEBUGGER_TEXT                                                                   \
    "ERR there is no debugger for scripts, and this connection has asked for one: nothing is run " \
    "until SCRIPT DEBUG NO; debug the script in a Redis"

/* These are false when an error was replied. Fills in keys and arguments, of which there are @key_count keys. */
bool cmd_script_arguments(struct eval *eval, int64_t key_count, struct script_call *call);
/* Nothing follows FLUSH but SYNC or ASYNC; else @error. */
bool cmd_script_flush_fits(struct eval *eval, const char *error);
bool cmd_script_text_fits(struct eval *eval, uint64_t size);
/* What EVAL, EVALSHA or FCALL would run has the flag no-writes. False also when only the disk could tell. */
bool cmd_script_has_no_writes(struct eval *eval);

/* cmd_script_lock.c. False: it is no script of a lock library. */
bool cmd_script_lock_knows(const char *sha);
bool cmd_script_lock_run(struct eval *eval, const struct script_call *call);

#endif
