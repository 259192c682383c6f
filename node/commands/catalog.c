#include "node/commands/catalog.h"

#include <stdio.h>

#include "node/commands/command.h"
#include "node/commands/getkeys.h"
#include "node/commands/manual.h"
#include "node/commands/subcommand.h"
#include "node/commands/txn.h"
#include "storage/base/check.h"
#include "storage/space.h"

/* Operator commands are in no category that an application is granted, whatever they read or write. */
#define OPERATOR_COMMANDS                                                                          \
    "bgrewriteaof bgsave failover kv.backup kv.check kv.compact kv.disk kv.doctor kv.join "        \
    "kv.backupdone kv.budget kv.databases kv.member kv.repair kv.route kv.shard kv.transfer "      \
    "lastsave save"
/* Rules may name these commands and categories of Redis 8 and Valkey 9, which have no effect here. Other unknown
 * names are rejected: with a misspelled -flushall, a user would keep that command. */
#define FOREIGN_NAMES                                                                              \
    "@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk @vectorset "              \
    "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "   \
    "armset arnext arop arring arscan arseek arset clusterscan commandlog hotkeys "                \
    "trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem "      \
    "vsetattr vsim xcfgset xidmprecord xnack"
#define FOREIGN_SUBCOMMANDS                                                                        \
    "client|import-source cluster|cancelslotmigrations cluster|flushslot "                         \
    "cluster|getslotmigrations cluster|migrateslots cluster|migration cluster|slot-stats "         \
    "cluster|syncslots script|show"
/* Command prefixes (before the dot) of Redis and Valkey modules. */
#define MODULES "_ft bf cf cms ft json search tdigest timeseries topk ts"
#define DANGEROUS "flushall flushdb info keys kv.overview restore sort sort_ro swapdb"
#define STORE_COMMANDS                                                                             \
    "bitop geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore zrangestore "  \
    "zunionstore"
#define MOVE_COMMANDS "blmove brpoplpush lmove rpoplpush smove"
#define NO_AUTH_COMMANDS "auth hello quit reset"
#define ANY_USER_COMMANDS                                                                          \
    "ping role asking readonly readwrite kv.leader kv.members kv.status kv.once kv.unwatch "       \
    "acl|whoami client|capa "                                                                      \
    "client|setinfo cluster|info cluster|myid cluster|nodes cluster|shards cluster|slots "         \
    "sentinel|get-master-addr-by-name sentinel|master sentinel|masters sentinel|replicas "         \
    "sentinel|sentinels sentinel|slaves"

static bool is_any(const struct command *command, const char *names)
{
    return manual_lists(names, slice_text(command->name));
}

static uint32_t category_if(bool condition, const char *name)
{
    return condition ? rules_category_bit(slice_text(name)) : 0;
}

/* Returns the categories that follow from the command's group. */
static uint32_t group_categories(const struct command *command, const struct subcommand *part)
{
    const struct slice group = slice_text(command->group);
    if (is_any(command, "asking command readonly readwrite wait waitaof"))
        return category_if(true, "connection");
    if (part == NULL && subcommand_has(command)) return 0;
    if (part != NULL && strcmp(part->name, "help") == 0 && is_any(command, "pubsub")) return 0;
    if (is_any(command, "sort sort_ro"))
        return category_if(true, "list") | category_if(true, "set") |
               category_if(true, "sortedset");
    return rules_category_bit(group) |
           category_if(slice_equal_fold(group, "sorted-set"), "sortedset") |
           category_if(slice_equal_fold(group, "transactions"), "transaction") |
           category_if(slice_equal_fold(group, "generic") ||
                           is_any(command, "dbsize flushall flushdb swapdb"),
                       "keyspace");
}

