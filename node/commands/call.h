/* call.h - one command as the client sent it. */
#ifndef KV_COMMANDS_CALL_H
#define KV_COMMANDS_CALL_H

#include "node/session/traits.h"
#include "storage/base/bytes.h"

struct session;

struct call {
    const struct command *command; /* NULL: unknown command */
    const struct slice *args;
    uint32_t count;
    struct slice request; /* the raw request */
};

/* Looks up the @name of the request at the head of the input of @session. This is the only way from a connection's
 * bytes to an internal command, and it is closed unless session_is_trusted(). */
const struct command *call_find_command(const struct session *session, struct slice name);
/* True for a pop or stream read that may block, also within KV.ONCE. The arity must be valid. */
bool call_is_blocking_pop(const struct call *call);
/* Returns true if the leader gives the same reply to this local command, and it changes nothing here. */
bool call_is_same_on_leader(const struct session *session, const struct call *call);
/* True if this internal command is valid for @session. Nodes before release 0.5 pass on some that a client has sent. */
bool call_may_be_internal(const struct session *session, const struct call *call);
/* True if @call names a subcommand with one of the @flags (enum subcommand_flag). */
bool call_has(const struct call *call, uint32_t flags);

#endif
