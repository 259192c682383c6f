/* kvctl's user commands. They wrap ACL and keep passwords off the command line. */
#include "client/kvctl/ctl_access.h"

#include <stdio.h>
#include <strings.h>
#include <unistd.h>

#include "client/kvctl/ctl_sync.h"
#include "client/kvctl/ctl_util.h"
#include "storage/base/bytes.h"

/* ---- the list -------------------------------------------------------------------------------- */

struct acl_user {
    struct slice name;
    bool is_on;
    bool is_nopass; /* nopass */
    uint32_t password_count;
    struct buf rules; /* the remaining rules, without password hashes */
};

static struct slice next_word(const char **at)
{
    const struct slice word = slice_of(*at, strcspn(*at, " "));
    *at += word.size;
    *at += strspn(*at, " ");
    return word;
}

/* Parses a line such as "user NAME on #HASH ~app:* +@read". The caller closes the rules. */
static struct acl_user parse_user(const struct kv_reply *line)
{
    const char *at = line->type == KV_STRING ? line->data : "";
    (void)next_word(&at); /* "user" */
    struct acl_user user = {.name = next_word(&at)};
    while (*at != 0) {
        const struct slice word = next_word(&at);
        if (word.data[0] == '#') {
            user.password_count++;
        } else if (slice_equal_fold(word, "on")) {
            user.is_on = true;
        } else if (slice_equal_fold(word, "nopass")) {
            user.is_nopass = true;
        } else if (!slice_equal_fold(word, "off")) {
            if (user.rules.size > 0) buf_u8(&user.rules, ' ');
            buf_append(&user.rules, word.data, word.size);
        }
    }
    return user;
}

static void put_list_json(const struct kv_reply *lines, bool is_stale)
{
    ctl_json_begin();
    ctl_json_list_begin("users");
    for (size_t i = 0; i < lines->count; i++) {
        struct acl_user user = parse_user(&lines->items[i]);
        ctl_json_begin();
        ctl_json_bytes("name", kv_bytes_of(user.name.data, user.name.size));
        ctl_json_bool("enabled", user.is_on);
        ctl_json_bool("nopass", user.is_nopass);
        ctl_json_uint("passwords", user.password_count);
        ctl_json_bytes("rules", kv_bytes_of(user.rules.data, user.rules.size));
        ctl_json_end();
        buf_close(&user.rules);
    }
    ctl_json_end();
    if (is_stale) ctl_json_bool("stale", true);
    ctl_json_end_line();
}

/* Does not use struct ctl_table, which would truncate long rules and long lists. */
static void put_list_text(const struct kv_reply *lines)
{
    size_t width = 4;
    for (size_t i = 0; i < lines->count; i++) {
        struct acl_user user = parse_user(&lines->items[i]);
        const size_t own = ctl_text_width(kv_bytes_of(user.name.data, user.name.size));
        if (own > width) width = own;
        buf_close(&user.rules);
    }
    (void)printf("%-*s  STATE  PASSWORDS   RULES\n", (int)width, "NAME");
    for (size_t i = 0; i < lines->count; i++) {
        char count[16];
        struct acl_user user = parse_user(&lines->items[i]);
        (void)snprintf(count, sizeof count, "%u", user.password_count);
        const struct kv_bytes name = kv_bytes_of(user.name.data, user.name.size);
        ctl_put_text(name, true);
        (void)printf("%*s  %-5s  %-10s  ", (int)(width - ctl_text_width(name)), "",
                     user.is_on ? "on" : "off", user.is_nopass ? "not needed" : count);
        ctl_put_text(kv_bytes_of(user.rules.data, user.rules.size), true);
        (void)fputc('\n', stdout);
        buf_close(&user.rules);
    }
}

