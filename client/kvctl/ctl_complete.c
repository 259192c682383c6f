#include "client/kvctl/ctl_complete.h"

#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "client/kvctl/ctl_access.h"
#include "client/kvctl/ctl_util.h"

#define ANSWER_TIMEOUT_MS 300
#define CONNECT_TIMEOUT_MS 1000 /* A password is hashed at the first node, and at the leader. */

static void offer(struct ctl_offers *offers, const char *text, const char *candidate)
{
    if (offers->count == CTL_OFFERS_MAX || strncmp(text, candidate, strlen(text)) != 0) return;
    for (size_t i = 0; i < offers->count; i++) {
        if (strcmp(offers->texts[i], candidate) == 0) return;
    }
    char *copy = strdup(candidate);
    if (copy != NULL) offers->texts[offers->count++] = copy;
}

/* ---- what the cluster knows ------------------------------------------------------------------ */

/* Tab completion must not prompt for a password. */
static bool is_connected(struct ctl *ctl)
{
    return ctl_access_settle(ctl, false) == CTL_DONE && ctl_connect(ctl) == CTL_DONE;
}

/* Keys that begin with @text; those that would need quotes are left out. */
static void offer_keys(struct ctl *ctl, struct ctl_offers *offers, const char *text)
{
    const struct kv_scan_options options = {
        .prefix = kv_text(text), .limit = CTL_OFFERS_MAX, .keys_only = 1};
    struct kv_scan *scan = NULL;
    struct kv_entry entry;
    if (!is_connected(ctl)) return;
    kv_set_timeout(ctl->kv, ANSWER_TIMEOUT_MS);
    enum kv_err err = kv_scan_open(ctl->kv, &options, &scan);
    while (err == KV_OK && (err = kv_scan_next(scan, &entry)) == KV_OK) {
        bool plain = entry.key_size > 0;
        for (size_t i = 0; i < entry.key_size; i++) {
            const char byte = entry.key[i];
            plain = plain && byte > ' ' && byte < 127 && byte != '"' && byte != '\'';
        }
        if (plain) offer(offers, text, entry.key);
    }
    kv_scan_close(scan);
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
}

static void offer_members(struct ctl *ctl, struct ctl_offers *offers, const char *text)
{
    struct kv_cluster cluster;
    if (!is_connected(ctl)) return;
    kv_set_timeout(ctl->kv, ANSWER_TIMEOUT_MS);
    if (kv_members(ctl->kv, &cluster) == KV_OK) {
        for (size_t i = 0; i < cluster.node_count; i++) offer(offers, text, cluster.nodes[i].name);
    }
    kv_set_timeout(ctl->kv, ctl->timeout_ms);
}

static void offer_users(struct ctl *ctl, struct ctl_offers *offers, const char *text)
{
    const struct kv_reply *names = NULL;
    if (!is_connected(ctl)) return;
    kv_next_timeout(ctl->kv, ANSWER_TIMEOUT_MS);
    if (ctl_query(ctl->kv, "ACL", "USERS", &names) != KV_OK) return;
    for (size_t i = 0; i < names->count; i++) {
        if (names->items[i].type == KV_STRING) offer(offers, text, names->items[i].data);
    }
}

/* ---- what the tables say --------------------------------------------------------------------- */

static void offer_names(const struct ctl *ctl, struct ctl_offers *offers, const char *text)
{
    for (size_t i = 0; ctl_command_at(i) != NULL; i++) {
        const struct ctl_command *command = ctl_command_at(i);
        if (command->run == ctl_complete || (ctl->in_shell && command->run == ctl_shell)) continue;
        offer(offers, text, command->name);
    }
    if (ctl->in_shell) offer(offers, text, "select");
    if (ctl->in_shell) offer(offers, text, "exit");
}

static bool takes_member(const struct ctl_command *command, const char *second)
{
    if (command->run == ctl_disk || command->run == ctl_compact) return true;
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

/* Second and later words of the command @name. */
static void offer_arguments(struct ctl *ctl, struct ctl_offers *offers, const char *text,
                            const char *name, const char *second)
{
    for (size_t i = 0; ctl_command_at(i) != NULL; i++) {
        const struct ctl_command *command = ctl_command_at(i);
        if (strcasecmp(command->name, name) != 0) continue;
        if (command->second != NULL && second[0] == 0) offer(offers, text, command->second);
        if (command->second != NULL && second[0] != 0 && strcasecmp(command->second, second) != 0) {
            continue;
        }
        for (unsigned option = 0; option < CTL_OPTION_COUNT; option++) {
            if (text[0] == '-' && (command->options >> option & 1) != 0) {
                offer(offers, text, ctl_option_name((enum ctl_option)option));
            }
        }
        if (text[0] != '-' && strncmp(command->usage, "KEY", 3) == 0) offer_keys(ctl, offers, text);
        if (text[0] != '-' && takes_member(command, second)) offer_members(ctl, offers, text);
        if (text[0] != '-' && takes_user(command, second)) offer_users(ctl, offers, text);
    }
    if (strcasecmp(name, "help") == 0) offer_names(ctl, offers, text);
}

void ctl_offer(struct ctl *ctl, struct ctl_offers *offers, const char *text, const char *name,
               const char *second)
{
    if (name[0] != 0) {
        offer_arguments(ctl, offers, text, name, second);
    } else {
        offer_names(ctl, offers, text);
    }
}

/* ---- command lines of other shells ----------------------------------------------------------- */

static void offer_globals(struct ctl_offers *offers, const char *text)
{
    static const char *const globals[] = {"--nodes",   "--db",   "-o",
                                          "--timeout", "--help", "--version"};
    for (size_t i = 0; text[0] == '-' && i < sizeof globals / sizeof globals[0]; i++) {
        offer(offers, text, globals[i]);
    }
    for (size_t i = 0; text[0] == '-' && ctl_access_option_at(i) != NULL; i++) {
        offer(offers, text, ctl_access_option_at(i));
    }
}

/* Completes the value of an option. File names are left to the shell, which offers them if kvctl prints nothing. */
static void offer_value(struct ctl *ctl, struct ctl_offers *offers, const char *text,
                        const char *option)
{
    if (strcmp(option, "-o") == 0 || strcasecmp(option, "--output") == 0) {
        offer(offers, text, "text");
        offer(offers, text, "json");
    } else if (strcasecmp(option, "--node") == 0) {
        offer_members(ctl, offers, text);
    }
}

/* Applies a connection option of the command line. An invalid one is reported when the line is executed. */
static void note_option(struct ctl *ctl, const char *word, const char *value)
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
    struct ctl_offers offers = {0};
    const char *names[2] = {"", ""};
    const char *option = NULL; /* whose value comes next */
    size_t count = 0;
    const char *text = args->count > 0 ? args->words[args->count - 1].data : "";
    ctl->timeout_ms = CONNECT_TIMEOUT_MS;
    for (size_t i = 0; i + 1 < args->count; i++) {
        const char *word = args->words[i].data;
        if (option != NULL) {
            note_option(ctl, option, word);
            option = NULL;
        } else if (word[0] == '-') {
            option = ctl_takes_value(word) ? word : NULL;
            if (option == NULL) note_option(ctl, word, "");
        } else if (count < 2) {
            names[count++] = word;
        }
    }
    if (option != NULL) {
        offer_value(ctl, &offers, text, option);
    } else {
        ctl_offer(ctl, &offers, text, names[0], names[1]);
        offer_globals(&offers, text);
    }
    for (size_t i = 0; i < offers.count; i++) {
        (void)puts(offers.texts[i]);
        free(offers.texts[i]);
    }
    return CTL_DONE;
}
