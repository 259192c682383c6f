/* kvctl - the admin CLI: reads the command line, finds the command in its table and runs it. */
#include "client/kvctl/ctl_complete.h"

#include <ctype.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_data.h"
#include "client/kvctl/ctl_database.h"
#include "client/kvctl/ctl_debug.h"
#include "client/kvctl/ctl_doctor.h"
#include "client/kvctl/ctl_foreign.h"
#include "client/kvctl/ctl_help.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_upgrade.h"
#include "node/config/version.h"
#include "storage/base/check.h"
#include "storage/base/input.h"
#include "storage/format/space.h"

#define TIMEOUT_MAX_MS 86400000
#define NAME_SIZE 32u /* of a command */

#define BIT(option) ((__uint128_t)1 << (option))
STATIC_CHECK(CTL_OPTION_COUNT <= 128, "ctl_command.options has a bit for each option");

static enum ctl_exit help(struct ctl *ctl, const struct ctl_args *args);

static const struct ctl_command commands[] = {
    {"status", NULL, "[--shard ID]",
     "show each node's role, term, indexes, lag, keys, disk usage and health", 0, 0, BIT(CTL_SHARD),
     ctl_status, false},
    {"doctor", NULL, "",
     "diagnose the cluster: list problems with severity, start time and advice; exit code 1 if "
     "there is a problem, 3 without a leader; see docs/operating/troubleshooting.md",
     0, 0, 0, ctl_doctor, true},
    {"top", NULL, "[--keys] [--once | --interval TIME]",
     "show a live view of members, shards, the autopilot, findings and events; 1 to 3 select a "
     "page, and q quits; --keys: show the hottest and largest keys, the slow log and the busiest "
     "commands; with --once, or into a pipe, print once and exit; --interval sets the refresh "
     "interval (1s) and keeps printing into a pipe; see docs/operating/monitoring.md",
     0, 0, BIT(CTL_KEYS) | BIT(CTL_ONCE) | BIT(CTL_INTERVAL), ctl_top, true},
    {"get", NULL, "KEY [--raw] [--rev R]",
     "print the value or elements of a key; --rev: as of that revision; --raw: only the bytes of a "
     "string or JSON document",
     1, 1, BIT(CTL_RAW) | BIT(CTL_REV), ctl_get, false},
    {"type", NULL, "KEY",
     "print the type of a key: string, list, set, zset, hash, stream, ReJSON-RL or MBbloom--", 1, 1,
     0, ctl_type, false},
    {"history", NULL, "KEY [--count N]", "show the history of a key, newest change first", 1, 1,
     BIT(CTL_COUNT), ctl_history, false},
    {"set", NULL, "KEY {VALUE | --file FILE} [--ttl TIME] [--if-absent | --if-revision R]",
     "set a key to a value or to the contents of a file; FILE - is standard input", 1, 2,
     BIT(CTL_FILE) | BIT(CTL_TTL) | BIT(CTL_IF_ABSENT) | BIT(CTL_IF_REVISION), ctl_set, false},
    {"del", NULL, "KEY...", "delete keys atomically", 1, CTL_WORDS_MAX, 0, ctl_del, false},
    {"incr", NULL, "KEY [N]", "increment a key by N (default 1)", 1, 2, 0, ctl_incr, false},
    {"ttl", NULL, "KEY", "print the time until a key expires", 1, 1, 0, ctl_ttl, false},
    {"scan", NULL,
     "[--prefix P] [--from K] [--to K] [--limit N] [--reverse] [--keys | --elements] [--rev R]",
     "list keys and values in order, at one revision; --to is exclusive; a collection shows its "
     "type and size, and with --elements its elements",
     0, 0,
     BIT(CTL_PREFIX) | BIT(CTL_FROM) | BIT(CTL_TO) | BIT(CTL_LIMIT) | BIT(CTL_REVERSE) |
         BIT(CTL_KEYS) | BIT(CTL_ELEMENTS) | BIT(CTL_REV),
     ctl_scan, false},
    {"txn", NULL, "",
     "execute a transaction from standard input atomically; its sections are if, then, else and a "
     "final end; exit code 1 if a condition is false or a command fails; see "
     "docs/using/transactions.md",
     0, 0, 0, ctl_txn, false},
    {"watch", NULL, "[PREFIX] [--from REV] [--prev] [--limit N]",
     "stream changes to the keys with a prefix; --from: start at a revision, 0 for the oldest "
     "retained change of a database that is not split; --prev: include the previous value",
     0, 1, BIT(CTL_FROM) | BIT(CTL_PREV) | BIT(CTL_LIMIT), ctl_watch, false},
    {"lock", NULL, "NAME [--ttl TIME] [--wait TIME] -- COMMAND...",
     "run a command while holding and renewing a lock; the command is terminated if the lock is "
     "lost",
     2, CTL_WORDS_MAX, BIT(CTL_TTL) | BIT(CTL_WAIT), ctl_lock, false},
    {"elect", NULL, "NAME [--ttl TIME] [--wait TIME] -- COMMAND...",
     "like lock, but campaign again after losing the lock, until the command exits by itself", 2,
     CTL_WORDS_MAX, BIT(CTL_TTL) | BIT(CTL_WAIT), ctl_elect, false},
    {"leader", NULL, "[SHARD]", "print the name and client address of the leader", 0, 1, 0,
     ctl_leader, false},
    {"leader", "transfer", "NAME [--shard ID]",
     "transfer leadership to a member and wait for completion", 1, 1, BIT(CTL_SHARD),
     ctl_leader_transfer, false},
    {"member", "list", "",
     "list the members and what each is waiting for; without a quorum, print one node's possibly "
     "stale copy and exit with code 3",
     0, 0, 0, ctl_member_list, false},
    {"member", "add", "NAME PEER-ADDRESS [--learner] [--wait] [--yes] [--dry-run]",
     "add a node that will start with --join; it becomes a voter once it has caught up; --learner: "
     "it stays a learner; --wait: wait until then",
     2, 2, BIT(CTL_LEARNER) | BIT(CTL_WAIT) | BIT(CTL_YES) | BIT(CTL_DRY_RUN), ctl_member_add,
     false},
    {"member", "promote", "NAME [--yes] [--dry-run]",
     "promote a learner to voter and wait for completion", 1, 1, BIT(CTL_YES) | BIT(CTL_DRY_RUN),
     ctl_member_promote, false},
    {"member", "remove", "NAME [--yes] [--dry-run]",
     "remove a member and wait for completion; the node hands off its work, sets its data aside "
     "and exits; --yes: confirm an avoidable loss of fault tolerance",
     1, 1, BIT(CTL_YES) | BIT(CTL_DRY_RUN), ctl_member_remove, false},
    {"member", "replace", "NAME [PEER-ADDRESS] [--wait] [--yes] [--dry-run]",
     "replace a member that has lost its data: remove it, then add a new node under the same name; "
     "--wait: wait until the new node votes",
     1, 2, BIT(CTL_WAIT) | BIT(CTL_YES) | BIT(CTL_DRY_RUN), ctl_member_replace, false},
    {"member", "address", "NAME PEER-ADDRESS [--yes] [--dry-run]",
     "change the peer address of a member", 2, 2, BIT(CTL_YES) | BIT(CTL_DRY_RUN),
     ctl_member_address, false},
    {"upgrade", "status", "", "show the cluster version, and whether a rollback is possible", 0, 0,
     0, ctl_upgrade_status, false},
    {"upgrade", "finalize", "[--yes] [--dry-run] [--force]",
     "enable the formats of the new release, after which no rollback is possible; asks first, "
     "unless --yes; --force: even if a member is down, or an older kvctl is reading backup data",
     0, 0, BIT(CTL_YES) | BIT(CTL_DRY_RUN) | BIT(CTL_FORCE), ctl_upgrade_finalize, false},
    {"debug", "bundle", "FILE",
     "write the crash reports, findings, recent events, statistics and options of all nodes to a "
     "new .tar.gz file for a bug report, without data or secrets; FILE - is standard output",
     1, 1, 0, ctl_debug_bundle, true},
    {"debug", "unblock", "[--yes]",
     "allow the requests that have crashed a node again; asks first, unless --yes", 0, 0,
     BIT(CTL_YES), ctl_debug_unblock, true},
    {"user", "list", "", "list the users and their ACL rules", 0, 0, 0, ctl_user_list, false},
    {"user", "add", "NAME [RULE...] [--generate | --cert-only]",
     "create a user with ACL SETUSER rules, such as '~app:*' +@read +@write; prompts for the "
     "password or reads it from standard input; --generate: generate and print one; --cert-only: "
     "authenticate by client certificate only",
     1, CTL_WORDS_MAX, BIT(CTL_GENERATE) | BIT(CTL_CERT_ONLY), ctl_user_add, false},
    {"user", "rules", "NAME RULE...", "add ACL rules to a user, such as off, -@write or resetkeys",
     2, CTL_WORDS_MAX, 0, ctl_user_rules, false},
    {"user", "password", "NAME [--generate] [--keep]",
     "set a new password, given as for user add; --keep: the old ones stay valid", 1, 1,
     BIT(CTL_GENERATE) | BIT(CTL_KEEP), ctl_user_password, false},
    {"user", "remove", "NAME", "delete a user", 1, 1, 0, ctl_user_remove, false},
    {"database", "list", "",
     "show the keys, bytes, budget and eviction policy of each database in use", 0, 0, 0,
     ctl_database_list, false},
    {"database", "set", "DB [--max-bytes SIZE] [--policy POLICY] [--dry-run] [--yes]",
     "set the budget (0: none) or the eviction policy of a database: a Redis policy such as "
     "allkeys-lru, or default to follow maxmemory-policy",
     1, 1, BIT(CTL_MAX_BYTES) | BIT(CTL_POLICY) | BIT(CTL_DRY_RUN) | BIT(CTL_YES), ctl_database_set,
     false},
#include "client/kvctl/commands_shard.def"
    {"check", NULL, "[--repair] [--shard ID]",
     "recount all keys, compare the replicas, and look for corrupt collections; exit code 1 if "
     "they differ or one is corrupt; --repair: rebuild those from the elements that are left",
     0, 0, BIT(CTL_REPAIR) | BIT(CTL_SHARD), ctl_shard_check, false},
    {"disk", NULL, "[NAME] [--shard ID]", "show live and reclaimable bytes per file on each node",
     0, 1, BIT(CTL_SHARD), ctl_shard_disk, false},
    {"compact", NULL, "[NAME] [--shard ID]",
     "pack collections that are not in use, reclaim disk space on each node and wait for "
     "completion; a member that is down or behind may then need a snapshot",
     0, 1, BIT(CTL_SHARD), ctl_shard_compact, false},
#include "client/kvctl/commands_backup.def"
#include "client/kvctl/commands_restore.def"

#include "client/kvctl/commands_migrate.def"
#include "client/kvctl/commands_undo.def"
    {"dump", NULL, "FILE... [--values] [--encryption-key-file FILE]",
     "decode files of a data directory or a backup, even corrupt ones", 1, CTL_WORDS_MAX,
     BIT(CTL_VALUES) | BIT(CTL_ENCRYPTION_KEY_FILE), ctl_dump, true},
    {"help", NULL, "[COMMAND | options | all]",
     "list the commands, or describe one command, the options or everything", 0, 2, 0, help, true},
    {"shell", NULL, "", "start an interactive shell, with history and completion on a terminal", 0,
     0, 0, ctl_shell, false},
    {"complete", NULL, "-- WORD...",
     "list completions for the last word of a command line; used by bash and zsh", 0, CTL_WORDS_MAX,
     0, ctl_complete, true},
};

