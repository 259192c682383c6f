#include "node/commands/catalog.h"

#include <stdio.h>

#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/manual.h"
#include "node/commands/subcommand.h"
#include "storage/base/check.h"
#include "storage/format/space.h"

/* Rules may name these commands and categories of Redis 8 and Valkey 9, which have no effect here. Other unknown
 * names are rejected: with a misspelled -flushall, a user would keep that command. */
#define FOREIGN_NAMES                                                                              \
    "@array @cms @cuckoo @tdigest @timeseries @topk @vectorset "                                   \
    "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "   \
    "armset arnext arop arring arscan arseek arset clusterscan commandlog hotkeys "                \
    "trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem "      \
    "vsetattr vsim"
#define FOREIGN_SUBCOMMANDS                                                                        \
    "client|import-source cluster|cancelslotmigrations cluster|flushslot "                         \
    "cluster|getslotmigrations cluster|migrateslots cluster|migration cluster|slot-stats "         \
    "cluster|syncslots script|show"
/* Command prefixes (before the dot) of Redis and Valkey modules. */
#define MODULES "_ft bf cf cms ft json search tdigest timeseries topk ts"

static uint32_t category_if(bool condition, const char *name)
{
    return condition ? rules_category_bit(slice_text(name)) : 0;
}

/* Returns the categories that follow from the command's group, unless its row names others. */
static uint32_t group_categories(const struct command *command, const struct subcommand *part)
{
    const struct slice group = slice_text(command->group);
    uint32_t categories = 0;
    if (command->categories != NULL) {
        for (uint32_t at = 0; rules_category(at) != NULL; at++)
            categories |=
                (uint32_t)manual_lists(command->categories, slice_text(rules_category(at))) << at;
        return categories;
    }
    if (part == NULL && subcommand_has(command)) return 0;
    if (part != NULL && part->function == subcommand_help && slice_equal_fold(group, "pubsub"))
        return 0;
    return rules_category_bit(group) |
           category_if(slice_equal_fold(group, "sorted-set"), "sortedset") |
           category_if(slice_equal_fold(group, "transactions"), "transaction") |
           category_if(slice_equal_fold(group, "generic"), "keyspace");
}

static uint32_t categories_of(const struct command *command, const struct subcommand *part)
{
    const bool is_plain = part == NULL && !subcommand_has(command);
    /* Script commands get no category from their flags: each command that a script calls is checked separately. */
    const uint32_t flags = is_plain && command->kind != COMMAND_SCRIPT ? command->flags : 0;
    const uint32_t speed = category_if(true, (flags & CMD_FAST) != 0 ? "fast" : "slow");
    const uint32_t admin = category_if(true, "admin") | category_if(true, "dangerous");
    if (traits_has(command, TRAIT_OPERATOR)) return admin | speed;
    const bool is_admin = part != NULL ? (part->flags & SUBCOMMAND_ADMIN) != 0
                                       : traits_has(command, TRAIT_ADMIN);
    const bool inherits_access = part != NULL &&
                                 (part->flags & (SUBCOMMAND_KEY | SUBCOMMAND_WRITES)) != 0;
    const uint32_t access = inherits_access ? command->flags : flags;
    const bool reads = (access & (CMD_READ | CMD_LEADER)) == CMD_READ ||
                       traits_has(command, TRAIT_REVEALS_KEYS);
    return group_categories(command, part) | speed | (is_admin ? admin : 0) |
           category_if(reads, "read") | category_if((access & CMD_WRITE) != 0, "write") |
           category_if((flags & CMD_BLOCKS) != 0, "blocking") |
           category_if(traits_has(command, TRAIT_DANGEROUS), "dangerous");
}

const char *catalog_key_flags(const struct command *command, bool is_other)
{
    if (strcmp(command->group, "pubsub") == 0) return "not_key"; /* A shard channel. */
    if (is_other && command->other_key_flags != NULL) return command->other_key_flags;
    if (command->key_flags != NULL) return command->key_flags;
    return (command->flags & CMD_WRITE) != 0 ? "RW access update" : "RO access";
}

const char *catalog_part_flags(const struct command *command, struct slice name)
{
    const struct subcommand *part = subcommand_find(command, name);
    return part != NULL && part->key_flags != NULL ? part->key_flags
                                                   : catalog_key_flags(command, false);
}

bool catalog_reads_and_writes(uint8_t reach, const struct slice *args, uint32_t count)
{
    for (uint32_t at = 3; reach == SCOPE_SET && at < count; at++) {
        const struct slice word = args[at];
        if (slice_equal_fold(word, "get")) return true;
        if (word.size > 2 && slice_equal_fold(slice_of(word.data, 2), "if")) return true;
    }
    for (uint32_t at = 2; reach == SCOPE_BITFIELD && at < count; at++) {
        if (manual_lists("incrby set", args[at])) return true;
    }
    return false;
}

