/* access.h - may this user do that: the one check of commands, keys and channels.
 *
 * It is asked where the client is (node/core_access.c), again by the leader for what is forwarded, and for each command
 * within another one (eval_nested.h). Commands that list keys, and notifications, leave out what the user does not read
 * (user_sees_key()). */
#ifndef KV_COMMANDS_ACCESS_H
#define KV_COMMANDS_ACCESS_H

#include "node/commands/catalog.h"
#include "node/users/denials.h"

#define ACCESS_TEXT_SIZE 256u
#define ACCESS_STEPS_MAX (8u * MIB) /* for one command or transaction */
#define ACCESS_NOAUTH_TEXT "NOAUTH Authentication required."
#define ACCESS_BEHIND_TEXT                                                                         \
    "LOADING this node learns the users once it reaches a leader: see its /readyz, or ask "        \
    "another node"

struct core;
struct session;

struct access_verdict {
    enum denial_reason reason; /* DENIAL_NONE: it may. DENIAL_AUTH: not before it logs in. */
    bool is_costly;            /* It was not looked at to its end. */
    struct slice object;       /* The command, key or channel that it may not use; borrowed. */
};

/* @user NULL: a stranger. The arity of @command fits. @steps counts the work of patterns, up to a bound. */
struct access_verdict access_check(const struct catalog *catalog, const struct user *user,
                                   const struct command *command, const struct slice *args,
                                   uint32_t count, uint64_t *steps);
/* A selector that allows this command reads every key: so it may make names of keys out of data, as SORT does. */
bool access_reads_all(const struct eval *eval);
/* Notes the refusal for ACL LOG, and gives its error, which may lie in @text. */
const char *access_refuse(struct core *core, const struct session *session,
                          struct access_verdict verdict, const char *context, char *text);
/* Both, for a command within a transaction or script. NULL: it may, or it is no command and fails anyway.
 * @steps may be NULL. */
const char *access_part_refusal(struct core *core, const struct session *session,
                                const struct slice *args, uint32_t count, const char *context,
                                uint64_t *steps, char *text);
void access_note(struct core *core, const struct session *session, struct access_verdict verdict,
                 const char *context, struct slice name);

/* Lets the head command of @session wait until this node has every change of users that was acknowledged. False: ask
 * again in a later turn. Without a leader it goes by what it has. */
bool access_catch_up(struct core *core, struct session *session);

/* Its user allows all that it receives unasked: feeds, subscriptions, MONITOR and tracking. */
bool access_may_listen(const struct session *session);
/* It is told nothing more, and closed once it has the replies that are made. */
void access_dismiss(struct core *core, struct session *session);

#endif