/* What follows an option, and what it means to repeat the option with another value. */
enum value {
    VALUE_NONE,
    VALUE_ONE,   /* The last value applies. */
    VALUE_SET,   /* The command reads all values with ctl_next_value(). */
    VALUE_LIST,  /* The values are joined with commas, unless two name the same item. */
    VALUE_PAIRS, /* VALUE_LIST for SHARD:REVISION pairs, otherwise VALUE_ONE. */
    VALUE_KEYS,  /* The values are joined with CTL_KEY_SEPARATOR. */
};

static const struct {
    const char *name;
    enum value value;
    const char *exception; /* This command takes no value instead of one, or else exactly one. */
} options[CTL_OPTION_COUNT] = {
    [CTL_TTL] = {"--ttl", VALUE_ONE, NULL},
    [CTL_IF_ABSENT] = {"--if-absent", VALUE_NONE, NULL},
    [CTL_IF_REVISION] = {"--if-revision", VALUE_ONE, NULL},
    [CTL_PREFIX] = {"--prefix", VALUE_SET, "scan"},
    [CTL_FROM] = {"--from", VALUE_ONE, NULL},
    [CTL_TO] = {"--to", VALUE_ONE, NULL},
    [CTL_LIMIT] = {"--limit", VALUE_ONE, NULL},
    [CTL_KEYS] = {"--keys", VALUE_NONE, NULL},
    [CTL_REVERSE] = {"--reverse", VALUE_NONE, NULL},
    [CTL_RAW] = {"--raw", VALUE_NONE, NULL},
    [CTL_FILE] = {"--file", VALUE_ONE, NULL},
    [CTL_NODE] = {"--node", VALUE_ONE, NULL},
    [CTL_DATA] = {"--data", VALUE_ONE, NULL},
    [CTL_NAME] = {"--name", VALUE_ONE, NULL},
    [CTL_CLUSTER] = {"--cluster", VALUE_LIST, NULL},
    [CTL_TOKEN] = {"--cluster-token", VALUE_ONE, NULL},
    [CTL_PEER] = {"--peer", VALUE_ONE, NULL},
    [CTL_VALUES] = {"--values", VALUE_NONE, NULL},
    [CTL_REV] = {"--rev", VALUE_PAIRS, NULL},
    [CTL_COUNT] = {"--count", VALUE_ONE, NULL},
    [CTL_PREV] = {"--prev", VALUE_NONE, NULL},
    [CTL_WAIT] = {"--wait", VALUE_ONE, "member"},
    [CTL_LEARNER] = {"--learner", VALUE_NONE, NULL},
    [CTL_DRY_RUN] = {"--dry-run", VALUE_NONE, NULL},
    [CTL_FORCE] = {"--force", VALUE_NONE, NULL},
    [CTL_GENERATE] = {"--generate", VALUE_NONE, NULL},
    [CTL_CERT_ONLY] = {"--cert-only", VALUE_NONE, NULL},
    [CTL_KEEP] = {"--keep", VALUE_NONE, "backup"},
    [CTL_ELEMENTS] = {"--elements", VALUE_NONE, NULL},
    [CTL_FOLLOW] = {"--follow", VALUE_NONE, NULL},
    [CTL_NO_FOLLOW] = {"--no-follow", VALUE_NONE, NULL},
    [CTL_IDLE] = {"--idle", VALUE_ONE, NULL},
    [CTL_NOTIFIED] = {"--notified", VALUE_NONE, NULL},
    [CTL_SOURCE_DB] = {"--source-db", VALUE_ONE, NULL},
    [CTL_SOURCE_CACERT] = {"--source-cacert", VALUE_ONE, NULL},
    [CTL_SOURCE_CERT] = {"--source-cert", VALUE_ONE, NULL},
    [CTL_SOURCE_KEY] = {"--source-key", VALUE_ONE, NULL},
    [CTL_ONCE] = {"--once", VALUE_NONE, NULL},
    [CTL_INTERVAL] = {"--interval", VALUE_ONE, NULL},
    [CTL_MAX_BYTES] = {"--max-bytes", VALUE_ONE, NULL},
    [CTL_POLICY] = {"--policy", VALUE_ONE, NULL},
    [CTL_AT] = {"--at", VALUE_ONE, NULL},
    [CTL_ENDPOINT] = {"--endpoint", VALUE_ONE, NULL},
    [CTL_RECIPIENT] = {"--recipient", VALUE_KEYS, NULL},
    [CTL_IDENTITY] = {"--identity", VALUE_KEYS, NULL},
    [CTL_SOURCE_CLUSTER] = {"--source-cluster", VALUE_ONE, NULL},
    [CTL_SNAPSHOT_INTERVAL] = {"--snapshot-interval", VALUE_ONE, NULL},
    [CTL_RESUME_TTLS] = {"--resume-ttls", VALUE_NONE, NULL},
    [CTL_PRUNE] = {"--prune", VALUE_NONE, NULL},
    [CTL_FORMAT] = {"--format", VALUE_ONE, NULL},
    [CTL_TARGET_CACERT] = {"--target-cacert", VALUE_ONE, NULL},
    [CTL_TARGET_CERT] = {"--target-cert", VALUE_ONE, NULL},
    [CTL_TARGET_KEY] = {"--target-key", VALUE_ONE, NULL},
    [CTL_SHARD] = {"--shard", VALUE_ONE, NULL},
    [CTL_SHARDS] = {"--shards", VALUE_LIST, NULL},
    [CTL_REPLICAS] = {"--replicas", VALUE_LIST, NULL},
    [CTL_REPAIR] = {"--repair", VALUE_NONE, NULL},
    [CTL_SKIP_CORRUPT] = {"--skip-corrupt", VALUE_NONE, NULL},
    [CTL_YES] = {"--yes", VALUE_NONE, NULL},
    [CTL_SOURCE] = {"--source", VALUE_ONE, NULL},
    [CTL_OVERWRITE] = {"--overwrite", VALUE_NONE, NULL},
    [CTL_KEEP_NEWER] = {"--keep-newer", VALUE_NONE, NULL},
    [CTL_SAVE_CONFLICTS] = {"--save-conflicts", VALUE_ONE, NULL},
    [CTL_AS] = {"--as", VALUE_ONE, NULL},
    [CTL_ONLY] = {"--only", VALUE_SET, NULL},
    [CTL_GROUP] = {"--group", VALUE_ONE, NULL},
    [CTL_LOAD] = {"--load", VALUE_NONE, NULL},
    [CTL_ENCRYPTION_KEY_FILE] = {"--encryption-key-file", VALUE_ONE, NULL},
    [CTL_PLAINTEXT] = {"--plaintext", VALUE_NONE, NULL},
};

