/* catalog.h - the ACL view of the commands: their categories, and how they access their keys.
 *
 * Every command and subcommand has an index, called its place. COMMAND INFO and the ACL check (access.h) use the same
 * data. */
#ifndef KV_COMMANDS_CATALOG_H
#define KV_COMMANDS_CATALOG_H

#include "node/acl/rules.h"
#include "node/session/traits.h"

struct subcommand;

struct catalog_row {
    uint8_t reach;       /* enum command_scope */
    uint8_t open;        /* enum command_open */
    uint8_t need, other; /* enum user_need for the first key and for the other keys */
};

struct catalog {
    const struct command *first;
    /* Place of select|0. The other databases follow it and end the table. */
    uint32_t database_place;
    struct rules_commands words;
    uint8_t databases[USER_COMMANDS_MAX]; /* enum command_databases */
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
/* Returns whether the options make a SCOPE_SET or SCOPE_BITFIELD command both read and write. */
bool catalog_reads_and_writes(uint8_t reach, const struct slice *args, uint32_t count);

#endif
