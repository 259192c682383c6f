/* user.h - one user: passwords, and what it may do. Made of rules (rules.h), and not changed afterwards.
 *
 * As in Redis a user has one selector or several. A command is allowed when one selector allows all of it: the command,
 * its keys and its channels. */
#ifndef KV_USERS_USER_H
#define KV_USERS_USER_H

#include <stdbool.h>
#include <stdint.h>

#include "node/users/password.h"
#include "storage/base/bytes.h"

#define USER_DEFAULT "default"
#define USER_NAME_MAX 255u
#define USER_PASSWORDS_MAX 8u
#define USER_SELECTORS_MAX 8u
#define USER_COMMANDS_MAX 768u /* and subcommands, that a program may have */

/* What is done to a key. A command that only looks whether it exists needs either. */
enum user_need { USER_EITHER = 0, USER_READ = 1, USER_WRITE = 2, USER_BOTH = 3 };

struct user_pattern {
    struct slice text;
    uint8_t grants; /* enum user_need */
    bool is_prefix; /* Plain bytes, and one * behind them. */
};

struct user_selector {
    /* Its rules, with a space behind each. */
    struct buf key_rules, channel_rules, command_rules;
    /* What they come to. Patterns borrow from the rules. */
    struct user_pattern *keys, *channels;
    uint32_t key_count, channel_count;
    uint64_t commands[USER_COMMANDS_MAX / 64]; /* A bit for each place in struct rules_words. */
};

struct user {
    char name[USER_NAME_MAX + 1];
    uint64_t
        born; /* Version of the users (users.h) that made it; 0: default, or of this node's options. */
    bool is_configured; /* It comes from this node's options. */
    bool is_on;
    bool is_nopass;
    bool is_unrestricted; /* Every command, key and channel. */
    uint32_t password_count, selector_count;
    struct password passwords[USER_PASSWORDS_MAX];
    struct user_selector selectors[USER_SELECTORS_MAX];
    struct buf rules; /* All of it, as rules_describe() tells it. */
    uint64_t rules_hash;
};

void user_destroy(struct user *user); /* NULL is allowed */
void user_selector_close(struct user_selector *selector);

static inline bool user_has_command(const struct user_selector *selector, uint32_t place)
{
    return (selector->commands[place / 64] >> (place % 64) & 1) != 0;
}
/* Adds to @steps what it took (node/util/glob.h). */
bool user_has_key(const struct user_selector *selector, struct slice key, uint8_t need,
                  uint64_t *steps);
/* All keys that begin so; likewise from @from to before @to, where an empty one is the end. Only a pattern that is a
 * prefix can promise that. */
bool user_has_prefix(const struct user_selector *selector, struct slice prefix, uint8_t need);
bool user_has_range(const struct user_selector *selector, struct slice from, struct slice to);
/* A pattern of PSUBSCRIBE must be one of the selector's, letter for letter. */
bool user_has_channel(const struct user_selector *selector, struct slice name, bool is_pattern,
                      uint64_t *steps);

/* Whether a list or a notification may name it: any selector reads it. NULL is nobody, who sees nothing. */
bool user_sees_key(const struct user *user, struct slice key, uint64_t *steps);
bool user_sees_channel(const struct user *user, struct slice name, bool is_pattern);

#endif