const struct ctl_command *ctl_command_at(size_t at)
{
    return at < sizeof commands / sizeof commands[0] ? &commands[at] : NULL;
}

const char *ctl_option_name(enum ctl_option option)
{
    return options[option].name;
}

static bool is_database(const char *name)
{
    return strcmp(name, "-n") == 0 || strcasecmp(name, "--db") == 0;
}

static bool is_global(const char *name)
{
    return strcasecmp(name, "--nodes") == 0 || strcasecmp(name, "--timeout") == 0 ||
           strcmp(name, "-o") == 0 || strcasecmp(name, "--output") == 0 || is_database(name);
}

bool ctl_takes_value(const char *word)
{
    for (size_t i = 0; i < CTL_OPTION_COUNT; i++) {
        if (strcasecmp(options[i].name, word) == 0) return options[i].value != VALUE_NONE;
    }
    return is_global(word) || ctl_access_takes_value(word);
}

/* ---- help ------------------------------------------------------------------------------------ */

static enum ctl_exit complain_of_command(const struct ctl *ctl, const char *name,
                                         const char *second)
{
    struct input_guess guess = {0};
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        input_guess(&guess, slice_text(name), commands[i].name);
    }
    ctl_foreign_guess(&guess, name);
    return ctl_complain(ctl, CTL_USAGE, "usage", "there is no command '%s%s%s'; %s%s%s", name,
                        second[0] != 0 ? " " : "", second,
                        guess.word != NULL ? "did you mean '" : "try ",
                        guess.word != NULL ? guess.word
                        : ctl->in_shell    ? "help"
                                           : "--help",
                        guess.word != NULL ? "'?" : "");
}

