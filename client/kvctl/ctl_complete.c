#include "client/kvctl/ctl_complete.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_shard.h"
#include "client/kvctl/ctl_util.h"

#define REPLY_TIMEOUT_MS 300
#define CONNECT_TIMEOUT_MS 1000 /* A password is hashed at the first node, and at the leader. */

static void add_candidate(struct ctl_candidates *candidates, const char *text,
                          const char *candidate)
{
    if (candidates->count == CTL_CANDIDATES_MAX || strncmp(text, candidate, strlen(text)) != 0)
        return;
    for (size_t i = 0; i < candidates->count; i++) {
        if (strcmp(candidates->texts[i], candidate) == 0) return;
    }
    char *copy = strdup(candidate);
    if (copy != NULL) candidates->texts[candidates->count++] = copy;
}

/* ---- candidates from the cluster ------------------------------------------------------------- */

/* Tab completion must not prompt for a password. */
static bool is_connected(struct ctl *ctl)
{
    return ctl_access_resolve(ctl, false) == CTL_DONE && ctl_connect(ctl) == CTL_DONE;
}

/* Adds the keys that start with @text, except those that would need quotes. */
static void complete_keys(struct ctl *ctl, struct ctl_candidates *candidates, const char *text)
{
    const struct kv_scan_options options = {
        .prefix = kv_text(text), .limit = CTL_CANDIDATES_MAX, .keys_only = 1};
    struct kv_scan *scan = NULL;
    struct kv_entry entry;
    if (!is_connected(ctl)) return;
    kv_set_timeout(ctl->kv, REPLY_TIMEOUT_MS);
    enum kv_err err = kv_scan_open(ctl->kv, &options, &scan);
    while (err == KV_OK && (err = kv_scan_next(scan, &entry)) == KV_OK) {
        bool plain = entry.key_size > 0;
        for (size_t i = 0; i < entry.key_size; i++) {
            const char byte = entry.key[i];
            plain = plain && byte > ' ' && byte < 127 && byte != '"' && byte != '\'';
        }
        if (plain) add_candidate(candidates, text, entry.key);
    }
    kv_scan_close(scan);
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
}

static void complete_members(struct ctl *ctl, struct ctl_candidates *candidates, const char *text)
{
    struct kv_cluster cluster;
    if (!is_connected(ctl)) return;
    kv_set_timeout(ctl->kv, REPLY_TIMEOUT_MS);
    if (kv_members(ctl->kv, &cluster) == KV_OK) {
        for (size_t i = 0; i < cluster.node_count; i++)
            add_candidate(candidates, text, cluster.nodes[i].name);
    }
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
}

static void complete_shards(struct ctl *ctl, struct ctl_candidates *candidates, const char *text)
{
    json_t *list = NULL;
    if (!is_connected(ctl)) return;
    kv_next_timeout(ctl->kv, REPLY_TIMEOUT_MS);
    if (ctl_shard_fetch(ctl, &list) != KV_OK) return;
    const json_t *shards = json_object_get(list, "shards");
    for (size_t i = 0; i < json_array_size(shards); i++) {
        char id[24];
        (void)snprintf(id, sizeof id, "%" PRIu64,
                       ctl_shard_number(json_array_get(shards, i), "id"));
        add_candidate(candidates, text, id);
    }
    json_decref(list);
}

static void complete_users(struct ctl *ctl, struct ctl_candidates *candidates, const char *text)
{
    const struct kv_reply *names = NULL;
    if (!is_connected(ctl)) return;
    kv_next_timeout(ctl->kv, REPLY_TIMEOUT_MS);
    if (ctl_query(ctl->kv, "ACL", "USERS", &names) != KV_OK) return;
    for (size_t i = 0; i < names->count; i++) {
        if (names->items[i].type == KV_STRING)
            add_candidate(candidates, text, names->items[i].data);
    }
}

/* ---- candidates from the command table ------------------------------------------------------- */

static void complete_commands(const struct ctl *ctl, struct ctl_candidates *candidates,
                              const char *text)
{
    for (size_t i = 0; ctl_command_at(i) != NULL; i++) {
        const struct ctl_command *command = ctl_command_at(i);
        if (command->run == ctl_complete || (ctl->in_shell && command->run == ctl_shell)) continue;
        add_candidate(candidates, text, command->name);
    }
    if (ctl->in_shell) add_candidate(candidates, text, "select");
    if (ctl->in_shell) add_candidate(candidates, text, "exit");
}

static bool takes_member(const struct ctl_command *command, const char *second)
{
    if (command->run == ctl_shard_disk || command->run == ctl_shard_compact) return true;
    if (command->second == NULL || second[0] == 0) return false;
    return command->run == ctl_leader_transfer ||
           (strcmp(command->name, "member") == 0 && command->run != ctl_member_list &&
            command->run != ctl_member_add);
}

static bool takes_user(const struct ctl_command *command, const char *second)
{
    return second[0] != 0 && (command->run == ctl_user_rules || command->run == ctl_user_password ||
                              command->run == ctl_user_remove);
}

