/* login.h - who a session is. `session.user` follows from its login and the users; a session without is a stranger.
 *
 * A session begins as the user default without a password, which holds for as long as that user needs none. A proxy
 * (node/cluster/proxy.h) is told the login of its client, and finds the user among the leader's own:
 *
 *   u8 way   u64 born   u32 size, name   u32 size, address   u32 size, rules of a user of the origin's options
 *   u32 size, the hash that it claims */
#ifndef KV_USERS_LOGIN_H
#define KV_USERS_LOGIN_H

#include "node/users/user.h"
#include "storage/base/list.h"

#define LOGIN_SLOTS 4096u /* among which addresses are shared out */

struct core;
struct session;

enum login_way {
    LOGIN_NOPASS, /* It has shown nothing: that holds while the user is nopass. */
    LOGIN_PROVEN, /* By password or certificate: that holds while the user is on. */
};

struct login {
    struct session *session;
    enum login_way way;
    char *name;    /* NULL: default */
    uint64_t born; /* of the user: another one of the same name is not it */
    bool is_configured;
    bool is_told;           /* The leader has heard of it in this epoch. */
    bool is_chosen;         /* By AUTH or its certificate. */
    struct password *claim; /* login_claim(); NULL: none */
    struct user *own;       /* Of a proxy: a user of the origin's options. */
    uint64_t rules_hash;    /* That of session.user, which is freed when it changes; 0: none. */
    uint64_t host;          /* Hash of its address without the port. */
    struct list stranger;   /* In logins.strangers, */
    uint64_t stranger_ms;   /* since then. */
    bool has_barrier;       /* One is in its input (node/commands/barrier.h), */
    bool is_delayed;        /* before which its certificate does not count, */
    struct buf held_reply;  /* or behind which this reply to an ACL change is sent. */
};

struct logins {
    struct list strangers; /* The oldest first. */
    uint32_t stranger_count;
    uint32_t strangers_of[LOGIN_SLOTS];  /* by login.host */
    uint64_t failed_ms[2][LOGIN_SLOTS];  /* node/commands/server/cmd_auth.c */
    uint64_t open_member, open_until_ms; /* login_warning() */
    uint64_t closed_count;               /* of strangers */
};

void login_open(struct core *core, struct session *session); /* It has its address. */
void login_close(struct core *core, struct session *session);
/* It is @user from now on. NULL: as it was at first. */
void login_set(struct core *core, struct session *session, const struct user *user,
               enum login_way way);
/* It knows @password, and is about to give it to its user: once that has happened, it counts as logged in by it. */
void login_claim(struct session *session, const struct password *password);
/* After users have changed, or its certificate has become known. False: its user is gone for good. */
bool login_resolve(struct core *core, struct session *session);
const char *login_name(const struct session *session);
/* Whether the session may be @user without a password. At a listener that other machines reach that needs the option
 * insecure, or a certificate that all must show. */
bool login_is_open(const struct core *core, const struct session *session, const struct user *user);

/* The user that a certificate with @name logs in as. NULL: it is off, or does not exist. */
const struct user *login_find_enabled(const struct core *core, const char *name);

/* True: another node has lately forwarded for a client that this one would not let in; @text says so. */
bool login_warning(const struct core *core, char *text);

void login_encode(const struct session *session, struct buf *out);
bool login_decode(struct core *core, struct session *proxy,
                  struct reader *reader); /* False: nonsense. */

#endif