static enum ctl_exit help(struct ctl *ctl, const struct ctl_args *args)
{
    const char *name = args->count > 0 ? args->words[0].data : NULL;
    const char *second = args->count > 1 ? args->words[1].data : NULL;
    if (ctl_help(name, second) || name == NULL) return CTL_DONE;
    return complain_of_command(ctl, name, "");
}

/* ---- arguments ------------------------------------------------------------------------------- */

/* An option begins with "-"; "-5" is a number and "-" a word, and so are the rules of a user: -@write. */
static bool is_option(const char *word, const struct ctl_args *args)
{
    const bool may_be_rule = args->count >= 3 && strcasecmp(args->words[0].data, "user") == 0;
    if (may_be_rule && strncmp(word, "--", 2) != 0) {
        return strcmp(word, "-o") == 0 || strncmp(word, "-o=", 3) == 0;
    }
    return word[0] == '-' && word[1] != 0 && !(word[1] >= '0' && word[1] <= '9');
}

enum ctl_exit ctl_set_database(struct ctl *ctl, const char *number)
{
    int64_t database = 0;
    if (!ctl_number(kv_text(number), 0, SPACE_DATABASES - 1, &database)) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "a database is a number from 0 to %u",
                            SPACE_DATABASES - 1);
    }
    ctl->database = (int)database;
    ctl->has_database = true;
    return CTL_DONE;
}

