/* rules.h - the language of ACL SETUSER and of Redis' files of users: rules become a user, and a user rules.
 *
 * A user is kept, replicated and listed as its rules, so that a program with more commands understands +@read anew. */
#ifndef KV_USERS_RULES_H
#define KV_USERS_RULES_H

#include "node/users/user.h"
#include "storage/base/limits.h"

#define RULES_SIZE_MAX (16u * KIB) /* of one user, and of one change */
#define RULES_COUNT_MAX 1024u      /* likewise */
#define RULES_PASSWORD_SIZE_MAX 1024u
#define RULES_MESSAGE_SIZE 384u
#define RULES_OPEN "on nopass ~* &* +@all" /* default, until somebody changes it */

/* The commands that rules may name (node/commands/catalog.h). */
struct rules_words {
    struct rules_word {
        char name[40];       /* get, config|set */
        uint32_t categories; /* a bit for each of rules_category() */
    } list[USER_COMMANDS_MAX];
    uint32_t count;
    /* A command of Redis that there is not here: rules may name it all the same. */
    bool (*missing)(struct slice name);
};

const char *rules_category(uint32_t at);        /* without its @; NULL past the end */
uint32_t rules_category_bit(struct slice name); /* 0: there is none */

/* Why no user can be called so; NULL: one can. */
const char *rules_name_refusal(struct slice name);
/* The next of words that have blanks between them. False: there is none. */
bool rules_next(struct slice *rest, struct slice *word);
/* It gives or takes a password, or its hash. */
bool rules_is_secret(struct slice rule);

/* Gives what @before (NULL: a new user) is after @rules. A password in plain is kept as SHA-256: what is to be
 * replicated is hashed beforehand. NULL: @message says what is wrong, in Redis' words. */
struct user *rules_apply(const struct rules_words *words, struct slice name,
                         const struct user *before, const struct slice *rules, uint32_t count,
                         char *message);
/* Gives the user that rules_describe() told of. Commands of later programs are passed over. NULL: nonsense. */
struct user *rules_read(const struct rules_words *words, struct slice name, struct slice text);
void rules_describe(const struct user *user, bool with_passwords, struct buf *out);

#endif
