/* mixed_access.h - the users of the mixed workload, and the oracle's own judgment of their permissions.
 *
 * A user's permissions are sets of key names, from which its ACL rules are written. The oracle uses only these sets and
 * its own table of what each command needs. It shares no code with the server's access checks. */
#ifndef KV_TESTS_SIM_MIXED_MIXED_ACCESS_H
#define KV_TESTS_SIM_MIXED_MIXED_ACCESS_H

#include "tests/sim/mixed/mixed_form.h"

enum {
    MIXED_ADMIN,   /* Unrestricted. */
    MIXED_LIMITED, /* It has all keys, and gains and loses @write. */
    /* The others have key patterns. Two are replicated, and two are in the aclfile. */
    MIXED_FIRST_REPLICATED,
    MIXED_FIRST_LOCAL = MIXED_FIRST_REPLICATED + 2,
    MIXED_USERS = MIXED_FIRST_LOCAL + 2,
};

struct mixed_user {
    const char *name;
    uint32_t readable, writable; /* A bit for each key name. UINT32_MAX: the pattern is `*`. */
};

/* Chooses the users of this run. Call it after the keys have their names. */
/* False if @command has keys at fixed positions, and the oracle does not know which permissions they need. */
bool mixed_access_covers(const struct command *command);

void mixed_access_start(struct mixed *mixed);
/* Appends the name and the ACL rules of @user. */
void mixed_access_rules(const struct mixed *mixed, const struct mixed_user *user, struct buf *out);
/* Gives every node the aclfile, now and after each restart. */
void mixed_access_load_file(struct mixed *mixed);
/* Returns the user of a new connection. */
const struct mixed_user *mixed_access_choose(struct mixed *mixed);
/* Returns the user of a connection that does not authenticate. */
const struct mixed_user *mixed_access_default(const struct mixed *mixed);

/* Sets the rejection of @part if @user lacks a permission for it. */
void mixed_access_judge(const struct mixed *mixed, const struct mixed_user *user,
                        struct mixed_part *part);
/* Returns true if a script of @user may declare the keys with these @names. */
bool mixed_access_may_declare(const struct mixed_user *user, uint32_t names, bool only_reads);
/* Returns the keys of @database that scans and searches show to @user. */
uint64_t mixed_access_visible(const struct mixed_user *user, uint32_t database);

#endif