static enum ctl_exit set_global(struct ctl *ctl, const char *name, const char *value)
{
    if (ctl_access_is_option(name)) return ctl_access_set(ctl, name, value);
    if (is_database(name)) return ctl_set_database(ctl, value);
    if (strcasecmp(name, "--nodes") == 0) {
        if (!ctl->in_shell) ctl->nodes = value; /* A shell stays with its cluster. */
    } else if (strcasecmp(name, "--timeout") == 0) {
        if (!ctl_ms(kv_text(value), 1, TIMEOUT_MAX_MS, &ctl->timeout_ms)) {
            return ctl_complain(ctl, CTL_USAGE, "usage", "--timeout takes 1 to %d " CTL_MS_FORMS,
                                TIMEOUT_MAX_MS);
        }
        ctl->has_timeout = true;
    } else if (strcasecmp(value, "json") == 0 || strcasecmp(value, "text") == 0) {
        ctl->json = value[0] == 'j' || value[0] == 'J';
    } else {
        return ctl_complain(ctl, CTL_USAGE, "usage", "-o takes text or json");
    }
    return CTL_DONE;
}

/* Its value is not repeated: it may be a password. */
static enum ctl_exit complain_of_option(const struct ctl *ctl, const char *name)
{
    struct input_guess guess = {0};
    for (size_t i = 0; i < CTL_OPTION_COUNT; i++) {
        input_guess(&guess, slice_text(name), options[i].name);
    }
    for (size_t i = 0; ctl_access_option_at(i) != NULL; i++) {
        input_guess(&guess, slice_text(name), ctl_access_option_at(i));
    }
    input_guess(&guess, slice_text(name), "--nodes");
    input_guess(&guess, slice_text(name), "--timeout");
    ctl_foreign_guess(&guess, name);
    return ctl_complain(ctl, CTL_USAGE, "usage",
                        "there is no option %s; %s%s%sput -- before words that begin with -", name,
                        guess.word != NULL ? "did you mean " : "",
                        guess.word != NULL ? guess.word : "", guess.word != NULL ? "? " : "");
}

/* @command is the first word of a command's name, or NULL if it is not known yet. */
static enum value value_of(size_t option, const char *command)
{
    const char *exception = options[option].exception;
    if (exception == NULL || command == NULL || strcasecmp(command, exception) != 0)
        return options[option].value;
    return options[option].value == VALUE_ONE ? VALUE_NONE : VALUE_ONE;
}

/* The values are not shown: they may contain a password. */
static void warn_of_repeat(const struct ctl *ctl, const char *name)
{
    ctl_note(ctl, &(struct ctl_progress){0},
             "warning: %s is given more than once; the last value applies", name);
}

/* A later global option overrides an earlier one, because wrapper scripts put their defaults before the command. For
 * the same reason --nodes does not accumulate, which could mix two clusters. After the command's name no wrapper is
 * involved, so a second database or cluster may be a mistake. */
static enum ctl_exit take_global(struct ctl *ctl, struct ctl_args *args, const char *name,
                                 const char *value)
{
    if (args->count > 0 && (is_database(name) || strcasecmp(name, "--nodes") == 0)) {
        const char **earlier = is_database(name) ? &args->database : &args->nodes;
        if (*earlier != NULL && strcmp(*earlier, value) != 0)
            args->overridden = is_database(name) ? "--db" : "--nodes";
        *earlier = value;
    }
    return set_global(ctl, name, value);
}

