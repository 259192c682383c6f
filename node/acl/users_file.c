/* users_file.c - the users defined by a node's options: requirepass and aclfile. */
#include "node/acl/users.h"
#include "storage/base/check.h"
#include "storage/base/input.h"
#include "storage/base/mem.h"

/* Returns NULL on success, or why @line is invalid. The reason may point into @buffer. */
static const char *add_line(const struct users *users, struct users_table *table, struct slice line,
                            char *buffer)
{
    struct slice word;
    struct slice name;
    uint32_t count = 0;
    if (!rules_next(&line, &word) || word.data[0] == '#') return NULL;
    if (!slice_equal_fold(word, "user") || !rules_next(&line, &name))
        return "expected: user NAME RULE...";
    if (table->count == USERS_MAX) return "more than 4096 users";
    if (line.size > 0 && memmem(line.data, line.size, "\xc2\xa0", 2) != NULL)
        return "the line contains a no-break space; use a plain space";
    struct slice *rules = mem_alloc((RULES_COUNT_MAX + 1) * sizeof *rules);
    /* A lone # starts a comment, not a password hash. */
    while (count <= RULES_COUNT_MAX && rules_next(&line, &word) &&
           !slice_equal(word, slice_text("#")))
        rules[count++] = word;
    struct user *user = rules_apply(users->words, name, NULL, rules, count, buffer);
    mem_free(rules);
    if (user == NULL) {
        /* An unknown rule is often a password without its >, so the logged error must not quote it. */
        const bool is_unknown = strstr(buffer, "': Syntax error") != NULL;
        return is_unknown
                   ? "unknown rule; a password needs the prefix > and takes no quotes or spaces"
                   : buffer;
    }
    user->is_configured = true;
    if (users_table_add(table, user)) return NULL;
    user_destroy(user);
    return users->is_single ? "this user is already defined by an earlier line"
                            : "this user is already defined by an earlier line, or by requirepass";
}

/* Redis lets a definition of the user default replace requirepass. Here that is only so if it restricts access too. */
static void add_password(const struct users *users, struct users_table *table, const char *password)
{
    char buffer[RULES_MESSAGE_SIZE];
    struct buf text = {0};
    uint32_t at = 0;
    while (at < table->count && strcmp(table->list[at]->name, USER_DEFAULT) != 0) at++;
    struct user *defined = at < table->count ? table->list[at] : NULL;
    if (defined != NULL && !(defined->is_on && defined->is_nopass)) return;

    buf_printf(&text, ">%s", password);
    const struct slice rule = buf_slice(&text);
    const struct slice name = slice_text(USER_DEFAULT);
    struct user *user = rules_apply(users->words, name, defined != NULL ? defined : users->open,
                                    &rule, 1, buffer);
    /* The user had no room for another rule. */
    if (user == NULL) user = rules_read(users->words, name, slice_text("off"));
    user->is_configured = true;
    if (defined != NULL) {
        table->list[at] = user;
    } else {
        CHECK(users_table_add(table, user));
    }
    user_destroy(defined);
    password_wipe(rule);
    buf_close(&text);
}

/* After an error, @table is empty. */
static enum err parse(const struct users *users, struct slice file, struct users_table *table,
                      char *message)
{
    char buffer[RULES_MESSAGE_SIZE];
    struct buf decoded = {0};
    struct slice text = {0};
    uint32_t number = 1;
    const char *error = file.size > 0 ? input_decode(file, &decoded, &text) : NULL;
    for (struct slice line; error == NULL && input_line(&text, &line); number += error == NULL) {
        error = add_line(users, table, input_trim(line), buffer);
    }
    password_wipe(buf_slice(&decoded));
    buf_close(&decoded);
    if (error == NULL) return OK;
    users_table_close(table);
    return err_say(ERR_INVALID, message, "line %u: %s", number, error);
}

/* Takes ownership of @table. A file truncated during a copy must not disable authentication. */
static enum err replace(struct users *users, struct users_table table, char *message)
{
    struct users next = *users;
    next.configured = table;
    if (!users_are_open(users) && users_are_open(&next) &&
        !users_find(&next, slice_text(USER_DEFAULT))->is_configured) {
        users_table_close(&table);
        return err_say(ERR_INVALID, message,
                       "the user default would lose its password: %s if that is intended",
                       users->is_single ? "add the line `user default " RULES_OPEN "`"
                                        : "restart the node");
    }
    users_table_close(&users->configured);
    users->configured = table;
    return OK;
}

static enum err configure(struct users *users, struct slice file, const char *requirepass,
                          bool keeps_stored, char *message)
{
    struct users_table table = {0};
    /* For kvnode, two definitions of the user default are an error. */
    if (requirepass[0] != 0 && !users->is_single) add_password(users, &table, requirepass);
    if (parse(users, file, &table, message) != OK) return ERR_INVALID;
    if (!users->is_single) return replace(users, table, message);

    if (requirepass[0] != 0) add_password(users, &table, requirepass);
    if (keeps_stored) users_adopt_stored(users, &table);
    const enum err err = replace(users, table, message);
    if (err == OK && !keeps_stored) users_drop_stored(users, NULL);
    return err;
}

enum err users_configure(struct users *users, struct slice file, const char *requirepass,
                         char *message)
{
    return configure(users, file, requirepass, true, message);
}

enum err users_load(struct users *users, struct slice file, const char *requirepass, char *message)
{
    return configure(users, file, requirepass, false, message);
}

enum err users_print(const struct users *users, struct buf *out, char *message)
{
    struct users_table table = {0};
    CHECK(out->size == 0);
    for (const struct user *user = users_next(users, ""); user != NULL;
         user = users_next(users, user->name))
        buf_printf(out, "user %s %.*s\n", user->name, (int)user->rules.size,
                   (const char *)user->rules.data);

    /* ACL SETUSER accepts some rules that a line may not have, and such a file would prevent the next start. */
    const enum err err = parse(users, buf_slice(out), &table, message);
    users_table_close(&table);
    return err;
}
