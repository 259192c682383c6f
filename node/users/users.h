/* users.h - all users that a node knows: those of the log, and those of its own options, which go first.
 *
 * In the log they are keys of the server's own (storage/reserved.h). The rules stand in the key, so that the keydir has
 * them and nobody waits for the disk to be let in:
 *
 *   user:NAME \0 RULES    u64 the version that made it
 *   users                 u64 version: counts the changes
 *
 * What is applied goes back at a start, and in a quarantine. The users must not, or a closed node would be open for a
 * while. So the file `users` (node/setup/sealed.h) has the newest that this node has seen, and these hold until the log
 * has come as far:
 *
 *   u64 version   for each user: u64 the version that made it, u32 size, name, u32 size, rules */
#ifndef KV_USERS_USERS_H
#define KV_USERS_USERS_H

#include "node/setup/identity.h"
#include "node/session/head.h"
#include "node/users/rules.h"
#include "storage/disk.h"

#define USERS_MAX 4096u           /* in the log, and likewise in the options, */
#define USERS_SIZE_MAX (3u * MIB) /* and the bytes of their rules, which a flush has to carry */
#define USERS_FILE IDENTITY_USERS_FILE
#define USERS_FILE_SIZE_MAX (2 * USERS_SIZE_MAX)
#define USERS_ANY_VERSION UINT64_MAX /* There are users, but nothing is known of them. */

struct shard;

/* Sorted by name. */
struct users_table {
    struct user **list;
    uint32_t count;
};

struct users {
    const struct rules_words *words;
    struct users_table logged, configured;
    struct user *open;       /* default, while the log has none of that name */
    uint64_t version;        /* of logged; USERS_ANY_VERSION */
    bool is_ahead;           /* of what is applied, */
    struct head_read read;   /* and it asks how far the leader is. */
    uint64_t saved, save_ms; /* What the file has; not tried again before. */
    uint64_t looked_index;   /* What was applied at the last look. */
};

void users_init(struct users *users, const struct rules_words *words);
void users_close(struct users *users);
/* Reads the file. One that is damaged says USERS_ANY_VERSION. */
void users_open(struct users *users, struct disk *disk);
enum err users_save(struct disk *disk, uint64_t version, const struct users_table *table);

static inline bool users_are_behind(const struct users *users)
{
    return users->version == USERS_ANY_VERSION;
}
/* NULL: there is none, or it is not known now. Valid until users_follow() or users_configure() change something. */
struct user *users_find(const struct users *users, struct slice name);
struct user *users_find_logged(const struct users *users, struct slice name);
bool users_are_open(const struct users *users); /* default needs no password */
/* The one whose name follows @name, which is "" at first; NULL: none does. */
const struct user *users_next(const struct users *users, const char *name);

/* Takes what is applied, unless that is older and not known to be @is_current. True: users have changed. */
bool users_follow(struct users *users, struct shard *shard, bool is_current, uint64_t now_ms);

/* Leader, while no other change is on its way: @before becomes @after; NULL is none. Then the change is counted. */
bool users_have_room(const struct users *users, const struct user *before,
                     const struct user *after);
void users_propose(const struct users *users, struct shard *shard, const struct user *before,
                   const struct user *after);
void users_count_change(const struct users *users, struct shard *shard);

/* users_file.c: the users of the options aclfile, whose bytes are @file, and requirepass replace those before.
 * ERR_INVALID: nothing has changed, and @message says why. */
enum err users_configure(struct users *users, struct slice file, const char *requirepass,
                         char *message);
/* Takes @user. False: there is one of its name, and it was not taken. */
bool users_table_add(struct users_table *table, struct user *user);
void users_table_close(struct users_table *table);

#endif
