/* rules.h - the rule language of ACL SETUSER and Redis ACL files: builds a user from rules, and rules from a user.
 *
 * A user is stored, replicated and listed as rules, so a version with more commands re-evaluates a rule such as
 * +@read. */
#ifndef KV_ACL_RULES_H
#define KV_ACL_RULES_H

#include "node/session/user.h"
#include "storage/base/limits.h"

#define RULES_SIZE_MAX (16u * KIB) /* Bytes per user and per change. */
#define RULES_COUNT_MAX 1024u      /* Rules per user and per change. */
#define RULES_PASSWORD_SIZE_MAX 1024u
#define RULES_MESSAGE_SIZE 384u
#define RULES_OPEN "on nopass ~* &* +@all" /* The initial rules of the default user. */

/* The commands that rules may name (node/commands/catalog.h). */
struct rules_commands {
    struct rules_command {
        char name[40];       /* get, config|set */
        uint32_t categories; /* One bit per rules_category(). */
        bool is_internal;    /* No rule grants it, not even +@all. */
    } list[USER_COMMANDS_MAX];
    uint32_t count;
    bool grants_channels; /* A new user or selector may use all channels. */
    /* Returns whether @name is an unsupported Redis command. Rules may still name it. */
    bool (*missing)(struct slice name);
};

const char *rules_category(uint32_t at);        /* Without the @; NULL past the end. */
uint32_t rules_category_bit(struct slice name); /* 0: no such category. */

/* Returns why @name is not a valid user name, or NULL if it is valid. */
const char *rules_name_error(struct slice name);
/* Takes the next whitespace-separated word from @rest. Returns false at the end. */
bool rules_next(struct slice *rest, struct slice *word);
/* Returns whether @rule adds or removes a password or password hash. */
bool rules_is_secret(struct slice rule);

/* Returns the result of applying @rules to @before (NULL: a new user). A plaintext password is stored as SHA-256, so
 * the caller hashes replicated passwords beforehand. On failure, returns NULL and writes Redis' error text to
 * @message. */
struct user *rules_apply(const struct rules_commands *words, struct slice name,
                         const struct user *before, const struct slice *rules, uint32_t count,
                         char *message);
/* Parses the output of rules_describe(). Skips commands from newer versions. Returns NULL if @text is malformed. */
struct user *rules_read(const struct rules_commands *words, struct slice name, struct slice text);
void rules_describe(const struct user *user, bool with_passwords, struct buf *out);
/* Appends alldbs, resetdbs or a db= rule. */
void rules_describe_databases(const struct user_selector *selector, struct buf *out);

#endif