static uint32_t categories_of(const struct command *command, const struct subcommand *part)
{
    const bool is_plain = part == NULL && !subcommand_has(command);
    /* Script commands get no category from their flags: each command that a script calls is checked separately. */
    const uint32_t flags = is_plain && command->kind != COMMAND_SCRIPT ? command->flags : 0;
    const uint32_t speed = category_if(true, (flags & CMD_FAST) != 0 ? "fast" : "slow");
    const uint32_t admin = category_if(true, "admin") | category_if(true, "dangerous");
    if (is_any(command, OPERATOR_COMMANDS)) return admin | speed;
    const bool is_admin = part != NULL
                              ? (part->flags & SUBCOMMAND_ADMIN) != 0
                              : is_any(command, "kv.slowlog monitor pfdebug pfselftest role");
    const bool inherits_access = part != NULL && ((part->flags & SUBCOMMAND_KEY) != 0 ||
                                                  ((part->flags & SUBCOMMAND_READS) == 0 &&
                                                   is_any(command, "function")));
    const uint32_t access = inherits_access ? command->flags : flags;
    const bool reads = (access & (CMD_READ | CMD_LEADER)) == CMD_READ ||
                       is_any(command, "kv.index kv.watch");
    return group_categories(command, part) | speed | (is_admin ? admin : 0) |
           category_if(reads, "read") | category_if((access & CMD_WRITE) != 0, "write") |
           category_if((flags & CMD_BLOCKS) != 0, "blocking") |
           category_if(is_any(command, DANGEROUS), "dangerous");
}

const char *catalog_key_flags(const struct command *command, bool is_other)
{
    static const struct manual_group writes[] = {
        {"OW insert", "msetnx setnx"},
        {"OW update", "mset msetex psetex restore setex " STORE_COMMANDS},
        {"RM delete", "del delex delifeq kv.unlock unlink"},
        {"RO access", "copy georadius georadiusbymember sort xreadgroup"},
        {"RW access", "pfcount pfdebug"},
        {"RW access delete", "blmpop blpop brpop bzmpop bzpopmax bzpopmin getdel hgetdel lmpop "
                             "lpop rename renamenx rpop spop zmpop zpopmax zpopmin " MOVE_COMMANDS},
        {"RW access insert", "pfmerge"},
        {"RW access update variable_flags", "bitfield set"},
        {"RW delete", "hdel lrem ltrim srem xautoclaim xdel xdelex xtrim zrem "
                      "zremrangebylex zremrangebyrank zremrangebyscore"},
        {"RW insert", "append hsetnx linsert lpush lpushx pfadd rpush rpushx sadd"},
        {"RW update",
         "expire expireat geoadd hexpire hexpireat hmset hpersist hpexpire hpexpireat hset hsetex "
         "kv.renew lset persist pexpire pexpireat setrange xack xadd xclaim xgroup "
         "xsetid zadd"},
        {"RW update delete", "xackdel"},
        {"RW access update", NULL},
    };
    static const struct manual_group reads[] = {
        {"RO", "exists hexists hlen hstrlen llen memory object scard sismember strlen touch type "
               "watch xlen zcard"},
        {"RW access", "pfcount"},
        {"RO access", NULL},
    };
    static const struct manual_group others[] = {
        {"OW insert", "renamenx"},
        {"OW update", "copy georadius georadiusbymember rename sort"},
        {"RO access", "pfmerge " STORE_COMMANDS},
        {"RW insert", MOVE_COMMANDS},
        {NULL, NULL}, /* Same as the first key. */
    };
    if (strcmp(command->group, "pubsub") == 0) return "not_key"; /* A shard channel. */
    const char *flags = is_other ? manual_words(others, command) : NULL;
    if (flags != NULL) return flags;
    return manual_words((command->flags & CMD_WRITE) != 0 ? writes : reads, command);
}

const char *catalog_part_flags(const struct command *command, struct slice name)
{
    if (is_any(command, "xgroup") && manual_lists("create createconsumer", name))
        return "RW insert";
    if (is_any(command, "xgroup") && manual_lists("delconsumer destroy", name)) return "RW delete";
    return catalog_key_flags(command, false);
}

bool catalog_reads_and_writes(uint8_t reach, const struct slice *args, uint32_t count)
{
    for (uint32_t at = 3; reach == CATALOG_SET && at < count; at++) {
        const struct slice word = args[at];
        if (slice_equal_fold(word, "get")) return true;
        if (word.size > 2 && slice_equal_fold(slice_of(word.data, 2), "if")) return true;
    }
    for (uint32_t at = 2; reach == CATALOG_BITFIELD && at < count; at++) {
        if (manual_lists("incrby set", args[at])) return true;
    }
    return false;
}