/* One option at *@at; "--name=value" works, too. */
static enum ctl_exit take_option(struct ctl *ctl, struct ctl_args *args,
                                 const struct kv_bytes *words, size_t count, size_t *at)
{
    char name[32];
    const char *word = words[*at].data;
    const char *equals = strchr(word, '=');
    const size_t size = equals != NULL ? (size_t)(equals - word) : strlen(word);
    size_t option = 0;
    (void)snprintf(name, sizeof name, "%.*s", (int)size, word);
    while (option < CTL_OPTION_COUNT && strcasecmp(options[option].name, name) != 0) option++;
    const bool global = is_global(name) || ctl_access_is_option(name);
    if (!global && option == CTL_OPTION_COUNT) return complain_of_option(ctl, name);
    struct kv_bytes value = kv_text("");
    if (global ? ctl_takes_value(name) : value_of(option, args->words[0].data) != VALUE_NONE) {
        if (equals != NULL) {
            value = kv_text(equals + 1);
        } else if (*at + 1 < count) {
            value = words[++*at];
        } else {
            return ctl_complain(ctl, CTL_USAGE, "usage", "%s needs a value", name);
        }
    } else if (equals != NULL) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "%s takes no value", name);
    }
    if (global) return take_global(ctl, args, name, value.data);

    args->options[option] = value;
    struct kv_bytes earlier;
    for (size_t i = 0; ctl_next_value(args, (enum ctl_option)option, &i, &earlier);) {
        if (slice_equal(slice_of(earlier.data, earlier.size), slice_of(value.data, value.size)))
            return CTL_DONE;
    }
    if (args->given_count == CTL_WORDS_MAX)
        return ctl_complain(ctl, CTL_USAGE, "usage", "more than %u options", CTL_WORDS_MAX);
    args->given[args->given_count++] = (struct ctl_given){(enum ctl_option)option, value};
    return CTL_DONE;
}

static enum ctl_exit read_args(struct ctl *ctl, struct ctl_args *args, const struct kv_bytes *words,
                               size_t count)
{
    bool options_over = false;
    for (size_t i = 0; i < count; i++) {
        const char *word = words[i].data != NULL ? words[i].data : "";
        if (!options_over && strcmp(word, "--") == 0) {
            options_over = true;
        } else if (!options_over && is_option(word, args)) {
            const enum ctl_exit exit = take_option(ctl, args, words, count, &i);
            if (exit != CTL_DONE) return exit;
        } else if (args->count == CTL_WORDS_MAX) {
            return ctl_complain(ctl, CTL_USAGE, "usage", "more than %u words", CTL_WORDS_MAX);
        } else {
            args->words[args->count++] = words[i];
        }
    }
    return CTL_DONE;
}

/* The longest name that fits; *@taken: its words. */
static const struct ctl_command *find_command(const struct ctl_args *args, size_t *taken)
{
    const struct ctl_command *found = NULL;
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        const struct ctl_command *command = &commands[i];
        if (strcasecmp(args->words[0].data, command->name) != 0) continue;
        if (command->second == NULL) {
            if (found == NULL) found = command;
            *taken = found->second == NULL ? 1 : *taken;
        } else if (args->count > 1 && strcasecmp(args->words[1].data, command->second) == 0) {
            found = command;
            *taken = 2;
        }
    }
    return found;
}

/* The first command that takes the option: there is one. */
static const struct ctl_command *who_takes(size_t option)
{
    size_t at = 0;
    while ((commands[at].options & BIT(option)) == 0) at++;
    return &commands[at];
}

/* "member add". */
static const char *full_name(const struct ctl_command *command, char name[NAME_SIZE])
{
    (void)snprintf(name, NAME_SIZE, "%s%s%s", command->name, command->second != NULL ? " " : "",
                   command->second != NULL ? command->second : "");
    return name;
}

static enum ctl_exit check_args(const struct ctl *ctl, const struct ctl_command *command,
                                const struct ctl_args *args)
{
    char reason[160] = "";
    char name[NAME_SIZE];
    char other[NAME_SIZE];
    for (size_t i = 0; i < CTL_OPTION_COUNT && reason[0] == 0; i++) {
        if (args->options[i].data == NULL || (command->options & BIT(i)) != 0) continue;
        (void)snprintf(reason, sizeof reason, "%s has no option %s, %s does; ",
                       full_name(command, name), options[i].name, full_name(who_takes(i), other));
    }
    const bool fits = args->count >= command->words_min && args->count <= command->words_max;
    if (fits && reason[0] == 0) return CTL_DONE;
    return ctl_complain(ctl, CTL_USAGE, "usage", "%susage: kvctl %s%s%s", reason,
                        full_name(command, name), command->usage[0] != 0 ? " " : "",
                        command->usage);
}

static bool is_same_until(const char *a, const char *b, const char *ends)
{
    return slice_equal(slice_of(a, strcspn(a, ends)), slice_of(b, strcspn(b, ends)));
}

/* Whether two items of a comma-separated @list name the same member or shard. Equal revisions do not conflict. */
static bool has_conflict(const char *list, enum value kind)
{
    for (const char *item = list; item != NULL; item = strchr(item, ',')) {
        item += strspn(item, ", ");
        for (const char *other = strchr(item, ','); other != NULL; other = strchr(other, ',')) {
            other += strspn(other, ", ");
            if (kind == VALUE_PAIRS && is_same_until(item, other, ",")) continue;
            if (is_same_until(item, other, ",:= ")) return true;
        }
    }
    return false;
}

/* Joins the different values of a repeated option, or leaves the last if they conflict. @joined keeps the result. */
static void join_values(const struct ctl *ctl, const struct ctl_command *command,
                        struct ctl_args *args, enum ctl_option option, struct buf *joined)
{
    const enum value kind = value_of(option, command->name);
    bool is_single = kind <= VALUE_ONE;
    size_t count = 0;
    struct kv_bytes value;
    if (kind == VALUE_SET) return;

