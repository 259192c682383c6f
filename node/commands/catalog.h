/* catalog.h - the ACL view of the commands: their categories, and how they access their keys.
 *
 * Every command and subcommand has an index, called its place. COMMAND INFO and the ACL check (access.h) use the same
 * data. */
#ifndef KV_COMMANDS_CATALOG_H
#define KV_COMMANDS_CATALOG_H

#include "node/shard/traits.h"
#include "node/users/rules.h"

struct subcommand;

/* What a command accesses in addition to the keys that the command table declares. */
enum catalog_scope {
    CATALOG_KEYS,     /* Nothing. */
    CATALOG_SET,      /* Nothing, but some options make the command read its key. */
    CATALOG_BITFIELD, /* Nothing, but some options make the command write its key. */
    CATALOG_MOVABLE,  /* Keys given by a count or an option. */
    CATALOG_DATABASE, /* A database, which rules can name: select|1. */
    CATALOG_NESTED,   /* Whatever the nested commands access. */
    CATALOG_RANGE,    /* The keys between two arguments. */
    CATALOG_FEED,     /* The keys that KV.WATCH watches. */
    CATALOG_EVERY_KEY,
    CATALOG_CHANNEL,  /* The channel in the first argument. */
    CATALOG_CHANNELS, /* The channels in all arguments. */
    CATALOG_PATTERNS, /* The channel patterns in all arguments. */
};

enum catalog_open {
    CATALOG_BY_RULE,
    /* Any authenticated user: clients need it to find the leader, or it only wraps other commands. */
    CATALOG_TO_USERS,
    CATALOG_TO_ALL, /* Unauthenticated clients too. */
};

/* The databases that a command accesses. */
enum catalog_databases {
    CATALOG_DB_NONE,
    CATALOG_DB_CURRENT,
    CATALOG_DB_FIRST, /* The database in the first argument. */
    CATALOG_DB_SWAP,  /* The databases in both arguments. */
    CATALOG_DB_MOVE,  /* The current database, and the one in the second argument. */
    CATALOG_DB_COPY,  /* The current database, and the one in the option DB. */
    CATALOG_DB_ALL,
};

struct catalog_row {
    uint8_t reach;       /* enum catalog_scope */
    uint8_t open;        /* enum catalog_open */
    uint8_t need, other; /* enum user_need for the first key and for the other keys */
};

struct catalog {
    const struct command *first;
    /* Place of select|0. The other databases follow it and end the table. */
    uint32_t database_place;
    struct rules_commands words;
    uint8_t databases[USER_COMMANDS_MAX]; /* enum catalog_databases */
    struct catalog_row rows[USER_COMMANDS_MAX];
};

void catalog_init(struct catalog *catalog);
/* Returns the place of @part, or of @command itself if @part is NULL. */
uint32_t catalog_index(const struct command *command, const struct subcommand *part);
/* Returns Redis' key flags for the first key of @command, or for its other keys if @is_other. */
const char *catalog_key_flags(const struct command *command, bool is_other);
/* Returns the key flags of the subcommand @name. */
const char *catalog_part_flags(const struct command *command, struct slice name);
/* Returns the key flags of one call, for commands whose flags depend on the arguments. */
const char *catalog_call_flags(const struct command *command, bool is_other,
                               const struct slice *args, uint32_t count);
/* Returns whether the options make a CATALOG_SET or CATALOG_BITFIELD command both read and write. */
bool catalog_reads_and_writes(uint8_t reach, const struct slice *args, uint32_t count);

#endif