enum ctl_exit ctl_user_list(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_reply *lines = NULL;
    (void)args;
    const enum kv_err barrier = ctl_sync_barrier(ctl);
    const enum kv_err err = ctl_query(ctl->kv, "ACL", "LIST", &lines);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (ctl->json) {
        put_list_json(lines, barrier != KV_OK);
    } else {
        put_list_text(lines);
    }
    return barrier == KV_OK ? CTL_DONE : ctl_sync_report_stale(ctl, barrier, "user list");
}

/* ---- changes --------------------------------------------------------------------------------- */

static enum ctl_exit no_such_user(const struct ctl *ctl, struct kv_bytes name)
{
    return ctl_complain(ctl, CTL_REFUSED, "not_found", "there is no user %s; see user list",
                        (const char *)name.data);
}

/* ACL SETUSER both creates and modifies users, so a typo in a name would grant permissions to another user. */
static enum ctl_exit expect_user(struct ctl *ctl, struct kv_bytes name, bool exists)
{
    const struct kv_bytes words[] = {kv_text("ACL"), kv_text("GETUSER"), name};
    const struct kv_reply *reply = NULL;
    enum kv_err err = ctl_sync_barrier(ctl);
    if (err == KV_OK || err == KV_ERR_FAILED) err = kv_command(ctl->kv, KV_READ, words, 3, &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if ((reply->type != KV_NIL) == exists) return CTL_DONE;
    if (exists) return no_such_user(ctl, name);
    return ctl_complain(ctl, CTL_REFUSED, "exists",
                        "the user %s exists; change it with user rules or user password",
                        (const char *)name.data);
}

/* A @generated password stands alone on the standard output, so that it can go into a file. */
static void put_result(const struct ctl *ctl, struct kv_bytes name, bool is_done,
                       const char *generated)
{
    if (!ctl->json) {
        (void)puts(generated != NULL ? generated : "OK");
        return;
    }
    ctl_json_begin();
    ctl_json_bool("ok", is_done);
    ctl_json_bytes("user", name);
    if (generated != NULL) ctl_json_text("password", generated);
    ctl_json_end_line();
}

/* Executes an ACL command, and waits until the members that clients authenticate with have applied it. */
static enum kv_err change_users(struct ctl *ctl, const struct kv_bytes *words, size_t count,
                                const struct kv_reply **reply)
{
    struct ctl_sync sync;
    ctl_sync_open(ctl, &sync);
    const enum kv_err err = kv_command(ctl->kv, KV_WRITE, words, count, reply);
    if (err == KV_OK) ctl_sync_wait(ctl, &sync);
    ctl_sync_close(&sync);
    return err;
}

/* The output is the only copy of a generated password. */
static void note_generated(struct ctl *ctl, struct kv_bytes name, bool is_done)
{
    static char effect[512];
    (void)snprintf(
        effect, sizeof effect,
        "the change %s made and the generated password is lost: do not retry blindly; set "
        "another with `kvctl user password %.200s --generate`, as another administrator if "
        "this user can no longer authenticate",
        is_done ? "was" : "may have been", (const char *)name.data);
    ctl->effect = effect;
}

/* Executes ACL SETUSER with the rule @first, the rules in @args and the password rule @secret. @first and @secret may
 * be NULL. */
static enum ctl_exit set_user(struct ctl *ctl, const struct ctl_args *args, const char *first,
                              const char *secret)
{
    struct kv_bytes words[CTL_WORDS_MAX + 4] = {kv_text("ACL"), kv_text("SETUSER"), args->words[0]};
    size_t count = 3;
    const bool is_generated = secret != NULL && args->options[CTL_GENERATE].data != NULL;
    if (first != NULL) words[count++] = kv_text(first);
    for (size_t i = 1; i < args->count; i++) words[count++] = args->words[i];
    if (secret != NULL) words[count++] = kv_text(secret);
    const enum kv_err err = change_users(ctl, words, count, NULL);
    if (is_generated && (err == KV_OK || err == KV_ERR_UNKNOWN)) {
        note_generated(ctl, args->words[0], err == KV_OK);
    }
    /* If the outcome is unknown, this may be the only password that still works. */
    if (err == KV_OK || (err == KV_ERR_UNKNOWN && is_generated)) {
        put_result(ctl, args->words[0], err == KV_OK, is_generated ? secret + 1 : NULL);
    }
    return err == KV_OK ? CTL_DONE : ctl_failed(ctl, err);
}

static const char *new_password(const struct ctl *ctl, const struct ctl_args *args, char *password)
{
    char again[CTL_PASSWORD_SIZE];
    if (args->options[CTL_GENERATE].data != NULL) return ctl_secret_generate(password);
    if (isatty(STDIN_FILENO) != 1) {
        return ctl->in_shell ? "the standard input holds the shell's commands; give --generate"
                             : ctl_secret_read(STDIN_FILENO, password);
    }
    const char *error = ctl_secret_prompt("New password: ", password);
    if (error != NULL || password[0] == 0) return error;
    error = ctl_secret_prompt("Repeat password: ", again);
    if (error == NULL && strcmp(password, again) != 0)
        error = "the passwords differ; nothing was changed";
    explicit_bzero(again, sizeof again);
    return error;
}

static enum ctl_exit set_with_password(struct ctl *ctl, const struct ctl_args *args,
                                       const char *first)
{
    char secret[1 + CTL_PASSWORD_SIZE] = ">";
    const char *error = new_password(ctl, args, secret + 1);
    if (error == NULL && secret[1] == 0) {
        error = "it is empty; type it, give it on the standard input, or give --generate";
    }
    const enum ctl_exit exit = error == NULL ? set_user(ctl, args, first, secret)
                                             : ctl_complain(ctl, CTL_USAGE, "usage",
                                                            "the new password: %s", error);
    explicit_bzero(secret, sizeof secret);
    return exit;
}

/* Whether the command line specifies how the user authenticates. */
static bool specifies_auth(const struct ctl_args *args)
{
    for (size_t i = 1; i < args->count; i++) {
        const char *rule = args->words[i].data;
        if (rule[0] == '>' || rule[0] == '#' || strcasecmp(rule, "nopass") == 0) return true;
    }
    return args->options[CTL_CERT_ONLY].data != NULL;
}

enum ctl_exit ctl_user_add(struct ctl *ctl, const struct ctl_args *args)
{
    const bool has_auth = specifies_auth(args);
    if (has_auth && args->options[CTL_GENERATE].data != NULL) {
        return ctl_complain(ctl, CTL_USAGE, "usage",
                            "--generate cannot be combined with --cert-only or a password rule");
    }
    const enum ctl_exit exit = expect_user(ctl, args->words[0], false);
    if (exit != CTL_DONE) return exit;
    return has_auth ? set_user(ctl, args, "on", NULL) : set_with_password(ctl, args, "on");
}

enum ctl_exit ctl_user_rules(struct ctl *ctl, const struct ctl_args *args)
{
    const enum ctl_exit exit = expect_user(ctl, args->words[0], true);
    return exit == CTL_DONE ? set_user(ctl, args, NULL, NULL) : exit;
}

enum ctl_exit ctl_user_password(struct ctl *ctl, const struct ctl_args *args)
{
    const enum ctl_exit exit = expect_user(ctl, args->words[0], true);
    if (exit != CTL_DONE) return exit;
    return set_with_password(ctl, args, args->options[CTL_KEEP].data != NULL ? NULL : "resetpass");
}

enum ctl_exit ctl_user_remove(struct ctl *ctl, const struct ctl_args *args)
{
    const struct kv_bytes words[] = {kv_text("ACL"), kv_text("DELUSER"), args->words[0]};
    const struct kv_reply *reply = NULL;
    const enum kv_err err = change_users(ctl, words, 3, &reply);
    if (err != KV_OK) return ctl_failed(ctl, err);
    if (reply->integer == 0) return no_such_user(ctl, args->words[0]);
    put_result(ctl, args->words[0], true, NULL);
    return CTL_DONE;
}