    for (size_t at = 0; ctl_next_value(args, option, &at, &value); count++) {
        if (kind == VALUE_PAIRS && strchr(value.data, ':') == NULL) is_single = true;
        if (count > 0) buf_text(joined, kind == VALUE_KEYS ? CTL_KEY_SEPARATOR : ",");
        buf_append(joined, value.data, value.size);
    }
    if (count < 2) return;

    buf_u8(joined, 0);
    if (is_single || (kind != VALUE_KEYS && has_conflict((const char *)joined->data, kind))) {
        warn_of_repeat(ctl, options[option].name);
    } else {
        args->options[option] = kv_bytes_of(joined->data, joined->size - 1);
    }
}

/* input_period_ms() rejects the unit M, which other tools read as months. These options have accepted it as minutes
 * since release 0.3, so it is replaced with a warning. @copy keeps the result. */
static void accept_minutes(const struct ctl *ctl, struct ctl_args *args, enum ctl_option option,
                           struct buf *copy)
{
    const struct kv_bytes value = args->options[option];
    if (option != CTL_KEEP && option != CTL_AT && option != CTL_SNAPSHOT_INTERVAL) return;
    if (value.size == 0) return;

    copy->size = 0;
    buf_append(copy, value.data, value.size);
    buf_u8(copy, 0);
    for (uint8_t *at = copy->data + 1; *at != 0; at++) {
        if (*at == 'M' && !isalpha(at[-1]) && !isalpha(at[1])) *at = 'm';
    }
    if (memcmp(copy->data, value.data, value.size) == 0) return;

    args->options[option] = kv_bytes_of(copy->data, value.size);
    ctl_note(ctl, &(struct ctl_progress){0},
             "warning: M in %s means minutes; write m for minutes, or mo for months",
             options[option].name);
}

/* ---- running --------------------------------------------------------------------------------- */

static bool has_subcommands(const char *name)
{
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        if (strcasecmp(commands[i].name, name) == 0 && commands[i].second != NULL) return true;
    }
    return false;
}

/* "backup" alone, or "backup make": says which second words there are. */
static enum ctl_exit complain_of_part(const struct ctl *ctl, const struct ctl_args *args)
{
    const char *name = args->words[0].data;
    char parts[128] = "";
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        const size_t size = strlen(parts);
        if (strcasecmp(commands[i].name, name) != 0) continue;
        (void)snprintf(parts + size, sizeof parts - size, "%s%s", size > 0 ? ", " : "",
                       commands[i].second);
    }
    return ctl_complain(ctl, CTL_USAGE, "usage", "%s needs one of: %s; try help %s", name, parts,
                        name);
}

/* Whether success means that the cluster or a file was changed. */
static bool makes_change(const struct ctl_command *command, const struct ctl_args *args)
{
    static enum ctl_exit (*const changing[])(struct ctl *,
                                             const struct ctl_args *) = {ctl_set,
                                                                         ctl_del,
                                                                         ctl_incr,
                                                                         ctl_txn,
                                                                         ctl_leader_transfer,
                                                                         ctl_member_add,
                                                                         ctl_member_promote,
                                                                         ctl_member_remove,
                                                                         ctl_member_replace,
                                                                         ctl_member_address,
                                                                         ctl_user_add,
                                                                         ctl_user_rules,
                                                                         ctl_user_password,
                                                                         ctl_user_remove,
                                                                         ctl_shard_compact,
                                                                         ctl_reshard_add,
                                                                         ctl_reshard_remove,
                                                                         ctl_reshard_move,
                                                                         ctl_reshard_split,
                                                                         ctl_reshard_merge,
                                                                         ctl_reshard_rebalance,
                                                                         ctl_reshard_cancel,
                                                                         ctl_reshard_grow,
                                                                         ctl_reshard_shrink,
                                                                         ctl_autopilot_pause,
                                                                         ctl_autopilot_resume,
                                                                         ctl_database_set,
                                                                         ctl_backup_save,
                                                                         ctl_backup_restore,
                                                                         ctl_export,
                                                                         undo_flush,
                                                                         undo_key,
                                                                         undo_commit,
                                                                         undo_since,
                                                                         ctl_import};
    for (size_t i = 0; i < sizeof changing / sizeof changing[0]; i++) {
        if (changing[i] == command->run) return args->options[CTL_DRY_RUN].data == NULL;
    }
    return ctl_is_given(args, CTL_REPAIR);
}

static enum ctl_exit execute(struct ctl *ctl, const struct ctl_command *command,
                             const struct ctl_args *args)
{
    if (command->offline || !ctl_is_given(args, CTL_SHARD)) return command->run(ctl, args);
    return ctl_shard_run(ctl, args, args->options[CTL_SHARD], command->run);
}

/* SIGPIPE and SIGXFSZ are ignored meanwhile: they would end kvctl without a word about the change. */
static enum ctl_exit run_change(struct ctl *ctl, const struct ctl_command *command,
                                const struct ctl_args *args)
{
    void (*const handler)(int) = signal(SIGPIPE, SIG_IGN);
    void (*const size_handler)(int) = signal(SIGXFSZ, SIG_IGN);
    const enum ctl_exit exit = execute(ctl, command, args);
    if (exit == CTL_DONE && ctl->effect == NULL)
        ctl->effect = "the change was made: do not retry it blindly";
    (void)fflush(stdout); /* ctl_flush() reports a failure. */
    (void)signal(SIGPIPE, handler);
    (void)signal(SIGXFSZ, size_handler);
    return exit;
}