/* Completes the second and later words of the command @name. */
static void complete_arguments(struct ctl *ctl, struct ctl_candidates *candidates, const char *text,
                               const char *name, const char *second)
{
    for (size_t i = 0; ctl_command_at(i) != NULL; i++) {
        const struct ctl_command *command = ctl_command_at(i);
        if (strcasecmp(command->name, name) != 0) continue;
        if (command->second != NULL && second[0] == 0)
            add_candidate(candidates, text, command->second);
        if (command->second != NULL && second[0] != 0 && strcasecmp(command->second, second) != 0) {
            continue;
        }
        for (unsigned option = 0; option < CTL_OPTION_COUNT; option++) {
            if (text[0] == '-' && (command->options >> option & 1) != 0) {
                add_candidate(candidates, text, ctl_option_name((enum ctl_option)option));
            }
        }
        if (text[0] != '-' && strncmp(command->usage, "KEY", 3) == 0)
            complete_keys(ctl, candidates, text);
        if (text[0] != '-' && takes_member(command, second))
            complete_members(ctl, candidates, text);
        if (second[0] != 0 && command->run == ctl_reshard_remove)
            complete_shards(ctl, candidates, text);
        if (text[0] != '-' && takes_user(command, second)) complete_users(ctl, candidates, text);
    }
    if (strcasecmp(name, "help") != 0 || second[0] != 0) return;
    complete_commands(ctl, candidates, text);
    add_candidate(candidates, text, "options");
    add_candidate(candidates, text, "all");
}

void ctl_complete_word(struct ctl *ctl, struct ctl_candidates *candidates, const char *text,
                       const char *name, const char *second)
{
    if (name[0] != 0) {
        complete_arguments(ctl, candidates, text, name, second);
    } else {
        complete_commands(ctl, candidates, text);
    }
}

/* ---- command lines of other shells ----------------------------------------------------------- */

static void complete_globals(struct ctl_candidates *candidates, const char *text)
{
    static const char *const globals[] = {"--nodes",   "--db",   "-o",
                                          "--timeout", "--help", "--version"};
    for (size_t i = 0; text[0] == '-' && i < sizeof globals / sizeof globals[0]; i++) {
        add_candidate(candidates, text, globals[i]);
    }
    for (size_t i = 0; text[0] == '-' && ctl_access_option_at(i) != NULL; i++) {
        add_candidate(candidates, text, ctl_access_option_at(i));
    }
}

/* Completes the value of an option. File names are left to the shell, which offers them if kvctl prints nothing. */
static void complete_value(struct ctl *ctl, struct ctl_candidates *candidates, const char *text,
                           const char *option)
{
    if (strcmp(option, "-o") == 0 || strcasecmp(option, "--output") == 0) {
        add_candidate(candidates, text, "text");
        add_candidate(candidates, text, "json");
    } else if (strcasecmp(option, "--shard") == 0 || strcasecmp(option, "--shards") == 0) {
        complete_shards(ctl, candidates, text);
    } else if (strcasecmp(option, "--node") == 0 || strcasecmp(option, "--replicas") == 0) {
        complete_members(ctl, candidates, text);
    }
}

/* Applies a connection option of the command line. An invalid one is reported when the line is executed. */
static void apply_option(struct ctl *ctl, const char *word, const char *value)
{
    char name[32];
    const size_t size = strcspn(word, "=");
    (void)snprintf(name, sizeof name, "%.*s", (int)size, word);
    if (word[size] == '=') value = word + size + 1;
    if (strcasecmp(name, "--nodes") == 0) ctl->nodes = value;
    if (strcmp(name, "-n") == 0 || strcasecmp(name, "--db") == 0)
        (void)ctl_set_database(ctl, value);
    if (ctl_access_is_option(name)) (void)ctl_access_set(ctl, name, value);
}

enum ctl_exit ctl_complete(struct ctl *ctl, const struct ctl_args *args)
{
    struct ctl_candidates candidates = {0};
    const char *names[2] = {"", ""};
    const char *option = NULL; /* the option whose value comes next */
    size_t count = 0;
    const char *text = args->count > 0 ? args->words[args->count - 1].data : "";
    ctl->timeout_ms = CONNECT_TIMEOUT_MS;
    for (size_t i = 0; i + 1 < args->count; i++) {
        const char *word = args->words[i].data;
        if (option != NULL) {
            apply_option(ctl, option, word);
            option = NULL;
        } else if (word[0] == '-') {
            option = ctl_takes_value(word) ? word : NULL;
            if (option == NULL) apply_option(ctl, word, "");
        } else if (count < 2) {
            names[count++] = word;
        }
    }
    if (option != NULL) {
        complete_value(ctl, &candidates, text, option);
    } else {
        ctl_complete_word(ctl, &candidates, text, names[0], names[1]);
        complete_globals(&candidates, text);
    }
    for (size_t i = 0; i < candidates.count; i++) {
        (void)puts(candidates.texts[i]);
        free(candidates.texts[i]);
    }
    return CTL_DONE;
}