const char *catalog_call_flags(const struct command *command, bool is_other,
                               const struct slice *args, uint32_t count)
{
    const bool is_set = command->scope == SCOPE_SET;
    if (count > 1 && subcommand_has(command)) return catalog_part_flags(command, args[1]);
    if (!is_set && command->scope != SCOPE_BITFIELD) return catalog_key_flags(command, is_other);
    if (catalog_reads_and_writes((uint8_t)command->scope, args, count)) return "RW access update";
    return is_set ? "OW update" : "RO access";
}

/* Returns the key permissions that the command needs without options. */
static uint8_t need_of(const struct command *command, bool is_other)
{
    const char *flags = catalog_call_flags(command, is_other, NULL, 0);
    const bool reads = strstr(flags, "access") != NULL || traits_has(command, TRAIT_COMPARES);
    const bool writes = strstr(flags, "insert") != NULL || strstr(flags, "update") != NULL ||
                        strstr(flags, "delete") != NULL;
    return (reads ? USER_READ : 0) | (writes ? USER_WRITE : 0);
}

static uint8_t scope_of(const struct command *command)
{
    return command->scope == SCOPE_KEYS && getkeys_moves(command) ? SCOPE_MOVABLE
                                                                  : (uint8_t)command->scope;
}

static uint8_t databases_of(const struct command *command, const struct subcommand *part)
{
    if (command->databases != USES_DB_OF_KEYS) return (uint8_t)command->databases;
    const bool has_keys = part != NULL ? (part->flags & (SUBCOMMAND_KEY | SUBCOMMAND_SLOT)) != 0
                                       : command->key_first != 0 || getkeys_moves(command);
    return has_keys ? USES_CURRENT_DB : USES_NO_DB;
}

static uint8_t open_of(const struct command *command, const struct subcommand *part)
{
    return part != NULL && (part->flags & SUBCOMMAND_OPEN) != 0 ? OPEN_TO_USERS
                                                                : (uint8_t)command->open;
}

uint32_t catalog_index(const struct command *command, const struct subcommand *part)
{
    if (part == NULL) return (uint32_t)(command - command_at(0));
    return command_count_all() + (uint32_t)(part - subcommand_row(0));
}

static void add(struct catalog *catalog, const struct command *command,
                const struct subcommand *part)
{
    const uint32_t place = catalog->words.count++;
    CHECK(place < USER_COMMANDS_MAX);
    CHECK(place == catalog_index(command, part));
    struct rules_command *word = &catalog->words.list[place];
    const bool is_hidden = traits_is_internal(command) ||
                           (part != NULL && (part->flags & SUBCOMMAND_REFUSED) != 0);
    const int size = snprintf(word->name, sizeof word->name, "%s%s%s", command->name,
                              part != NULL ? "|" : "", part != NULL ? part->name : "");
    CHECK(size < (int)sizeof word->name);
    word->is_internal = traits_is_internal(command);
    word->categories = is_hidden ? 0 : categories_of(command, part);
    catalog->databases[place] = databases_of(command, part);
    catalog->rows[place] = (struct catalog_row){.reach = scope_of(command),
                                                .open = open_of(command, part),
                                                .need = need_of(command, false),
                                                .other = need_of(command, true)};
}

static void add_databases(struct catalog *catalog)
{
    const struct command *select = command_find(slice_text("select"));
    catalog->database_place = catalog->words.count;
    CHECK(catalog->words.count + SPACE_DATABASES <= USER_COMMANDS_MAX);
    for (uint32_t database = 0; database < SPACE_DATABASES; database++) {
        struct rules_command *word = &catalog->words.list[catalog->words.count++];
        (void)snprintf(word->name, sizeof word->name, "select|%u", database);
        word->categories = categories_of(select, NULL);
    }
}

static bool is_unsupported(struct slice name)
{
    const uint8_t *bar = memchr(name.data, '|', name.size);
    const struct slice command = slice_of(name.data,
                                          bar != NULL ? (uint64_t)(bar - name.data) : name.size);
    if (slice_equal_fold(command, "select")) return true; /* A database number above our range. */
    if (command_find(command) != NULL) return manual_lists(FOREIGN_SUBCOMMANDS, name);
    const uint8_t *dot = memchr(command.data, '.', command.size);
    if (dot != NULL) return manual_lists(MODULES, slice_of(name.data, (uint64_t)(dot - name.data)));
    return manual_missing(command) != NULL || manual_lists(FOREIGN_NAMES, command);
}

static void build(struct catalog *catalog)
{
    catalog->first = command_at(0);
    catalog->words.missing = is_unsupported;
    catalog->words.count = 0;
    for (uint32_t at = 0; at < command_count_all(); at++) add(catalog, &catalog->first[at], NULL);
    for (uint32_t at = 0; subcommand_row(at) != NULL; at++) {
        const struct subcommand *part = subcommand_row(at);
        add(catalog, command_find(slice_text(part->container)), part);
    }
    add_databases(catalog);
}

void catalog_init(struct catalog *catalog)
{
    /* Cached: building takes milliseconds, and every core gets the same result. */
    static struct catalog cached;
    if (cached.first == NULL) build(&cached);
    *catalog = cached;
}