static enum ctl_exit run_command(struct ctl *ctl, struct ctl_args *args,
                                 struct buf joined[CTL_OPTION_COUNT])
{
    size_t taken = 0;
    if (args->count == 0) {
        return ctl_complain(ctl, CTL_USAGE, "usage", "a command is missing; try --help");
    }
    const struct ctl_command *command = find_command(args, &taken);
    if (command == NULL && has_subcommands(args->words[0].data)) {
        return complain_of_part(ctl, args);
    }
    if (command == NULL) {
        const bool has_second = args->count > 1 && !ctl_secret_is_in_line(args->words[0].data) &&
                                !ctl_secret_is_word(args->words, 1);
        return complain_of_command(ctl, args->words[0].data, has_second ? args->words[1].data : "");
    }
    args->count -= taken;
    memmove(args->words, args->words + taken, args->count * sizeof args->words[0]);
    enum ctl_exit exit = check_args(ctl, command, args);
    if (exit != CTL_DONE) return exit;

    if (args->overridden != NULL) warn_of_repeat(ctl, args->overridden);
    for (enum ctl_option i = 0; i < CTL_OPTION_COUNT; i++) {
        join_values(ctl, command, args, i, &joined[i]);
        accept_minutes(ctl, args, i, &joined[i]);
    }

    if (!command->offline) exit = ctl_connect(ctl);
    if (exit != CTL_DONE) return exit;
    return makes_change(command, args) ? run_change(ctl, command, args)
                                       : execute(ctl, command, args);
}

enum ctl_exit ctl_run_line(struct ctl *ctl, struct kv_bytes *words, size_t count)
{
    struct ctl_args *args = calloc(1, sizeof *args);
    if (args == NULL) return ctl_complain(ctl, CTL_REFUSED, "no_memory", "no memory");
    struct buf joined[CTL_OPTION_COUNT] = {0};
    enum ctl_exit exit = read_args(ctl, args, words, count);
    if (exit == CTL_DONE) exit = run_command(ctl, args, joined);
    for (size_t i = 0; i < CTL_OPTION_COUNT; i++) buf_close(&joined[i]);
    free(args);
    exit = ctl_flush(ctl, exit);
    ctl->effect = NULL;
    return exit;
}

/* A socket must not get the number of a closed standard stream: output would be sent to the server as commands. The
 * substitute is opened in the wrong direction, so that using it still fails. */
static bool reserve_standard_streams(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) continue;
        if (open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) != fd) return false;
    }
    return true;
}

static bool wants_colour(void)
{
    const char *terminal = getenv("TERM");
    const char *none = getenv("NO_COLOR");
    if (none != NULL && none[0] != 0) return false;
    return isatty(STDOUT_FILENO) == 1 && terminal != NULL && strcmp(terminal, "dumb") != 0;
}

/* --help and --version stand anywhere before "--". Gives false when there was neither. */
static bool answer_questions(int argc, char **argv)
{
    const char *command = NULL;
    const char *second = NULL;
    for (int i = 1; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--version") == 0) {
            (void)printf("kvctl %s commit %s\n", kv_version(), version_commit);
            return true;
        }
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            return ctl_help(command, second);
        }
        for (size_t j = 0; j < sizeof commands / sizeof commands[0] && command == NULL; j++) {
            if (strcasecmp(argv[i], commands[j].name) != 0) continue;
            command = argv[i];
            second = argv[i + 1];
        }
    }
    return false;
}

/* Copies of the @count words, in one piece of *@size bytes. Passwords are wiped where other processes can read them. */
static struct kv_bytes *take_words(char **given, size_t count, size_t *size)
{
    *size = (count + 1) * sizeof(struct kv_bytes);
    for (size_t i = 0; i < count; i++) *size += strlen(given[i]) + 1;
    struct kv_bytes *words = calloc(1, *size);
    if (words == NULL) return NULL;
    char *room = (char *)(words + count + 1);
    for (size_t i = 0; i < count; i++) {
        words[i] = kv_text(memcpy(room, given[i], strlen(given[i]) + 1));
        room += words[i].size + 1;
        if (ctl_secret_is_word(words, i)) explicit_bzero(given[i], words[i].size);
    }
    return words;
}

int main(int argc, char **argv)
{
    struct ctl ctl = {.timeout_ms = 5000, .colour = wants_colour()};
    const size_t count = argc > 1 ? (size_t)argc - 1 : 0;
    if (!reserve_standard_streams()) return CTL_REFUSED;
    if (answer_questions(argc, argv)) return (int)ctl_flush(&ctl, CTL_DONE);
    size_t size = 0;
    struct kv_bytes *words = take_words(argv + 1, count, &size);
    if (words == NULL) return CTL_REFUSED;
    const enum ctl_exit exit = ctl_run_line(&ctl, words, count);
    kv_close(ctl.kv);
    ctl_access_close();
    explicit_bzero(words, size);
    free(words);
    return (int)exit;
}
