/* traits_access.h - the columns of the command table that access control reads. See traits.h. */
#ifndef KV_SESSION_TRAITS_ACCESS_H
#define KV_SESSION_TRAITS_ACCESS_H

/* What an ACL check covers in addition to the keys at fixed positions. */
enum command_scope {
    SCOPE_KEYS,     /* Nothing. */
    SCOPE_SET,      /* Nothing, but some options make the command read its key. */
    SCOPE_BITFIELD, /* Nothing, but some options make the command write its key. */
    SCOPE_MOVABLE,  /* Keys given by a count or an option. Rows need not say so. */
    SCOPE_DATABASE, /* A database, which rules can name: select|1. */
    SCOPE_NESTED,   /* Whatever the nested commands access. */
    SCOPE_RANGE,    /* The keys between two arguments. */
    SCOPE_FEED,     /* The keys that KV.WATCH watches. */
    SCOPE_EVERY_KEY,
    SCOPE_COPY_STATE, /* Writing the keys in which kvctl stores the progress of a copy. */
    SCOPE_CHANNEL,    /* The channel in the first argument. */
    SCOPE_CHANNELS,   /* The channels in all arguments. */
    SCOPE_PATTERNS,   /* The channel patterns in all arguments. */
};

/* The databases that a command accesses. */
enum command_databases {
    USES_DB_OF_KEYS, /* The current one if it has keys, otherwise none. */
    USES_NO_DB,
    USES_CURRENT_DB,
    USES_NAMED_DB,    /* The database in the first argument. */
    USES_SWAPPED_DBS, /* The databases in both arguments. */
    USES_TARGET_DB,   /* The current database, and the one in the second argument. */
    USES_OPTION_DB,   /* The current database, and the one in the option DB. */
    USES_ALL_DBS,
};

/* Who may execute a command. */
enum command_open {
    OPEN_BY_RULE,
    /* Any authenticated user: clients need it to find the leader, or it only wraps other commands. */
    OPEN_TO_USERS,
    OPEN_TO_ALL, /* Unauthenticated clients too. */
};

/* Which arguments may be passwords (node/commands/audited.h). */
enum command_secrets {
    SECRETS_NONE,
    SECRETS_ALL,
    SECRETS_HELLO,
    SECRETS_RULES,        /* ACL rules as the client sent them, */
    SECRETS_HASHED_RULES, /* and as they are replicated. */
    SECRETS_OPTIONS,      /* The values of some options. */
    SECRETS_NESTED,       /* The arguments may be other commands, or scripts. */
};

#endif
