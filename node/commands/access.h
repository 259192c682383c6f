/* access.h - the ACL check for commands, keys, channels and databases.
 *
 * The check runs on the client's node (node/server/core_access.c), again on the leader for forwarded commands, and for
 * every nested command (eval_nested.h). Key listings and notifications omit keys that the user may not read
 * (user_sees_key()). */
#ifndef KV_COMMANDS_ACCESS_H
#define KV_COMMANDS_ACCESS_H

#include "node/acl/denials.h"
#include "node/commands/catalog.h"

#define ACCESS_TEXT_SIZE 256u
#define ACCESS_STEPS_MAX (8u * MIB) /* Pattern matching budget per command or transaction. */
#define ACCESS_NOAUTH_TEXT "NOAUTH Authentication required."
#define ACCESS_BEHIND_TEXT                                                                         \
    "LOADING this node must reach a leader to load the users: see its /readyz, or use "            \
    "another node"

struct core;
struct session;

struct access_verdict {
    enum denial_reason reason; /* DENIAL_NONE: allowed. DENIAL_AUTH: authentication is required. */
    bool is_costly;            /* The check ran out of budget. */
    struct slice object;       /* The denied command, key or channel; borrowed. */
};

/* @user is NULL for an unauthenticated client. The arity of @command must be valid. @steps accumulates the pattern
 * matching work, up to a limit. @database is the one that the command runs in, or USER_ANY_DATABASE. */
struct access_verdict access_check(const struct catalog *catalog, const struct user *user,
                                   uint32_t database, const struct command *command,
                                   const struct slice *args, uint32_t count, uint64_t *steps);
/* Returns whether a selector that allows this command can read every key. The command may then derive key names from
 * data, as SORT does. */
bool access_reads_all(const struct eval *eval);
/* Which keys @user could find with SCAN. A NULL @user finds none. */
enum access_keys { ACCESS_NO_KEYS, ACCESS_SOME_KEYS, ACCESS_ALL_KEYS };
enum access_keys access_listed_keys(const struct user *user);
/* Returns whether @key is one of them, or if @is_prefix, whether all keys that begin with it are. */
bool access_may_list(const struct user *user, uint32_t database, struct slice key, bool is_prefix,
                     uint64_t *steps);
/* Returns whether @user may see the arguments of other users' commands: it may read the slow log and every key. */
bool access_sees_arguments(const struct user *user);
/* Returns whether @user, which may be NULL, may list the connections of other users. */
bool access_sees_clients(const struct user *user);
/* Returns a mask of the databases whose search indexes @user may list. */
uint32_t access_index_databases(const struct user *user);
/* Records the denial for ACL LOG and returns the error message, which may be stored in @text. */
const char *access_deny(struct core *core, const struct session *session,
                        struct access_verdict verdict, const char *context, char *text);
/* Combines access_check() and access_deny() for a command in a transaction or script. Returns NULL if the command is
 * allowed, or is invalid and will fail anyway. @steps may be NULL. */
const char *access_check_part(struct core *core, const struct session *session, uint32_t database,
                              const struct slice *args, uint32_t count, const char *context,
                              uint64_t *steps, char *text);
void access_log_denial(struct core *core, const struct session *session,
                       struct access_verdict verdict, const char *context, struct slice name);
/* Logs a denial that another shard has reported (denials_encode()). */
void access_receive_denial(struct core *core, struct slice bytes);

/* Makes the head command of @session wait until this node has every acknowledged ACL change. False: call again in a
 * later event loop iteration. Without a leader, the node uses the users that it has. */
bool access_catch_up(struct core *core, struct session *session);

/* Returns whether the session's user permits all of its pushes: feeds, subscriptions, MONITOR and tracking. */
bool access_may_listen(const struct session *session);
/* Stops all pushes to @session, and closes it once its finished replies have been sent. */
void access_disconnect(struct core *core, struct session *session);
/* Call after the session's user may have changed, with the previous login.rules_hash. Waiting commands are checked
 * again when they resume. */
void access_follow_user(struct core *core, struct session *session, uint64_t rules_hash);

#endif
