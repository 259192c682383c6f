/* users_file.c - the users defined by a node's options: requirepass and aclfile. */
#include "node/acl/users.h"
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
    return "this user is already defined by an earlier line, or by requirepass";
}

static void add_default(const struct users *users, struct users_table *table, const char *password)
{
    char buffer[RULES_MESSAGE_SIZE];
    struct buf text = {0};
    buf_printf(&text, ">%s", password);
    const struct slice rule = buf_slice(&text);
    struct user *user = rules_apply(users->words, slice_text(USER_DEFAULT), users->open, &rule, 1,
                                    buffer);
    user->is_configured = true;
    (void)users_table_add(table, user); /* The table is still empty. */
    password_wipe(rule);
    buf_close(&text);
}

/* Takes ownership of @table. A file truncated during a copy must not disable authentication. */
static enum err replace(struct users *users, struct users_table table, char *message)
{
    struct users next = *users;
    next.configured = table;
    if (!users_are_open(users) && users_are_open(&next) &&
        !users_find(&next, slice_text(USER_DEFAULT))->is_configured) {
        users_table_close(&table);
        return err_say(
            ERR_INVALID, message,
            "the user default would lose its password: restart the node if that is intended");
    }
    users_table_close(&users->configured);
    users->configured = table;
    return OK;
}

enum err users_configure(struct users *users, struct slice file, const char *requirepass,
                         char *message)
{
    char buffer[RULES_MESSAGE_SIZE];
    struct users_table table = {0};
    struct buf decoded = {0};
    struct slice text = {0};
    uint32_t number = 1;
    if (requirepass[0] != 0) add_default(users, &table, requirepass);
    const char *error = file.size > 0 ? input_decode(file, &decoded, &text) : NULL;
    for (struct slice line; error == NULL && input_line(&text, &line); number += error == NULL) {
        error = add_line(users, &table, input_trim(line), buffer);
    }
    password_wipe(buf_slice(&decoded));
    buf_close(&decoded);
    if (error != NULL) {
        users_table_close(&table);
        return err_say(ERR_INVALID, message, "line %u: %s", number, error);
    }
    return replace(users, table, message);
}