const char *catalog_call_flags(const struct command *command, bool is_other,
                               const struct slice *args, uint32_t count)
{
    const bool is_set = is_any(command, "set");
    if (count > 1 && subcommand_has(command)) return catalog_part_flags(command, args[1]);
    if (!is_set && !is_any(command, "bitfield")) return catalog_key_flags(command, is_other);
    if (catalog_reads_and_writes(is_set ? CATALOG_SET : CATALOG_BITFIELD, args, count))
        return "RW access update";
    return is_set ? "OW update" : "RO access";
}

/* Returns the key permissions that the command needs without options. */
static uint8_t need_of(const struct command *command, bool is_other)
{
    const char *flags = catalog_call_flags(command, is_other, NULL, 0);
    if (is_any(command, "flushall flushdb swapdb")) return USER_WRITE;
    if (is_any(command, "kv.backupdone")) return USER_READ; /* Like KV.BACKUP. */
    /* A user who may compare a value can infer it. */
    const bool reads = strstr(flags, "access") != NULL ||
                       is_any(command, "delex delifeq kv.renew kv.unlock");
    const bool writes = strstr(flags, "insert") != NULL || strstr(flags, "update") != NULL ||
                        strstr(flags, "delete") != NULL;
    return (reads ? USER_READ : 0) | (writes ? USER_WRITE : 0);
}

static uint8_t scope_of(const struct command *command)
{
    static const char *const names[] = {
        [CATALOG_SET] = "set",
        [CATALOG_BITFIELD] = "bitfield",
        [CATALOG_DATABASE] = "select",
        [CATALOG_NESTED] = "kv.once kv.txn",
        [CATALOG_RANGE] = "kv.range",
        [CATALOG_FEED] = "kv.watch",
        [CATALOG_EVERY_KEY] = "flushall flushdb kv.backup kv.backupdone swapdb",
        [CATALOG_CHANNEL] = "publish spublish",
        [CATALOG_CHANNELS] = "ssubscribe subscribe",
        [CATALOG_PATTERNS] = "psubscribe"};
    for (uint32_t reach = 0; reach < sizeof names / sizeof names[0]; reach++) {
        if (names[reach] != NULL && is_any(command, names[reach])) return (uint8_t)reach;
    }
    return getkeys_moves(command) ? CATALOG_MOVABLE : CATALOG_KEYS;
}

static uint8_t databases_of(const struct command *command, const struct subcommand *part)
{
    static const char *const names[] = {
        [CATALOG_DB_NONE] = "spublish ssubscribe sunsubscribe",
        [CATALOG_DB_CURRENT] = "dbsize flushdb keys kv.range kv.txn kv.watch randomkey scan",
        [CATALOG_DB_FIRST] = "kv.budget select",
        [CATALOG_DB_SWAP] = "swapdb",
        [CATALOG_DB_MOVE] = "move",
        [CATALOG_DB_COPY] = "copy",
        [CATALOG_DB_ALL] = "flushall kv.backup kv.backupdone monitor"};
    for (uint32_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (is_any(command, names[i])) return (uint8_t)i;
    }
    const bool has_keys = part != NULL ? (part->flags & SUBCOMMAND_KEY) != 0 ||
                                             manual_lists("countkeysinslot getkeysinslot",
                                                          slice_text(part->name))
                                       : command->key_first != 0 || getkeys_moves(command);
    return has_keys ? CATALOG_DB_CURRENT : CATALOG_DB_NONE;
}

static uint8_t open_of(const struct command *command, const char *name)
{
    /* A PUBLISH in a transaction has no reply to carry a denial: each message is checked when it is sent. */
    if (is_any(command, NO_AUTH_COMMANDS " " TXN_PUBLISH)) return CATALOG_TO_ALL;
    return manual_lists(ANY_USER_COMMANDS, slice_text(name)) ? CATALOG_TO_USERS : CATALOG_BY_RULE;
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
    const bool is_hidden = command->name[0] == '\r' ||
                           (part != NULL && (part->flags & SUBCOMMAND_REFUSED) != 0);
    const int size = snprintf(word->name, sizeof word->name, "%s%s%s", command->name,
                              part != NULL ? "|" : "", part != NULL ? part->name : "");
    CHECK(size < (int)sizeof word->name);
    word->categories = is_hidden ? 0 : categories_of(command, part);
    catalog->databases[place] = databases_of(command, part);
    catalog->rows[place] = (struct catalog_row){.reach = scope_of(command),
                                                .open = open_of(command, word->name),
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
