/* users.h - all users that a node knows: those of the log, and those of its own options, which go first.
 *
 * In the log they are keys of the server's own (storage/reserved.h). The rules stand in the key, so that the keydir has
 * them and nobody waits for the disk to be let in:
 *
 *   user:NAME \0 RULES    u64 the version that made it
 *   users                 u64 version: counts the changes
 *
 * What is applied may go back: after a start, in a quarantine. The users must not, or a closed node would be open for
 * a while. So the file `users` (node/setup/sealed.h) has the newest version that this node has seen, as a u64. Until it
 * has that again, or is sure to be up to date, nobody of the log is let in. */
#ifndef KV_USERS_USERS_H
#define KV_USERS_USERS_H

#include "node/shard/head.h"
#include "node/users/rules.h"
#include "storage/disk.h"

#define USERS_MAX 4096u           /* in the log, and likewise in the options, */
#define USERS_SIZE_MAX (3u * MIB) /* and the bytes of their rules, which a flush has to carry */
#define USERS_FILE "users"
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
    uint64_t version;        /* of logged */
    uint64_t needed;         /* The newest that was seen; above version: it is behind, */
    struct head_read read;   /* and asks how far the leader is. */
    uint64_t saved, save_ms; /* What the file has; not tried again before. */
    uint64_t looked_index;   /* What was applied at the last look. */
};

void users_init(struct users *users, const struct rules_words *words);
void users_close(struct users *users);
/* Reads the file. One that is damaged says USERS_ANY_VERSION. */
void users_open(struct users *users, struct disk *disk);
enum err users_save(struct disk *disk, uint64_t version);

static inline bool users_are_behind(const struct users *users)
{
    return users->version < users->needed;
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
